"""Linux namespaces, which isolate a script from the machine, and stand in for hosts."""

import os
import sys
from collections.abc import Iterable, Mapping

from .checks import attempt, need, run, skip

INSIDE = "TESTBED_INSIDE"


def enter(*programs: str, environment: Mapping[str, str] = os.environ, probe: Iterable[str] = ("true",)) -> None:
    """Runs this script again in new namespaces with an empty /run, so that no process, mount or device outlives it.

    Skips it unless the programs exist, and the command `probe` succeeds there.
    """
    if INSIDE in os.environ:
        return
    need("ip", "mount", "nsenter", "unshare", *programs, path=environment["PATH"])
    unshare = ["unshare", "--mount", "--net", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"]
    unshare += ["--map-root-user"] if os.geteuid() else []
    # The shell is process 1, and reaps orphans.
    shell = [*unshare, "sh", "-ec", 'mount -t tmpfs none /run; ip link set lo up; "$@"; exit', "sh"]
    if attempt(*shell, *probe).returncode:
        skip("no privilege to create namespaces and their devices: run this as root")
    sys.stdout.flush()
    os.execvpe("unshare", [*shell, sys.executable, *sys.argv], {**environment, INSIDE: "1"})


def inside(host: int) -> list[str]:
    """The prefix of a command that runs on a host."""
    return ["nsenter", f"--net=/run/netns/h{host}", "--"]


def add_host(host: int, address: str) -> None:
    """Its interface eth0 has that address, and is connected to the interface portHOST of this namespace."""
    run("ip", "netns", "add", f"h{host}")
    run("ip", "link", "add", f"port{host}", "up", "type", "veth", "peer", "name", "eth0", "netns", f"h{host}")
    run(*inside(host), "sh", "-ec", f"ip address add {address}/24 dev eth0; ip link set eth0 up; ip link set lo up")


def bridge(addresses: Mapping[int, str]) -> None:
    """Adds hosts, and connects them to the bridge br0."""
    run("ip", "link", "add", "br0", "up", "type", "bridge")
    for host, address in addresses.items():
        add_host(host, address)
        run("ip", "link", "set", f"port{host}", "master", "br0")
