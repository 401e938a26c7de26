#!/usr/bin/env python3
"""Runs compose.yaml with the image $IMAGE (default: raft) under faults, while a client counts.

The members run `raft exec`. The test repairs nothing with a `raft` command: it uses
only Docker, HTTP and the store. Exit status 77: this machine cannot run it.
"""

import argparse
import json
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException
from itertools import cycle, pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event
from typing import Any

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[4] / "testbed"))

from engine import (
    DEPLOY,
    MEMBERS,
    Failure,
    Project,
    need,
    new_network,
    project,
    require,
    run,
    wait_until,
)
from harness.client import Client, number


class Trial:
    def __init__(self, cluster: Project, job: Path, cleanup: ExitStack) -> None:
        self.cluster, self.ledger = cluster, cluster.directory / "ledger"
        self.ledger.touch()
        self.ledger.chmod(0o666)
        cluster.additions = {
            "command": ["exec", "--auto", "--", "/job"],
            "volumes": [f"{job}:/job:ro", f"{self.ledger}:/ledger"],
        }
        cluster.up()
        self.ips = self.find_ips()
        self.count, self.is_last, self.is_over = 0, Event(), Event()
        self.counting = cleanup.enter_context(ThreadPoolExecutor()).submit(
            self.count_up
        )
        cleanup.callback(self.is_over.set)

    def find_ips(self) -> dict[int, str]:
        networks = [it["NetworkSettings"]["Networks"] for it in self.cluster.inspect()]
        ips = [it[self.cluster.network]["IPAddress"] for it in networks]
        require(all(ips), "a member does not run")
        return dict(zip(MEMBERS, ips, strict=True))

    def ask(self, member: int, command: str) -> int | None:
        """The number that the store answers, if it does."""
        with suppress(OSError), closing(Client(self.ips[member], 6379, 1)) as client:
            login, answer = client.ask_all([f"AUTH {self.cluster.password}", command])
            return number(answer) if login == b"+OK\r\n" else None
        return None

    def count_up(self) -> None:
        """Takes the members in turn, and repeats each count until it is answered."""
        members = cycle(MEMBERS)
        while not self.is_over.wait(0.01):
            due = self.count + 1
            answer = self.ask(next(members), f"RAFT ONCE count-{due} INCR count")
            if answer is not None:
                require(answer >= due, f"a count is lost: {answer}, not {due}")
                require(answer <= due, f"a count is doubled: {answer}, not {due}")
                self.count = due
                if self.is_last.is_set():
                    return

    def get(self, member: int, path: str) -> Any:
        with (
            suppress(OSError, HTTPException),
            closing(HTTPConnection(self.ips[member], 7401, 1)) as http,
        ):
            http.request("GET", path)
            if (answer := http.getresponse()).status == 200:
                return json.load(answer)
        return None

    def starts(self) -> list[tuple[int, int]]:
        """The term and the member of each start of the job. Checks them, too."""
        lines = [line.split() for line in self.ledger.read_text().splitlines()]
        require(
            all(line[2] == "alone" for line in lines), f"the job ran twice: {lines}"
        )
        starts = [(int(term), int(member)) for term, member, _ in lines]
        require(
            all(a[0] < b[0] or a == b for a, b in pairwise(starts)),
            f"a fencing token did not grow: {starts}",
        )
        return starts

    def wait(self, goal: str, condition: Callable[[], object]) -> None:
        def holds() -> object:
            if self.counting.done():
                self.counting.result()
            self.starts()
            return condition()

        wait_until(goal, holds, pause=0.1)

    def is_whole(self) -> bool:
        def sees_three_voters(member: int) -> bool:
            status = self.get(member, "/readyz") and self.get(member, "/status")
            seen = status["log"]["members"] if status else []
            return sorted((it["id"], it["votes"]) for it in seen) == [
                (n, True) for n in MEMBERS
            ]

        return all(map(sees_three_voters, MEMBERS))

    def goes_on(self, counts: int, without: int | None = None) -> int:
        """Waits until the count grows and the leader runs the job. Returns the leader."""

        def job_runs() -> bool:
            for term, member in self.starts()[-1:]:
                leader = member != without and self.get(member, "/leader")
                return bool(leader and leader["term"] == term)
            return False

        goal = self.count + counts
        self.wait("the count grows", lambda: self.count >= goal)
        self.wait("the leader runs the job", job_runs)
        return self.starts()[-1][1]

    def settle(self) -> int:
        self.ips = self.find_ips()
        self.wait("three voters", self.is_whole)
        leader = self.goes_on(20)
        require(
            not any(it["RestartCount"] for it in self.cluster.inspect()),
            "a member ended by itself",
        )
        return leader

    def kill(self, member: int) -> None:
        run("docker", "kill", self.cluster.containers[member])
        self.goes_on(3, without=member)
        run("docker", "start", self.cluster.containers[member])

    def disconnect(self, member: int) -> None:
        plug = self.cluster.network, self.cluster.containers[member]
        run("docker", "network", "disconnect", *plug)
        self.goes_on(3, without=member)
        run("docker", "network", "connect", f"--alias=raft{member}", *plug)

    def recreate(self, network: str) -> None:
        self.cluster.compose("down")
        self.cluster.network = network
        self.cluster.up()
        require(
            set(self.ips.values()).isdisjoint(self.find_ips().values()),
            "an IP is not new",
        )

    def wipe(self, member: int) -> float:
        """Returns the seconds from the order to delete until there are three voters."""
        began = time.monotonic()
        run("docker", "rm", "--force", self.cluster.containers[member])
        run("docker", "volume", "rm", f"{self.cluster.name}_raft{member}")
        self.cluster.up(f"raft{member}")
        self.ips = self.find_ips()
        self.wait(f"three voters after the wipe of {member}", self.is_whole)
        seconds = time.monotonic() - began
        self.settle()
        return seconds

    def finish(self) -> None:
        self.cluster.wait_for_health("healthy")
        self.is_last.set()
        self.wait("the last count", self.counting.done)
        self.counting.result()
        self.wait(
            "all have the count",
            lambda: all(self.ask(n, "GET count") == self.count for n in MEMBERS),
        )


