"""What the tests share: Docker, and a copy of compose.yaml that runs outside the checkout."""

import argparse
import json
import os
import secrets
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[4] / "testbed"))

from harness import checks
from harness.checks import Failure, attempt, require, run
from harness.processes import TARGET

__all__ = ["Failure", "attempt", "require", "run"]

DEPLOY = Path(__file__).resolve().parent.parent
PACKAGES = (TARGET / "packages").resolve()
MEMBERS = (1, 2, 3)
# The user and the group of the image.
USER = 65532

wait_until = partial(checks.wait_until, pause=1)


def need(*programs: str) -> None:
    checks.need("docker", *programs)
    if os.geteuid() != 0 or attempt("docker", "info").returncode != 0:
        checks.skip("this needs root and a Docker engine on this host")


@cache
def compose_program() -> list[str]:
    is_plugin = attempt("docker", "compose", "version").returncode == 0
    return ["docker", "compose"] if is_plugin else ["docker-compose"]


def unique_name() -> str:
    return f"raft-test-{secrets.token_hex(4)}"


def new_network(cleanup: ExitStack) -> str:
    """Docker gives each network a subnet of its own."""
    name = unique_name()
    run("docker", "network", "create", "--internal", name)
    cleanup.callback(run, "docker", "network", "rm", name)
    return name


class Project:
    def __init__(self, directory: Path, network: str) -> None:
        self.directory, self.network, self.name = directory, network, unique_name()
        self.password = secrets.token_hex(16)
        # Keys of compose.yaml that the test adds to each member.
        self.additions: dict[str, object] = {}
        self.containers: dict[int, str] = {}
        shutil.copy(DEPLOY / "compose.yaml", directory)
        (directory / "secrets").mkdir(0o750)
        os.chown(directory / "secrets", 0, USER)
        for name, text in (
            ("key", f"1:{secrets.token_hex(32)}"),
            ("password", self.password),
        ):
            file = directory / "secrets" / name
            file.write_text(text)
            file.chmod(0o440)
            os.chown(file, 0, USER)

    def compose(self, *arguments: str) -> str:
        services = {f"raft{member}": self.additions for member in MEMBERS}
        networks = {"default": {"name": self.network, "external": True}}
        (self.directory / "test.yaml").write_text(
            json.dumps({"services": services, "networks": networks})
        )
        files = [f"--file={self.directory}/{name}.yaml" for name in ("compose", "test")]
        return run(
            *compose_program(), f"--project-name={self.name}", *files, *arguments
        )

    def up(self, *services: str) -> None:
        self.compose("up", "--detach", *services)
        ours = f"--filter=label=com.docker.compose.project={self.name}"
        columns = '--format={{.Label "com.docker.compose.service"}} {{.ID}}'
        found = dict(
            map(str.split, run("docker", "ps", "--all", ours, columns).splitlines())
        )
        self.containers = {member: found[f"raft{member}"] for member in MEMBERS}

    def inspect(self) -> list[Any]:
        return list(json.loads(run("docker", "inspect", *self.containers.values())))

    def wait_for_health(self, health: str, members: tuple[int, ...] = MEMBERS) -> None:
        def holds() -> bool:
            states = dict(zip(MEMBERS, self.inspect(), strict=True))
            return all(
                states[n]["State"]["Health"]["Status"] == health for n in members
            )

        wait_until(f"members {members} are {health}", holds)


@contextmanager
def project(network: str) -> Iterator[Project]:
    with TemporaryDirectory() as directory:
        made = Project(Path(directory), network)
        try:
            yield made
        except Failure:
            print(made.compose("logs", "--no-color", "--tail=40"), flush=True)
            raise
        finally:
            made.compose("--profile=extra", "down", "--volumes", "--timeout=1")


def main(description: str, *functions: Callable[[Path, ExitStack], None]) -> None:
    """Runs the checks that the command line selects, each in a directory of its own."""
    named = {check.__name__: check for check in functions}
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--only", choices=named, action="append")
    for name in parser.parse_args().only or named:
        try:
            require((PACKAGES / "raft").exists(), f"run {DEPLOY}/build first")
            with TemporaryDirectory() as directory, ExitStack() as cleanup:
                named[name](Path(directory), cleanup)
        except Failure as failure:
            raise SystemExit(f"{name}: {failure}") from None
        print(f"{name}: passed", flush=True)
