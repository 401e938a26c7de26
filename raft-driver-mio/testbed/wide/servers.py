"""The two systems, and the table that compares them."""

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from statistics import median

from harness.checks import run, wait_until
from harness.client import PORT, Client
from harness.members import Members
from harness.processes import Processes

ROUNDS = int(os.environ.get("ROUNDS", "3"))
# The node of `Processes` whose loopback address Valkey uses.
VALKEY = 9
# The size of each command that loads keys.
FILL_BYTES = 200_000


@dataclass
class Server:
    """The node of a system that clients talk to."""

    host: str
    pid: int

    def client(self) -> Client:
        return Client(self.host)

    def cpu(self) -> float:
        """The CPU seconds of all threads. Those of child processes, in which Valkey rewrites its log, are not counted."""
        process_cpu_clock = ~self.pid << 3 | 2
        return time.clock_gettime(process_cpu_clock)

    def load(self, count: int, *words: str, keys: int = 100_000, clients: int = 50, pipeline: int = 1) -> None:
        """Sends a command `count` times. Each `__rand_int__` in it becomes the number of one of the keys."""
        options = {"-h": self.host, "-p": PORT, "-n": count, "-r": keys, "-c": clients, "-P": pipeline}
        run("valkey-benchmark", "-q", *(str(it) for option in options.items() for it in option), *words)

    def fill(self, keys: int, value: str) -> None:
        """Replaces all keys by these many, with the names that `load` generates from `key:__rand_int__`."""
        client, batch = self.client(), max(1, FILL_BYTES // (len(value) + 100))
        client.call(b"FLUSHALL")
        for first in range(0, keys, batch):
            names = (b"key:%012d" % number for number in range(first, min(keys, first + batch)))
            client.call(b"MSET", *(word for name in names for word in (name, value.encode())))
        client.close()


@contextmanager
def valkey() -> Iterator[Server]:
    with Processes().running() as processes:
        host = processes.host(VALKEY)
        options = f"--bind {host} --port {PORT} --dir {processes.directory} --appendonly yes --appendfsync always"
        processes.launch(VALKEY, ["valkey-server", *options.split(), "--repl-diskless-sync-delay", "0", "--save", ""])

        def serves() -> bool:
            with suppress(OSError):
                return Client(host).call(b"PING") == [b"PONG"]
            return False

        wait_until("Valkey serves", serves)
        yield Server(host, processes.processes[VALKEY].pid)


class Store(Members):
    election_timeout = "500ms"

    def leader(self) -> int:
        leader: int = wait_until("a leader", lambda: next((it for it in self.processes if self.succeeds(it, "is-leader")), None))
        return leader

    def follower(self) -> int:
        return min(self.processes.keys() - {self.leader()})

    def server(self, member: int) -> Server:
        return Server(self.host(member), self.processes[member].pid)


def elapsed(work: Callable[[], object]) -> float:
    """In milliseconds."""
    began = time.monotonic()
    work()
    return (time.monotonic() - began) * 1e3


def take_turns(measurements: Sequence[Callable[[], float]]) -> list[float]:
    rounds = [[measure() for measure in measurements] for _ in range(ROUNDS)]
    return [median(results) for results in zip(*rounds, strict=True)]


def print_head(title: str) -> None:
    print(f"\n| {title} | `raft` | Valkey | ratio |\n|---|--:|--:|--:|")


def print_row(name: str, sizes: Sequence[Sequence[float]]) -> None:
    """Each size has our figure, and Valkey's if it has the feature."""

    def cell(numbers: Iterator[float]) -> str:
        return " / ".join(f"{it:,.0f}" if it >= 100 else f"{it:.2g}" for it in numbers)

    ours, compared = cell(it[0] for it in sizes), [it for it in sizes if len(it) > 1]
    print(f"| {name} | {ours} | {cell(it[1] for it in compared)} | {cell(it[0] / it[1] for it in compared)} |", flush=True)
