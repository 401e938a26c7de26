#!/usr/bin/env python3
"""Usage: [AMALGAMATION=FOLDER] engines.py

Follows "Upgrade SQLite" in the reference: links a newer SQLite with the printed commands, upgrades three members to it, and takes them
back. The variable names the source of another version than the default.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True

from service import NODES, Service, build, cargo, generate
from shop import Shop, check_rows

# isort: split
from harness.checks import require, wait_until
from harness.processes import ROOT

# This release of libsqlite3-sys contains the amalgamation of SQLite 3.55.0.
NEWER = "0.41.0"
DIFFER = "sqlite_engines_differ"


def download() -> Path:
    with tempfile.TemporaryDirectory() as outside:
        subprocess.run(["cargo", "info", f"libsqlite3-sys@{NEWER}"], cwd=outside, stdout=subprocess.DEVNULL, check=True)
    home = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    return next(home.glob(f"registry/src/*/libsqlite3-sys-{NEWER}/sqlite3"))


def build_newer() -> str:
    source = Path(os.environ.get("AMALGAMATION") or download()).resolve()
    section = (ROOT / "raft-driver-mio/docs/reference/sqlite.md").read_text().split("### Link a newer SQLite")[1]
    commands = section.split("```")[1].removeprefix("sh")
    package = generate(ROOT, "sqlite-service-newer")
    subprocess.run(["sh", "-ec", commands], cwd=package, env=os.environ | {"AMALGAMATION": str(source)}, check=True)
    return cargo(package, "build")


def await_engines(cluster: Service, count: int) -> None:
    """The members know of this many engines, have the condition only if there are several, and are ready either way."""

    def agrees(node: int) -> bool:
        engines, status = set(cluster.ask(node, engines=None)), cluster.ask(node, status=None)
        require("sqlite_outdated" not in status["conditions"], f"member {node} has an outdated SQLite")
        return len(engines) == count and (DIFFER in status["conditions"]) == (count > 1) and bool(status["ready"])

    wait_until(f"all members report {count} engines", lambda: all(map(agrees, NODES)))


def serve(shop: Shop) -> None:
    with shop.serving():
        shop.migrate(1)
        shop.verify()
    print(f"{shop.cluster.ask(1, engines=None)[0]}: all members are equal and have all {len(shop.acknowledged)} orders", flush=True)


def roll_out(shop: Shop, program: str) -> None:
    cluster = shop.cluster
    before = cluster.query(1, "SELECT sqlite_version()")
    shop.check_backup(1, program)
    for node in NODES:
        cluster.query(node, "SELECT 1")
        cluster.ask(node, compact=None)
    for node in NODES:
        cluster.stop(node)
        cluster.start(node, program)
        require(cluster.query(node, "SELECT sqlite_version()") != before, "both programs have the same SQLite")
        await_engines(cluster, 1 if node == NODES[-1] else 2)
        check_rows(cluster, node, shop.acknowledged)
        cluster.wait_until_equal()
    for node in NODES:
        _, report = cluster.ask(node, read=["SELECT count(*) FROM search('tea')", "PRAGMA integrity_check"])
        require(report == ["ok"], f"member {node}: {report}")
        # An import would hide a file that the other engine cannot read.
        require(not (cluster.state(node) / "db/1.sqlite").exists(), f"member {node} has imported a database")


def main() -> None:
    old, new = build(), build_newer()
    with Service(old, NODES).running() as cluster:
        shop = Shop(cluster)
        serve(shop)
        for program in (new, old):
            roll_out(shop, program)
            serve(shop)
    print("PASS")


if len(sys.argv) != 1:
    sys.exit(__doc__)
main()
