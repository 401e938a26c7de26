#!/usr/bin/env python3
"""Usage: [SERVICE=PROGRAM] endurance.py [MINUTES]

Three members of raft-rusqlite serve a shop on small disks, for 20 minutes by default, with long, overlapping and cancelled queries and
failing writes. Each of 20 rounds adds a migration, a large deletion, a fault and a backup. No acknowledged row may be lost, the members
must stay equal, and their use of disk, memory, threads and descriptors must level off. A run of less than ten minutes only prints that use.

SERVICE names a build of service.rs. Otherwise this tree is built. Exit status 77: namespaces are not available.
"""

import os
import re
import shutil
import struct
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

sys.dont_write_bytecode = True

from service import NODES, Service, build
from shop import SERIES, Client, Shop

# isort: split
from harness.checks import require, wait_until
from harness.namespaces import enter

MIB = 1 << 20
DISK = 256 * MIB
# The documented bound is 65 MiB and one batch, plus what is written during a long read.
MAX_WAL = 96 * MIB
ROUNDS = 20
# A restart would hide a leak, so these members run from the third round to the end.
LASTING = (1, 2)
# Both periods have the same faults and migrations, and begin when the caches are full.
EARLY, LATE = range(9, 15), range(15, 21)
# How much a level may rise between them. One thread or descriptor for each round would be six.
GROWTH = {"MiB of disk without the WAL and free pages": 5, "MiB of memory": 6, "threads": 2, "descriptors": 4}
SHORTEST_JUDGED_MINUTES = 10
# A leader waits twice as long each time that it heals the same member, which reaches 160 s at the sixth time.
HEALING_PATIENCE = 300


def unused_bytes(database: Path) -> int:
    """Long reads postpone the return of free pages. The header of the file has the number of all pages, and that of the free ones."""
    with database.open("rb") as file:
        pages, free = struct.unpack(">28xI4xI", file.read(40).ljust(40, b"\0"))
    return max(0, database.stat().st_size - int(pages - free) * 4096)


class Usage:
    def __init__(self, cluster: Service) -> None:
        self.cluster, self.round, self.peak_wal = cluster, 0, 0
        self.samples: dict[tuple[int, int], list[list[float]]] = defaultdict(list)

    def sample(self, node: int) -> None:
        # The process or its files may be gone at any moment.
        with suppress(FileNotFoundError, ProcessLookupError, PermissionError, KeyError):
            state, process = self.cluster.state(node), Path(f"/proc/{self.cluster.processes[node].pid}")
            wal = max((it.stat().st_size for it in state.glob("db/*-wal")), default=0)
            require(wal <= MAX_WAL, f"the WAL of member {node} has {wal // MIB} MiB")
            self.peak_wal = max(self.peak_wal, wal)
            # Unlike a sum of files, this includes those that are deleted but still open.
            disk = shutil.disk_usage(state).used - wal - sum(map(unused_bytes, state.glob("db/*.sqlite")))
            status = dict(re.findall(r"(\w+):\s+(\d+)", (process / "status").read_text()))
            sample = [disk / MIB, int(status["RssAnon"]) / 1024, int(status["Threads"]), len(os.listdir(process / "fd"))]
            self.samples[node, self.round].append(sample)

    def levels(self, node: int, *rounds: int) -> list[float]:
        """The lower quartiles. A median would jump with the uploads and the backups."""
        samples = [it for number in rounds for it in self.samples[node, number]]
        return [round(sorted(column)[len(column) // 4], 1) for column in zip(*samples, strict=True)]

    def has_levelled_off(self) -> bool:
        verdicts = []
        for node in LASTING:
            for name, early, late in zip(GROWTH, self.levels(node, *EARLY), self.levels(node, *LATE), strict=True):
                print(f"member {node}: {early} and then {late} {name}; it may grow by {GROWTH[name]}")
                verdicts.append(late - early <= GROWTH[name])
        return all(verdicts)


@contextmanager
def small_disks(program: str) -> Iterator[Service]:
    class OnSmallDisks(Service):
        def state(self, node: int) -> Path:
            return Path(disks, str(node))

    with TemporaryDirectory() as disks:
        cluster = OnSmallDisks(program, NODES)
        # With fewer arenas, glibc keeps less freed memory, which would look like a leak.
        cluster.environment = cluster.environment | {"MALLOC_ARENA_MAX": "1"}
        for disk in map(cluster.state, NODES):
            disk.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK},mode=700", "tmpfs", disk], check=True)
        try:
            with cluster.running():
                yield cluster
        finally:
            subprocess.run(["umount", *map(cluster.state, NODES)], check=True)


def cancel(cluster: Service, node: int) -> None:
    has_ended = cluster.ask_once(node, cancel=f"{SERIES} SELECT count(*) FROM series CROSS JOIN customers")
    require(has_ended, f"a cancelled query keeps running on member {node}")


def inject_fault(cluster: Service, number: int) -> str:
    if number == 2:
        cluster.crash(*NODES)
        return "all are killed"
    cluster.lead(NODES[number // 2 % 3])
    if number % 2:
        cluster.wipe(3)
        wait_until("member 3 has healed", lambda: cluster.ask(3, status=None)["ready"], HEALING_PATIENCE)
        return "member 3 is wiped"
    cluster.crash(3)
    return "member 3 is killed"


def endure(cluster: Service, minutes: float) -> None:
    shop, usage = Shop(cluster), Usage(cluster)
    # With three reports, each member is always running one. A fourth outlasts every wait of a checkpoint, and is repeated at once.
    reports: list[Client] = [*[(shop.report, 0.02)] * 3, (partial(shop.report, seconds=5), 0.002)]
    with shop.serving(*reports, (partial(cancel, cluster), 3), (usage.sample, 1)):
        for number in range(1, ROUNDS + 1):
            usage.round, node, end = number, NODES[number % 3], time.monotonic() + minutes * 60 / ROUNDS
            shop.migrate(node)
            shop.upload_and_delete(node)
            fault = inject_fault(cluster, number)
            shop.verify()
            shop.check_backup(node, cluster.programs[node])
            cluster.ask(node, write=[("ANALYZE", [])])
            shop.expect_error(node, "fill whole buffer", call={"Decode": [1, 2, 3]})
            while time.monotonic() < end:
                shop.check_clients()
                time.sleep(0.5)
            figures = ", ".join(f"{value:g} {name}" for name, value in zip(GROWTH, usage.levels(1, number), strict=True))
            print(f"round {number}: {fault}; member 1 uses {figures}", flush=True)
        shop.verify()
    print(f"All {len(shop.acknowledged)} acknowledged orders are kept. The largest WAL had {usage.peak_wal // MIB} MiB.")
    require(usage.has_levelled_off() or minutes < SHORTEST_JUDGED_MINUTES, "the use of a resource keeps growing")


def main(minutes: float) -> None:
    # Cargo may need the network.
    enter(environment=os.environ | {"SERVICE": os.environ.get("SERVICE") or build()})
    with small_disks(os.environ["SERVICE"]) as cluster:
        endure(cluster, minutes)
    print("PASS")


if __name__ == "__main__":
    duration = " ".join(sys.argv[1:]) or "20"
    if not duration.isdecimal():
        sys.exit(__doc__)
    main(int(duration))
