#!/usr/bin/env python3
"""Kills and suspends random sets of the processes of raft: soak.py [--seconds N] [--seed N] [RAFT]

One cluster runs a program with workers and a health check, and another runs hooks. Each of these takes a file lock that its children inherit,
so the kernel sees any overlap without asking raft. Everything runs in new namespaces. Exit status 77: a privilege or a program is missing.

A run takes 20 minutes by default. It fails if a lock shows two instances of the program, two health checks, or two hooks of one
node.
"""

import argparse
import contextlib
import os
import random
import signal
import sys
import time
from collections import Counter
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.checks import attempt, require, wait_until
from harness.namespaces import enter
from harness.processes import DEBUG_RAFT, Processes

WITH_PROGRAM, WITH_HOOKS = (1, 2, 3), (4, 5, 6)
# In seconds. A failover takes two to three.
LONGEST_FAULT = 4

SCRIPTS = {
    # One worker keeps forking, so that the kill must catch a process that has just appeared.
    "program": """
        trap '' HUP IO TERM
        exec 9>>program.lock
        flock -n 9 || echo "two instances: node $RAFT_NODE_ID, term $RAFT_TERM" >> overlaps
        echo "$RAFT_NODE_ID" >> programs
        sleep 100000 &
        while :; do sleep 0.1; done &
        wait""",
    # It never ends by itself. Nothing waits for the death of a check, so it may overlap with the next one for a lease.
    "check": """
        exec 9>>check.lock
        flock -w 5 9 || echo "two health checks: node $RAFT_NODE_ID, term $RAFT_TERM" >> overlaps
        echo "$RAFT_NODE_ID" >> checks
        sleep 100000 &
        wait""",
    # A process that has SIGKILL pending runs no more code, but it keeps its lock until the scheduler gets to it.
    "hook": """
        exec 9>>"hook$RAFT_NODE_ID.lock"
        flock -w 0.2 9 || echo "two hooks: node $RAFT_NODE_ID, $RAFT_HOOK" >> overlaps
        echo "$RAFT_NODE_ID" >> hooks
        sleep 1.5 &
        wait""",
}


def family(pid: int) -> list[int]:
    """A process and its descendants."""
    children: list[str] = []
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                children += (task / "children").read_text().split()
    return [pid, *(it for child in children for it in family(int(child)))]


def send(pid: int, how: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, how)


class Soak(Processes):
    scratch = Path("/run")

    def __init__(self, raft: str, seed: int) -> None:
        super().__init__()
        self.raft, self.random = raft, random.Random(seed)
        self.sent: Counter[str] = Counter()
        self.suspended: list[int] = []
        os.chdir(self.directory)
        for name, script in SCRIPTS.items():
            Path(name).write_text(f"#!/bin/sh{script}\n")
            Path(name).chmod(0o755)

    def start_missing(self) -> None:
        for node in WITH_PROGRAM + WITH_HOOKS:
            if node in self.processes and self.processes[node].poll() is None:
                continue
            peers = WITH_PROGRAM if node in WITH_PROGRAM else WITH_HOOKS
            options = ["--auto", f"--id={node}", f"--state-dir={node}", "--election-timeout=1s", "--kill-delay=1s"]
            options += [f"--peer={peer}=127.0.0.{peer}:7400" for peer in peers]
            if node in WITH_PROGRAM:
                check = ["--health-cmd=exec ./check", "--health-interval=100ms", "--health-timeout=1h"]
                # The last node has a grace period, which its program sits out.
                grace = ["--grace=300ms"] if node == WITH_PROGRAM[-1] else []
                self.launch(node, [self.raft, "exec", *options, *check, *grace, "--", "./program"])
            else:
                self.launch(node, [self.raft, "node", *options, *(f"--on-{it}=./hook" for it in ("leader", "follower", "change"))])

    def lines(self, name: str) -> list[str]:
        return Path(name).read_text().splitlines() if Path(name).exists() else []

    def is_ours(self, pid: int) -> bool:
        with contextlib.suppress(OSError):
            return Path(f"/proc/{pid}/exe").samefile(self.raft)
        return False

    def victims(self) -> list[int]:
        """The processes of the node that ran the program last, of one with hooks, and sometimes of others."""
        nodes = {int(self.lines("programs")[-1]), self.random.choice(WITH_HOOKS)}
        nodes |= {node for node in self.processes if self.random.random() < 0.1}
        alive = [self.processes[node] for node in sorted(nodes) if self.processes[node].poll() is None]
        return [pid for process in alive for pid in family(process.pid) if self.is_ours(pid)]

    def strike(self) -> None:
        kill, stop = signal.SIGKILL, signal.SIGSTOP
        choices: list[signal.Signals | None] = self.random.choice([[kill], [stop], [kill, stop], [kill, stop, None], [stop, None]])
        plan = [(pid, how) for pid in self.victims() if (how := self.random.choice(choices))]
        self.random.shuffle(plan)
        # Suspending all of them first makes the signals simultaneous.
        first = [(pid, stop) for pid, _ in plan] if self.random.random() < 0.5 else []
        for pid, how in first + plan:
            send(pid, how)
        self.sent.update(how.name for _, how in plan)
        self.suspended += [pid for pid, how in plan if how == stop]

    def pause(self) -> None:
        """A short time lets the next signal hit the reaction to the previous one."""
        time.sleep(self.random.uniform(0, self.random.choice([0.02, 1, LONGEST_FAULT])))
        require(not self.lines("overlaps"), "; ".join(self.lines("overlaps")))

    def is_active(self, nodes: tuple[int, ...]) -> bool:
        return any(attempt(self.raft, "is-leader", f"--state-dir={node}").returncode == 0 for node in nodes)

    def recover(self) -> None:
        def works() -> bool:
            self.start_missing()
            return bool(self.lines("programs")) and self.is_active(WITH_PROGRAM) and self.is_active(WITH_HOOKS)

        wait_until("both clusters have an active leader", works, pause=0.1)

    def round(self) -> None:
        for _ in range(self.random.randint(1, 3)):
            self.strike()
            if self.random.random() < 0.5:
                time.sleep(0.02)
                self.start_missing()
            self.pause()
        while self.suspended:
            send(self.suspended.pop(), signal.SIGCONT)
        self.start_missing()
        if self.random.random() < 0.7:
            self.recover()
        self.pause()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("raft", nargs="?", default=DEBUG_RAFT, type=os.path.abspath)
    parser.add_argument("--seconds", type=float, default=1200)
    parser.add_argument("--seed", type=int, default=random.randrange(10**9))
    options = parser.parse_args()
    enter("flock")
    print(f"seed {options.seed}", flush=True)
    with Soak(options.raft, options.seed).running() as soak:
        soak.recover()
        end = time.monotonic() + options.seconds
        while time.monotonic() < end:
            soak.round()
        soak.recover()
        soak.pause()
        runs = {name: len(soak.lines(name)) for name in ("programs", "checks", "hooks")}
        require(all(count > 1 for count in runs.values()), f"too little has run: {runs}")
        print("no overlap:", ", ".join(f"{count} {name}" for name, count in (runs | soak.sent).items()))


if __name__ == "__main__":
    main()
