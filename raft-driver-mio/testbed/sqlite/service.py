#!/usr/bin/env python3
"""Builds service.rs against this tree or a release, and runs clusters of it. As a command, it runs clippy on that program."""

import json
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.append(str(HERE.parent))

from harness.checks import PATIENCE, require, wait_until
from harness.processes import ROOT, TARGET, Cluster

NODES = (1, 2, 3)
MANIFEST = """
package = {{ name = "{name}", edition = "2024" }}
bin = [{{ name = "{name}", path = "{program}" }}]
workspace = {{}}
profile.dev.debug = false

[dependencies]
raft-rusqlite.path = "{library}"
serde = {{ version = "1", features = ["derive"] }}
serde_json = "1"
tracing-subscriber = {{ version = "0.3", default-features = false, features = ["fmt"] }}
"""


def generate(source: Path, name: str) -> Path:
    """Generates a package with the lock file of that source, so that a release runs with its own dependencies."""
    package, library = TARGET / name, source / "raft-driver-mio/apps/rusqlite"
    shutil.rmtree(package, ignore_errors=True)
    package.mkdir(parents=True)
    (package / "Cargo.toml").write_text(MANIFEST.format(name=name, program=HERE / "service.rs", library=library))
    shutil.copy(source / "Cargo.lock", package)
    return package


def cargo(package: Path, *arguments: str) -> str:
    """Returns the path at which a build leaves the program."""
    environment = os.environ | {"CARGO_TARGET_DIR": str(TARGET), "LIBSQLITE3_FLAGS": ""}
    subprocess.run(["cargo", *arguments], cwd=package, env=environment, check=True)
    return str(TARGET / "debug" / package.name)


def build(source: Path = ROOT) -> str:
    name = "sqlite-service" if source == ROOT else f"sqlite-service-{source.name.replace('.', '-')}"
    return cargo(generate(source, name), "build")


class Unavailable(Exception):
    """The member is down, or has no majority. A write may have run."""


class Failed(Exception):
    """Any other error of the crate, including a full disk."""


class Service(Cluster):
    # The file from which a new cluster starts.
    backup: Path | None = None

    def socket(self, node: int) -> Path:
        return self.directory / f"{node}.socket"

    def key_file(self, node: int) -> Path:
        key = self.directory / "key"
        if not key.exists():
            key.touch(0o600)
            key.write_text(f"1:{secrets.token_hex(32)}\n")
        return key

    def arguments(self, node: int) -> list[str]:
        nodes = {it: f"{self.host(it)}:7400" for it in self.initial_nodes}
        config = {"id": node, "nodes": nodes, "state_dir": self.state(node), "socket": self.socket(node), "backup": self.backup}
        return [json.dumps(config | {"key_file": self.key_file(node)}, default=str)]

    def start(self, node: int, program: str) -> None:
        self.socket(node).unlink(missing_ok=True)
        super().start(node, program)

    def ask_once(self, node: int, **request: object) -> Any:
        """Sends a `Request` of service.rs."""
        try:
            with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as responses:
                connection.settimeout(PATIENCE)
                connection.connect(str(self.socket(node)))
                connection.sendall(json.dumps(request).encode() + b"\n")
                line = responses.readline()
        except (ConnectionError, FileNotFoundError) as error:
            raise Unavailable from error
        if not line.endswith(b"\n") or "unavailable" in (response := json.loads(line)):
            raise Unavailable
        if "error" in response:
            raise Failed(response["error"])
        return response["ok"]

    def ask(self, node: int, **request: object) -> Any:
        """Repeats an idempotent request until it has a result."""
        results = []

        def responds() -> bool:
            self.check_alive()
            with suppress(Unavailable):
                results.append(self.ask_once(node, **request))
            return bool(results)

        wait_until(f"member {node} responds to {request}", responds)
        return results[0]

    def query(self, node: int, sql: str, *parameters: str) -> Any:
        return self.ask(node, query=[sql, parameters])

    def check_alive(self) -> None:
        for node, process in self.processes.items():
            require(process.poll() is None, f"member {node} has exited with {process.returncode}")

    def stop(self, node: int) -> None:
        with suppress(Unavailable):
            self.ask_once(node, stop=None)
        require(self.end(node, None) == 0, f"member {node} has failed to stop")

    def kill(self, node: int) -> None:
        self.check_alive()
        self.end(node, signal.SIGKILL)

    def crash(self, *nodes: int) -> None:
        for node in nodes:
            self.kill(node)
        for node in nodes:
            self.start(node, self.programs[node])

    def wipe(self, node: int) -> None:
        self.kill(node)
        for folder in self.state(node).iterdir():
            shutil.rmtree(folder)
        self.start(node, self.programs[node])

    def lead(self, node: int) -> None:
        def leads() -> bool:
            leader: int | None = self.ask(node, status=None)["leader"]
            if leader and leader != node:
                self.ask(leader, transfer=node)
            return leader == node

        wait_until(f"member {node} leads", leads)

    def wait_until_equal(self) -> None:
        """Afterwards all members vote, so the cluster tolerates another fault."""

        def is_ready(node: int) -> bool:
            # The query waits without polling.
            self.query(node, "SELECT 1")
            status = self.ask(node, status=None)
            return bool(status["ready"]) and sum(it["votes"] for it in status["log"]["members"]) == len(NODES)

        def are_equal() -> bool:
            results = [it["result"] for it in self.ask(1, compare=None)]
            require(not {"differs", "failed"} & set(results), f"a comparison has found {results}")
            return results == ["equal"] * len(NODES)

        wait_until("all members are ready", lambda: all(map(is_ready, NODES)))
        wait_until("all members are compared", are_equal)


if __name__ == "__main__":
    cargo(generate(ROOT, "sqlite-service"), "clippy", "--", "-Dwarnings")
