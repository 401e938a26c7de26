"""Containers that run Debian with systemd, for the .deb."""

import shutil
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from engine import (
    MEMBERS,
    PACKAGES,
    attempt,
    need,
    new_network,
    run,
    unique_name,
    wait_until,
)

# An image with systemd and nginx. It stays for the next run.
DEBIAN = "raft-test-debian-nginx"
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
    wait_until("systemd runs", lambda: state().returncode == 0)
    return host


def build_image(directory: Path) -> None:
    """Does nothing if an earlier run has left the image."""
    need("debootstrap")
    if attempt("docker", "image", "inspect", DEBIAN).returncode != 0:
        run(
            "debootstrap",
            "--variant=minbase",
            "--include=systemd,libnss-systemd,nginx,curl",
            "bookworm",
            directory / "root",
        )
        run("tar", "-cf", directory / "root.tar", "-C", directory / "root", ".")
        run("docker", "import", directory / "root.tar", DEBIAN)


def boot_hosts(directory: Path, cleanup: ExitStack) -> list[list[str]]:
    """Each host has the package in /mnt/raft.deb, and the same secrets in /mnt/key and /mnt/password."""
    build_image(directory)
    [package] = PACKAGES.glob("raft_*.deb")
    shutil.copy(package, directory / "raft.deb")
    run(PACKAGES / "raft", "keygen", directory / "key")
    run(PACKAGES / "raft", "keygen", "--password", directory / "password")
    network = new_network(cleanup)
    return [boot(member, network, directory, cleanup) for member in MEMBERS]


def raft_on(host: list[str]) -> list[str]:
    return [*host, "env", "RAFT_CONFIG=/etc/raft/cluster.toml", "raft"]
