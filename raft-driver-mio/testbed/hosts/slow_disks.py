#!/usr/bin/env python3
"""Measures three nodes of the key/value store and three of etcd on slow disks, and prints two tables.

Both systems run on loopback with their default settings, and get the same clients and values. strace delays each
fsync and fdatasync, which also works for a static binary. It slows the other system calls of those processes too.

Exit status: 0 the tables are printed; 1 a process did not start, or exited; 77 this machine lacks a tool or a privilege.
"""

import argparse
import base64
import contextlib
import http.client
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import threading
import time
from abc import abstractmethod
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Self

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.checks import Failure, need, skip, wait_until
from harness.client import Client
from harness.processes import ROOT, Cluster, etcd_arguments

NODES = (1, 2, 3)
PEER_PORT, CLIENT_PORT, HTTP_PORT = 7400, 7401, 7402
VALUE = b"v" * 100
SYNCS = "fsync,fdatasync"
# All times are in seconds.
ALL_DISKS_DELAYS = (0.6, 2.0)
LEADER_DELAY = 0.3
# The time before and after the disks become slow that is not measured, and the length of each sample of normal latency.
SETTLE = 5
# The longest wait for a write, a leader or a start.
PATIENCE = 60
RETRY_DELAY = 0.05
REQUEST_ERRORS = (OSError, ValueError, http.client.HTTPException)


class Write(NamedTuple):
    """A write that was acknowledged."""

    began: float
    ended: float


def wait_for(condition: Callable[[], object]) -> float | None:
    """Returns the time at which the condition holds, or None if that takes too long."""
    with contextlib.suppress(Failure):
        wait_until("it holds", condition, PATIENCE, RETRY_DELAY)
        return time.monotonic()
    return None


def request(connection: http.client.HTTPConnection, path: str, body: object = None) -> dict[str, Any]:
    if body is None:
        connection.request("GET", path)
    else:
        connection.request("POST", path, json.dumps(body).encode())
    return dict(json.loads(connection.getresponse().read()))


class System(Cluster):
    """Three processes of one system."""

    name: str

    def __init__(self, binary: str) -> None:
        super().__init__(binary, NODES)
        # Variables such as ETCD_UNSUPPORTED_ARCH reach the nodes.
        self.environment = dict(os.environ)
        self.tracers: list[subprocess.Popen[bytes]] = []

    @abstractmethod
    def leads(self, node: int) -> bool:
        """Asks a node whether it is the leader."""

    @abstractmethod
    def writes(self, node: int, key: bytes) -> Iterator[None]:
        """Writes on one connection, and yields after each acknowledgement. Ends or raises at the first failure."""

    @contextlib.contextmanager
    def running(self) -> Iterator[Self]:
        with super().running():
            wait_until(f"{self.name} starts", lambda: all(map(self.can_write, NODES)), PATIENCE, RETRY_DELAY)
            yield self

    def can_write(self, node: int) -> bool:
        with contextlib.suppress(*REQUEST_ERRORS):
            for _ in self.writes(node, b"probe"):
                return True
        return False

    def term(self) -> int:
        """The highest term in the nodes' logs. The status of etcd shows only the term of its last applied entry."""
        logs = "".join(log.read_text() for log in self.directory.glob("*.log"))
        return max(int(term) for term in re.findall(r"\bterm[ =](\d+)", logs))

    def leader(self) -> int | None:
        """Waits until exactly one node says that it is the leader."""
        leaders: list[int] = []

        def find() -> bool:
            leaders.clear()
            for node in self.processes:
                with contextlib.suppress(*REQUEST_ERRORS, KeyError):
                    if self.leads(node):
                        leaders.append(node)
            return len(leaders) == 1

        return leaders[0] if wait_for(find) else None

    def delay_syncs(self, node: int, delay: float) -> None:
        pid = self.processes[node].pid
        inject = f"--inject={SYNCS}:delay_enter={round(delay * 1e6)}"
        command = ["strace", "-f", "-qq", "-o/dev/null", f"--trace={SYNCS}", inject, f"-p{pid}"]
        tracer = self.spawn("strace", command)
        status = Path(f"/proc/{pid}/status")
        wait_for(lambda: tracer.poll() is not None or f"TracerPid:\t{tracer.pid}\n" in status.read_text())
        if tracer.poll() is not None:
            skip("strace cannot attach to a node: run this as root")
        self.tracers.append(tracer)

    def check_delays(self) -> None:
        if any(tracer.poll() is not None for tracer in self.tracers):
            sys.exit(f"a node of {self.name} or its strace has exited during the measurement")

    @contextlib.contextmanager
    def load(self, nodes: Sequence[int], clients: int) -> Iterator[list[Write]]:
        """Spreads clients over the nodes. Each sends its next write when it has the previous response."""
        done: list[Write] = []
        stop = threading.Event()

        def write(node: int, key: bytes) -> None:
            # The latency of a write includes its failed attempts.
            began = time.monotonic()
            while not stop.wait(RETRY_DELAY):
                with contextlib.suppress(*REQUEST_ERRORS):
                    for _ in self.writes(node, key):
                        done.append(Write(began, began := time.monotonic()))
                        if stop.is_set():
                            return

        for client in range(clients):
            threading.Thread(target=write, args=(nodes[client % len(nodes)], b"key%d" % client), daemon=True).start()
        try:
            yield done
        finally:
            stop.set()


