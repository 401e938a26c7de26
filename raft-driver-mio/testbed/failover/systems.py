"""Clusters of three nodes with default options, whose leader can be made to fail."""

import http.client
import json
import os
import select
import signal
import socket
import subprocess
import time
from abc import abstractmethod
from contextlib import suppress
from pathlib import Path
from typing import Any

from harness.checks import PATIENCE, attempt, require, run, wait_until
from harness.client import Client
from harness.processes import Cluster, etcd_arguments

NODES = (1, 2, 3)
# In seconds: the pause before a client repeats a request that was refused.
RETRY_PAUSE = 0.001
# A write that etcd has forwarded to a dead leader hangs for seconds, so its client repeats it after this time.
ETCD_TIMEOUT = 0.04


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def family(pid: int) -> list[int]:
    """A process and all its descendants."""
    found = [pid]
    for task in Path(f"/proc/{pid}/task").glob("*"):
        # The thread may have exited.
        with suppress(OSError):
            found += [each for child in (task / "children").read_text().split() for each in family(int(child))]
    return found


class System(Cluster):
    def __init__(self, program: str, *options: str) -> None:
        super().__init__(program, NODES, *options)
        self.peer_ports = dict(zip(NODES, free_ports(3), strict=True))
        self.client_ports = dict(zip(NODES, free_ports(3), strict=True))
        self.started = time.monotonic()
        # The node that clients no longer try.
        self.failed: int | None = None
        self.suspended: list[int] = []

    def peer(self, node: int) -> str:
        return f"{self.host(node)}:{self.peer_ports[node]}"

    def service(self, node: int) -> str:
        return f"{self.host(node)}:{self.client_ports[node]}"

    @abstractmethod
    def write(self, node: int) -> None:
        """Returns once a write through this node is acknowledged."""

    def raft(self, node: int, *words: str) -> list[str]:
        return [self.programs[node], *words, f"--state-dir={self.state(node)}"]

    def is_ready(self, node: int) -> bool:
        return attempt(*self.raft(node, "wait", "--ready", "--timeout=5s")).returncode == 0

    def leads(self, node: int) -> bool:
        return attempt(*self.raft(node, "is-leader")).returncode == 0

    def leader(self) -> int:
        """Waits until all nodes are ready, and one leads."""
        wait_until("all nodes are ready", lambda: all(map(self.is_ready, NODES)))
        return int(wait_until("a node leads", lambda: next(filter(self.leads, NODES), None)))

    def pid(self, node: int) -> int:
        return self.processes[node].pid

    def fail(self, node: int, pids: list[int], by: signal.Signals) -> None:
        """SIGKILL is for the node's own process. SIGSTOP is for its whole family, as if the host had vanished."""
        self.failed = node
        self.suspended = pids if by == signal.SIGSTOP else []
        for pid in self.suspended or pids[:1]:
            with suppress(ProcessLookupError):
                os.kill(pid, by)

    def restart(self, node: int) -> None:
        self.end_family(node)
        self.end(node, signal.SIGKILL)
        self.start(node, self.programs[node])
        self.started = time.monotonic()

    def end_family(self, node: int) -> None:
        """Kills what is left of a vanished host, with the node last, so that nothing sends its transfer."""
        if self.suspended:
            for pid in reversed(family(self.suspended[0])):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        self.failed = None
        self.suspended = []


