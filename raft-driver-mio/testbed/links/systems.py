"""Three nodes of `raft` or of etcd on the hosts of network.py, and their clients."""

import http.client
import json
import os
import shutil
import socket
import struct
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager, closing, suppress
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[3] / ".ci"))

from network import HOSTS, SCRATCH, address, on
from processes import ROOT, Cluster, build, etcd_arguments

PEER_PORT, CLIENT_PORT, HTTP_PORT = 7400, 7401, 7402
# In seconds.
PATIENCE = 60


def binary(variable: str, profile: str, source: Callable[[], Path] = lambda: ROOT) -> str:
    """The `raft` binary that an environment variable names. If it is not set, this builds one and sets it."""
    if not os.environ.get(variable):
        os.environ[variable] = build(source(), profile)
    return shutil.which(os.environ[variable]) or sys.exit(f"{variable}={os.environ[variable]} is not an executable file")


def wait_until(goal: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        with suppress(ConnectionError, TimeoutError):
            if condition():
                return
        time.sleep(0.02)
    sys.exit(f"FAILED: waited {PATIENCE} s until {goal}")


def request(host: int, port: int, path: str, body: str | None = None) -> tuple[bool, bytes]:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        with on(host):
            connection.connect()
        connection.request("POST" if body else "GET", path, body)
        response = connection.getresponse()
        return response.status == 200, response.read()


class Client(ABC):
    """One connection with one request in flight. A request that fails raises OSError."""

    def __init__(self, host: int) -> None:
        with on(host):
            self.socket = socket.create_connection(("127.0.0.1", CLIENT_PORT), PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def read(self, length: int) -> bytes:
        data = self.input.read(length)
        if len(data) < length:
            raise ConnectionError("the node closed the connection")
        return data

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    @abstractmethod
    def put(self, key: bytes, value: bytes) -> None: ...


class RedisClient(Client):
    def call(self, *words: bytes) -> list[bytes]:
        self.socket.sendall(b"".join([b"*%d\r\n" % len(words), *(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)]))
        return self.response()

    def response(self) -> list[bytes]:
        """The values in a response. A missing key reads as empty."""
        kind, line = self.read(1), self.input.readline().strip()
        if kind == b"-":
            raise ConnectionError(line.decode())
        if kind == b"*":
            return [value for _ in range(int(line)) for value in self.response()]
        if kind == b"$":
            return [self.read(int(line) + 2)[:-2] if int(line) >= 0 else b""]
        return [line]

    def put(self, key: bytes, value: bytes) -> None:
        self.call(b"SET", key, value)


DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS, INITIAL_WINDOW_SIZE, MAX_FRAME = 1, 1, 4, 4, 16384
PUT = {b":method": b"POST", b":scheme": b"http", b":path": b"/etcdserverpb.KV/Put", b"content-type": b"application/grpc"}


def protobuf_field(number: int, value: bytes) -> bytes:
    prefix, length = [number << 3 | 2], len(value)
    while length >= 128:
        prefix.append(length & 127 | 128)
        length >>= 7
    return bytes([*prefix, length]) + value


class GrpcClient(Client):
    """Just enough HTTP/2 for etcd's Put. With its JSON gateway, etcd would spend the CPU on decoding large values."""

    def __init__(self, host: int) -> None:
        super().__init__(host)
        self.stream, self.has_ended, self.has_body = -1, False, False
        # Flow control. A stream may send `initial_window` plus its `stream_credit`.
        self.connection_credit, self.initial_window, self.stream_credit = 65535, 65535, 0
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send(SETTINGS, 0, 0, b"")
        self.send(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4))

    def send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self.socket.sendall(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)

    def receive(self) -> None:
        length, kind, flags, stream = struct.unpack(">3sBBI", self.read(9))
        payload = self.read(int.from_bytes(length))
        if kind in (RST_STREAM, GOAWAY):
            raise ConnectionError("etcd reset the request")
        if kind == SETTINGS and not flags & ACK:
            self.initial_window = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW_SIZE, self.initial_window)
            self.send(SETTINGS, ACK, 0, b"")
        elif kind == PING and not flags & ACK:
            self.send(PING, ACK, 0, payload)
        elif kind == WINDOW_UPDATE:
            self.connection_credit += int.from_bytes(payload) if stream == 0 else 0
            self.stream_credit += int.from_bytes(payload) if stream == self.stream else 0
        elif kind in (DATA, HEADERS):
            self.has_body |= kind == DATA
            self.has_ended = bool(flags & END_STREAM)

    def put(self, key: bytes, value: bytes) -> None:
        self.stream, self.stream_credit, self.has_ended, self.has_body = self.stream + 2, 0, False, False
        headers = b"".join(b"\0%c%b%c%b" % (len(name), name, len(text), text) for name, text in PUT.items())
        self.send(HEADERS, END_HEADERS, self.stream, headers)
        message = protobuf_field(1, key) + protobuf_field(2, value)
        unsent = struct.pack(">BI", 0, len(message)) + message
        while not self.has_ended:
            length = min(len(unsent), MAX_FRAME, self.connection_credit, self.initial_window + self.stream_credit)
            if length <= 0:
                self.receive()
                continue
            self.send(DATA, END_STREAM if length == len(unsent) else 0, self.stream, unsent[:length])
            unsent = unsent[length:]
            self.connection_credit -= length
            self.stream_credit -= length
        if not self.has_body:
            raise ConnectionError("etcd refused the write")