class Raft(System):
    name = "raft"

    def arguments(self, node: int) -> list[str]:
        peers = [f"--peer={peer}={self.host(peer)}:{PEER_PORT}" for peer in NODES if peer != node]
        ports = {"listen": PEER_PORT, "kv": CLIENT_PORT, "http": HTTP_PORT}
        addresses = [f"--{flag}={self.host(node)}:{port}" for flag, port in ports.items()]
        return ["node", "--auto", "--insecure", f"--id={node}", f"--state-dir={self.state(node)}", *addresses, *peers]

    def leads(self, node: int) -> bool:
        with contextlib.closing(http.client.HTTPConnection(self.host(node), HTTP_PORT, timeout=1)) as connection:
            status = request(connection, "/leader")
        return bool(status["leader"] == node)

    def writes(self, node: int, key: bytes) -> Iterator[None]:
        with contextlib.closing(Client(self.host(node), CLIENT_PORT, PATIENCE)) as client:
            while True:
                client.put(key, VALUE)
                yield


class Etcd(System):
    """Clients use its JSON gateway."""

    name = "etcd"

    def arguments(self, node: int) -> list[str]:
        peers = {peer: f"{self.host(peer)}:{PEER_PORT}" for peer in NODES}
        return etcd_arguments(node, self.state(node), peers, f"{self.host(node)}:{CLIENT_PORT}")

    def leads(self, node: int) -> bool:
        with contextlib.closing(http.client.HTTPConnection(self.host(node), CLIENT_PORT, timeout=1)) as connection:
            status = request(connection, "/v3/maintenance/status", {})
        return bool(status["leader"] == status["header"]["member_id"])

    def writes(self, node: int, key: bytes) -> Iterator[None]:
        body = {"key": base64.b64encode(key).decode(), "value": base64.b64encode(VALUE).decode()}
        with contextlib.closing(http.client.HTTPConnection(self.host(node), CLIENT_PORT, timeout=PATIENCE)) as connection:
            while "header" in request(connection, "/v3/kv/put", body):
                yield


def latencies(writes: list[Write], start: float, end: float) -> list[float]:
    return [write.ended - write.began for write in writes if start <= write.ended < end]


def median(times: list[float]) -> str:
    return f"{statistics.median(times) * 1000:.1f} ms" if times else "no writes"


def since(start: float, end: float | None) -> str:
    return f"none in {PATIENCE} s" if end is None else f"{end - start:.1f} s"