class Library(System):
    """The members of `raft demo`, which increment a counter for each line of their input."""

    def arguments(self, node: int) -> list[str]:
        return ["demo", str(self.state(node)), str(node), *map(str, self.peer_ports.values())]

    def start(self, node: int, program: str) -> None:
        self.launch(node, [program, *self.arguments(node)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def write(self, node: int) -> None:
        process = self.processes[node]
        assert process.stdin and process.stdout
        process.stdin.write(b"\n")
        readable, _, _ = select.select([process.stdout], [], [], PATIENCE)
        require(readable and process.stdout.readline(), "an increment has failed")


class Node(System):
    """`raft node` with its store."""

    subcommand = "node"
    password = "a password for a benchmark"

    def __init__(self, program: str, *options: str) -> None:
        super().__init__(program, *options)
        self.clients: dict[int, Client] = {}
        self.password_file = self.directory / "password"
        self.password_file.touch(0o600)
        self.password_file.write_text(self.password)

    def arguments(self, node: int) -> list[str]:
        words = [self.subcommand, "--auto", f"--id={node}", f"--state-dir={self.state(node)}", f"--key-file={self.key_file(node)}"]
        words += [f"--kv={self.service(node)}", f"--kv-password-file={self.password_file}"]
        return [*words, *(f"--peer={peer}={self.peer(peer)}" for peer in NODES), *self.options]

    def connect(self, node: int, patience: float = PATIENCE) -> Client:
        return Client(self.host(node), self.client_ports[node], patience, self.password)

    def client(self, node: int) -> Client:
        if node not in self.clients:
            self.clients[node] = self.connect(node)
            self.cleanup.callback(self.clients[node].close)
        return self.clients[node]

    def write(self, node: int) -> None:
        self.client(node).call(b"INCR", b"n")

    def end_family(self, node: int) -> None:
        super().end_family(node)
        if client := self.clients.pop(node, None):
            client.close()


class Exec(Node):
    """`raft exec` with its store. Each instance notes when it starts, and holds a lock that only one can have."""

    subcommand = "exec"

    def arguments(self, node: int) -> list[str]:
        script = 'cd "$0"; echo $EPOCHREALTIME >>starts; flock -nE 99 lock sleep infinity; [ $? != 99 ] || echo >>overlaps'
        return [*super().arguments(node), "--", "env", "LC_ALL=C", "bash", "-c", script, str(self.directory)]

    def start_after(self, wall_time: float) -> float | None:
        starts = map(float, (self.directory / "starts").read_text().split())
        return next((start for start in starts if start > wall_time), None)

    def check_instances(self) -> None:
        require(not (self.directory / "overlaps").exists(), "two instances have overlapped")


class Example(System):
    """The key/value example on `Node`. Only its leader accepts writes, so the client tries the nodes in turn."""

    def __init__(self, program: str) -> None:
        super().__init__(program)
        self.latest = NODES[0]

    def arguments(self, node: int) -> list[str]:
        words = [str(node), self.peer(node), str(self.state(node))]
        if not self.state(node).exists():
            self.state(node).mkdir()
            words += ["--bootstrap", ",".join(f"{peer}={self.peer(peer)}" for peer in NODES)]
        return words

    def ask(self, node: int) -> bytes:
        with suppress(ConnectionError), socket.create_connection((self.host(node), self.peer_ports[node]), PATIENCE) as connection:
            connection.sendall(b"put n 1\n")
            return connection.recv(256)
        return b""

    def is_ready(self, node: int) -> bool:
        return bool(self.ask(node))

    def leads(self, node: int) -> bool:
        return node != self.failed and self.ask(node) == b"ok\n"

    def write(self, node: int) -> None:
        order = [self.latest, *(other for other in NODES if other != self.latest)]
        self.latest = wait_until("a write succeeds", lambda: next(filter(self.leads, order), None), pause=RETRY_PAUSE)


class Etcd(System):
    def arguments(self, node: int) -> list[str]:
        peers = {peer: self.peer(peer) for peer in NODES}
        return [*etcd_arguments(node, self.state(node), peers, self.service(node)), *self.options]

    def post(self, node: int, path: str, body: dict[str, str], timeout: float = 1) -> Any:
        connection = http.client.HTTPConnection(self.service(node), timeout=timeout)
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(body))
            response = connection.getresponse()
            return json.load(response) if response.status == http.HTTPStatus.OK else None
        except (OSError, ValueError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def is_ready(self, node: int) -> bool:
        return bool(self.post(node, "kv/range", {"key": "bg=="}))

    def leads(self, node: int) -> bool:
        status = self.post(node, "maintenance/status", {})
        return bool(status and status.get("leader") == status["header"]["member_id"])

    def write(self, node: int) -> None:
        put = {"key": "bg==", "value": "bg=="}
        wait_until("a write succeeds", lambda: self.post(node, "kv/put", put, ETCD_TIMEOUT), pause=RETRY_PAUSE)

    def version(self) -> str:
        return run(self.programs[NODES[0]], "--version").split()[2]
