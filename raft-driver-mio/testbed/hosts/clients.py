"""A client of the key/value store on each host, and the check that one counter can have given all answers."""

import collections
import math
import signal
import sys
import time
from contextlib import closing
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from cluster import HOSTS, KV_PORT, wait_until
from harness.client import Client, number
from harness.namespaces import inside

# Seconds until a client gives up a command and connects again.
PATIENCE = 2
# Seconds between two commands.
PACE = 0.005

# Of an increment without an answer, `end` is infinite and `value` None: it can take place at any time, or never.
Operation = collections.namedtuple("Operation", "command begin end value")


class Clients:
    """They increment and read a counter all the time."""

    def __init__(self, cluster):
        self.cluster, self.running = cluster, {}
        self.past = [Operation("INCR", 0, 0, 0)]

    def path(self, host):
        return f"{self.cluster.directory}/{host}.history"

    def start(self):
        for host in HOSTS:
            open(self.path(host), "w").close()
            command = [*inside(host), sys.executable, "-B", __file__, self.path(host)]
            self.running[host] = self.cluster.spawn(f"client-{host}", command)
        self.must_write()

    def history(self, host):
        with open(self.path(host)) as file:
            fields = [line.split() for line in file if line.endswith("\n")]
        return [
            Operation(command, float(begin), float(end), None if value == "None" else int(value))
            for command, begin, end, value in fields
        ]

    def must_write(self, hosts=HOSTS):
        """Waits for a new write on each of the hosts."""
        since = time.monotonic()
        is_new = lambda done: done.command == "INCR" and since < done.begin < done.end < math.inf
        for host in hosts:
            wait_until(f"a write on host {host}", lambda: any(map(is_new, self.history(host))), 0.05)

    def finish(self):
        """Ends the clients. Returns what they did, and the number of wrong answers."""
        self.must_write()
        for client in self.running.values():
            client.send_signal(signal.SIGTERM)
        for client in self.running.values():
            client.wait()
        operations = [done for host in HOSTS for done in self.history(host)]
        wrong, self.past = check(self.past + operations)
        return operations, wrong


def check(operations):
    """Counts the answers that one counter cannot have given, in an order that agrees with the time. Also returns what matters
    for later operations.

    >>> incr = lambda begin, end, value: Operation("INCR", begin, end, value)
    >>> get = lambda begin, end, value: Operation("GET", begin, end, value)
    >>> lost = lambda begin: incr(begin, math.inf, None)
    >>> wrong = lambda *operations: check([incr(0, 0, 0), *operations])[0]
    >>> wrong(incr(1, 4, 2), incr(2, 3, 1), get(1, 5, 1), get(5, 6, 2))
    0
    >>> wrong(incr(1, 2, 1), incr(3, 4, 1))  # an increment was lost
    1
    >>> wrong(incr(1, 2, 1), get(3, 4, 0))  # an old value was read
    1
    >>> wrong(get(1, 2, 1), incr(3, 4, 1))  # a value was read before it was written
    1
    >>> wrong(incr(1, 2, 2), incr(3, 4, 1))  # the order is wrong
    1
    >>> wrong(incr(1, 2, 2)), wrong(incr(1, 2, 2), lost(3))  # nobody wrote 1 in time
    (1, 1)
    >>> wrong(lost(1), incr(2, 3, 2)), wrong(lost(1), incr(2, 3, 1), get(4, 5, 1))  # with or without the lost one
    (0, 0)
    >>> wrong(lost(1), lost(1), incr(2, 3, 3), get(4, 5, 2))
    1
    >>> check([incr(0, 0, 0), lost(1), lost(2), incr(3, 4, 2)])
    (0, [Operation(command='INCR', begin=3, end=inf, value=2), Operation(command='INCR', begin=2, end=inf, value=None)])
    """
    unknown = collections.deque(sorted(done for done in operations if done.value is None))
    found = collections.defaultdict(list)
    # The increment comes first, and then the reads of its value.
    for done in sorted(operations, key=lambda done: (done.command == "GET", done.begin)):
        if done.value is not None:
            found[done.value].append(done)
    wrong, latest = 0, 0
    for value in range(min(found), max(found) + 1):
        increments = sum(done.command == "INCR" for done in found[value])
        if not increments and unknown:
            found[value].insert(0, unknown.popleft())
            increments = 1
        wrong += abs(increments - 1)
        for done in found[value]:
            # All before it in this order have begun by then.
            latest = max(latest, done.begin)
            wrong += done.end < latest
    return wrong, [Operation("INCR", latest, math.inf, value), *unknown]


def pause(operations):
    """The longest time between two answers to increments, in seconds."""
    ends = sorted(done.end for done in operations if done.command == "INCR" and done.end < math.inf)
    return max((later - earlier for earlier, later in zip(ends, ends[1:])), default=0)


def operate(client, command, history):
    done = Operation(command, time.monotonic(), math.inf, None)
    try:
        answer = client.ask(f"{command} count")
        if (value := number(answer)) is not None:
            done = done._replace(end=time.monotonic(), value=value)
        elif answer.startswith(b"-TRYAGAIN "):
            # It has not run.
            done = None
    finally:
        # A read without an answer says nothing.
        if done and (command == "INCR" or done.value is not None):
            print(*done, file=history)


def serve(path):
    """Writes each operation to a file, until SIGTERM."""
    ends = []
    signal.signal(signal.SIGTERM, lambda *_: ends.append(True))
    with open(path, "a", buffering=1) as history:
        while not ends:
            try:
                with closing(Client("127.0.0.1", KV_PORT, PATIENCE)) as client:
                    while not ends:
                        for command in ("GET", "INCR"):
                            operate(client, command, history)
                            time.sleep(PACE)
            except OSError:
                time.sleep(PACE)


if __name__ == "__main__":
    serve(sys.argv[1])
