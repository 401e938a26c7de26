"""Three nodes of `raft` on the hosts of network.py, and their clients."""

import http.client
import json
import os
import shutil
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import checks
from harness.client import Client
from harness.namespaces import inside
from harness.processes import ROOT, Cluster, build
from network import HOSTS, SCRATCH, address, on

PEER_PORT, CLIENT_PORT, HTTP_PORT = 7400, 7401, 7402
# In seconds.
PATIENCE = 60


def binary(variable: str, profile: str, source: Callable[[], Path] = lambda: ROOT) -> str:
    """The `raft` binary that an environment variable names. If it is not set, this builds one and sets it."""
    if not os.environ.get(variable):
        os.environ[variable] = build(source(), profile)
    return shutil.which(os.environ[variable]) or sys.exit(f"{variable}={os.environ[variable]} is not an executable file")


def wait_until(goal: str, condition: Callable[[], object]) -> None:
    def holds() -> object:
        with suppress(ConnectionError, TimeoutError):
            return condition()
        return False

    checks.wait_until(goal, holds, PATIENCE)


def request(host: int, port: int, path: str) -> tuple[bool, bytes]:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        with on(host):
            connection.connect()
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status == 200, response.read()


class RedisClient(Client):
    def __init__(self, host: int) -> None:
        with on(host):
            super().__init__("127.0.0.1", CLIENT_PORT, PATIENCE)


class Raft(Cluster):
    """Runs `raft exec`, which needs more of the lease than `raft node` does, because it must stop its child in time."""

    scratch = SCRATCH

    def __init__(self, program: str, *options: str) -> None:
        super().__init__(program, HOSTS, *options)

    def prefix(self, host: int) -> list[str]:
        return inside(host)

    def leader(self) -> int:
        """Waits for a leader whose write has reached all nodes."""
        leaders: list[int] = []

        def has_written() -> bool:
            leaders[:] = filter(self.leads, HOSTS)
            for host in leaders:
                with closing(RedisClient(host)) as client:
                    client.put(b"small", b"1")
            return len(leaders) == 1

        wait_until("all nodes are ready", lambda: all(map(self.is_ready, HOSTS)))
        wait_until("there is a leader", has_written)
        index = self.last_index(leaders[0])
        wait_until("all nodes have its write", lambda: min(map(self.last_index, HOSTS)) >= index)
        return leaders[0]

    def state_dir(self, host: int) -> str:
        return f"--state-dir={self.state(host)}"

    def arguments(self, host: int) -> list[str]:
        words = ["exec", "--auto", f"--id={host}", self.state_dir(host), f"--key-file={self.key_file(host)}", *self.options]
        words += [f"--listen={address(host)}:{PEER_PORT}", f"--kv=127.0.0.1:{CLIENT_PORT}", "--insecure"]
        words += [f"--http=127.0.0.1:{HTTP_PORT}"]
        words += [f"--peer={peer}={address(peer)}:{PEER_PORT}" for peer in HOSTS if peer != host]
        return [*words, "--", "sleep", "infinity"]

    def status(self, host: int) -> Any:
        # The endpoint fails while the event loop is busy.
        for _ in range(PATIENCE):
            is_ok, body = request(host, HTTP_PORT, "/status")
            if is_ok:
                return json.loads(body)
            time.sleep(0.1)
        raise TimeoutError(f"node {host} has no status")

    def is_ready(self, host: int) -> bool:
        return request(host, HTTP_PORT, "/readyz")[0]

    def leads(self, host: int) -> bool:
        return request(host, HTTP_PORT, "/leader")[0]

    def term(self, host: int) -> int:
        return int(self.status(host)["term"])

    def last_index(self, host: int) -> int:
        return int(self.status(host)["log"]["last"])
