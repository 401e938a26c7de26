"""The shared log of the instances, and its invariants."""

import collections
import os
import time

Line = collections.namedtuple("Line", "at event term host pid")


def now():
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


class Ledger:
    """Reads the lines that the instances append. Times are in nanoseconds."""

    def __init__(self, path):
        self.path = path
        open(path, "a").close()
        self.lines, self.offset = [], 0

    def forget(self):
        """Keeps only the last line. Later lines are compared with it."""
        del self.lines[:-1]

    def read(self):
        """All lines that were not forgotten."""
        size = os.path.getsize(self.path)
        if size > self.offset:
            with open(self.path) as file:
                file.seek(self.offset)
                text = file.read(size - self.offset)
            whole = text.rfind("\n") + 1
            self.offset += len(text[:whole])
            for line in text[:whole].splitlines():
                at, event, term, host, pid = line.split()
                self.lines.append(Line(int(at), event, int(term), int(host), int(pid)))
        return self.lines

    def active(self):
        """The latest line of the instance that is active now, or None."""
        lines = self.read()
        if lines and lines[-1].event != "stop" and now() - lines[-1].at < 100e6:
            return lines[-1]
        return None


def instances(lines):
    """The instances in the order of their first lines: (first line, last line)."""
    found = {}
    for line in lines:
        first, _ = found.get((line.term, line.pid), (line, line))
        found[line.term, line.pid] = (first, line)
    return list(found.values())


def violations(lines):
    """Counts violations: (two instances active at once, terms lower than an earlier one or on two hosts).

    >>> line = lambda at, term, pid, host=1: Line(at, "alive", term, host, pid)
    >>> violations([line(1, 1, 7), line(2, 1, 7), line(3, 2, 8), line(4, 2, 8)])
    (0, 0)
    >>> violations([line(1, 1, 7), line(3, 2, 8), line(2, 1, 7), line(4, 2, 8)])  # overlap by time and by order, and a lower term
    (2, 1)
    >>> violations([line(1, 1, 7), line(3, 1, 7), line(2, 2, 8)])  # overlap by time only
    (1, 0)
    >>> violations([line(1, 2, 7), line(2, 1, 8)])
    (0, 1)
    >>> violations([line(1, 1, 7), line(2, 1, 8)])  # restarted under the same leadership
    (0, 0)
    >>> violations([line(1, 1, 7), line(2, 1, 8, 2)])  # one term for two hosts
    (0, 1)
    """
    overlaps = 0
    # By time: an instance is active from its first line to its last.
    spans = sorted((first.at, last.at) for first, last in instances(lines))
    latest = 0
    for start, end in spans:
        overlaps += start <= latest
        latest = max(latest, end)
    # By the order of the file: after the first line of an instance there is no line of an earlier one.
    seen, current = set(), None
    for line in lines:
        who = (line.term, line.pid)
        if who != current:
            overlaps += who in seen
            seen.add(who)
            current = who
    # The fencing token: no term is lower than an earlier one, and no two hosts share a term.
    backwards, highest = 0, 0
    for line in lines:
        backwards += line.term < highest
        highest = max(highest, line.term)
    hosts = collections.Counter(term for term, host in {(line.term, line.host) for line in lines})
    backwards += sum(count - 1 for count in hosts.values())
    return overlaps, backwards


def gaps(lines):
    """The times between one instance and the next, in seconds."""
    spans = instances(lines)
    return [(later[0].at - earlier[1].at) / 1e9 for earlier, later in zip(spans, spans[1:])]
