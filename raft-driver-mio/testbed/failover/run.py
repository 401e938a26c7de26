#!/usr/bin/env python3
"""Measures how long writes pause when the leader of three real processes fails, beside the previous release and etcd.

One client writes through a follower, and a sample is its longest pause after the fault. "Killed" is SIGKILL for the leader's process.
"Vanishes" is SIGSTOP for all its processes, so that the peers hear nothing more. All options are the defaults. The clusters that a
line compares run at the same time, and their samples alternate.

It builds both releases, unless it is given their binaries. The row `unit` needs root, Docker and debootstrap, and `etcd` needs that
program. `large` needs 8 GB of memory and 15 GB of disk. All rows take about ten minutes, on a machine that must be otherwise idle.
"""

import argparse
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.checks import attempt, wait_until
from harness.processes import ROOT, TARGET, released
from packaged import Packaged
from systems import (
    NODES,
    RETRY_PAUSE,
    Etcd,
    Example,
    Exec,
    Library,
    Node,
    System,
    family,
)

FAULTS = {"process killed": signal.SIGKILL, "host vanishes": signal.SIGSTOP}
# In seconds. A node that has restarted grants no vote for an election timeout.
SETTLE_TIME = 1.2
WRITE_PAUSE = 0.002
IDLE_TIME = 2
RATE_TIME = 0.5
# The writes of one sample. The first ones may still reach a leader that is dying.
WRITES = 10
# The keys of a large node, and the bytes of each value.
LARGE_KEYS = 1_074
LARGE_VALUE = 1_000_000

# The cells of `raft-sim scorecard`, which uses the timers of Lab 3A.
SIMULATED = {
    "simulated without loss: host vanishes, 99th percentile": ("3 nodes, 0 % loss", "crash to leader, p99 (ms)"),
    "simulated with 30 % loss: needless elections in ten minutes": ("3 nodes, 30 % loss", "leader changes, mean"),
}

# The samples of each figure, by the ending of its line in the table.
Samples = dict[str, list[float]]


@dataclass
class Release:
    source: Path
    binaries: Path

    @property
    def raft(self) -> str:
        return str(self.binaries / "raft")


def build(source: Path, binaries: Path | None) -> Release:
    if binaries:
        return Release(source, binaries.resolve())
    target = TARGET if source == ROOT else source / "target"
    for package in ["-p", "raft-cli", "--bin=raft"], ["-p", "kv-example"]:
        subprocess.run(["cargo", "build", "--locked", "--profile=dist", f"--target-dir={target}", *package], cwd=source, check=True)
    return Release(source, target / "dist")


def scorecard(source: Path) -> dict[tuple[str, str], float]:
    target = TARGET if source == ROOT else source / "target"
    cargo = ["cargo", "run", "--quiet", "--locked", "--release", f"--target-dir={target}", "--bin=raft-sim"]
    output = subprocess.check_output([*cargo, "--", "scorecard", "--json"], cwd=source)
    rows = json.loads(output)["card"]["rows"]
    return {(row["title"], cell["name"]): cell["value"] for row in rows for cell in row["cells"]}


def print_line(name: str, new: list[float], old: list[float] | None = None) -> None:
    def cell(samples: list[float]) -> str:
        digits = 2 if median(samples) < 10 else 0
        return f"{median(samples):,.{digits}f} ({max(samples):,.{digits}f})"

    comparison = f"{cell(old)} | {median(new) / median(old):.3f}" if old else " |"
    print(f"| {name} | {cell(new)} | {comparison} | {os.getloadavg()[0]:.1f} |", flush=True)


@contextmanager
def running(*systems: System) -> Iterator[None]:
    with ExitStack() as stack:
        for system in systems:
            stack.enter_context(system.running())
        yield


