#!/usr/bin/env python3
"""Upgrades a cluster from 0.1.8 whose start script needs sudo, as the changelog says, and goes back: sudo_upgrade.py [RAFT]

Followers run no program, so only a transfer to the first upgraded node shows that `no_new_privs` breaks the script, while the other nodes can
still run it. Everything runs in new namespaces. Exit status 77: root or a program is missing.
"""

import json
import os
import shutil
import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.checks import attempt, require, run, wait_until
from harness.namespaces import INSIDE, enter
from harness.processes import DEBUG_RAFT, build, released
from services import HOSTS, NOBODY, Unprivileged

OPTION = "--allow-new-privileges"
# The copy of setpriv stands for sudo.
SCRIPT = './sudo --reuid=65533 true && echo "$RAFT_NODE_ID $RAFT_TERM" > started && exec sleep 100000'


class Cluster(Unprivileged):
    def restart(self, node: int, raft: str, *more: str) -> None:
        if node in self.processes:
            require(self.end(node) == 0, f"node {node} has failed")
        options = ["--auto", f"--id={node}", f"--state-dir={node}", "--election-timeout=2s", *more]
        options += [f"--peer={peer}=127.0.0.{peer}:7400" for peer in HOSTS]
        self.launch(node, [*NOBODY, raft, "exec", *options, "--", "sh", "-c", SCRIPT])

    def serving(self) -> int | None:
        """The active node, if its script has got past sudo in this term."""
        started = Path("started").read_text().split() if Path("started").exists() else []
        status = json.loads(attempt("./new", "status", "--json", f"--state-dir={started[0]}").stdout or "{}") if started else {}
        return int(started[0]) if status.get("active") and str(status["term"]) == started[1] else None

    def transfer(self, node: int) -> bool:
        leader = wait_until("the program runs", self.serving)
        return leader == node or attempt("./new", "transfer", str(node), f"--state-dir={leader}").returncode == 0

    def move_to(self, node: int) -> None:
        wait_until(f"the program runs on node {node}", lambda: self.transfer(node) and self.serving() == node)


def main(raft: str = DEBUG_RAFT) -> None:
    environment = dict(os.environ)
    if INSIDE not in environment:
        environment["OLD_RAFT"] = build(released())
    enter("setpriv", environment=environment, probe=[*NOBODY, "true"])
    binaries = {"old": environment["OLD_RAFT"], "new": os.path.abspath(raft)}
    with Cluster().running() as cluster:
        for name, binary in binaries.items():
            shutil.copy(binary, name)
        run("install", "-o", "65533", "-m", "4755", str(shutil.which("setpriv")), "sudo")
        for node in HOSTS:
            cluster.restart(node, "./old")
        first = min(set(HOSTS) - {wait_until("the program runs", cluster.serving)})

        cluster.restart(first, "./new")
        wait_until("the first upgraded node leads", lambda: cluster.transfer(first))
        wait_until("the failure names the option", lambda: OPTION in cluster.log(first).read_text())
        require(wait_until("the program runs again", cluster.serving) != first, "sudo has worked without the option")

        for binary, options in [("./new", [OPTION]), ("./old", [])]:
            for node in [first, *(it for it in HOSTS if it != first)]:
                cluster.restart(node, binary, *options)
                cluster.move_to(node)
    print("the program has run on each node after the upgrade, and after going back")


if __name__ == "__main__":
    main(*sys.argv[1:])
