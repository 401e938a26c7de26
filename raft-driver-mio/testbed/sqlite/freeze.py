#!/usr/bin/env python3
"""Usage: freeze.py ARCHIVE

Lets the latest release of raft-rusqlite write a cluster and a backup, and stores them in a new archive like that of .ci/freeze.
All members have applied a list with changes(), so their databases have revision 3 of the rules. Member 3 has the entries of REQUESTS in
its log, but has not applied them. The crate's tests/released.rs opens the archive.
"""

import runpy
import sqlite3
import sys
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

sys.dont_write_bytecode = True

from service import NODES, Failed, Service, build

# isort: split
from harness.members import require, wait_until
from harness.processes import ROOT, released

FREEZE = runpy.run_path(str(ROOT / ".ci/freeze"))
# The cluster starts from a file, because no write can leave a row without its parent.
FILE = """CREATE TABLE users(id INTEGER PRIMARY KEY); CREATE TABLE logins(user REFERENCES users); INSERT INTO logins VALUES(7)"""
SCHEMA = """CREATE TABLE notes(name TEXT UNIQUE, value); CREATE VIRTUAL TABLE search USING fts5(body);
CREATE TABLE tags(name TEXT UNIQUE); INSERT INTO tags VALUES('red'), ('green');
INSERT INTO notes VALUES('plan b', 'first in the table'), ('plan a', 'first in the index')"""
MIGRATION = "ALTER TABLE notes ADD COLUMN added DEFAULT 7; INSERT INTO notes VALUES('migration', random(), datetime()); ANALYZE"
TEMP = "CREATE TEMP TABLE kept AS SELECT name FROM tags; INSERT INTO notes(name) SELECT 'tag ' || name FROM kept; DROP TABLE kept"
REBUILD = "CREATE TABLE rebuilt(id INTEGER PRIMARY KEY, name); DROP TABLE users; ALTER TABLE rebuilt RENAME TO users"
COUNT = "INSERT INTO notes(value) SELECT changes() WHERE json('1')"
INDEXED = "INSERT INTO search VALUES('black tea'), ('white tea')"
# The query planner stability guarantee keeps a write from using the index.
PLANNED = "SELECT 'chosen', value FROM notes WHERE name GLOB ? LIMIT 1"


def write(*statements: str) -> dict[str, object]:
    return {"write": [(sql, []) for sql in statements]}


# The test compares stored results, so leave out refusals that `Error` rewords for the caller. The archive of 0.1.6 has those.
REQUESTS: list[dict[str, object]] = [
    # This comes first, because with statistics the planner could avoid the index for another reason.
    {"write": [(f"INSERT INTO notes {PLANNED}", ["plan*"])]},
    write("ANALYZE"),
    write("INSERT INTO notes VALUES('beside ANALYZE', 1)", "ANALYZE notes"),
    {"call": {"Decode": [1, 2, 3]}},
    write("INSERT INTO search VALUES('undone tea')", "INSERT INTO notes VALUES('bad JSON', json('{'))"),
    write("INSERT INTO notes VALUES('beside a duplicate', 1), ('plan a', 1)"),
    write(
        "INSERT INTO notes VALUES('random', random()), ('token', hex(randomblob(8)))",
        "INSERT INTO notes VALUES('now', CURRENT_TIMESTAMP), ('tomorrow', datetime('now', '+1 day', 'subsec'))",
    ),
    {"call": {"Script": "INSERT INTO search VALUES('green tea'), ('coffee'); INSERT INTO notes SELECT body, random() FROM search('tea')"}},
    {"migrate": [SCHEMA, MIGRATION]},
    write("DELETE FROM notes WHERE name = 'plan b'", "UPDATE notes SET added = 8 WHERE name = 'now'"),
    # The first leaves other statistics than the migration. Those of the second are rolled back.
    write("ANALYZE notes"),
    write("INSERT INTO tags VALUES('undone')", "ANALYZE tags", "INSERT INTO tags VALUES('red')"),
    # These have revision 3.
    {"migrate": [SCHEMA, MIGRATION, TEMP]},
    write("INSERT INTO tags VALUES('blue'), ('grey')", COUNT),
    write(INDEXED, COUNT),
    # Beside a search index, procedures and migrations have revision 0.
    {"call": {"Script": f"INSERT INTO tags VALUES('pink'); {COUNT}"}},
    {"call": {"Script": f"{INDEXED}; {COUNT}"}},
    {"migrate": [SCHEMA, MIGRATION, TEMP, REBUILD]},
    write("INSERT INTO search VALUES('listed tea') RETURNING rowid"),
    {"call": {"Script": "INSERT INTO search VALUES('called tea') RETURNING rowid"}},
]
QUERIES = [
    "SELECT rowid, * FROM notes",
    "SELECT rowid, * FROM search('tea OR coffee')",
    "SELECT * FROM sqlite_stat1 ORDER BY tbl, idx",
    "SELECT revision FROM raft_versions",
    "SELECT number FROM raft_migrations",
]


def result(cluster: Service, request: dict[str, object]) -> str:
    try:
        value = cluster.ask_once(1, **request)
    except Failed as error:
        return str(error)
    return "migrated" if value is None else str(value)


def rows(cluster: Service, sql: str) -> str:
    return " ".join("|".join("NULL" if it is None else str(it) for it in row) for row in cluster.query(1, sql))


def record(cluster: Service, directory: Path) -> None:
    cluster.ask(1, migrate=[SCHEMA])
    wait_until("all engines are announced", lambda: len(cluster.query(3, "SELECT * FROM raft_engines")) == len(NODES))
    cluster.ask(1, **write("ANALYZE tags"))
    cluster.ask(1, **write("UPDATE tags SET name = name", "SELECT changes()"))
    cluster.wait_until_equal()
    cluster.lead(1)
    by_index = cluster.query(3, PLANNED, "plan*")
    with closing(sqlite3.connect(cluster.state(3) / "db/0.sqlite")) as lock:
        # The member waits for this lock, but still stores entries. Without member 2, none can commit before it has done so.
        lock.execute("BEGIN IMMEDIATE")
        cluster.stop(2)
        (directory / "results.txt").write_text("".join(f"{result(cluster, it)}\n" for it in REQUESTS))
        cluster.start(2, cluster.programs[2])
        require(cluster.query(2, "SELECT name, value FROM notes WHERE name = 'chosen'") != by_index, "the plan makes no difference")
        (directory / "rows.tsv").write_text("".join(f"{sql}\t{rows(cluster, sql)}\n" for sql in QUERIES))
        cluster.ask(1, backup=str(directory / "backup.sqlite"))
        for node in NODES:
            cluster.kill(node)
        # Closing the last connection would checkpoint the database.
        for node in NODES:
            FREEZE["store"](cluster.state(node), directory / str(node))


def main(archive: Path) -> None:
    require(not archive.exists(), f"{archive} exists: name a new archive")
    cluster = Service(build(released()), NODES)
    cluster.backup = cluster.directory / "app.db"
    with closing(sqlite3.connect(cluster.backup)) as file:
        file.executescript(FILE)
    with TemporaryDirectory() as directory, cluster.running():
        record(cluster, Path(directory))
        FREEZE["pack"](Path(directory), archive)


if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
    sys.exit(__doc__)
main(Path(sys.argv[1]))
