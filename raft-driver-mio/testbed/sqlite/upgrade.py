#!/usr/bin/env python3
"""Usage: [SERVICE_OLD=PROGRAM] [SERVICE=PROGRAM] upgrade.py

Upgrades three members of raft-rusqlite from the latest release to this tree, and takes them back, one at a time under writes. After each
step they must be equal, and have every acknowledged row. A second cluster has an R-tree, and follows the changelog's steps.
The variables name builds of service.rs.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

sys.dont_write_bytecode = True

from service import NODES, Service, build
from shop import SERIES, Shop, check_rows

# isort: split
from harness.checks import require, wait_until
from harness.processes import released

DIFFER = "sqlite_engines_differ"
PLACES = "CREATE VIRTUAL TABLE places USING rtree(id, south, north)"
# The two engines round most of these differently.
ADD_PLACES: list[tuple[str, list[str]]] = [(f"{SERIES} INSERT INTO places SELECT NULL, n / 7.0, n / 7.0 FROM series LIMIT 500", [])]


@contextmanager
def step(shop: Shop, title: str) -> Iterator[None]:
    shop.upload_and_delete(1)
    yield
    shop.migrate(NODES[len(shop.scripts) // 3 % 3])
    shop.verify()
    print(f"{title}: all members are equal and have all {len(shop.acknowledged)} orders", flush=True)


def await_engines(cluster: Service) -> None:
    """Every member knows each release's engine, has the condition only while there are two, and is ready either way."""
    count = len(set(cluster.programs.values()))

    def agrees(node: int) -> bool:
        engines, status = set(cluster.ask(node, engines=None)), cluster.ask(node, status=None)
        return len(engines) == count and (DIFFER in status["conditions"]) == (count > 1) and bool(status["ready"])

    wait_until(f"all members report {count} engines", lambda: all(map(agrees, NODES)))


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
    with step(shop, "both releases run ANALYZE, which needs revision 2 of the rules"):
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


def roll_out_with_rtree(shop: Shop, program: str, new: str) -> None:
    cluster = shop.cluster
    cluster.ask(1, write=ADD_PLACES)
    shop.order(2)
    for node in NODES:
        cluster.query(node, "SELECT 1")
        cluster.ask(node, compact=None)
    for node in NODES:
        install(cluster, node, program)
        check_rows(cluster, node, shop.acknowledged)
        older = [it for it in NODES if cluster.programs[it] != new]
        # Members of 0.1.8 do not know the rule.
        for member in set(NODES).difference(older) if older else []:
            shop.expect_error(member, f"upgrade or remove node {older[0]}", write=ADD_PLACES)
    for node in NODES:
        cluster.ask(node, write=ADD_PLACES)
        _, report = cluster.ask(node, read=["SELECT count(*) FROM search('tea')", "PRAGMA integrity_check"])
        require(report == ["ok"], f"member {node}: {report}")
    cluster.wait_until_equal()
    print(f"with an R-tree, all members are equal on {program}", flush=True)


def main() -> None:
    old, new = os.environ.get("SERVICE_OLD") or build(released()), os.environ.get("SERVICE") or build()
    with Service(old, NODES).running() as cluster:
        shop = Shop(cluster)
        cluster.ask(1, migrate=[*shop.scripts, PLACES])
        for program in (new, old):
            roll_out_with_rtree(shop, program, new)
    # A file that this tree has created may differ from one that it has only opened.
    for first, *later in ([old, new, old], [new, old]):
        with Service(first, NODES).running() as cluster:
            shop = Shop(cluster)
            with shop.serving((shop.report, 0.5)):
                for program in later:
                    roll_out(shop, program)
                shop.verify()
    print("PASS")


if len(sys.argv) != 1:
    sys.exit(__doc__)
main()
