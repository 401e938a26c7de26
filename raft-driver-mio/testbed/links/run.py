#!/usr/bin/env python3
"""Measures replication on emulated links against one kernel TCP connection with CUBIC, and prints a Markdown table.

  speed     bulk writes and a follower's catch-up
  fairness  how `raft` shares its leader's uplink with a TCP connection

RAFT names the binary, which is otherwise built. Needs Linux, iproute2, and root or user namespaces.
Exit status: 1 if a measurement or --check fails, 77 if a tool or a privilege is missing.
"""

import argparse
import math
import os
import socket
import statistics
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from threading import Event, Thread
from time import monotonic, sleep
from typing import NamedTuple

sys.dont_write_bytecode = True

from network import HOSTS, LINK_SYNTAX, UNLIMITED, Link, Network, address, enter, on
from systems import PATIENCE, Raft, RedisClient, binary, wait_until

LINKS = {
    "lan": Link(1, 200, 10),
    "far": Link(100, 100, 50),
    "reorder": Link(100, 100, 50, reorder=2),
    "loss": Link(100, 100, 50, loss=0.5),
    "bloat": Link(20, 10, 1000),
    "fat": Link(200, 200, 100),
}
SHARED_LINKS = [Link(20, 20, 20), Link(20, 20, 75), Link(20, 20, 150), Link(2, 50, 50), Link(100, 20, 150)]
VALUE = os.urandom(100_000)
# A longer backlog could be sent as a snapshot.
MAX_BACKLOG = 22e6
# With random loss, the rate of one transfer depends on when its first packets are lost, and varies by a factor of ten.
RUNS_WITH_LOSS = 9


@contextmanager
def background(work: Callable[[Event], None], join: bool = True) -> Iterator[None]:
    """Runs `work` in a thread, and sets its event at the end of the block."""
    stop = Event()
    thread = Thread(target=work, args=[stop], daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
    if join:
        thread.join()


class Tcp(NamedTuple):
    """When the connection had received how many bytes."""

    samples: list[tuple[float, int]]

    def rate(self, size: float = math.inf) -> float:
        """Bytes per second up to a size, or over the whole time."""
        seconds, count = next((sample for sample in self.samples if sample[1] >= size), self.samples[-1])
        return count / seconds


@contextmanager
def tcp_transfer(source: int, destination: int) -> Iterator[Tcp]:
    with on(destination), socket.create_server((address(destination), 0)) as listener, on(source):
        sender = socket.create_connection(listener.getsockname(), PATIENCE)
        receiver = listener.accept()[0]
    tcp, start = Tcp([]), monotonic()

    def send(stop: Event) -> None:
        with suppress(OSError):
            while not stop.is_set():
                sender.sendall(VALUE)

    def receive(stop: Event) -> None:
        count, buffer = 0, bytearray(1 << 22)
        # The pause keeps this thread from waking up for each packet.
        while not stop.wait(0.002):
            with suppress(BlockingIOError):
                count += receiver.recv_into(buffer, 0, socket.MSG_DONTWAIT)
            tcp.samples.append((monotonic() - start, count))

    # A reset discards the unsent data, which would disturb the next measurement.
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, (1).to_bytes(4, sys.byteorder) + bytes(4))
    with sender, receiver, background(send, join=False), background(receive):
        yield tcp
        sender.shutdown(socket.SHUT_WR)


def reference(network: Network, link: Link, seconds: float) -> Tcp:
    network.set(link)
    runs: list[Tcp] = []
    for _ in range(2):
        with tcp_transfer(1, 2) as tcp:
            sleep(seconds)
        runs.append(tcp)
        sleep(link.buffer / 1e3)
        # CUBIC sometimes leaves slow start far too early, which would flatter `raft`.
        if link.loss or tcp.rate() > link.bytes_per_second / 4:
            break
    return max(runs, key=Tcp.rate)


def write(host: int, key: bytes, value: bytes, pause: float, latencies: list[float], stop: Event) -> None:
    """Repeats a write. Its latency includes the attempts that failed."""
    start = monotonic()
    while not stop.is_set():
        with suppress(OSError), closing(RedisClient(host)) as client:
            while not stop.is_set():
                client.put(key, value)
                latencies.append(monotonic() - start)
                sleep(pause)
                start = monotonic()
        stop.wait(0.05)


