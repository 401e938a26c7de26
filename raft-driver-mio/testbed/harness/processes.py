"""Starts the processes of a cluster, and cleans up after them. For the checks and benchmarks that run real nodes."""

import os
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Self

from .checks import PATIENCE, run

ROOT = Path(__file__).resolve().parents[3]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
DEBUG_RAFT = str(TARGET / "debug/raft")
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("RAFT_", "ETCD_"))}


def build(source: Path = ROOT, profile: str = "test") -> str:
    """Builds the `raft` binary, and returns its path."""
    target = TARGET if source == ROOT else source / "target"
    subprocess.run(["cargo", "build", "--locked", "--bin=raft", f"--profile={profile}", f"--target-dir={target}"], cwd=source, check=True)
    return str(target / ("debug" if profile == "test" else profile) / "raft")


def released(*which: str) -> Path:
    """The source of the previous release, or with "first", of 0.1.0."""
    return Path(subprocess.check_output([ROOT / ".ci/released", *which], text=True).strip())


def etcd_arguments(node: int, state: Path, peers: dict[int, str], clients: str) -> list[str]:
    """Addresses are HOST:PORT."""
    words = [f"--name={node}", f"--data-dir={state}"]
    words += [f"--{flag}-peer-urls=http://{peers[node]}" for flag in ("listen", "initial-advertise")]
    words += [f"--{flag}-client-urls=http://{clients}" for flag in ("listen", "advertise")]
    return [*words, "--initial-cluster=" + ",".join(f"{peer}=http://{address}" for peer, address in peers.items())]


class Processes:
    """At most one process for each node. Their data and logs are in a temporary directory."""

    scratch: Path | None = None
    environment = ENVIRONMENT
    patience: float = PATIENCE

    def __init__(self) -> None:
        self.cleanup = ExitStack()
        self.directory = Path(self.cleanup.enter_context(TemporaryDirectory(dir=self.scratch, ignore_cleanup_errors=True)))
        # A node that is given no key creates one in this folder, instead of in the user's home.
        self.environment = self.environment | {"XDG_STATE_HOME": str(self.directory)}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def host(self, node: int) -> str:
        """A loopback address that no other process derives."""
        return f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.{node + 1}"

    def state(self, node: int) -> Path:
        return self.directory / str(node)

    def log(self, name: int | str) -> Path:
        return self.directory / f"{name}.log"

    def spawn(self, name: int | str, command: Sequence[str], **options: Any) -> subprocess.Popen[bytes]:
        """Starts a process that writes to the log with this name, and is killed at the end. The options are those of Popen."""
        with self.log(name).open("ab") as log:
            defaults: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "env": self.environment}
            process = self.cleanup.enter_context(subprocess.Popen(command, **defaults | options))
        self.cleanup.callback(process.kill)
        return process

    def launch(self, node: int, command: Sequence[str], **options: Any) -> None:
        self.processes[node] = self.spawn(node, command, **options)

    def end(self, node: int, by: signal.Signals | None = signal.SIGTERM) -> int:
        """Sends a node the signal, if any, and returns its exit status."""
        process = self.processes.pop(node)
        if by:
            process.send_signal(by)
        return process.wait(self.patience)

    def print_logs(self) -> None:
        for log in sorted(self.directory.glob("*.log")):
            print(log.name, *log.read_text(errors="replace").splitlines()[-15:], sep="\n  ", file=sys.stderr)

    @contextmanager
    def running(self) -> Iterator[Self]:
        """Afterwards, kills all processes and deletes the directory. After a failure, it first prints the last lines of all logs."""
        with self.cleanup:
            try:
                yield self
            except BaseException:
                self.print_logs()
                raise


class Cluster(Processes, ABC):
    """Nodes that each run a version of one program."""

    def __init__(self, program: str, nodes: Iterable[int], *options: str) -> None:
        super().__init__()
        self.initial_nodes, self.options = list(nodes), options
        self.programs = dict.fromkeys(self.initial_nodes, program)

    @abstractmethod
    def arguments(self, node: int) -> list[str]:
        """The command line of a node, after the binary."""

    def prefix(self, node: int) -> list[str]:
        """The command that enters the node's network namespace, if it has one."""
        return []

    def key_file(self, node: int) -> Path:
        key = self.directory / "key"
        if not key.exists():
            run(self.programs[node], "keygen", key)
        return key

    def start(self, node: int, program: str) -> None:
        self.programs[node] = program
        self.launch(node, [*self.prefix(node), program, *self.arguments(node)])

    @contextmanager
    def running(self) -> Iterator[Self]:
        """Also starts the initial nodes."""
        with super().running():
            for node in self.initial_nodes:
                self.start(node, self.programs[node])
            yield self