class System(Cluster):
    name: str
    client: Callable[[int], Client]
    scratch = SCRATCH

    def __init__(self, program: str, *options: str) -> None:
        super().__init__(program, HOSTS, *options)

    def on(self, host: int) -> AbstractContextManager[None]:
        return on(host)

    @abstractmethod
    def leads(self, host: int) -> bool: ...

    @abstractmethod
    def term(self, host: int) -> int: ...

    @abstractmethod
    def last_index(self, host: int) -> int: ...

    def leader(self) -> int:
        """Waits for a leader whose write has reached all nodes."""
        leaders: list[int] = []

        def has_written() -> bool:
            leaders[:] = filter(self.leads, HOSTS)
            for host in leaders:
                with closing(self.client(host)) as client:
                    client.put(b"small", b"1")
            return len(leaders) == 1

        wait_until(f"{self.name} has a leader", has_written)
        index = self.last_index(leaders[0])
        wait_until("all nodes have its write", lambda: min(map(self.last_index, HOSTS)) >= index)
        return leaders[0]


class Raft(System):
    """Runs `raft exec`, which needs more of the lease than `raft node` does, because it must stop its child in time."""

    name, client = "`raft`", RedisClient

    def state_dir(self, host: int) -> str:
        return f"--state-dir={self.state(host)}"

    def arguments(self, host: int) -> list[str]:
        words = ["exec", "--auto", f"--id={host}", self.state_dir(host), f"--key-file={self.key_file(host)}", *self.options]
        words += [f"--listen={address(host)}:{PEER_PORT}", f"--kv=127.0.0.1:{CLIENT_PORT}", f"--http=127.0.0.1:{HTTP_PORT}"]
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

    def leader(self) -> int:
        wait_until("all nodes are ready", lambda: all(map(self.is_ready, HOSTS)))
        return super().leader()

    def term(self, host: int) -> int:
        return int(self.status(host)["term"])

    def last_index(self, host: int) -> int:
        return int(self.status(host)["log"]["last"])


class Etcd(System):
    name, client = "etcd", GrpcClient

    def arguments(self, host: int) -> list[str]:
        peers = {peer: f"{address(peer)}:{PEER_PORT}" for peer in HOSTS}
        # Pre-vote is the default from 3.5 on. Without it, a follower that was isolated deposes the leader.
        return [*etcd_arguments(host, self.state(host), peers, f"127.0.0.1:{CLIENT_PORT}"), "--pre-vote"]

    def status(self, host: int) -> Any:
        is_ok, body = request(host, CLIENT_PORT, "/v3/maintenance/status", "{}")
        if not is_ok:
            raise ConnectionError(f"node {host} has no status")
        return json.loads(body)

    def leads(self, host: int) -> bool:
        status = self.status(host)
        return bool(status.get("leader") == status["header"]["member_id"])

    def term(self, host: int) -> int:
        return int(self.status(host)["raftTerm"])

    def last_index(self, host: int) -> int:
        """The commit index. On a follower that stores committed entries, it is also the last index."""
        return int(self.status(host)["raftIndex"])
