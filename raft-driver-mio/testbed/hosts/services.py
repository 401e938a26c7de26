#!/usr/bin/env python3
"""Runs the documented recipes for services on three hosts, and freezes, stops and moves them: services.py [RAFT [SERVICE...]]

RAFT is the binary, target/debug/raft by default. The services are address, nginx and postgres. A run fails if two hosts ever have the
address, or listen on the server's port. Everything runs in new namespaces. Exit status 77: root or a program is missing.

The recipes run exactly as they are printed, and the servers and their nodes are also killed. PostgreSQL must keep every row, and
need no crash recovery after an orderly stop. A run takes about three minutes.
"""

import contextlib
import glob
import json
import os
import re
import shutil
import signal
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import checks
from harness.namespaces import bridge, enter, inside
from harness.processes import DEBUG_RAFT, Processes

HERE = Path(__file__).resolve().parent
DOCUMENTS = "".join((HERE.parents[1] / "docs" / name).read_text() for name in ("reference/services.md", "manual/exec.md"))
BLOCKS: list[str] = re.findall(r"```sh\n(.*?)```", DOCUMENTS, re.DOTALL)
HOSTS = (1, 2, 3)
CLIENT = 4
NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
PATIENCE = 90

run = partial(checks.run, timeout=PATIENCE)
wait_until = partial(checks.wait_until, patience=PATIENCE, pause=0.05)


def succeeds(*command: str) -> bool:
    return checks.attempt(*command, timeout=PATIENCE).returncode == 0


def family(pid: int) -> list[int]:
    """A process and all its descendants."""
    try:
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except OSError:
        return []
    return [pid, *(it for child in children for it in family(int(child)))]


class Address:
    script = "hold-address"
    user: tuple[str, ...] = ()

    def is_on(self, host: int) -> bool:
        return "10.0.0.100/" in run("ip", "-n", f"h{host}", "address")

    def works(self, host: int) -> bool:
        return succeeds(*inside(CLIENT), "arping", "-f", "-w1", "-Ieth0", "10.0.0.100")


