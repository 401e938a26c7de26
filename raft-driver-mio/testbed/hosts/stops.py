#!/usr/bin/env python3
"""Stops and moves real servers under load, and compares their logs with those of stops without raft: stops.py RAFT [SERVER...]

It stops the leader, transfers the leadership, stops all nodes together, and stops them in turn.

The servers are postgres, supervisord, gunicorn and dumb-init. POSTGRES names the prefix of PostgreSQL 18 or later, which
`.ci/install services` provides. Everything runs in new namespaces. Exit status 77: root or a program is missing.

Each server is stopped ten times without raft, and ten times in each of the four ways. Apart from their numbers, the servers must
log the same lines in all cases, and PostgreSQL must keep its unlogged table.
"""

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.processes import TARGET
from services import HOSTS, NOBODY, Unprivileged, isolate, run, succeeds, wait_until

ROUNDS = 10
# The host of the server that runs without raft.
PLAIN = 0
# A stop begins once the load has printed this many lines.
LOAD_LINES = 3

# A worker that a second signal would interrupt in its job. It needs the backend until it has finished.
WORKER = """
import signal, time, urllib.request
signals = []
signal.signal(signal.SIGTERM, lambda *_: signals.append("TERM"))
while not signals:
    time.sleep(0.3)
    try: print(urllib.request.urlopen("http://127.0.0.1:8080/").status, file=open("jobs", "a"))
    except OSError: signals and print("the last job has failed")
print("the worker has finished after", *signals)
"""
APP = """
import time
def app(_, respond):
    time.sleep(0.1)
    respond("200 OK", [("Content-Length", "5")])
    return [b"done\\n"]
"""
SUPERVISORD = """
[supervisord]
nodaemon = true
logfile = /dev/null
logfile_maxbytes = 0
childlogdir = .
[program:backend]
command = /usr/bin/python3 -m http.server -b 127.0.0.1 8080
priority = 1
startsecs = 0
[program:worker]
command = /usr/bin/python3 worker.py
priority = 2
startsecs = 0
stdout_logfile = /dev/stdout
stdout_logfile_maxbytes = 0
"""
WORK = "begin;\ninsert into logged values (1);\n\\sleep 30 ms\ninsert into unlogged values (1);\ncommit;\n"
FILES = {"worker.py": WORKER, "app.py": APP, "supervisord.conf": SUPERVISORD, "work.sql": WORK}


@dataclass
class Server:
    command: str
    # A shell command that keeps the server busy, and prints lines as it makes progress.
    load: str
    # Whether these lines appear in a stop depends on timing.
    incidental: str = "^$"
    stop_signal: signal.Signals = signal.SIGTERM
    setup: str = "true"


TABLES = "create table logged (n int); create unlogged table unlogged (n int)"
SERVERS = {
    "postgres": Server(
        "postgres -D data -k '' -c log_min_error_statement=panic",
        # The division fails if a crash recovery has emptied the unlogged table.
        "until pg_isready -q; do sleep 0.1; done; psql -Atc 'select 1 / (count(*) = (select count(*) from logged))::int from unlogged' && "
        "pgbench -n -c20 -T600 -P1 -fwork.sql 2>&1",
        "the database system is shutting down",
        signal.SIGINT,
        f"initdb --auth=trust --username=postgres data && echo '{TABLES}' | postgres --single -D data postgres",
    ),
    "supervisord": Server("supervisord -c supervisord.conf", "tail -n0 -f jobs", "waiting for .* to die", setup="touch jobs"),
    "gunicorn": Server(
        "gunicorn --workers=4 --bind=127.0.0.1:8080 app:app",
        "until [ $(grep -c Booting $LOG) = 4 ]; do sleep 0.1; done; "
        "for _ in 1 2 3 4 5 6; do curl -sN --fail-early 'http://127.0.0.1:8080/[1-9999]' & done | sed -un '0~10p'",
    ),
    "dumb-init": Server(
        "dumb-init /usr/bin/python3 worker.py", "/usr/bin/python3 -m http.server -b 127.0.0.1 8080 2>&1", setup="touch jobs"
    ),
}


class Stop(Enum):
    LEADER = auto()
    TRANSFER = auto()
    ALL_TOGETHER = auto()
    ALL_IN_TURN = auto()


