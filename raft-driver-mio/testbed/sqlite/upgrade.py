#!/usr/bin/env python3
"""Usage: [SERVICE_OLD=PROGRAM] [SERVICE=PROGRAM] upgrade.py

Upgrades three members of raft-rusqlite from the latest release to this tree, and takes them back, one at a time under writes. After each
step they must be equal, and have every acknowledged row. The database has a search index and an R-tree.
The variables name builds of service.rs.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

sys.dont_write_bytecode = True

from service import NODES, Service, build
from shop import SERIES, Shop

# isort: split
from harness.checks import require, wait_until
from harness.processes import released

DIFFER = "sqlite_engines_differ"
PLACES = "CREATE VIRTUAL TABLE places USING rtree(id, south, north)"
# Versions of SQLite have rounded most of these differently.
ADD_PLACES: list[tuple[str, list[str]]] = [(f"{SERIES} INSERT INTO places SELECT NULL, n / 7.0, n / 7.0 FROM series LIMIT 500", [])]


@contextmanager
def step(shop: Shop, title: str) -> Iterator[None]:
    shop.upload_and_delete(1)
    yield
    shop.cluster.ask(2, write=ADD_PLACES)
    shop.migrate(NODES[len(shop.scripts) // 3 % 3])
    shop.verify()
    print(f"{title}: all members are equal and have all {len(shop.acknowledged)} orders", flush=True)


def await_engines(cluster: Service) -> None:
    """The releases have the same engine, so no member may report a difference."""

    def agrees(member: int) -> bool:
        engines, status = cluster.ask(member, engines=None), cluster.ask(member, status=None)
        require(len(set(engines)) <= 1 and DIFFER not in status["conditions"], f"member {member} knows the engines {engines}")
        return len(engines) == len(NODES) and bool(status["ready"])

    wait_until("all members are ready", lambda: all(map(agrees, NODES)))


def install(cluster: Service, node: int, program: str, after_crash: bool = False) -> None:
    (cluster.kill if after_crash else cluster.stop)(node)
    cluster.log(node).unlink()
    cluster.start(node, program)
    await_engines(cluster)
    cluster.wait_until_equal()
    # A member that cannot read its files would get the data from a peer, and pass all other checks.
    for event in ("disk_lost", "files_set_aside", "snapshot_damaged", "database_missing"):
        require(event not in cluster.log(node).read_text(), f"member {node} has logged {event}")


def roll_out(shop: Shop, program: str) -> None:
    """In each healing, both peers run the other release, so it does not matter which one sends its database."""
    cluster, previous = shop.cluster, shop.cluster.programs[1]
    print(f"From {previous} to {program}", flush=True)
    with step(shop, "a backup starts a cluster of the other release"):
        shop.check_backup(1, program)
    with step(shop, "a follower changes its release"):
        cluster.lead(3)
        install(cluster, 1, program)
    with step(shop, "it is wiped, and heals"):
        cluster.wipe(1)
    with step(shop, "it leads"):
        cluster.lead(1)
    with step(shop, "the second member changes after a crash"):
        install(cluster, 2, program, after_crash=True)
    with step(shop, "the third is wiped, and heals"):
        cluster.wipe(3)
    with step(shop, "both releases run ANALYZE"):
        for node in NODES:
            cluster.ask(node, write=[("ANALYZE", [])])
    with step(shop, "both survive a procedure that returns an I/O error"):
        for node in NODES:
            shop.expect_error(node, "fill whole buffer", call={"Decode": [1, 2, 3]})
    with step(shop, "the third changes while it leads"):
        cluster.lead(3)
        install(cluster, 3, program)
    with step(shop, "all crash"):
        cluster.crash(*NODES)
    shop.check_backup(2, program)


def main() -> None:
    old, new = os.environ.get("SERVICE_OLD") or build(released()), os.environ.get("SERVICE") or build()
    # A file that this tree has created may differ from one that it has only opened.
    for first, *later in ([old, new, old], [new, old]):
        with Service(first, NODES).running() as cluster:
            shop = Shop(cluster, PLACES)
            with shop.serving((shop.report, 0.5)):
                for program in later:
                    roll_out(shop, program)
                shop.verify()
    print("PASS")


if len(sys.argv) != 1:
    sys.exit(__doc__)
main()
