"""Three members that run `raft exec`, each on its own host with its own disk."""

import json
import os
import re
import secrets
import shutil
import signal
import time
from pathlib import Path

from harness import checks
from harness.namespaces import inside
from harness.processes import Processes
from ledger import Ledger

PORT = 7400
KV_PORT = 7401
CLUSTER = "hosts"
HOSTS = (1, 2, 3)
# A host without a member. Forged datagrams come from it, and it can take the place of another one.
SPARE = 4
# Bytes of a disk. A member with a store takes no entries when less than 64 MiB are free.
DISK = 256 << 20
# Seconds until a condition must hold.
PATIENCE = 60


def wait_until(what, condition, pace=0.005):
    return checks.wait_until(what, condition, PATIENCE, pace)


class Cluster(Processes):
    """Times are in seconds."""

    scratch, patience = Path("/run"), PATIENCE

    def __init__(self, network, raft, instance, heartbeat, election_timeout, faketime, tcp=False):
        super().__init__()
        base = self.directory
        self.raft, self.instance = raft, instance
        self.heartbeat, self.election_timeout = heartbeat, election_timeout
        self.network, self.tcp = network, tcp
        self.ledger = Ledger(f"{base}/ledger")
        self.faketime = faketime
        # The number of the member on each host.
        self.ids = {host: host for host in HOSTS}
        self.keys = {1: secrets.token_hex(32)}
        self.set_clock("+0")
        for host in (*HOSTS, SPARE):
            os.makedirs(f"{base}/{host}")
            checks.run("mount", "-t", "tmpfs", "-o", f"size={DISK}", "none", f"{base}/{host}")
            self.cleanup.callback(checks.run, "umount", "--lazy", f"{base}/{host}")
            self.write_keys(host, [1])
        for host in HOSTS:
            self.write_config(host)
            self.start(host, "--init")
        self.cleanup.callback(network.heal)

    def write_config(self, host):
        peers = [f'"{self.ids[peer]}={self.address(peer)}"' for peer in self.ids if peer != host]
        with open(f"{self.directory}/{host}.toml", "w") as file:
            file.write(
                f'cluster = "{CLUSTER}"\nid = {self.ids[host]}\nlisten = "{self.address(host)}"\n'
                f'peer = [{", ".join(peers)}]\nstate-dir = "{self.state_dir(host)}"\n'
                f'key-file = "{self.directory}/{host}.key"\nheartbeat = "{self.heartbeat * 1000:.0f}ms"\n'
                f'kv = "127.0.0.1:{KV_PORT}"\ninsecure = true\ntcp = {json.dumps(self.tcp)}\n'
                f'election-timeout = "{self.election_timeout * 1000:.0f}ms"\n'
            )

    def write_keys(self, host, ids):
        path = f"{self.directory}/{host}.key"
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
            file.writelines(f"{id}:{self.keys[id]}\n" for id in ids)

    def address(self, host):
        return f"{self.network.address(host)}:{PORT}"

    def state_dir(self, host):
        return f"{self.directory}/{host}/state"

    def logged(self, host):
        return self.log(host).read_text()

    def start(self, host, *more, script=None):
        """`script` is a shell script that gets the instance's command as its arguments."""
        command = inside(host) + [self.raft, "exec", "--config", f"{self.directory}/{host}.toml"]
        command += [*more, "--", *(["sh", "-c", script, "sh"] if script else [])]
        command += [self.instance, "instance", self.ledger.path, str(host)]
        environment = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
        if self.faketime:
            environment |= {"LD_PRELOAD": self.faketime, "FAKETIME_TIMESTAMP_FILE": f"{self.directory}/clock"}
            environment |= {"FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        self.launch(host, command, env=environment)

    def restart(self, host, *more, script=None):
        self.end(host)
        self.start(host, *more, script=script)

    def signal(self, host, which):
        self.processes[host].send_signal(which)

    def ended(self, host):
        """Waits for the end of a member, and returns its exit status."""
        return self.end(host, None)

    def ask(self, host, *command, status=0):
        """Runs a raft command for a member. Returns its output, or None if it fails."""
        done = checks.attempt(self.raft, *command, "--state-dir", self.state_dir(host))
        return done.stdout if done.returncode == status else None

    def status(self, host):
        text = self.ask(host, "status", "--json")
        return json.loads(text) if text else None

    def settle(self):
        """Waits until one instance is active and all members follow its host. Returns its latest line."""

        def all_follow():
            active = self.ledger.active()
            statuses = active and [self.status(host) for host in self.ids]
            if not statuses or not all(statuses):
                return None
            same = all(status["leader"] == self.ids[active.host] and status["term"] == active.term for status in statuses)
            return active if same else None

        wait_until("one instance, and all members follow its host", all_follow, 0.02)
        # All members must have heard each other.
        time.sleep(2 * self.election_timeout)
        return wait_until("one instance, and all members follow its host", all_follow, 0.02)

    def moved_from(self, old):
        """Waits until another instance is active."""
        other = lambda: any(line.pid != old.pid for line in self.ledger.read()[-20:] if line.at > old.at)
        wait_until(f"an instance after that of term {old.term}", other, 0.002)

    def reload(self, host):
        seen = self.logged(host).count("event=reloaded")
        self.signal(host, signal.SIGHUP)
        wait_until("the member reloads", lambda: self.logged(host).count("event=reloaded") > seen)

    def replace(self, old, new):
        """The member on host `old` loses its place to a new one on host `new`, which may be the same host.

        Returns the arguments of `raft replace`.
        """
        gone = self.ids.pop(old)
        self.ids[new] = max(gone, *self.ids.values()) + 1
        shutil.rmtree(self.state_dir(new), ignore_errors=True)
        for host in self.ids:
            self.write_config(host)
        self.start(new, "--join")
        other = next(host for host in self.ids if host != new)
        change = [str(gone), f"{self.ids[new]}={self.address(new)}"]
        checks.require(self.ask(other, "replace", *change) is not None, f"member {gone} was not replaced")
        return " ".join(change)

    def fill(self, host, room=0):
        """Fills a disk until only `room` bytes are left."""
        disk = f"{self.directory}/{host}"
        with open(f"{disk}/filling", "ab", buffering=0) as file:
            try:
                while (free := os.statvfs(disk)).f_bavail * free.f_bsize > room:
                    file.write(bytes(1 << 16))
            except OSError:
                # Nothing is left.
                pass

    def make_room(self, host):
        os.remove(f"{self.directory}/{host}/filling")

    def set_clock(self, offset):
        """Sets the time of day of the members. libfaketime reads it from a file."""
        with open(f"{self.directory}/clock.new", "w") as file:
            file.write(f"{offset}\n")
        os.rename(f"{self.directory}/clock.new", f"{self.directory}/clock")

    def time_of_day(self, host):
        """The time of the latest line in the log of a member, in minutes of the day."""
        stamps = re.findall(r"\d{4}-\d\d-\d\dT(\d\d):(\d\d):", self.logged(host))
        return int(stamps[-1][0]) * 60 + int(stamps[-1][1])
