#!/usr/bin/env python3
"""Rotates the key as docs/reference/secrets.md describes, under Compose and under the packaged unit.

It needs the results of `build`. Exit status 77: this machine cannot run it.
"""

import json
import os
import signal
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True

from debian import boot_hosts, raft_on
from engine import (
    PACKAGES,
    attempt,
    main,
    need,
    new_network,
    project,
    require,
    run,
    wait_until,
)

# The command that runs `raft` on a member.
Raft = list[str]

# Each command, and the keys that a member then uses.
STEPS = (
    ("cat key.1 key.2 > key", "encrypts with 1, accepts 1,2"),
    ("cat key.2 key.1 > key", "encrypts with 2, accepts 2,1"),
    ("cat key.2 > key", "encrypts with 2, accepts 2"),
)


def check_cluster(rafts: list[Raft]) -> None:
    """Each member commits a write, and none has received a datagram that it could not decrypt."""
    for raft in rafts:
        run(*raft, "wait", "--ready", "--timeout=2m")
    for raft in rafts:
        run(*raft, "kv", "set", "greeting", "hello")
        dropped = json.loads(attempt(*raft, "status", "--json").stdout)["dropped"]
        lost = dropped.get("unknown_key") or dropped.get("unauthentic")
        require(not lost, f"a member has dropped {dropped}")


def wait_for_reloads(log: Callable[[], str], what: str, count: int) -> None:
    """Waits for reloads that nobody has requested."""
    event = f"trigger=file changed={what}"
    wait_until(f"{count} times {event}", lambda: log().count(event) == count)


def check_keys(raft: Raft, keys: str) -> None:
    report = run(*raft, "reload").splitlines()
    is_right = report[0].startswith("nothing changed") and f"keys: {keys}" in report
    require(is_right, f"expected `{keys}`, but the member reports {report}")


def log_of(container: str) -> str:
    return attempt("docker", "logs", container).stderr


def compose(_directory: Path, cleanup: ExitStack) -> None:
    need()
    cluster = cleanup.enter_context(project(new_network(cleanup)))
    secrets = cluster.directory / "secrets"
    shell = partial(run, "env", f"--chdir={secrets}", "sh", "-ec")
    shell(f"echo >> key; cp -p key key.1; {PACKAGES}/raft keygen --id 2 key.2")
    cluster.up()
    containers = list(cluster.containers.values())
    rafts = [["docker", "exec", name, "raft"] for name in containers]
    check_cluster(rafts)
    for count, (command, keys) in enumerate(STEPS, 1):
        shell(command)
        for container, raft in zip(containers, rafts, strict=True):
            wait_for_reloads(partial(log_of, container), "keys", count)
            check_keys(raft, keys)
        check_cluster(rafts)

    # This replaces the file, as many editors do. The client reads the same file.
    shell("sed -i s/^/new/ password")
    for container in containers:
        wait_for_reloads(partial(log_of, container), "password", 1)
    check_cluster(rafts)

    # A reload must not disable the restart policy, and the member returns with the new key alone.
    os.kill(cluster.inspect()[0]["State"]["Pid"], signal.SIGKILL)
    wait_until("a restart", lambda: log_of(containers[0]).count("event=ready") == 2)
    check_cluster(rafts)


def single_file(directory: Path, cleanup: ExitStack) -> None:
    """The mount that Compose's own `secrets` creates."""
    need()
    shell = partial(run, "env", f"--chdir={directory}", "sh", "-ec")
    shell(f"for n in 1 2; do {PACKAGES}/raft keygen --id $n key.$n; done")
    shell("install -m 440 -g 65532 key.1 key")
    options = ["--network=none", f"--volume={directory}/key:/key:ro"]
    node = "node --auto --alone --id=1 --listen=127.0.0.1:7400 --key-file=/key"
    image = os.environ.get("IMAGE", "raft")
    container = run("docker", "run", "--detach", *options, image, *node.split())
    cleanup.callback(run, "docker", "rm", "--force", "--volumes", container)
    raft = ["docker", "exec", container, "raft"]
    run(*raft, "wait", "--ready", "--timeout=2m")
    shell(STEPS[0][0])
    wait_for_reloads(partial(log_of, container), "keys", 1)
    check_keys(raft, STEPS[0][1])
    shell("mv key.2 key")
    reload = attempt(*raft, "reload")
    is_honest = reload.returncode == 1 and "replaced on the host" in reload.stderr
    require(is_honest, f"the member cannot see the new file, but says {reload}")


