#!/usr/bin/env python3
"""Runs the documented recipes for services on three hosts, and freezes, stops and moves them: services.py [RAFT [SERVICE...]]

RAFT is the binary, target/debug/raft by default. The services are address, nginx and postgres. A run fails if two hosts ever have the
address, or listen on the server's port. Everything runs in new namespaces. Exit status 77: root or a program is missing.
"""

import contextlib
import glob
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
DOCUMENTS = "".join((HERE.parents[1] / "docs" / name).read_text() for name in ("reference/services.md", "manual/exec.md"))
BLOCKS: list[str] = re.findall(r"```sh\n(.*?)```", DOCUMENTS, re.DOTALL)
HOSTS = (1, 2, 3)
CLIENT = 4
NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
PATIENCE = 90


def run(*command: str) -> str:
    return subprocess.check_output(command, text=True, timeout=PATIENCE)


def inside(host: int) -> list[str]:
    return ["nsenter", f"--net=/run/netns/h{host}", "--"]


def succeeds(*command: str) -> bool:
    return subprocess.run(command, capture_output=True, timeout=PATIENCE, check=False).returncode == 0


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"never: {what}"
        time.sleep(0.05)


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


class Cluster:
    def __init__(self, service: Service) -> None:
        self.service, self.samples, self.overlaps = service, 0, 0
        self.members: dict[int, subprocess.Popen[bytes]] = {}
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
        command = [*inside(host), *self.service.user, "sh", "-c", f"exec {self.command}"]
        with open("log", "a") as log:
            self.members[host] = subprocess.Popen(command, env=environment, stdout=log, stderr=log)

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
            if host not in self.members or self.members[host].poll() is not None:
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
        member, began, logged = self.members[leader], time.monotonic(), Path("log").stat().st_size
        match fault:
            case "transfer":
                run("raft", "transfer", f"--state-dir={leader}")
            case "stop the node":
                member.terminate()
                assert member.wait(PATIENCE) == 0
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
            log = Path("log").read_bytes()[logged:]
            assert b"stop_cut_short" not in log and b"not properly shut down" not in log, "the stop was not orderly"


ORDERLY = ("transfer", "stop the node", "freeze the server")
ABRUPT = ("kill the script", "kill the node", "freeze the node", "cut off the host")


def exercise(name: str) -> None:
    os.mkdir(f"/run/{name}")
    os.chdir(f"/run/{name}")
    os.chown(".", 65534, 65534)
    cluster = Cluster(SERVICES[name]())
    watcher = threading.Thread(target=cluster.watch)
    watcher.start()
    try:
        for fault in ORDERLY + ABRUPT:
            if fault != "freeze the server" or "--health-cmd" in cluster.command:
                cluster.move(fault)
        print(f"{cluster.service.script:15} on two hosts in {cluster.overlaps} of {cluster.samples} samples", flush=True)
        assert watcher.is_alive() and not cluster.overlaps
    except (AssertionError, subprocess.SubprocessError):
        print(run("tail", "-n40", "log"), file=sys.stderr)
        raise
    finally:
        cluster.done.set()
        watcher.join()
        for member in cluster.members.values():
            member.kill()
            member.wait()


def connect_hosts() -> None:
    run("ip", "link", "add", "br0", "up", "type", "bridge")
    for host in (*HOSTS, CLIENT):
        run("ip", "netns", "add", f"h{host}")
        run("ip", "link", "add", f"port{host}", "up", "master", "br0", "type", "veth", "peer", "name", "eth0", "netns", f"h{host}")
        run(*inside(host), "sh", "-ec", f"ip address add 10.0.0.{host}/24 dev eth0; ip link set eth0 up; ip link set lo up")


def isolate(raft: str, folders: list[str], programs: list[str], variables: dict[str, str]) -> None:
    """Starts this script again in new namespaces, with `folders` and a copy of `raft` in its PATH."""
    if "SERVICES_INSIDE" not in os.environ:
        path = ":".join(["/run/bin", *folders, os.environ["PATH"]])
        unshare = ["unshare", "--mount", "--net", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"]
        missing = [it for it in ("unshare", "ip", *programs) if not shutil.which(it, path=path)]
        if missing or not succeeds(*unshare, *NOBODY, "true"):
            print(f"missing: {', '.join(missing) or 'root'}")
            sys.exit(77)
        # The shell is process 1, and reaps orphans.
        command = [*unshare, "sh", "-c", '"$@"; exit', "sh", sys.executable, *sys.argv]
        os.execvpe("unshare", command, {"PATH": path, "SERVICES_INSIDE": "1", **variables})
    for place in ("/run", "/dev/shm"):
        run("mount", "-t", "tmpfs", "none", place)
    # The servers' user may be unable to reach the original.
    os.mkdir("/run/bin")
    shutil.copy(raft, "/run/bin/raft")


def main(raft: str = f"{HERE.parents[2]}/target/debug/raft", *names: str) -> int:
    if not SERVICES.keys() >= set(names):
        sys.exit(f"the services are: {' '.join(SERVICES)}")
    isolate(raft, glob.glob("/usr/lib/postgresql/*/bin"), ["arping", "curl", "nginx", "postgres"], {})
    connect_hosts()
    for name in names or SERVICES:
        exercise(name)
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
