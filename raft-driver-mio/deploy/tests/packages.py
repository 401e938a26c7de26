#!/usr/bin/env python3
"""Installs each result of `build` outside the checkout, and runs a cluster with it.

Exit status 77: this machine cannot run it.
"""

import argparse
import os
import shutil
import subprocess
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

sys.dont_write_bytecode = True

from engine import (
    DEPLOY,
    MEMBERS,
    USER,
    Failure,
    attempt,
    need,
    new_network,
    project,
    require,
    run,
    unique_name,
    wait_until,
)

PACKAGES = Path(
    os.environ.get("CARGO_TARGET_DIR", DEPLOY / "../../target"), "packages"
).resolve()
# An image with systemd. It stays for the next run.
DEBIAN = "raft-test-debian"
# systemd needs a hierarchy of control groups that it can write, of the host's version.
BOOT = """
cd /sys/fs
if [ -e cgroup/cgroup.controllers ]; then
    mount -o remount,rw cgroup
else
    mount -t tmpfs none cgroup
    mkdir cgroup/systemd
    mount -t cgroup -o none,name=systemd none cgroup/systemd
fi
mount --make-rshared /
exec /lib/systemd/systemd
"""


def check_cluster(rafts: list[list[str]], writes: bool = True) -> None:
    """Takes the command that runs `raft` on each host."""
    for raft in rafts:
        run(*raft, "wait", "--ready", "--timeout=2m")
    if writes:
        run(*rafts[0], "kv", "set", "greeting", "hello")
    for raft in rafts:
        require(
            run(*raft, "kv", "get", "greeting") == "hello", "a member lacks the key"
        )


def binary(directory: Path, cleanup: ExitStack) -> None:
    program = str(shutil.copy(PACKAGES / "raft", directory))
    at = {
        n: f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.{n + 1}:7400"
        for n in MEMBERS
    }
    peers = [f"--peer={n}={at[n]}" for n in MEMBERS]
    rafts = [
        [
            "env",
            "-i",
            f"RAFT_ID={n}",
            f"RAFT_KV={at[n]}",
            f"RAFT_STATE_DIR={directory}/{n}",
            program,
        ]
        for n in MEMBERS
    ]
    for raft in rafts:
        member = subprocess.Popen(
            [*raft, "node", "--auto", "--log-level=error", *peers], cwd=directory
        )
        cleanup.callback(cleanup.enter_context(member).kill)
    check_cluster(rafts)


def image(directory: Path, cleanup: ExitStack) -> None:
    need()
    cluster = cleanup.enter_context(project(new_network(cleanup)))
    cluster.up()
    check_cluster(
        [["docker", "exec", name, "raft"] for name in cluster.containers.values()]
    )
    cluster.wait_for_health("healthy")
    first, inside = cluster.containers[1], "/var/lib/raft/backup"
    run("docker", "exec", first, "raft", "backup", inside)
    run("docker", "cp", f"{first}:{inside}", directory)
    run("sh", "-c", f'docker exec -i {first} raft restore - <"$0/backup"', directory)
    users = run("docker", "top", first, "-o", "uid,pid").split()[2::2]
    require(set(users) == {str(USER)}, f"the users are {users}")
    cluster.compose("stop", "raft2", "raft3")
    require(
        not any(it["State"]["ExitCode"] for it in cluster.inspect()),
        "a stop was not orderly",
    )
    cluster.wait_for_health("unhealthy", (1,))


def boot(member: int, network: str, directory: Path, cleanup: ExitStack) -> list[str]:
    """Starts a Debian with systemd, and returns the command that enters it."""
    name = unique_name()
    options = [
        f"--name={name}",
        f"--hostname=host{member}",
        f"--volume={directory}:/mnt:ro",
    ]
    options += [
        f"--network={network}",
        f"--network-alias=host{member}",
        "--env=container=docker",
        "--tmpfs=/run",
    ]
    # The unit's sandbox consists of mounts.
    options += [
        "--cap-add=SYS_ADMIN",
        "--security-opt=apparmor=unconfined",
        "--cgroupns=private",
    ]
    cleanup.callback(attempt, "docker", "rm", "--force", name)
    run("docker", "run", "--detach", *options, DEBIAN, "sh", "-ec", BOOT)
    host = ["docker", "exec", name]
    state = partial(attempt, *host, "systemctl", "is-active", "basic.target")
    wait_until("systemd runs", lambda: state().returncode == 0, pause=1)
    return host


def deb(directory: Path, cleanup: ExitStack) -> None:
    need("debootstrap")
    if attempt("docker", "image", "inspect", DEBIAN).returncode != 0:
        run(
            "debootstrap",
            "--variant=minbase",
            "--include=systemd",
            "bookworm",
            directory / "root",
        )
        run("tar", "-cf", directory / "root.tar", "-C", directory / "root", ".")
        run("docker", "import", directory / "root.tar", DEBIAN)
    [package] = PACKAGES.glob("raft_*.deb")
    shutil.copy(package, directory / "raft.deb")
    run(PACKAGES / "raft", "keygen", directory / "key")
    network = new_network(cleanup)
    hosts = [boot(member, network, directory, cleanup) for member in MEMBERS]
    install = """
        dpkg -i /mnt/raft.deb
        cd /usr/share
        ls man/man1/raft-node.1.gz bash-completion/completions/raft zsh/*/_raft fish/*/raft.fish doc/raft/LICENSE-MIT
        cp /mnt/key /etc/raft/key
        systemctl enable --now raft || { journalctl -u raft; false; }
    """
    for host in hosts:
        run(*host, "sh", "-ec", install)
    rafts = [
        [*host, "env", "RAFT_CONFIG=/etc/raft/cluster.toml", "raft"] for host in hosts
    ]
    check_cluster(rafts)
    run(*hosts[0], "systemctl", "reload", "raft")
    wait_until(
        "a reload",
        lambda: "event=reloaded" in run(*hosts[0], "journalctl", "-u", "raft"),
    )
    process = partial(run, *hosts[1], "systemctl", "show", "--property=MainPID", "raft")
    before = process()
    run(*hosts[1], "dpkg", "-i", "/mnt/raft.deb")
    require(process() == before, "an upgrade restarted the member")
    run(*hosts[1], "systemctl", "restart", "raft")
    run(
        *hosts[2],
        "sh",
        "-ec",
        "systemctl stop raft; rm -r /var/lib/raft/*; systemctl start raft",
    )
    check_cluster(rafts, writes=False)
    run(*hosts[1], "dpkg", "--purge", "raft")
    require(process() == "MainPID=0", "the member outlives its package")
    run(*hosts[1], "ls", "/var/lib/raft/state")


def main() -> None:
    checks = {check.__name__: check for check in (binary, image, deb)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=checks, action="append")
    for name in parser.parse_args().only or checks:
        try:
            require((PACKAGES / "raft").exists(), f"run {DEPLOY}/build first")
            with TemporaryDirectory() as directory, ExitStack() as cleanup:
                checks[name](Path(directory), cleanup)
        except Failure as failure:
            sys.exit(f"{name}: FAILED: {failure}")
        print(f"{name}: passed", flush=True)


if __name__ == "__main__":
    main()
