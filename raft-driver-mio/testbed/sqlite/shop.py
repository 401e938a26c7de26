"""The schema and the clients of a shop, and the checks that the cluster has kept what it has acknowledged.

Old orders are deleted, so that the database stops growing. Each leaves a small row in `payments`. That table has no unique key, so a
write that ran twice would show.
"""

import itertools
import random
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Event

from service import NODES, Failed, Service, Unavailable

# isort: split
from harness.checks import require, wait_until

CUSTOMERS, SESSIONS, ORDERS = 200, 1000, 300
SESSION_COLUMNS = "id INTEGER PRIMARY KEY, customer INTEGER REFERENCES customers, visits INTEGER, data TEXT"
SERIES = "WITH RECURSIVE series(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM series)"
SCHEMA = f"""
CREATE TABLE customers(id INTEGER PRIMARY KEY, email TEXT UNIQUE, orders INTEGER CHECK(orders >= 0), profile TEXT);
CREATE TABLE sessions({SESSION_COLUMNS});
CREATE TABLE payments(number INTEGER NOT NULL);
CREATE TABLE orders(id INTEGER PRIMARY KEY, customer INTEGER NOT NULL REFERENCES customers, note TEXT,
    created TEXT DEFAULT CURRENT_TIMESTAMP, token BLOB DEFAULT (randomblob(16)));
CREATE INDEX orders_by_customer ON orders(customer, created);
CREATE TABLE invoices(id INTEGER PRIMARY KEY REFERENCES orders ON DELETE CASCADE, document BLOB);
CREATE TABLE uploads(id INTEGER PRIMARY KEY, content BLOB);
CREATE VIRTUAL TABLE search USING fts5(note);
CREATE TRIGGER ordered AFTER INSERT ON orders BEGIN
    UPDATE customers SET orders = orders + 1, profile = json_set(profile, '$.latest', new.id) WHERE id = new.customer;
    INSERT INTO invoices VALUES(new.id, zeroblob(3000));
    INSERT INTO search(rowid, note) VALUES(new.id, new.note);
END;
CREATE TRIGGER expired AFTER DELETE ON orders BEGIN DELETE FROM search WHERE rowid = old.id; END;
{SERIES} INSERT INTO customers SELECT n, n || '@example.com', 0, json_object() FROM series LIMIT {CUSTOMERS};
{SERIES} INSERT INTO sessions SELECT n, n % {CUSTOMERS} + 1, 2, printf('%1900d', n) FROM series LIMIT {SESSIONS};
"""
# They can repeat in this order.
MIGRATIONS = [
    "ALTER TABLE orders ADD COLUMN state TEXT DEFAULT 'open'; CREATE INDEX open_orders ON orders(created) WHERE state = 'open'",
    f"""CREATE TABLE rebuilt({SESSION_COLUMNS}); INSERT INTO rebuilt SELECT * FROM sessions;
    DROP TABLE sessions; ALTER TABLE rebuilt RENAME TO sessions""",
    "DROP INDEX open_orders; ALTER TABLE orders DROP COLUMN state; ANALYZE",
]
# Each statement, with a part of its error.
MISTAKES = [
    ("INSERT INTO customers(email) VALUES('1@example.com')", "UNIQUE"),
    ("INSERT INTO orders(customer, note) VALUES(0, 'tea')", "FOREIGN KEY"),
    ("UPDATE customers SET orders = -1", "CHECK"),
    ("UPDATE customers SET profile = json('{')", "malformed JSON"),
    ("SELECT * FROM missing", "no such table"),
]
# The two are equal in every state.
TOTALS = "SELECT sum(orders), (SELECT count(*) FROM payments) FROM customers"

# One request to a member, and the mean pause before it in seconds.
Client = tuple[Callable[[int], None], float]


