"""Members of the program `raft` on loopback, and a client of their store. For `freeze`, `manual` and `upgrade`."""

import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable

from .processes import Cluster

# In seconds. No machine that works takes so long.
PATIENCE = 120
PORT = 7400
STORE_VERSION = b"store_version:2\r\n"


def require(condition: bool, failure: str) -> None:
    if not condition:
        raise SystemExit(f"FAILED: {failure}")


def wait_until(goal: str, condition: Callable[[], bool], patience: float = PATIENCE) -> None:
    deadline = time.monotonic() + patience
    while not condition():
        require(time.monotonic() < deadline, f"never: {goal}")
        time.sleep(0.02)


class Client:
    """Sends inline commands, and returns each answer as the bytes that arrived."""

    def __init__(self, host: str) -> None:
        with socket.create_connection((host, PORT), PATIENCE) as connection:
            self.stream = connection.makefile("rwb")

    def ask(self, command: str) -> bytes:
        return self.ask_all([command])[0]

    def ask_all(self, commands: list[str]) -> list[bytes]:
        answers: list[bytes] = []
        # In parts, so that neither side waits for the other to read.
        for start in range(0, len(commands), 500):
            part = commands[start : start + 500]
            self.stream.write("".join(f"{line}\r\n" for line in part).encode())
            self.stream.flush()
            answers += [self.answer() for _ in part]
        return answers

    def answer(self) -> bytes:
        line = self.stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the member closed the connection")
        if line.startswith(b"*"):
            return line + b"".join(self.answer() for _ in range(int(line[1:])))
        if line.startswith(b"$") and int(line[1:]) >= 0:
            return line + self.stream.read(int(line[1:]) + 2)
        return line

    def has_latest_version(self) -> bool:
        return STORE_VERSION in self.ask("INFO server")

    def questions(self) -> list[str]:
        """The reads that show the whole store. No key may contain a line break."""
        keys = sorted(self.ask("KEYS *").split(b"\r\n")[2::2])
        names = [repr(key)[2:-1] for key in keys]
        reads = ["GET", "PEXPIRETIME", "RAFT INDEX"]
        each = [f'{read} "{name}"' for name in names for read in reads]
        return ["DBSIZE", "RAFT LAST", *each]


class Members(Cluster):
    heals = False

    def host(self, member: int) -> str:
        """A loopback address that no other process derives."""
        return f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.{member + 1}"

    def address(self, member: int) -> str:
        return f"{self.host(member)}:{PORT}"

    def client(self, member: int) -> Client:
        return Client(self.host(member))

    def arguments(self, member: int) -> list[str]:
        address = self.address(member)
        words = ["node", f"--id={member}", f"--key-file={self.key_file(member)}"]
        words += [f"--listen={address}", f"--kv={address}", "--election-timeout=1s"]
        words += [f"--state-dir={self.state(member)}", *self.options]
        peers = [peer for peer in self.initial_nodes if peer != member]
        words += [f"--peer={n}={self.address(n)}" for n in peers] or ["--alone"]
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
        self.processes[member].send_signal(by)
        status = self.processes[member].wait(PATIENCE)
        del self.processes[member]
        require(status in (0, -by), f"member {member} ended with {status}")

    def succeeds(self, member: int, *arguments: str) -> bool:
        """Runs a subcommand that asks a running member."""
        state = f"--state-dir={self.state(member)}"
        command = [self.programs[member], *arguments, state]
        ran = subprocess.run(command, env=self.environment, capture_output=True, check=False)
        return ran.returncode == 0

    def wait_until_ready(self, member: int) -> None:
        is_ready = self.succeeds(member, "wait", "--ready", f"--timeout={PATIENCE}s")
        require(is_ready, f"member {member} is not ready")

    def add(self, member: int, program: str, *options: str) -> None:
        """Runs `raft add` with the options. The leader takes a snapshot for the node."""
        asked, node = min(self.processes), f"{member}={self.address(member)}"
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
