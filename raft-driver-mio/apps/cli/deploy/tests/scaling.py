#!/usr/bin/env python3
"""Scales up and down as docs/reference/scaling.md describes, under Compose and under the packaged unit.

It needs the results of `build`. Exit status 77: this machine cannot run it.
"""

import json
import sys
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True

from debian import boot, boot_hosts, raft_on
from engine import main, need, new_network, project, require, run, wait_until
from packages import check_cluster


def await_voters(raft: list[str], count: int) -> None:
    def holds() -> bool:
        members = json.loads(run(*raft, "members", "--json"))
        return [it["votes"] for it in members] == [True] * count

    wait_until(f"{count} voters", holds)


def compose(_directory: Path, cleanup: ExitStack) -> None:
    need()
    cluster = cleanup.enter_context(project(new_network(cleanup)))
    cluster.up()
    rafts = [["docker", "exec", it, "raft"] for it in cluster.containers.values()]
    check_cluster(rafts)
    # The second round begins with the old volumes.
    for count in ("1", "2"):
        cluster.compose("up", "--detach", "raft4", "raft5")
        await_voters(rafts[0], 5)
        cluster.compose("exec", "-T", "raft5", "raft", "kv", "set", "round", count)
        require(run(*rafts[0], "kv", "get", "round") == count, "a write is missing")
        cluster.compose("stop", "raft4", "raft5")
        await_voters(rafts[0], 3)
    cluster.compose("stop", "raft3")
    check_cluster(rafts[:2])


def systemd(directory: Path, cleanup: ExitStack) -> None:
    hosts = boot_hosts(directory, cleanup)
    network = run(
        "docker", "inspect", "--format={{.HostConfig.NetworkMode}}", hosts[0][-1]
    )
    fourth = boot(4, network, directory, cleanup)
    install = """
        dpkg -i /mnt/raft.deb
        cp /mnt/key /mnt/password /etc/raft
        sed -i '/^auto = /a auto-scale = "5s"' /etc/raft/cluster.toml
        printf "$0" >> /etc/raft/cluster.toml
        systemctl enable --now raft || { journalctl -u raft; false; }
    """
    for host in hosts:
        run(*host, "sh", "-ec", install, "")
    rafts = [raft_on(host) for host in hosts]
    check_cluster(rafts)
    entry = '[[node]]\nid = 4\naddress = "host4:7400"\nlisten = "0.0.0.0:7400"\n'
    run(*fourth, "sh", "-ec", install, entry)
    for _ in range(2):
        await_voters(rafts[0], 4)
        check_cluster([raft_on(fourth)], writes=False)
        run(*fourth, "systemctl", "disable", "--now", "raft")
        await_voters(rafts[0], 3)
        run(*fourth, "systemctl", "enable", "--now", "raft")


if __name__ == "__main__":
    main(__doc__, compose, systemd)