class Shop:
    def __init__(self, cluster: Service, more_schema: str = "") -> None:
        self.cluster = cluster
        self.scripts = [SCHEMA + more_schema]
        self.numbers = itertools.count(1)
        self.acknowledged: set[int] = set()
        self.completed: Counter[tuple[int, int]] = Counter()
        self.runs: dict[tuple[int, int], Future[None]] = {}
        cluster.ask(1, migrate=self.scripts)
        cluster.wait_until_equal()

    def order(self, node: int) -> None:
        number = next(self.numbers)
        statements = [
            ("INSERT INTO payments VALUES(?)", [str(number)]),
            (f"INSERT INTO orders(customer, note) VALUES(abs(random() % {CUSTOMERS}) + 1, ?)", [f"tea in parcel {number}"]),
        ]
        if number % 3:
            self.cluster.ask_once(node, write=statements)
        else:
            self.cluster.ask_once(node, call={"Script": ";".join(sql.replace("?", repr(value)) for sql, [value] in statements)})
        self.acknowledged.add(number)

    def expire(self, node: int) -> None:
        self.cluster.ask_once(node, write=[(f"DELETE FROM orders WHERE id < (SELECT max(id) - {ORDERS} FROM orders)", [])])

    def visit(self, node: int) -> None:
        """Changes 100 pages."""
        self.cluster.ask_once(node, write=[("UPDATE sessions SET visits = visits + 1 WHERE id % 10 = ? + 0", [str(random.randrange(10))])])

    def expect_error(self, node: int, expected: str, **request: object) -> None:
        try:
            result = self.cluster.ask_once(node, **request)
        except Failed as error:
            require(expected in str(error), f"{request}: {error}")
        else:
            require(False, f"{request} has returned {result}")

    def make_mistake(self, node: int) -> None:
        sql, error = random.choice(MISTAKES)
        self.expect_error(node, error, write=[("INSERT INTO payments VALUES(0)", []), (sql, [])])

    def browse(self, node: int) -> None:
        sql = "SELECT email, count(note) FROM customers LEFT JOIN orders ON customer = customers.id WHERE customers.id = ?"
        customer = str(random.randint(1, CUSTOMERS))
        [[email, _]] = self.cluster.ask_once(node, query=[sql, [customer]])
        require(email == f"{customer}@example.com", f"customer {customer} has the address {email}")

    def report(self, node: int, seconds: float | None = None) -> None:
        least = len(self.acknowledged)
        first, last = self.cluster.ask_once(node, hold=[TOTALS, seconds or random.uniform(0.1, 1)])
        require(first == last and first[0] == first[1] >= least, f"after {least} orders, member {node} reads {first} and then {last}")

    def migrate(self, node: int) -> None:
        self.scripts.append(MIGRATIONS[(len(self.scripts) - 1) % len(MIGRATIONS)])
        self.cluster.ask(node, migrate=self.scripts)

    def upload_and_delete(self, node: int) -> None:
        """Frees 10 MB. A member returns that space in several steps, so a fault that follows can interrupt it."""
        self.cluster.ask(node, write=[(f"{SERIES} REPLACE INTO uploads SELECT n, zeroblob(100000) FROM series LIMIT 100", [])])
        self.cluster.ask(node, write=[("DELETE FROM uploads", [])])

    @contextmanager
    def serving(self, *more: Client) -> Iterator[None]:
        """Runs each client against each member."""
        clients = [(self.order, 0.6), (self.expire, 2), (self.visit, 1), (self.make_mistake, 2), (self.browse, 0.5), *more]
        done = Event()

        def run(client: int, node: int) -> None:
            request, pause = clients[client]
            while not done.wait(random.uniform(0, 2 * pause)):
                with suppress(Unavailable):
                    request(node)
                    self.completed[client, node] += 1

        with ThreadPoolExecutor(len(clients) * len(NODES)) as pool:
            self.runs = {it: pool.submit(run, *it) for it in itertools.product(range(len(clients)), NODES)}
            try:
                yield
            finally:
                done.set()
        self.check_clients()

    def check_clients(self) -> None:
        self.cluster.check_alive()
        for run in filter(Future.done, self.runs.values()):
            run.result()

    def verify(self) -> None:
        """Every client is served again, and the members are equal and complete."""
        before = self.completed.copy()

        def all_are_served() -> bool:
            self.check_clients()
            return all(self.completed[it] > before[it] for it in self.runs)

        wait_until("every client is served", all_are_served)
        self.cluster.wait_until_equal()
        for node in NODES:
            check_rows(self.cluster, node, self.acknowledged.copy())

    def check_backup(self, node: int, program: str) -> None:
        """Takes a backup, and lets `program` start a cluster of one from it."""
        acknowledged, file, new = self.acknowledged.copy(), self.cluster.directory / "backup", max(NODES) + 1
        self.cluster.ask(node, backup=str(file))
        restored = Service(program, [new])
        restored.backup = file
        with restored.running():
            check_rows(restored, new, acknowledged)
            # A backup has the member's pages. Beside writes, FTS5 would check a stale cache of the connection, and report a mismatch.
            damage = restored.query(new, "PRAGMA integrity_check")
            require(damage == [["ok"]], f"the backup of member {node}: {damage}")
        file.unlink()


def check_rows(cluster: Service, node: int, acknowledged: set[int]) -> None:
    numbers = [number for [number] in cluster.query(node, "SELECT number FROM payments")]
    lost = acknowledged.difference(numbers)
    require(not lost, f"member {node} has lost the payments {sorted(lost)}")
    require(len(numbers) == len(set(numbers)), f"member {node} has run a write twice")
    require(0 not in numbers, f"member {node} has kept a part of a failed write")
    for sql in (TOTALS, "SELECT count(*), (SELECT count(*) FROM invoices), (SELECT count(*) FROM search('tea')) FROM orders"):
        [counts] = cluster.query(node, sql)
        require(len(set(counts)) == 1, f"member {node} returns {counts} for {sql}")