class Nginx:
    script = "start-nginx"
    user = NOBODY

    def __init__(self) -> None:
        here = Path.cwd()
        paths = "".join(f"{it}_temp_path {here}/{it};" for it in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        http = f"access_log off; {paths} server {{ listen 8080; return 200; }}"
        Path("nginx.conf").write_text(f"pid {here}/pid; error_log stderr; worker_processes 2; events {{}} http {{ {http} }}")

    def is_on(self, host: int) -> bool:
        return ":8080 " in run(*inside(host), "ss", "-ltn")

    def works(self, host: int) -> bool:
        return succeeds(*inside(CLIENT), "curl", "-fm2", f"http://10.0.0.{host}:8080/")


class Postgres:
    """The hosts share one data directory."""

    script = "start-postgres"
    user = NOBODY

    def __init__(self) -> None:
        run(*NOBODY, "initdb", "--auth=trust", "--username=postgres", "data")
        self.rows = 0

    def is_on(self, host: int) -> bool:
        return ":5432 " in run(*inside(host), "ss", "-ltn")

    def works(self, host: int) -> bool:
        psql = [*inside(host), "psql", "-h127.0.0.1", "-Upostgres", "-Atc"]
        if not succeeds(*psql, "create table if not exists t (n int); insert into t values (1)"):
            return False
        self.rows += 1
        assert int(run(*psql, "select count(*) from t")) == self.rows, "a row is lost"
        return True


Service = Address | Nginx | Postgres
SERVICES: dict[str, Callable[[], Service]] = {"address": Address, "nginx": Nginx, "postgres": Postgres}


class Unprivileged(Processes):
    """Its directory belongs to the servers' user, and becomes the working directory."""

    scratch, patience = Path("/run"), PATIENCE

    def __init__(self) -> None:
        super().__init__()
        os.chdir(self.directory)
        os.chown(".", 65534, 65534)


class Cluster(Unprivileged):
    def __init__(self, name: str) -> None:
        super().__init__()
        service = SERVICES[name]()
        self.service, self.samples, self.overlaps = service, 0, 0
        self.done = threading.Event()
        # In the document, each script is followed by its command.
        place = next(place for place, block in enumerate(BLOCKS) if f"./{service.script}" in block)
        Path(service.script).write_text(BLOCKS[place - 1])
        Path(service.script).chmod(0o755)
        self.command = BLOCKS[place]
        run(*service.user, "raft", "keygen", "key")

    def start(self, host: int) -> None:
        peers = ",".join(f"{it}=10.0.0.{it}:7400" for it in HOSTS)
        options = {"AUTO": "true", "ID": host, "PEER": peers, "STATE_DIR": host, "KEY_FILE": "key", "ELECTION_TIMEOUT": "1s"}
        environment = os.environ | {f"RAFT_{name}": str(value) for name, value in options.items()}
        self.launch(host, [*inside(host), *self.service.user, "sh", "-c", f"exec {self.command}"], env=environment)

    def holders(self) -> list[int]:
        return [host for host in HOSTS if self.service.is_on(host)]

    def watch(self) -> None:
        while not self.done.wait(0.03):
            # The service may move during a sample, so the first host must still have it afterwards.
            holders = self.holders()
            self.overlaps += len(holders) > 1 and self.service.is_on(holders[0])
            self.samples += 1

    def wait_for_service(self, old: int | None) -> None:
        wait_until("the service works", lambda: any(it != old and self.service.works(it) for it in self.holders()))

    def settle(self) -> tuple[int, int]:
        """Returns the leader and the pid of its script, once all members could take over."""
        for host in HOSTS:
            if host not in self.processes or self.processes[host].poll() is not None:
                self.start(host)
        for host in HOSTS:
            run("raft", "wait", "--ready", f"--state-dir={host}")
        self.wait_for_service(None)
        (leader,) = self.holders()
        wait_until("no backoff", lambda: all(json.loads(self.status(it))["fit"] for it in HOSTS))
        wait_until("a check passes", lambda: '"starting"' not in self.status(leader))
        return leader, json.loads(self.status(leader))["program"]["pid"]

    def status(self, host: int) -> str:
        return run("raft", "status", "--json", f"--state-dir={host}")

    def move(self, fault: str) -> None:
        leader, script = self.settle()
        member, began = self.processes[leader], time.monotonic()
        marks = {host: self.log(host).stat().st_size for host in HOSTS}
        match fault:
            case "transfer":
                run("raft", "transfer", f"--state-dir={leader}")
            case "stop the node":
                assert self.end(leader) == 0
            case "freeze the server":
                for pid in family(script):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGSTOP)
            case "kill the script":
                os.kill(script, signal.SIGKILL)
            case "kill the node":
                member.kill()
            case "freeze the node":
                member.send_signal(signal.SIGSTOP)
            case "cut off the host":
                run("ip", "link", "set", f"port{leader}", "nomaster")
        self.wait_for_service(leader)
        print(f"{self.service.script:15} {fault:18} moved in {time.monotonic() - began:4.1f} s", flush=True)
        member.send_signal(signal.SIGCONT)
        run("ip", "link", "set", f"port{leader}", "master", "br0")
        if fault in ORDERLY:
            log = b"".join(self.log(host).read_bytes()[mark:] for host, mark in marks.items())
            assert b"stop_cut_short" not in log and b"not properly shut down" not in log, "the stop was not orderly"


ORDERLY = ("transfer", "stop the node", "freeze the server")
ABRUPT = ("kill the script", "kill the node", "freeze the node", "cut off the host")


def exercise(name: str) -> None:
    with Cluster(name).running() as cluster:
        watcher = threading.Thread(target=cluster.watch)
        watcher.start()
        try:
            for fault in ORDERLY + ABRUPT:
                if fault != "freeze the server" or "--health-cmd" in cluster.command:
                    cluster.move(fault)
            print(f"{cluster.service.script:15} on two hosts in {cluster.overlaps} of {cluster.samples} samples", flush=True)
            assert watcher.is_alive() and not cluster.overlaps
        finally:
            cluster.done.set()
            watcher.join()


def isolate(raft: str, folders: list[str], programs: list[str], variables: dict[str, str]) -> None:
    """Starts this script again in new namespaces, with `folders` and a copy of `raft` in its PATH."""
    enter(*programs, environment={"PATH": ":".join(["/run/bin", *folders, os.environ["PATH"]]), **variables}, probe=[*NOBODY, "true"])
    run("mount", "-t", "tmpfs", "none", "/dev/shm")
    # The servers' user may be unable to reach the original.
    os.mkdir("/run/bin")
    shutil.copy(raft, "/run/bin/raft")


def main(raft: str = DEBUG_RAFT, *names: str) -> int:
    if not SERVICES.keys() >= set(names):
        sys.exit(f"the services are: {' '.join(SERVICES)}")
    isolate(raft, glob.glob("/usr/lib/postgresql/*/bin"), ["arping", "curl", "nginx", "postgres"], {})
    bridge({host: f"10.0.0.{host}" for host in (*HOSTS, CLIENT)})
    for name in names or SERVICES:
        exercise(name)
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