def one_run(number: int, job: Path) -> list[float]:
    """Returns the time of each wipe, or nothing after a failure."""
    try:
        with ExitStack() as cleanup:
            first, second = new_network(cleanup), new_network(cleanup)
            trial = Trial(cleanup.enter_context(project(first)), job, cleanup)
            trial.kill(trial.settle())
            trial.disconnect(trial.settle())
            trial.settle()
            trial.recreate(second)
            leader = trial.settle()
            times = [trial.wipe(n) for n in sorted(MEMBERS, key=lambda n: n != leader)]
            trial.finish()
            starts = len(trial.starts())
    except Failure as failure:
        print(f"run {number}: {failure}", flush=True)
        return []
    wipes = ", ".join(f"{seconds:.1f} s" for seconds in times)
    print(
        f"run {number}: {trial.count} counts, {starts} starts of the job; wipes: {wipes}",
        flush=True,
    )
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=1)
    # Each run takes two of Docker's thirty subnets.
    parser.add_argument(
        "--jobs", type=int, default=1, choices=range(1, 11), help="runs side by side"
    )
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    need("rustc")
    with TemporaryDirectory() as directory, ThreadPoolExecutor(options.jobs) as pool:
        job = Path(directory, "job")
        run(
            "rustc",
            "--edition=2024",
            "-Ctarget-feature=+crt-static",
            "-o",
            job,
            DEPLOY / "tests/job.rs",
        )
        job.chmod(0o755)
        runs = list(pool.map(lambda n: one_run(n + 1, job), range(options.runs)))
    if times := [seconds for wipes in runs for seconds in wipes]:
        spread = f"least {min(times):.1f} s, median {statistics.median(times):.1f} s, most {max(times):.1f} s"
        print(f"From a wipe to three voters, {len(times)} times: {spread}")
    print(f"{sum(map(bool, runs))} of {len(runs)} runs passed")
    sys.exit(not all(runs))


if __name__ == "__main__":
    main()
