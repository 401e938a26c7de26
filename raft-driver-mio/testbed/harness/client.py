"""A client of the key/value store."""

import socket
from collections.abc import Iterator

from .checks import PATIENCE

PORT = 7400
STORE_VERSION = b"store_version:2\r\n"


def pack(*words: bytes | str) -> bytes:
    parts = (word.encode() if isinstance(word, str) else word for word in words)
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)


def number(answer: bytes) -> int | None:
    """The value of a counter, which is 0 while its key is missing. None for an error."""
    return None if answer.startswith(b"-") else 0 if answer == b"$-1\r\n" else int(answer.split()[-1].removeprefix(b":"))


class Client:
    """One connection. If it is lost or times out, a request raises OSError."""

    def __init__(self, host: str, port: int = PORT, patience: float = PATIENCE, password: str | None = None) -> None:
        self.socket = socket.create_connection((host, port), patience)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        if password:
            self.call(b"AUTH", b"default", password.encode())

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def ask(self, command: str) -> bytes:
        """Sends an inline command, and returns its answer as the bytes that arrived."""
        return self.ask_all([command])[0]

    def ask_all(self, commands: list[str]) -> list[bytes]:
        answers: list[bytes] = []
        # In parts, so that neither side waits for the other to read.
        for start in range(0, len(commands), 500):
            part = commands[start : start + 500]
            self.socket.sendall("".join(f"{line}\r\n" for line in part).encode())
            answers += [b"".join(line + body for line, body in self.elements()) for _ in part]
        return answers

    def call(self, *words: bytes) -> list[bytes]:
        """Returns the values in the answer. A missing key reads as empty, and an error raises OSError."""
        self.socket.sendall(pack(*words))
        elements = [(line, body) for line, body in self.elements() if not line.startswith(b"*")]
        if errors := [line for line, _ in elements if line.startswith(b"-")]:
            raise ConnectionError(errors[0].decode().strip())
        return [body[:-2] if line.startswith(b"$") else line[1:-2] for line, body in elements]

    def put(self, key: bytes, value: bytes) -> None:
        self.call(b"SET", key, value)

    def elements(self) -> Iterator[tuple[bytes, bytes]]:
        """Reads one answer. Each element is a line, and the bulk string that it announces."""
        line = self.input.readline()
        is_whole = line.endswith(b"\r\n")
        length = int(line[1:]) + 2 if is_whole and line.startswith(b"$") and line != b"$-1\r\n" else 0
        body = self.input.read(length)
        if not is_whole or len(body) < length:
            raise ConnectionError("the member closed the connection")
        yield line, body
        for _ in range(int(line[1:]) if line.startswith(b"*") else 0):
            yield from self.elements()

    def has_latest_version(self) -> bool:
        return STORE_VERSION in self.ask("INFO server")

    def questions(self) -> list[str]:
        """The reads that show the whole store. No key may contain a line break."""
        keys = sorted(self.ask("KEYS *").split(b"\r\n")[2::2])
        names = [repr(key)[2:-1] for key in keys]
        reads = ["GET", "PEXPIRETIME", "RAFT INDEX"]
        each = [f'{read} "{name}"' for name in names for read in reads]
        return ["DBSIZE", "RAFT LAST", *each]
