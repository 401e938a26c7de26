"""Three hosts in network namespaces, whose router passes all packets through relay.rs.

Each host has one uplink, which its traffic to the other two shares. Clients use a host's loopback, and so bypass the link.
"""

import ctypes
import fcntl
import math
import os
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import namespaces

HERE = Path(__file__).resolve().parent
HOSTS = (1, 2, 3)
# A tmpfs that only this run sees. Disks would add their own delays.
SCRATCH = Path("/run")
TUNSETIFF, IFF_TUN, IFF_NO_PI, CLONE_NEWNET = 0x400454CA, 0x1, 0x1000, 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
LINK_SYNTAX = "RTT,MBIT,BUFFER[,REORDER[,LOSS_PERCENT]]"


class Link(NamedTuple):
    """Times are in ms. Each packet gets a random extra delay of up to `reorder`. `loss` is a percentage in each direction."""

    rtt: float
    mbit: float
    buffer: float
    reorder: float = 0
    loss: float = 0

    @staticmethod
    def parse(text: str) -> "Link":
        numbers = [float(word) for word in text.removesuffix("%").split(",")]
        if not 3 <= len(numbers) <= 5 or not all(0 <= n < math.inf for n in numbers) or numbers[1] == 0:
            raise ValueError(text)
        return Link(*numbers)

    @property
    def bytes_per_second(self) -> float:
        return self.mbit * 1e6 / 8

    def __str__(self) -> str:
        text = f"{self.rtt:g} ms, {self.mbit:g} Mbit/s, {self.buffer:g} ms buffer"
        text += f", {self.reorder:g} ms reordering" if self.reorder else ""
        return text + (f", {self.loss:g} % loss" if self.loss else "")


UNLIMITED = Link(0, math.inf, 0)


def enter() -> None:
    namespaces.enter("rustc", probe=["test", "-w", "/dev/net/tun"])


def address(host: int) -> str:
    return f"10.78.{host}.2"


def switch_namespace(descriptor: int) -> None:
    if LIBC.setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


@contextmanager
def on(host: int) -> Iterator[None]:
    """Sockets and processes that this thread creates in the block belong to the host."""
    with open("/proc/thread-self/ns/net", "rb") as previous, open(f"/run/netns/h{host}", "rb") as namespace:
        switch_namespace(namespace.fileno())
        try:
            yield
        finally:
            switch_namespace(previous.fileno())


def ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def sysctl(name: str, value: int) -> None:
    Path("/proc/sys/net/ipv4", name).write_text(str(value))


class Network:
    def __init__(self) -> None:
        subprocess.run(["rustc", "--edition=2024", "-O", "-Dwarnings", "--out-dir", SCRATCH, HERE / "relay.rs"], check=True)
        # Packets return from the TUN device with a source that is routed elsewhere.
        sysctl("conf/all/rp_filter", 0)
        sysctl("conf/default/rp_filter", 0)
        sysctl("ip_forward", 1)
        tun = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"relay", IFF_TUN | IFF_NO_PI))
        ip("link set relay txqueuelen 20000 up", "route add default dev relay table 1")
        for host in HOSTS:
            port, router = f"port{host}", f"10.78.{host}.1"
            namespaces.add_host(host, address(host))
            ip(f"address add {router}/24 dev {port}", f"rule add iif {port} table 1")
            with on(host):
                # All TCP uses CUBIC, whatever the kernel's default is, and learns nothing from earlier links.
                ip(f"route add default via {router} congctl cubic")
                sysctl("tcp_no_metrics_save", 1)
        self.control, other_end = socket.socketpair(type=socket.SOCK_DGRAM)
        self.control.settimeout(10)
        other_end.setblocking(False)
        # A relay that waits for a core would add delay. Without the privilege, nice only warns.
        self.relay = subprocess.Popen(["nice", "-n", "-10", SCRATCH / "relay"], stdin=tun, stdout=other_end.fileno())
        self.set(UNLIMITED)

    def block_udp(self) -> None:
        for host in HOSTS:
            with on(host):
                ip("rule add ipproto udp blackhole")

    def set(self, link: Link, isolated: int = 0) -> None:
        numbers = (link.rtt / 2e3, link.bytes_per_second, link.buffer / 1e3, link.reorder / 1e3, link.loss / 100, isolated)
        self.request = " ".join(map(str, numbers)).encode()
        self.delivered(0)

    def delivered(self, destination: int, source: int | None = None, protocol: int | None = None) -> int:
        """The bytes that have arrived at a host, without IP, UDP and TCP headers."""
        self.control.send(self.request)
        rows = [[int(word) for word in line.split()] for line in self.control.recv(4096).splitlines()[1:]]
        return sum(count for s, d, p, count in rows if d == destination and source in (s, None) and protocol in (p, None))
