"""The time from a write until a waiting client has the change. Each write follows the previous delivery, as in a dialogue."""

from collections.abc import Callable
from functools import partial
from statistics import median

from harness.checks import require
from harness.client import Client, pack

from .servers import Server, Store, elapsed, print_head, print_row, take_turns, valkey

SIZES = (100, 1_000)
EXCHANGES = 100


def milliseconds(exchange: Callable[[], None], *clients: Client) -> float:
    result = median(elapsed(exchange) for _ in range(EXCHANGES))
    for client in clients:
        client.close()
    return result


def publish(to: Server, listener: Server, size: int) -> float:
    writer, reader, message = to.client(), listener.client(), b"x" * size
    reader.call(b"SUBSCRIBE", b"channel")

    def exchange() -> None:
        writer.call(b"PUBLISH", b"channel", message)
        require(list(reader.elements())[-1][1].rstrip() == message, "the subscriber has another message")

    return milliseconds(exchange, writer, reader)


def follow(to: Server, listener: Server, size: int, has_streams: bool = False) -> float:
    """The store reports the changes of its keys as a stream. Valkey has streams instead."""
    writer, reader, value = to.client(), listener.client(), b"x" * size
    write = (b"XADD", b"changes:watched", b"*", b"value", value) if has_streams else (b"SET", b"watched", value)
    seen = writer.call(*write)[0]
    if not has_streams:
        seen = writer.call(b"RAFT", b"LAST")[0]

    def exchange() -> None:
        nonlocal seen
        reader.socket.sendall(pack(b"XREAD", b"BLOCK", b"0", b"STREAMS", b"changes:watched", seen))
        writer.call(*write)
        _stream, seen, *_fields = (body.rstrip() for _, body in reader.elements() if body)

    return milliseconds(exchange, writer, reader)


def measure(raft: str) -> None:
    print_head("ms until delivery, 100 B / 1 kB")
    with Store(raft, [1, 2, 3]).running() as store, valkey() as peer:
        leader, follower = store.server(store.leader()), store.server(store.follower())
        places = {"on the leader": (leader, leader), "on a follower": (follower, follower), "leader to follower": (leader, follower)}
        for place, ours in places.items():
            print_row(f"PUBLISH, {place}", [take_turns([partial(publish, *it, size) for it in (ours, (peer, peer))]) for size in SIZES])
            turns = ([partial(follow, *ours, size), partial(follow, peer, peer, size, has_streams=True)] for size in SIZES)
            print_row(f"a write to XREAD, {place}", [take_turns(it) for it in turns])
