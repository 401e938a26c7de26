#!/usr/bin/env python3
"""Usage: freeze.py ARCHIVE

Lets the latest release of raft-rusqlite write a cluster and a backup, and stores them in a new archive like that of .ci/freeze.
All members have applied an ANALYZE, so their databases have revision 2 of the rules. Member 3 has the entries of REQUESTS in its log, but
has not applied them. The crate's tests/released.rs opens the archive.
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
SCHEMA = """CREATE TABLE notes(name TEXT UNIQUE, value); CREATE VIRTUAL TABLE search USING fts5(body);
CREATE TABLE tags(name TEXT UNIQUE); INSERT INTO tags VALUES('red'), ('green');
INSERT INTO notes VALUES('plan b', 'first in the table'), ('plan a', 'first in the index')"""
MIGRATION = "ALTER TABLE notes ADD COLUMN added DEFAULT 7; INSERT INTO notes VALUES('migration', random(), datetime()); ANALYZE"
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
]
QUERIES = [
    "SELECT rowid, * FROM notes",
    "SELECT rowid, * FROM search('tea OR coffee')",
    "SELECT * FROM sqlite_stat1 ORDER BY tbl, idx",
    "SELECT revision FROM raft_versions",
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
    with TemporaryDirectory() as directory, Service(build(released()), NODES).running() as cluster:
        record(cluster, Path(directory))
        FREEZE["pack"](Path(directory), archive)


if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
    sys.exit(__doc__)
main(Path(sys.argv[1]))