@contextmanager
def bulk_writes(leader: int, link: Link, delay_ms: float) -> Iterator[list[float]]:
    """Keeps twice as much in flight as the link carries in a round trip plus the delay."""
    clients = max(4, round(2 * link.bytes_per_second * (link.rtt + delay_ms) / 1e3 / len(VALUE)))
    latencies: list[float] = []

    def start(stop: Event) -> None:
        for n in range(clients):
            Thread(target=write, args=[leader, b"%d" % n, VALUE, 0, latencies, stop], daemon=True).start()

    with background(start):
        yield latencies


class Stability:
    """Counts new terms, and samples the leader's lease ten times per second."""

    def __init__(self) -> None:
        self.elections = 0
        self.leases: list[bool] = []

    @contextmanager
    def watch(self, cluster: Raft, leader: int) -> Iterator[None]:
        def sample(stop: Event) -> None:
            while not stop.wait(0.1):
                has_lease = False
                with suppress(OSError):
                    has_lease = cluster.leads(leader)
                self.leases.append(has_lease)

        term = cluster.term(leader)
        with background(sample):
            yield
        self.elections += max(map(cluster.term, HOSTS)) - term

    def percent_without_lease(self) -> float:
        return 100 * self.leases.count(False) / max(1, len(self.leases))


def bulk(network: Network, cluster: Raft, link: Link, seconds: float, stability: Stability) -> float:
    """Committed bytes per second, times two, because the uplink carries each value to two followers."""
    network.set(link)
    with cluster.running():
        leader = cluster.leader()

        def received() -> int:
            return sum(network.delivered(host, source=leader) for host in HOSTS)

        before, start = received(), monotonic()
        with stability.watch(cluster, leader), bulk_writes(leader, link, 20) as writes:
            sleep(seconds)
            # A commit needs only one follower, so a leader that starves the other must not count double.
            return min(2 * len(writes) * len(VALUE), received() - before) / (monotonic() - start)


def catch_up(
    network: Network, cluster: Raft, link: Link, seconds: float, stability: Stability, values: int
) -> tuple[float, float, float]:
    """Returns the follower's bytes per second, the bytes received per byte stored, and the median small write in ms."""
    network.set(UNLIMITED)
    with cluster.running():
        leader = cluster.leader()
        follower = leader % 3 + 1
        network.set(UNLIMITED, isolated=follower)
        first, reconnect_at = cluster.last_index(follower), monotonic() + 2
        with closing(RedisClient(leader)) as client:
            for n in range(values):
                client.put(b"%d" % n, VALUE)
        # The status may be a moment older than the last reply.
        wait_until("the leader reports the backlog", lambda: cluster.last_index(leader) >= first + values)
        last = cluster.last_index(leader)
        network.set(link, isolated=follower)
        sleep(max(0.5, reconnect_at - monotonic()))
        before = network.delivered(follower)
        network.set(link)
        wait_until("the follower receives a packet", lambda: network.delivered(follower) > before)
        start = monotonic()
        latencies: list[float] = []
        small_writes = partial(write, leader, b"small", b"1", 0.05, latencies)
        with stability.watch(cluster, leader), background(small_writes):
            while (index := cluster.last_index(follower)) < last and monotonic() < start + 1.5 * seconds:
                sleep(0.03)
            elapsed, received = monotonic() - start, network.delivered(follower)
        if index >= last:
            # Duplicates may still be on their way.
            sleep(1)
            received = network.delivered(follower)
    stored = values * len(VALUE) * (min(index, last) - first) / (last - first)
    return stored / elapsed, (received - before) / stored if stored else math.inf, 1e3 * statistics.median(latencies or [math.inf])


def row(*cells: object) -> None:
    print("|", " | ".join(map(str, cells)), "|", flush=True)


def mbit(rate: float) -> str:
    return f"{rate * 8 / 1e6:.1f}"


