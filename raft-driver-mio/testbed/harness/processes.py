"""Starts the processes of a cluster, and cleans up after them. For the checks and benchmarks that run real nodes."""

import os
import shutil
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import Self

ROOT = Path(__file__).resolve().parents[3]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("RAFT_", "ETCD_"))}


def build(source: Path = ROOT, profile: str = "test") -> str:
    """Builds the `raft` binary, and returns its path."""
    target = TARGET if source == ROOT else source / "target"
    subprocess.run(["cargo", "build", "--locked", "--bin=raft", f"--profile={profile}", f"--target-dir={target}"], cwd=source, check=True)
    return str(target / ("debug" if profile == "test" else profile) / "raft")


def released() -> list[Path]:
    """The source of each release, oldest first."""
    return [Path(line) for line in subprocess.check_output(ROOT / ".ci/released", text=True).splitlines()]


def etcd_arguments(node: int, state: Path, peers: dict[int, str], clients: str) -> list[str]:
    """Addresses are HOST:PORT."""
    words = [f"--name={node}", f"--data-dir={state}"]
    words += [f"--{flag}-peer-urls=http://{peers[node]}" for flag in ("listen", "initial-advertise")]
    words += [f"--{flag}-client-urls=http://{clients}" for flag in ("listen", "advertise")]
    return [*words, "--initial-cluster=" + ",".join(f"{peer}=http://{address}" for peer, address in peers.items())]


class Cluster(ABC):
    """One process for each node. Their data and logs are in a temporary directory."""

    scratch: Path | None = None
    environment = ENVIRONMENT

    def __init__(self, program: str, nodes: Iterable[int], *options: str) -> None:
        self.initial_nodes, self.options = list(nodes), options
        self.programs = dict.fromkeys(self.initial_nodes, program)
        self.directory = Path(tempfile.mkdtemp(dir=self.scratch))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    @abstractmethod
    def arguments(self, node: int) -> list[str]:
        """The command line of a node, after the binary."""

    def on(self, node: int) -> AbstractContextManager[None]:
        """Enters the node's network namespace, if it has one."""
        return nullcontext()

    def state(self, node: int) -> Path:
        return self.directory / str(node)

    def log(self, node: int) -> Path:
        return self.directory / f"{node}.log"

    def key_file(self, node: int) -> Path:
        key = self.directory / "key"
        if not key.exists():
            subprocess.run([self.programs[node], "keygen", key], check=True, capture_output=True)
        return key

    def start(self, node: int, program: str) -> None:
        self.programs[node] = program
        command = [program, *self.arguments(node)]
        with self.on(node), self.log(node).open("ab") as log:
            self.processes[node] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment)

    @contextmanager
    def running(self) -> Iterator[Self]:
        """Starts the initial nodes. After a failure, prints the last lines of all logs."""
        try:
            for node in self.initial_nodes:
                self.start(node, self.programs[node])
            yield self
        except BaseException:
            for log in sorted(self.directory.glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-15:], sep="\n  ", file=sys.stderr)
            raise
        finally:
            for process in self.processes.values():
                process.kill()
                process.wait()
            shutil.rmtree(self.directory)