def fail_leader(system: System, fault: signal.Signals, victim: int | None = None) -> dict[str, float]:
    """Returns the times in milliseconds. With a victim, that node first becomes the leader."""
    leader = system.leader()
    while victim and leader != victim:
        attempt(*system.raft(leader, "transfer", str(victim)))
        system.started = time.monotonic()
        leader = system.leader()
    time.sleep(max(0, system.started + SETTLE_TIME - time.monotonic()))
    follower = random.choice([node for node in NODES if node != leader])
    pids = family(system.pid(leader))
    # The fault comes at any time between two heartbeats.
    due = time.monotonic() + random.uniform(0.05, 0.15)
    while time.monotonic() < due:
        system.write(follower)
        time.sleep(WRITE_PAUSE)
    failed_at = time.time()
    latest = time.monotonic()
    system.fail(leader, pids, fault)
    pauses = []
    for _ in range(WRITES):
        system.write(follower)
        pauses.append(time.monotonic() - latest)
        latest = time.monotonic()
        time.sleep(WRITE_PAUSE)
    times = {"": 1000 * max(pauses)}
    if isinstance(system, Exec):
        started_at = wait_until("the next instance starts", partial(system.start_after, failed_at))
        times[", until the next instance"] = 1000 * (started_at - failed_at)
        system.check_instances()
    system.restart(leader)
    # The start must not disturb the other cluster's sample.
    system.is_ready(leader)
    return times


def alternate(times: int, *measures: Callable[[], dict[str, float]]) -> list[Samples]:
    all_samples: list[Samples] = [defaultdict(list) for _ in measures]
    for _ in range(times):
        for samples, measure in zip(all_samples, measures, strict=True):
            for ending, value in measure().items():
                samples[ending].append(value)
    return all_samples


def compare(name: str, times: int, new: Callable[[], dict[str, float]], old: Callable[[], dict[str, float]]) -> None:
    ours, theirs = alternate(times, new, old)
    for ending in ours:
        print_line(name + ending, ours[ending], theirs[ending])


def cold_start(release: Release) -> dict[str, float]:
    system = Node(release.raft)
    system.key_file(NODES[0])

    def writes() -> bool:
        with suppress(ConnectionRefusedError):
            system.write(NODES[0])
            return True
        return False

    began = time.monotonic()
    with system.running():
        wait_until("the first write", writes, pause=RETRY_PAUSE)
        return {"": 1000 * (time.monotonic() - began)}


def idle_cpu(system: System) -> dict[str, float]:
    def seconds() -> float:
        pids = [pid for node in NODES for pid in family(system.pid(node))]
        files = [file for pid in pids for file in Path(f"/proc/{pid}/task").glob("*/schedstat")]
        return sum(int(file.read_text().split()[0]) for file in files) / 1e9

    system.leader()
    time.sleep(max(0, system.started + IDLE_TIME - time.monotonic()))
    before = seconds()
    began = time.monotonic()
    time.sleep(IDLE_TIME)
    return {"": 100 * (seconds() - before) / (time.monotonic() - began)}


def write_rates(system: Node) -> dict[str, float]:
    client = system.client(system.leader())
    rates = {}
    for ending, batch in (", one at a time", 1), (", pipelined", 500):
        began = time.monotonic()
        count = 0
        while time.monotonic() < began + RATE_TIME:
            count += len(client.ask_all(["INCR n"] * batch))
        rates[ending] = count / (time.monotonic() - began)
    return rates


