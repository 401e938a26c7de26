"""The CPU time of the store's commands."""

import os
from collections.abc import Callable
from functools import partial

from harness.checks import require
from harness.client import pack

from .servers import Server, Store, print_head, print_row, take_turns, valkey

KEY = "key:__rand_int__"
KEYS = 100_000
# Large values use fewer keys, so that they fit into this many bytes.
STATE_BYTES = 100_000_000
# The script with which clients release a lock.
UNLOCK = "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end"

# Prepares a server for one size, and returns the function that sends the commands and counts them.
Load = Callable[[Server, int], Callable[[], int]]


def repeated(server: Server, count: int, *words: str, **options: int) -> Callable[[], int]:
    def send() -> int:
        server.load(count, *words, **options)
        return count

    return send


def with_values(command: Callable[[str], list[str]]) -> Load:
    """The size is that of each value."""

    def prepare(server: Server, size: int) -> Callable[[], int]:
        keys, value = min(KEYS, STATE_BYTES // size), "x" * size
        server.fill(keys, value)
        return repeated(server, min(30_000, 4 * STATE_BYTES // size), *command(value), keys=keys)

    return prepare


def with_keys(name: str, *rest: str) -> Load:
    """The size is the number of keys in the command."""

    def prepare(server: Server, size: int) -> Callable[[], int]:
        server.fill(KEYS, "x" * 100)
        return repeated(server, 400_000 // size, name, *[KEY, *rest] * size)

    return prepare


def pipelined(*words: str) -> Load:
    """The size is the length of the pipeline."""

    def prepare(server: Server, size: int) -> Callable[[], int]:
        server.fill(KEYS, "100")
        return repeated(server, 20_000 * size, *words, pipeline=size)

    return prepare


def transactions(server: Server, size: int) -> Callable[[], int]:
    client, count = server.client(), 500
    keys = [f"key:{number}" for number in range(size)]

    def send() -> int:
        for _ in range(count):
            client.ask(f"WATCH {' '.join(keys)}")
            result = client.ask_all(["MULTI", *(f"SET {key} value" for key in keys), "EXEC"])[-1]
            require(result.count(b"+OK") == size, f"a transaction returned {result!r}")
        return count

    return send


def scans(server: Server, size: int) -> Callable[[], int]:
    server.fill(KEYS, "x" * 100)
    client = server.client()

    def send() -> int:
        cursor, count = b"0", 0
        while cursor != b"0" or not count:
            cursor, *keys = client.call(b"SCAN", cursor, b"COUNT", b"%d" % size)
            count += len(keys)
        return count

    return send


def searches(server: Server, size: int) -> Callable[[], int]:
    server.fill(size, "x" * 100)
    return repeated(server, 4_000_000 // size, "KEYS", "key:*99999", clients=1)


def publications(server: Server, size: int) -> Callable[[], int]:
    count, message = 300, b"x" * 100

    def send() -> int:
        writer, *readers = (server.client() for _ in range(size + 1))
        for reader in readers:
            reader.call(b"SUBSCRIBE", b"channel")
        for _ in range(count):
            writer.call(b"PUBLISH", b"channel", message)
        expected = count * pack(b"message", b"channel", message)
        for reader in readers:
            require(reader.input.read(len(expected)) == expected, "a subscriber has missed a message")
            reader.close()
        return count

    return send


ROWS: dict[str, tuple[int, Load]] = {
    "GET, 100 B / 1 kB": (100, with_values(lambda _: ["GET", KEY])),
    "GET, 10 / 100 kB": (10_000, with_values(lambda _: ["GET", KEY])),
    "SET, 100 B / 1 kB": (100, with_values(lambda value: ["SET", KEY, value])),
    "SET, 10 / 100 kB": (10_000, with_values(lambda value: ["SET", KEY, value])),
    "APPEND to 10 / 100 kB": (10_000, with_values(lambda _: ["APPEND", KEY, "x"])),
    "MGET, 10 / 100 keys": (10, with_keys("MGET")),
    "MSET, 10 / 100 keys": (10, with_keys("MSET", "x" * 100)),
    "EXISTS, 10 / 100 keys": (10, with_keys("EXISTS")),
    "INCR, pipeline of 1 / 10": (1, pipelined("INCR", KEY)),
    "SET with PX, pipeline of 1 / 10": (1, pipelined("SET", KEY, "value", "PX", "500")),
    "EXPIRE, pipeline of 1 / 10": (1, pipelined("EXPIRE", KEY, "1000")),
    "a lock's script, pipeline of 1 / 10": (1, pipelined("EVAL", UNLOCK, "1", KEY, "token")),
    "WATCH and EXEC, 2 / 20 keys": (2, transactions),
    "SCAN for each key, COUNT 100 / 1,000": (100, scans),
    "KEYS among 10,000 / 100,000": (10_000, searches),
    "PUBLISH to 10 / 100 subscribers": (10, publications),
}


def microseconds(server: Server, send: Callable[[], int]) -> float:
    before = server.cpu()
    count = send()
    return (server.cpu() - before) * 1e6 / count


def measure(raft: str) -> None:
    """The variable ROWS selects the rows that begin with it."""
    print_head("µs of CPU for each command")
    for name, (small, load) in ROWS.items():
        if name.startswith(os.environ.get("ROWS", "")):
            with Store(raft, [1]).running() as store, valkey() as peer:
                servers = [store.server(store.leader()), peer]
                sizes = [take_turns([partial(microseconds, it, load(it, size)) for it in servers]) for size in (small, 10 * small)]
                print_row(name, sizes)
