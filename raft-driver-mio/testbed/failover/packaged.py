"""`raft node` under the packaged unit, on three containers that run Debian with systemd."""

import shutil
import sys
import time
from pathlib import Path

from harness.checks import attempt, run, wait_until
from harness.processes import ROOT
from systems import NODES, Node

DEPLOY = "raft-driver-mio/apps/cli/deploy"

sys.path.append(str(ROOT / DEPLOY / "tests"))

from debian import boot, build_image  # type: ignore[import-not-found]
from engine import new_network  # type: ignore[import-not-found]

# What the package does, and a store that clients outside the container can reach.
INSTALL = """
cd /mnt
install raft /usr/bin/raft
install -m 644 raft.service /usr/lib/systemd/system/raft.service
install -m 644 debian/sysusers /usr/lib/sysusers.d/raft.conf
install -m 644 debian/tmpfiles /usr/lib/tmpfiles.d/raft.conf
mkdir /etc/raft
cp key password /etc/raft
sed 's/127.0.0.1:6379/0.0.0.0:6379/' cluster.toml >/etc/raft/cluster.toml
sh debian/postinst configure
systemctl start raft
"""


class Packaged(Node):
    def __init__(self, program: str, source: Path) -> None:
        """The unit and the configuration come from `source`. The binary must run on Debian 12."""
        super().__init__(program)
        self.source = source
        self.hosts: dict[int, list[str]] = {}
        self.addresses: dict[int, str] = {}
        self.client_ports = dict.fromkeys(NODES, 6379)

    def boot_all(self) -> None:
        build_image(self.directory)
        shutil.copytree(self.source / DEPLOY, self.directory, dirs_exist_ok=True)
        shutil.copy(self.programs[NODES[0]], self.directory / "raft")
        self.key_file(NODES[0])
        network = new_network(self.cleanup)
        for node in NODES:
            self.hosts[node] = boot(node, network, self.directory, self.cleanup)
            self.addresses[node] = run(*self.hosts[node], "hostname", "--ip-address")

    def start(self, node: int, program: str) -> None:
        if not self.hosts:
            self.boot_all()
        run(*self.hosts[node], "sh", "-ec", INSTALL)

    def host(self, node: int) -> str:
        return self.addresses[node]

    def raft(self, node: int, *words: str) -> list[str]:
        return [*self.hosts[node], "raft", *words, "--state-dir=/var/lib/raft"]

    def pid(self, node: int) -> int:
        lines = run("docker", "top", self.hosts[node][-1], "-o", "pid,args").splitlines()
        [pid] = [line.split()[0] for line in lines if "/usr/bin/raft node" in line]
        return int(pid)

    def restart(self, node: int) -> None:
        """systemd does that."""
        self.end_family(node)
        wait_until("the node is back", lambda: attempt(*self.raft(node, "status")).returncode == 0, pause=0.2)
        self.started = time.monotonic()

    def print_logs(self) -> None:
        for host in self.hosts.values():
            print(attempt(*host, "journalctl", "--unit=raft", "--lines=15").stdout, file=sys.stderr)