@dataclass
class Rows:
    new: Release
    old: Release
    etcd_program: str
    times: int

    def faults(self, name: str, new: System, old: System) -> None:
        with running(new, old):
            for fault, by in FAULTS.items():
                compare(f"{name}: {fault}", self.times, partial(fail_leader, new, by), partial(fail_leader, old, by))

    def library(self) -> None:
        self.faults("library", Library(self.new.raft), Library(self.old.raft))

    def node(self) -> None:
        self.faults("`raft node`", Node(self.new.raft), Node(self.old.raft))

    def exec(self) -> None:
        self.faults("`raft exec`", Exec(self.new.raft), Exec(self.old.raft))

    def unit(self) -> None:
        if not shutil.which("docker"):
            return print("| packaged unit: Docker is missing |")
        self.faults("packaged unit", Packaged(self.new.raft, self.new.source), Packaged(self.old.raft, self.old.source))

    def example(self) -> None:
        new, old = (Example(str(release.binaries / "kv-example")) for release in (self.new, self.old))
        self.faults("example on `Node`", new, old)

    def cold(self) -> None:
        compare("cold start to the first write", self.times, partial(cold_start, self.new), partial(cold_start, self.old))

    def mixed(self) -> None:
        victim = NODES[0]
        new_leader, old_leader, old = Node(self.old.raft), Node(self.new.raft), Node(self.old.raft)
        new_leader.programs[victim] = self.new.raft
        old_leader.programs[victim] = self.old.raft
        with running(new_leader, old_leader, old):
            for fault, by in FAULTS.items():
                measures = [partial(fail_leader, system, by, victim) for system in (new_leader, old_leader)]
                first, second, plain = alternate(self.times, *measures, partial(fail_leader, old, by))
                print_line(f"`raft node`, new leader and old followers: {fault}", first[""], plain[""])
                print_line(f"`raft node`, old leader and new followers: {fault}", second[""], plain[""])

    def large(self) -> None:
        new, old = (Node(release.raft, "--kv-max-memory=2GiB") for release in (self.new, self.old))
        with running(new, old):
            for system in new, old:
                client = system.client(system.leader())
                for key in range(LARGE_KEYS):
                    client.put(b"%d" % key, random.randbytes(LARGE_VALUE))
            os.sync()
            measures = [partial(fail_leader, system, signal.SIGKILL) for system in (new, old)]
            compare("`raft node` with 1 GiB: process killed", (self.times + 1) // 2, *measures)

    def idle(self) -> None:
        for name, kind in ("`raft node`", Node), ("`raft exec`", Exec):
            new, old = kind(self.new.raft), kind(self.old.raft)
            with running(new, old):
                compare(f"{name}: idle CPU of all processes, % of a core", self.times, partial(idle_cpu, new), partial(idle_cpu, old))

    def rate(self) -> None:
        new, old = Node(self.new.raft), Node(self.old.raft)
        with running(new, old):
            compare("`raft node`: writes per second", self.times, partial(write_rates, new), partial(write_rates, old))

    def simulated(self) -> None:
        new, old = (scorecard(release.source) for release in (self.new, self.old))
        for name, cell in SIMULATED.items():
            print_line(name, [new[cell]], [old[cell]])

    def etcd(self) -> None:
        if not shutil.which(self.etcd_program):
            return print("| etcd is missing |")
        default, same = Etcd(self.etcd_program), Etcd(self.etcd_program, "--heartbeat-interval=50", "--election-timeout=500")
        with running(default, same):
            for fault, by in FAULTS.items():
                first, second = alternate(self.times, partial(fail_leader, default, by), partial(fail_leader, same, by))
                print_line(f"etcd {default.version()}, its defaults: {fault}", first[""])
                print_line(f"etcd {default.version()}, our timeouts: {fault}", second[""])


ROWS = ["library", "node", "exec", "unit", "example", "cold", "mixed", "large", "idle", "rate", "etcd", "simulated"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=ROWS, nargs="+", default=ROWS, metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--times", type=int, default=11, help="samples for each figure")
    parser.add_argument("--new", type=Path, metavar="DIR", help="has `raft` and `kv-example` of this commit")
    parser.add_argument("--old", type=Path, metavar="DIR", help="has those of the previous release")
    parser.add_argument("--etcd", default="etcd", metavar="PROGRAM")
    parser.add_argument("--build", action="store_true", help="only build")
    options = parser.parse_args()
    rows = Rows(build(ROOT, options.new), build(released(), options.old), options.etcd, options.times)
    if options.build:
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    print(f"| median (maximum), in ms unless stated | this commit | {rows.old.source.name} | ratio | load |\n|---|--:|--:|--:|--:|")
    for row in options.only:
        getattr(rows, row)()


if __name__ == "__main__":
    main()