def all_disks_slow(cluster: System, delay: float, clients: int, seconds: int) -> list[str]:
    with cluster.running(), cluster.load(NODES, clients) as writes:
        time.sleep(SETTLE)
        first_term = cluster.term()
        for node in NODES:
            cluster.delay_syncs(node, delay)
        start = time.monotonic() + SETTLE
        time.sleep(SETTLE + seconds)
        cluster.check_delays()
        times = latencies(writes, start, start + seconds)
        row = [f"{delay} s", cluster.name, f"{len(times) / seconds:.1f}", median(times), str(cluster.term() - first_term + 1)]
        if (leader := cluster.leader()) is None:
            return [*row, "no leader to kill", "-"]
        cluster.processes.pop(leader).kill()
        killed = time.monotonic()
        if cluster.leader() is None:
            return [*row, since(killed, None), "-"]
        elected = time.monotonic()
        # A response before the election belongs to a write that the previous leader has committed.
        wait_for(lambda: writes and writes[-1].ended > elected)
        resumed = next((write.ended for write in writes if write.ended > elected), None)
        return [*row, since(killed, elected), since(killed, resumed)]


def slow_leader(cluster: System, clients: int, seconds: int) -> list[str]:
    with cluster.running():
        leader = cluster.leader() or sys.exit(f"{cluster.name} has no leader")
        with cluster.load([leader % len(NODES) + 1], clients) as writes:
            time.sleep(SETTLE)
            start = time.monotonic()
            cluster.delay_syncs(leader, LEADER_DELAY)
            time.sleep(seconds)
            cluster.check_delays()
        # A second is slow if no write ends in it, or if the median one has waited for the slow disk.
        samples = [latencies(writes, start + second, start + second + 1) for second in range(seconds)]
        slow = [second for second, times in enumerate(samples) if not times or statistics.median(times) > LEADER_DELAY / 2]
        recovery = max(slow, default=-1) + 1
        return [
            cluster.name,
            median(latencies(writes, start - SETTLE, start)),
            median(latencies(writes, start + seconds - SETTLE, start + seconds)),
            f"not in {seconds} s" if recovery == seconds else f"{recovery} s",
            "no" if cluster.leader() == leader else "yes",
        ]


def print_row(cells: Sequence[str]) -> None:
    print("| " + " | ".join(cells) + " |", flush=True)


def print_head(title: str, *columns: str) -> None:
    print(f"\n{title}\n")
    print_row(columns)
    print("|" + "---|" * len(columns))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--raft", default=str(ROOT / "target/release/raft"), help="the raft binary")
    parser.add_argument("--etcd", default="etcd", help="the etcd binary, 3.4 or later")
    parser.add_argument("--clients", type=int, default=12, help="the number of clients (default: 12)")
    parser.add_argument("--seconds", type=int, default=30, help="the length of each measurement (default: 30)")
    parser.add_argument("--only", choices=["all-disks", "leader"], help="measure only one situation")
    options = parser.parse_args()
    if options.clients < 1 or options.seconds < SETTLE:
        parser.error(f"--clients must be at least 1, and --seconds at least {SETTLE}")
    need(options.raft, options.etcd, "strace")
    # Exit through the cleanup, so that no node is left running.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    systems: list[Callable[[], System]] = [lambda: Raft(options.raft), lambda: Etcd(options.etcd)]
    for binary in (options.raft, options.etcd):
        print(subprocess.check_output([binary, "--version"], text=True).splitlines()[0])
    print(f"{options.clients} clients, values of {len(VALUE)} bytes, {options.seconds} s for each row")
    if options.only != "leader":
        columns = ["sync", "system", "writes per second", "median latency", "terms", "new leader after a kill", "first write after the kill"]
        print_head("All three disks are slow.", *columns)
        for delay in ALL_DISKS_DELAYS:
            for system in systems:
                print_row(all_disks_slow(system(), delay, options.clients, options.seconds))
    if options.only != "all-disks":
        columns = ["system", "median before", f"median in the last {SETTLE} s", "normal again after", "leader changed"]
        print_head(f"The leader's syncs take {LEADER_DELAY} s. All clients write through one follower.", *columns)
        for system in systems:
            print_row(slow_leader(system(), options.clients, options.seconds))


if __name__ == "__main__":
    main()
