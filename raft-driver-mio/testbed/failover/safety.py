#!/usr/bin/env python3
"""Checks on real processes that a fast failover breaks no lease.

It kills the leader again and again, half of the time under `raft node` and half under `raft exec`. Then it suspends leaders, and
puts them behind a firewall that rejects their packets. These must not be replaced before their lease has ended. All the while,
clients increment and read a counter on every node. No read may be stale, and no two instances may overlap.

It runs in new namespaces, for about ten minutes. Exit status 77: a privilege or nft is missing.
"""

import argparse
import json
import random
import re
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from threading import Event, Lock, Thread

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.checks import require, run, wait_until
from harness.client import Client
from harness.namespaces import enter
from harness.processes import DEBUG_RAFT
from systems import NODES, Exec, Node

# In seconds.
CLIENT_PAUSE = 0.002
CLIENT_TIMEOUT = 2
# A leader has heard from all followers after this time.
SETTLE_TIME = 0.15
# The share of the kills after which the node restarts at once.
QUICK_RESTARTS = 0.25
REJECT = """
table ip fault {{
    chain input {{
        type filter hook input priority 0
        udp dport {port} reject
        udp sport {port} reject
    }}
}}
"""


class Clients:
    """A writer and a reader for each node. A read must show every increment that was acknowledged before it began."""

    def __init__(self, system: Node) -> None:
        self.system = system
        self.lock = Lock()
        self.done = Event()
        self.acknowledged = 0
        self.reads = 0
        self.stale: list[str] = []

    def write(self, client: Client) -> None:
        [count] = client.call(b"INCR", b"n")
        with self.lock:
            self.acknowledged = max(self.acknowledged, int(count))

    def read(self, client: Client) -> None:
        least = self.acknowledged
        [count] = client.call(b"GET", b"n")
        with self.lock:
            self.reads += 1
            if int(count or 0) < least:
                self.stale.append(f"read {count!r} after {least}")

    def repeat(self, node: int, request: Callable[[Client], None]) -> None:
        while not self.done.wait(CLIENT_PAUSE):
            # The node may be dead, or cut off.
            with suppress(OSError), closing(self.system.connect(node, CLIENT_TIMEOUT)) as client:
                while not self.done.wait(CLIENT_PAUSE):
                    request(client)

    @contextmanager
    def running(self) -> Iterator[None]:
        threads = [Thread(target=self.repeat, args=(node, request)) for node in NODES for request in (self.write, self.read)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self.done.set()
            for thread in threads:
                thread.join()

    def wait_for_write(self) -> None:
        # The responses that were already on their way do not count.
        least = self.acknowledged + len(NODES) + 1
        wait_until("a write is acknowledged", lambda: self.acknowledged >= least)

    def check(self) -> None:
        require(not self.stale, f"stale reads: {self.stale[:10]}")
        if isinstance(self.system, Exec):
            self.system.check_instances()


def boot_time() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def logged(system: Node, event: str) -> list[float]:
    """When any node has logged a line with these words, in the time of the leases."""
    text = "".join(system.log(node).read_text() for node in NODES)
    return [float(at) for at in re.findall(rf"since=([\d.]+) .*{event}", text)]


def kill(system: Node, clients: Clients) -> None:
    leader = system.leader()
    time.sleep(random.uniform(0, SETTLE_TIME))
    system.fail(leader, [system.pid(leader)], signal.SIGKILL)
    # A restart at once meets the transfer of the node's earlier process.
    if random.random() >= QUICK_RESTARTS:
        clients.wait_for_write()
    system.restart(leader)
    clients.wait_for_write()


@contextmanager
def suspended(system: Node, node: int) -> Iterator[None]:
    system.processes[node].send_signal(signal.SIGSTOP)
    yield
    system.processes[node].send_signal(signal.SIGCONT)


@contextmanager
def rejected(system: Node, node: int) -> Iterator[None]:
    run("nft", "-f", "-", stdin=REJECT.format(port=system.peer_ports[node]))
    yield
    run("nft", "delete table ip fault")


def outlast_lease(system: Node, clients: Clients, is_suspended: bool) -> float:
    """Returns how long after the end of the lease the next leader was elected, in seconds."""
    leader = system.leader()
    time.sleep(SETTLE_TIME)

    def lease_end() -> float:
        """The lease lasts at least until then."""
        asked_at = boot_time()
        remaining = float(json.loads(run(*system.raft(leader, "status", "--json")))["lease_remaining_seconds"])
        return asked_at + remaining if remaining else 0

    began = boot_time()
    end = lease_end()
    with (suspended if is_suspended else rejected)(system, leader):
        if not is_suspended:
            end = max(end, lease_end())
        elected = wait_until("a successor", lambda: [at for at in logged(system, "event=leadership_gained") if at > began])
        clients.wait_for_write()
    require(min(elected) >= end, f"a successor was elected {end - min(elected):.3f} s before the end of the lease")
    require(all(at < began for at in logged(system, "reason=timeout_now")), "the transfer of a live leader was sent")
    return float(min(elected) - end)


def check(system: Node, kills: int, faults: int) -> None:
    name = f"raft {system.subcommand}"
    clients = Clients(system)
    with system.running(), clients.running():
        for _ in range(kills):
            kill(system, clients)
            clients.check()
        transfers = len(logged(system, "reason=timeout_now"))
        print(f"{name}: {kills} kills, of which {transfers} led to a transfer", flush=True)
        require(transfers >= kills // 2, "most kills must lead to a transfer, or this check proves nothing")
        for fault, is_suspended in ("suspended", True), ("behind a reject rule", False):
            outlast = partial(outlast_lease, system, clients, is_suspended)
            margin = min(outlast() for _ in range(faults))
            print(f"{name}: {faults} leaders {fault}, replaced at least {1000 * margin:.0f} ms after their lease", flush=True)
        clients.check()
    print(f"{name}: {clients.acknowledged} increments and {clients.reads} reads, none of them stale", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("raft", nargs="?", default=DEBUG_RAFT)
    parser.add_argument("--kills", type=int, default=1_000)
    parser.add_argument("--faults", type=int, default=20, help="for each other fault and each subcommand")
    options = parser.parse_args()
    enter("nft", "flock")
    for kind in Node, Exec:
        check(kind(options.raft), options.kills // 2, options.faults)


if __name__ == "__main__":
    main()
