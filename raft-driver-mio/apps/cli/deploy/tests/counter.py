"""Clients that increment one key through every pod, and check what they were told."""

import subprocess
import sys
import threading
import time
from contextlib import closing, suppress
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple, Self

sys.path.append(str(Path(__file__).resolve().parents[4] / "testbed"))

from harness.client import Client

PODS = 5
# In seconds.
INTERVAL = 0.02
RESPONSE_TIMEOUT = 5
# Before each increment, so that the log is compacted and new pods need a snapshot.
LOAD = [f"SET load:{n} {'x' * 1000}" for n in range(20)]


class Write(NamedTuple):
    began: float
    ended: float
    value: int


class Counter:
    KEY = "counter"

    def __init__(self, kubectl: list[str], password: str) -> None:
        self.kubectl = kubectl
        self.password = password
        self.writes: list[Write] = []
        # The increments that may or may not have run.
        self.unknown = 0
        self.lock = threading.Lock()
        self.stop = threading.Event()
        self.threads = [
            threading.Thread(target=self.serve, args=(pod,)) for pod in range(PODS)
        ]

    def __enter__(self) -> Self:
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        for thread in self.threads:
            thread.join()

    def serve(self, pod: int) -> None:
        """Forwards a port, because the test may run outside the cluster's network."""
        command = [
            *self.kubectl,
            "port-forward",
            f"pod/raft-{pod}",
            "--address=127.0.0.1",
            ":6379",
        ]
        while not self.stop.is_set():
            with subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
            ) as forward:
                assert forward.stdout
                # Forwarding from 127.0.0.1:PORT -> 6379
                if line := forward.stdout.readline():
                    with suppress(OSError):
                        self.count(int(line.split()[2].rsplit(":")[1]))
                forward.kill()
            self.stop.wait(2)

    def count(self, port: int) -> None:
        with closing(Client("127.0.0.1", port, RESPONSE_TIMEOUT)) as client:
            if client.ask(f"AUTH {self.password}") != b"+OK\r\n":
                return
            while not self.stop.wait(INTERVAL):
                began = time.monotonic()
                with self.lock:
                    self.unknown += 1
                *loaded, response = client.ask_all([*LOAD, f"INCR {self.KEY}"])
                if set(loaded) != {b"+OK\r\n"} or not response.startswith(b":"):
                    return
                with self.lock:
                    self.unknown -= 1
                    self.writes.append(
                        Write(began, time.monotonic(), int(response[1:]))
                    )

    def acknowledged(self) -> int:
        return len(self.writes)

    def longest_pause(self, since: float) -> float:
        """The longest time in which no client got an acknowledgement."""
        with self.lock:
            ends = [
                since,
                *(it.ended for it in self.writes if it.ended > since),
                time.monotonic(),
            ]
        return max(later - earlier for earlier, later in pairwise(ends))

    def check(self, total: int) -> str | None:
        """Describes a lost, repeated or reordered increment, given the final value."""
        writes = sorted(self.writes, key=lambda it: it.value)
        latest_begin = 0.0
        for earlier, later in pairwise(writes):
            latest_begin = max(latest_begin, earlier.began)
            if earlier.value == later.value or later.ended < latest_begin:
                return f"{later} contradicts the writes up to {earlier}"
        if not writes[-1].value <= total <= len(writes) + self.unknown:
            return f"the counter is {total} after {len(writes)} writes and {self.unknown} without a response"
        return None