class Trial(Unprivileged):
    """Each run of the server has a log of its own."""

    def __init__(self, server: Server) -> None:
        super().__init__()
        self.server = server
        self.command = ["sh", "-c", f'exec {server.command} >> "run-$RAFT_TERM" 2>&1']

    def terminate(self, host: int, by: signal.Signals | None = signal.SIGTERM) -> None:
        assert self.end(host, by) == 0

    def stop_under_load(self, term: str, stop: Callable[[], object]) -> set[str]:
        """Returns the lines that the server logs during the stop, without their numbers."""
        log, progress = Path(f"run-{term}"), Path("progress")
        wait_until("the server starts", log.exists)
        with progress.open("w") as output:
            load = subprocess.Popen(self.server.load, shell=True, stdout=output, process_group=0, env=os.environ | {"LOG": str(log)})
        wait_until("the server is busy", lambda: progress.read_text().count("\n") >= LOAD_LINES)
        assert load.poll() is None, progress.read_text()
        before = len(log.read_text())
        stop()
        os.killpg(load.pid, signal.SIGKILL)
        load.wait()
        lines = log.read_text()[before:].splitlines()
        return {re.sub(r"\d[\dA-F/]*", "#", line) for line in lines if not re.search(self.server.incidental, line)}

    def stop_without_raft(self, number: int) -> set[str]:
        self.launch(PLAIN, [*NOBODY, *self.command], env=os.environ | {"RAFT_TERM": f"plain-{number}"})
        return self.stop_under_load(f"plain-{number}", partial(self.terminate, PLAIN, self.server.stop_signal))

    def start(self, host: int) -> None:
        peers = ",".join(f"{it}=127.0.0.1:{7400 + it}" for it in HOSTS)
        options = f"--auto --id={host} --peer={peers} --state-dir={host} --election-timeout=2s --stop-timeout=1m"
        command = [*NOBODY, "raft", "exec", *shlex.split(options), f"--stop-signal={self.server.stop_signal.name}", "--", *self.command]
        self.launch(host, command)

    def stop_with_raft(self, how: Stop) -> set[str]:
        for host in HOSTS:
            if host not in self.processes:
                self.start(host)
        for host in HOSTS:
            run("raft", "wait", "--ready", f"--state-dir={host}")
        leader = int(run("raft", "leader", "--state-dir=1").split()[0])
        run("raft", "wait", "--leader", f"--state-dir={leader}")
        term = run("raft", "is-leader", f"--state-dir={leader}").split()[-1]
        if how is Stop.LEADER:
            return self.stop_under_load(term, partial(self.terminate, leader))
        if how is Stop.TRANSFER:
            return self.stop_under_load(term, partial(run, "raft", "transfer", f"--state-dir={leader}"))
        return self.stop_under_load(term, partial(self.stop_all, how, leader))

    def stop_all(self, how: Stop, leader: int) -> None:
        runs = set(Path().glob("run-*"))
        if how is Stop.ALL_IN_TURN:
            for host in set(HOSTS) - {leader}:
                self.terminate(host)
            assert not succeeds("raft", "is-leader", f"--state-dir={leader}"), "the server has outlasted its majority"
        for member in self.processes.values():
            member.terminate()
        while self.processes:
            self.terminate(min(self.processes), None)
        assert set(Path().glob("run-*")) == runs, "the server has started on another node"


def exercise(name: str, trial: Trial) -> bool:
    for file, text in FILES.items():
        Path(file).write_text(text)
    run(*NOBODY, "sh", "-c", trial.server.setup)
    plain = [trial.stop_without_raft(number) for number in range(ROUNDS)]
    always, ever = set.intersection(*plain), set.union(*plain)
    assert always, "the server logs nothing when it stops"
    logs = [trial.stop_with_raft(how) for how in list(Stop) * ROUNDS]
    wait_until("the server is dead", lambda: not succeeds("pgrep", "--uid=65534"))
    equal = sum(always <= it <= ever for it in logs)
    print(f"{name}: {equal} of {len(logs)} stops and moves log the same as a stop without raft", flush=True)
    for label, lines in ("only with raft", set.union(*logs) - ever), ("missing", always - set.intersection(*logs)):
        for line in sorted(lines):
            print(f"  {label}: {line}")
    return equal == len(logs) and not re.search("stop_cut_short|program_killed", "".join(trial.log(host).read_text() for host in HOSTS))


def main(raft: str = "", *names: str) -> int:
    if not raft or not SERVERS.keys() >= set(names):
        sys.exit(__doc__)
    postgres = os.environ.get("POSTGRES", f"{TARGET}/tools/postgres")
    variables = {"POSTGRES": postgres, "PGHOST": "127.0.0.1", "PGUSER": "postgres"}
    isolate(raft, ["/run/pg/bin"], [f"{postgres}/bin/postgres", "supervisord", "gunicorn", "dumb-init", "curl", "pgrep"], variables)
    # The servers' user may be unable to reach the original.
    run("mount", "--mkdir", "--bind", postgres, "/run/pg")
    results = []
    for name in names or SERVERS:
        with Trial(SERVERS[name]).running() as trial:
            results.append(exercise(name, trial))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
