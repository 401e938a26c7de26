"""Members of the program `raft` on loopback, with their store."""

import shutil
import signal
from pathlib import Path

from .checks import PATIENCE, attempt, require, run, wait_until
from .client import PORT, Client
from .processes import Cluster

__all__ = ["PATIENCE", "Client", "Members", "require", "wait_until"]


class Members(Cluster):
    heals = False
    election_timeout = "1s"
    # What the clients send, and the file for the members that start. Without the file, the store accepts every client.
    password: str | None = None
    password_file: Path | None = None

    def address(self, member: int) -> str:
        return f"{self.host(member)}:{PORT}"

    def peer_address(self, member: int) -> str:
        """With --tcp, the peers cannot share the port of the store."""
        return f"{self.host(member)}:{PORT + 1}"

    def client(self, member: int) -> Client:
        return Client(self.host(member), password=self.password)

    def arguments(self, member: int) -> list[str]:
        address = self.address(member)
        words = ["node", f"--id={member}", f"--key-file={self.key_file(member)}"]
        words += [f"--listen={self.peer_address(member)}", f"--kv={address}"]
        words += [f"--kv-password-file={self.password_file}" if self.password_file else "--insecure"]
        words += [f"--election-timeout={self.election_timeout}"]
        words += [f"--state-dir={self.state(member)}", *self.options]
        peers = [peer for peer in self.initial_nodes if peer != member]
        words += [f"--peer={n}={self.peer_address(n)}" for n in peers] or ["--alone"]
        if self.heals:
            words += ["--auto"]
        elif not self.state(member).exists():
            words += ["--init" if member in self.initial_nodes else "--join"]
        return words

    def start(self, member: int, program: str) -> None:
        self.log(member).unlink(missing_ok=True)
        super().start(member, program)

        def serves() -> bool:
            require(self.processes[member].poll() is None, f"member {member} ended")
            return "kv_ready" in self.log(member).read_text()

        wait_until(f"member {member} serves", serves)

    def has_logged(self, member: int, event: str) -> bool:
        """Whether the member has logged an event since its latest start."""
        return f"event={event}" in self.log(member).read_text()

    def stop(self, member: int, by: signal.Signals = signal.SIGTERM) -> None:
        status = self.end(member, by)
        require(status in (0, -by), f"member {member} ended with {status}")

    def command(self, member: int, *arguments: str) -> list[str]:
        """A subcommand that asks a running member."""
        return [self.programs[member], *arguments, f"--state-dir={self.state(member)}"]

    def succeeds(self, member: int, *arguments: str) -> bool:
        return attempt(*self.command(member, *arguments), env=self.environment).returncode == 0

    def output(self, member: int, *arguments: str) -> str:
        return run(*self.command(member, *arguments), env=self.environment)

    def wait_until_ready(self, member: int) -> None:
        is_ready = self.succeeds(member, "wait", "--ready", f"--timeout={PATIENCE}s")
        require(is_ready, f"member {member} is not ready")

    def add(self, member: int, program: str, *options: str) -> None:
        """Runs `raft add` with the options. The leader takes a snapshot for the node."""
        asked, node = min(self.processes), f"{member}={self.peer_address(member)}"
        self.start(member, program)
        added = self.succeeds(asked, "add", node, *options)
        require(added, f"member {member} was not added")

    def remove(self, member: int) -> None:
        asked = min(self.processes.keys() - {member})
        removed = self.succeeds(asked, "remove", str(member))
        require(removed, f"member {member} was not removed")
        self.stop(member)

    def heal(self, member: int, program: str) -> None:
        """Wipes a member's data directory, and lets it rejoin with --auto."""
        self.heals = True
        self.stop(member, signal.SIGKILL)
        shutil.rmtree(self.state(member))
        self.start(member, program)
        self.wait_until_ready(member)

    def scale_up(self, member: int, program: str) -> None:
        """Restarts the voters with --auto-scale, and lets an extra node join."""
        self.heals, self.options = True, ("--auto-scale=1h",)
        for node in [*self.initial_nodes, member]:
            if node in self.processes:
                self.stop(node)
            self.start(node, self.programs.get(node, program))
            self.wait_until_ready(node)
