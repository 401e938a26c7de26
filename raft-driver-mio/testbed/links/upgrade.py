#!/usr/bin/env python3
"""Upgrades three nodes on a slow link, one at a time, while clients write to all of them.

Each restarted node has a backlog to catch up on, and each version sends one to the other. After every step, all nodes must have all
acknowledged writes. RAFT_OLD and RAFT_NEW name the binaries. Otherwise the previous release and this tree are built.
Exit status: 1 on a failure, 77 if a tool or a privilege is missing.
"""

import argparse
import hashlib
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from threading import Event

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.processes import ENVIRONMENT, released
from network import HOSTS, LINK_SYNTAX, Link, Network, enter
from systems import PATIENCE, Raft, RedisClient, binary, wait_until

# The rounds of writes that a stopped node misses.
BACKLOG = 20


def value(key: bytes) -> bytes:
    return hashlib.shake_128(key).digest(30_000)


class Writer:
    """A client of one node. Each round sets a new key, and increments a counter exactly once."""

    def __init__(self, host: int) -> None:
        self.host, self.counter = host, b"count:%d" % host
        self.keys: list[bytes] = []

    def round(self) -> bool:
        key = b"key:%d:%d" % (self.host, len(self.keys))
        with closing(RedisClient(self.host)) as client:
            client.put(key, value(key))
            [count] = client.call(b"RAFT", b"ONCE", key, b"INCR", self.counter)
        self.keys.append(key)
        if int(count) != len(self.keys):
            sys.exit(f"FAILED: increment {len(self.keys)} through node {self.host} returned {int(count)}")
        return True

    def run(self, stop: Event) -> None:
        is_last = False
        while not is_last:
            # The last round starts after the step, and so shows that this node still accepts writes.
            is_last = stop.is_set()
            wait_until(f"node {self.host} acknowledges a write", self.round)

    def is_stored_on(self, host: int) -> bool:
        expected = {key: value(key) for key in self.keys} | {self.counter: b"%d" % len(self.keys)}
        keys = list(expected)
        with closing(RedisClient(host)) as client:
            stored = [found for start in range(0, len(keys), 100) for found in client.call(b"MGET", *keys[start : start + 100])]
        for key, found in zip(keys, stored, strict=True):
            if found != expected[key]:
                sys.exit(f"FAILED: node {host} has lost the acknowledged value of {key.decode()}")
        return True


class Upgrade:
    def __init__(self, cluster: Raft) -> None:
        self.cluster, self.writers = cluster, [Writer(host) for host in HOSTS]

    def rounds(self) -> int:
        return sum(len(writer.keys) for writer in self.writers)

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        stop = Event()
        with ThreadPoolExecutor(len(HOSTS)) as pool:
            runs = [pool.submit(writer.run, stop) for writer in self.writers]
            try:
                yield
            finally:
                stop.set()
                for run in runs:
                    run.result()
        for host in HOSTS:
            self.check(host)
        print(f"{title}: all nodes have all {2 * self.rounds()} writes", flush=True)

    def check(self, host: int) -> None:
        wait_until(f"node {host} serves reads", lambda: all(writer.is_stored_on(host) for writer in self.writers))

    def transfer(self, successor: int) -> None:
        def leads() -> bool:
            for host in filter(self.cluster.leads, set(HOSTS) - {successor}):
                command = [self.cluster.programs[host], "transfer", str(successor), self.cluster.state_dir(host)]
                subprocess.run(command, env=ENVIRONMENT, capture_output=True, check=False)
            return self.cluster.leads(successor)

        wait_until(f"node {successor} leads", leads)

    def restart(self, host: int, program: str) -> None:
        self.cluster.processes[host].terminate()
        self.cluster.processes[host].wait(PATIENCE)
        goal = self.rounds() + BACKLOG
        wait_until(f"writes continue without node {host}", lambda: self.rounds() >= goal)
        self.cluster.start(host, program)
        wait_until(f"node {host} is ready", lambda: self.cluster.is_ready(host))

    def run(self, old: str, new: str) -> None:
        self.cluster.leader()
        with self.step("three old nodes"):
            self.transfer(3)
        with self.step("a new follower catches up from an old leader"):
            self.restart(1, new)
        with self.step("an old follower catches up from a new leader"):
            self.transfer(1)
            self.restart(2, old)
        with self.step("an old leader has two new followers"):
            self.transfer(3)
            self.restart(2, new)
        with self.step("the old leader is upgraded"):
            self.restart(3, new)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("link", nargs="?", type=Link.parse, default="100,5,100", help=f"{LINK_SYNTAX} (default: %(default)s)")
    link = parser.parse_args().link
    old, new = binary("RAFT_OLD", "test", released), binary("RAFT_NEW", "test")
    enter()
    network = Network()
    network.set(link)
    with Raft(old).running() as cluster:
        Upgrade(cluster).run(old, new)
    print("PASS")


if __name__ == "__main__":
    main()
