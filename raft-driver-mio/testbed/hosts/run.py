#!/usr/bin/env python3
"""Runs `raft exec` on three hosts in namespaces, causes faults, and fails if two instances were active at once.

Needs Linux, iproute2, util-linux, and root or the right to make user namespaces. Hosts, links, mounts and processes
end with the run.

Exit status: 0 success; 1 a violation; 2 wrong option; 77 privileges or tools are missing; 130 interrupted.
"""

import argparse
import glob
import os
import re
import signal
import statistics
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.checks import Failure, skip
from harness.namespaces import enter

# Seconds for one run of one fault.
LIMIT = 120


def options():
    parse = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parse.add_argument("--times", type=int, default=1, help="how often each fault happens (default: 1)")
    parse.add_argument("--only", action="append", metavar="FAULT", help="this fault; may be given several times")
    parse.add_argument("--heartbeat", type=int, default=50, metavar="MS", help="default: 50")
    parse.add_argument("--election-timeout", type=int, default=500, metavar="MS", help="default: 500")
    parse.add_argument("--tcp", action="store_true", help="run the members with --tcp, and block their UDP")
    parse.add_argument("--nice", type=int, default=0, help="the priority of all of it, as nice(1) has it (default: 0)")
    parse.add_argument("--bin", default="target/release", metavar="DIR", help="where cargo put raft (default: target/release)")
    parse.add_argument("--list", action="store_true", help="print the names of the faults")
    return parse.parse_args()


def faketime():
    found = glob.glob("/usr/lib/*/faketime/libfaketime.so.1")
    return found[0] if found else None


class Row:
    """The results for one fault."""

    def __init__(self, fault):
        self.fault, self.runs, self.skipped = fault, 0, None
        self.overlaps, self.backwards, self.wrong, self.operations, self.moved = 0, 0, 0, 0, 0
        # Seconds without an instance, and without a write.
        self.gaps, self.pauses = [], []

    def cells(self):
        if self.skipped:
            return [self.fault.title, "0", self.skipped, "", "", "", "", "", ""]
        times = lambda seconds: f"{statistics.median(seconds) * 1000:.0f}, {max(seconds) * 1000:.0f}" if seconds else ""
        counts = (self.runs, self.overlaps, self.backwards, self.wrong, self.operations, self.moved)
        return [self.fault.title, *map(str, counts), times(self.gaps), times(self.pauses)]


def happen(cluster, fault, row):
    """Runs one fault, from one settled cluster to the next."""
    from clients import pause
    from ledger import gaps, instances, violations

    cluster.clients.start()
    leader = cluster.ledger.active()
    if not leader or leader.pid != cluster.leader.pid:
        # On a busy machine the lease may have ended since the last fault.
        leader = cluster.settle()
    marks = {host: len(cluster.logged(host)) for host in cluster.processes}
    harm = fault(cluster, leader)
    next(harm)
    if fault.moves:
        cluster.moved_from(leader)
    else:
        time.sleep(fault.lasts * cluster.election_timeout)
    for _ in harm:
        pass
    cluster.leader = cluster.settle()
    operations, wrong = cluster.clients.finish()
    row.wrong += wrong
    row.operations += len(operations)
    row.pauses.append(pause(operations))
    # All lines since the last run, with its last line.
    lines = cluster.ledger.read()
    overlaps, backwards = violations(lines)
    row.runs += 1
    row.overlaps += overlaps
    row.backwards += backwards
    moved = len(instances(lines)) > 1
    row.moved += moved
    if moved and not fault.moves:
        # The log says why.
        for host, mark in marks.items():
            for line in cluster.logged(host)[mark:].splitlines():
                if re.search("event=(lease_lost|leadership_lost) ", line):
                    cluster.notes.append(line.split(" level=")[-1])
    row.gaps.append(max(gaps(lines), default=0))
    cluster.ledger.forget()


def too_long(*_):
    raise RuntimeError(f"it took longer than {LIMIT} s")


def report(rows):
    head = ["fault", "runs", "two active at once", "lower term after a higher", "wrong answers", "answers", "moved"]
    head += ["ms without an instance: median, worst", "ms without a write: median, worst"]
    print("\n| " + " | ".join(head) + " |\n|" + "---|" * len(head))
    for row in rows:
        print("| " + " | ".join(row.cells()) + " |")


def all_faults(arguments, faults):
    from clients import Clients
    from cluster import PORT, SPARE, Cluster
    from net import Network

    try:
        network = Network(SPARE)
        if arguments.tcp:
            network.block_udp(PORT)
    except Failure as error:
        skip(f"no network can be made here: {error}")
    binary = os.path.abspath(arguments.bin)
    cluster = Cluster(
        network, f"{binary}/raft", f"{binary}/examples/hosts",
        arguments.heartbeat / 1000, arguments.election_timeout / 1000, faketime(), arguments.tcp,
    )
    cluster.clients, cluster.notes, rows = Clients(cluster), [], []
    signal.signal(signal.SIGALRM, too_long)
    with cluster.running():
        cluster.cleanup.callback(signal.alarm, 0)
        cluster.leader = cluster.settle()
        for fault in faults:
            row = Row(fault)
            rows.append(row)
            for _ in range(arguments.times):
                signal.alarm(LIMIT)
                if not attempt(cluster, fault, row):
                    return rows, True
                if row.skipped:
                    break
            print(" | ".join(row.cells()), *cluster.notes, sep="; ", flush=True)
            cluster.notes.clear()
        return rows, any(row.overlaps or row.backwards or row.wrong for row in rows)


def attempt(cluster, fault, row):
    from faults import Unavailable

    try:
        happen(cluster, fault, row)
        return True
    except Unavailable as reason:
        cluster.clients.finish()
        row.skipped = str(reason)
        return True
    except (Exception, Failure) as error:
        print(f"hosts: {fault.__name__}: {error}", file=sys.stderr)
        cluster.print_logs()
        print("--- ledger", *cluster.ledger.read()[-5:], sep="\n", file=sys.stderr)
        return False


def main():
    arguments = options()
    from faults import FAULTS

    names = {fault.__name__: fault for fault in FAULTS}
    if arguments.list:
        print(*(f"{name:22} {fault.title}" for name, fault in names.items()), sep="\n")
        return 0
    for name in arguments.only or []:
        if name not in names:
            print(f"hosts: {name}: no such fault; --list names them", file=sys.stderr)
            return 2
    faults = [names[name] for name in arguments.only or names]
    for program in ("raft", "examples/hosts"):
        if not os.access(f"{arguments.bin}/{program}", os.X_OK):
            print(f"hosts: {arguments.bin}/{program} is missing: run "
                  "cargo build --release -p raft-cli --bin raft --example hosts", file=sys.stderr)
            return 2
    enter()
    if arguments.nice:
        os.setpriority(os.PRIO_PROCESS, 0, arguments.nice)
    rows, failed = all_faults(arguments, faults)
    report(rows)
    print("\nhosts: " + ("FAILED" if failed else "all held"))
    return int(failed)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