# As release 0.1.1 was installed: with a dynamic user, and a key that only root can read.
EARLIER_INSTALLATION = """
    dpkg-deb --extract /mnt/raft.deb /
    sed -i -e /^ConfigurationDirectory=/d -e /tmpfiles/d /usr/lib/systemd/system/raft.service
    install -m 600 /mnt/key /mnt/password /etc/raft
    # That user cannot be given a file either, so the store's password is in one that all can read.
    install -m 644 /mnt/password /etc/public-password
    mkdir /etc/systemd/system/raft.service.d
    printf '[Service]\\nEnvironment=RAFT_KV_PASSWORD_FILE=/etc/public-password RAFT_INSECURE=1\\n' \\
        >/etc/systemd/system/raft.service.d/password.conf
    systemctl daemon-reload
    systemctl enable --now raft
"""
INSTALLATION = """
    dpkg -i /mnt/raft.deb
    install -m 600 /mnt/key /mnt/password /etc/raft
    systemctl enable --now raft
"""


def journal_of(host: list[str]) -> str:
    return run(*host, "journalctl", "--unit=raft")


def check_reload_fails(host: list[str], cause: str) -> None:
    reload = attempt(*host, "systemctl", "reload", "raft")
    require(reload.returncode != 0, "a reload succeeded without reading the key")
    wait_until(f"the journal says `{cause}`", lambda: cause in journal_of(host))
    run(*host, "systemctl", "is-active", "raft")


def systemd(directory: Path, cleanup: ExitStack) -> None:
    hosts = boot_hosts(directory, cleanup)
    upgraded, rafts = hosts[0], [raft_on(host) for host in hosts]
    run(PACKAGES / "raft", "keygen", "--id=2", directory / "key.2")
    for host in hosts:
        script = EARLIER_INSTALLATION if host is upgraded else INSTALLATION
        run(*host, "sh", "-ec", script)
    check_cluster(rafts)
    run(*upgraded, "dpkg", "-i", "/mnt/raft.deb")
    check_reload_fails(upgraded, "copies it only at the start")
    run(*upgraded, "systemctl", "restart", "raft")
    check_cluster(rafts)

    def shell(host: list[str], command: str) -> None:
        run(*host, "sh", "-ec", f"cd /etc/raft; {command}")

    for host in hosts:
        shell(host, "cp -p key key.1; cp /mnt/key.2 .")
    for count, (command, keys) in enumerate(STEPS, 1):
        for host in hosts:
            shell(host, command)
        for host, raft in zip(hosts, rafts, strict=True):
            wait_for_reloads(partial(journal_of, host), "keys", count)
            run(*host, "systemctl", "reload", "raft")
            check_keys(raft, keys)
        check_cluster(rafts)

    # The node cannot read a new file that belongs to root, until the unit has given it access.
    shell(hosts[1], "mv key.2 key")
    reload = attempt(*rafts[1], "reload")
    is_honest = reload.returncode == 1 and "Permission denied" in reload.stderr
    require(is_honest, f"the member cannot read the key, but says {reload}")
    run(*hosts[1], "systemctl", "reload", "raft")
    shell(hosts[1], "echo invalid >> key")
    check_reload_fails(hosts[1], "it has no colon")
    shell(hosts[2], "mv key.2 key; systemctl restart raft; systemctl reload raft")
    check_cluster(rafts)


if __name__ == "__main__":
    main(__doc__, compose, single_file, systemd)