def speed(network: Network, links: list[Link], seconds: float, system: Callable[[], Raft]) -> Iterator[str]:
    """Prints the table, and yields the requirements that `raft` misses."""
    row("link", "TCP, Mbit/s", "bulk writes", "catch-up", "bytes received", "small write, ms", "elections", "no lease")
    print("|---|--:|--:|--:|--:|--:|--:|--:|")
    for link in links:
        runs = range(RUNS_WITH_LOSS if link.loss else 1)
        references = [reference(network, link, seconds) for _ in runs]
        tcp_rate = statistics.mean(tcp.rate() for tcp in references)
        # A backlog that a follower at half of TCP's rate stores in time.
        values = max(5, round(min(MAX_BACKLOG, 0.6 * seconds * tcp_rate) / len(VALUE)))
        # For transfers of one size, the harmonic mean is the total size over the total time.
        tcp_catch_up = statistics.harmonic_mean([tcp.rate(values * len(VALUE)) for tcp in references])
        clusters, stability = [system() for _ in runs], Stability()
        writes = statistics.mean(bulk(network, it, link, seconds, stability) for it in clusters) / tcp_rate
        rates, all_copies, latencies = zip(*(catch_up(network, system(), link, seconds, stability, values) for _ in runs))
        rate = statistics.harmonic_mean(rates) / tcp_catch_up
        cluster, copies, latency = clusters[0], max(all_copies), max(latencies) - link.rtt
        figures = (f"{writes:.2f}", f"{rate:.2f}", f"{copies:.2f}", f"{latency:.0f}", stability.elections)
        row(link, mbit(tcp_rate), *figures, f"{stability.percent_without_lease():.0f} %")
        least = 0.8 if "--tcp" in cluster.options else 0.7
        required = {
            f"bulk writes reach {least} of TCP's rate": writes >= least,
            "a catch-up reaches 0.5 of TCP's rate": rate >= 0.5,
            "a follower receives at most 1.1 bytes per byte of backlog": copies <= 1.1,
            "a small write takes at most 80 ms above the round trip": latency <= 80,
            "there is no election": stability.elections == 0,
            "the leader keeps its lease": all(stability.leases),
        }
        yield from (f"{link}: {text}" for text, is_met in required.items() if not is_met)


def fairness(network: Network, links: list[Link], seconds: float, program: str) -> Iterator[str]:
    """Prints the table, and yields the requirements that `raft` misses."""
    row("link", "TCP, Mbit/s", "to each follower, Mbit/s", "faster one / TCP", "both / TCP", "elections")
    print("|---|--:|--:|--:|--:|--:|")
    for link in links:
        network.set(link)
        stability = Stability()
        # The leader must stay behind the busy uplink.
        with Raft(program, "--keep-slow-leader").running() as cluster:
            leader = cluster.leader()
            followers = [host for host in HOSTS if host != leader]
            flows = [(followers[0], leader, socket.IPPROTO_TCP), *((host, leader, socket.IPPROTO_UDP) for host in followers)]
            with stability.watch(cluster, leader), tcp_transfer(leader, followers[0]):
                # TCP fills the buffer first. Then the rates get some time to converge.
                sleep(seconds / 8)
                with bulk_writes(leader, link, 20 + link.buffer):
                    sleep(seconds / 4)
                    before = [network.delivered(*flow) for flow in flows]
                    sleep(seconds)
                    tcp, *ours = (max(1, network.delivered(*flow) - count) / seconds for flow, count in zip(flows, before))
        each, both = max(ours) / tcp, sum(ours) / tcp
        row(link, mbit(tcp), " and ".join(map(mbit, ours)), f"{each:.2f}", f"{both:.2f}", stability.elections)
        if each > 2:
            yield f"{link}: each connection gets at most twice TCP's rate"
        if both < 0.25:
            yield f"{link}: both connections together get a quarter of TCP's rate"


def link(text: str) -> Link:
    return LINKS.get(text) or Link.parse(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("table", choices=["speed", "fairness"])
    parser.add_argument("links", nargs="*", type=link, metavar="LINK", help=f"{', '.join(LINKS)}, or {LINK_SYNTAX} with times in ms")
    parser.add_argument("--seconds", type=float, help="of each measurement (default: 8 for speed, 20 for fairness)")
    parser.add_argument("--tcp", action="store_true", help="measure the speed of raft --tcp, with its UDP blocked")
    parser.add_argument("--check", action="store_true", help="fail if raft misses a required figure")
    options = parser.parse_intermixed_args()
    if options.seconds is not None and not 1 <= options.seconds < math.inf:
        parser.error("--seconds must be at least 1")
    if options.tcp and options.table != "speed":
        parser.error("--tcp applies only to speed")
    program = binary("RAFT", "release")
    enter()
    network, raft_options = Network(), ["--tcp"] if options.tcp else []
    if options.tcp:
        network.block_udp()
    if options.table == "speed":
        missed = list(speed(network, options.links or list(LINKS.values()), options.seconds or 8, partial(Raft, program, *raft_options)))
    else:
        missed = list(fairness(network, options.links or SHARED_LINKS, options.seconds or 20, program))
    if options.check and missed:
        sys.exit("\n  ".join(["FAILED: these requirements are not met:", *missed]))


if __name__ == "__main__":
    main()
