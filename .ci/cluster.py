"""Members of the program `raft` on loopback, and a client of their store. For `freeze` and `upgrade`."""

import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parent.parent
# In seconds. No machine that works takes so long.
PATIENCE = 120
PORT = 7400
STORE_VERSION = b"store_version:2\r\n"
ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith("RAFT_")}


def require(condition: bool, failure: str) -> None:
    if not condition:
        raise SystemExit(f"FAILED: {failure}")


def wait_until(goal: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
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


class Cluster:
    def __init__(self, directory: Path, founders: list[int]) -> None:
        self.directory = directory
        self.founders = founders
        self.heals = False
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self.programs: dict[int, str] = {}

    def host(self, member: int) -> str:
        """A loopback address that no other process derives."""
        return f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.{member + 1}"

    def address(self, member: int) -> str:
        return f"{self.host(member)}:{PORT}"

    def state(self, member: int) -> Path:
        return self.directory / str(member)

    def client(self, member: int) -> Client:
        return Client(self.host(member))

    def start(self, member: int, program: str, *options: str) -> None:
        key, address = self.directory / "key", self.address(member)
        if not key.exists():
            subprocess.run([program, "keygen", key], check=True, capture_output=True)
        command = [program, "node", f"--id={member}", f"--key-file={key}"]
        command += [f"--listen={address}", f"--kv={address}", "--election-timeout=1s"]
        command += [f"--state-dir={self.state(member)}", *options]
        peers = [peer for peer in self.founders if peer != member]
        command += [f"--peer={n}={self.address(n)}" for n in peers] or ["--alone"]
        if self.heals:
            command += ["--auto"]
        elif not self.state(member).exists():
            command += ["--init" if member in self.founders else "--join"]
        log = self.directory / f"{member}.log"
        with log.open("wb") as lines:
            process = subprocess.Popen(command, stderr=lines, env=ENVIRONMENT)
        self.running[member], self.programs[member] = process, program

        def serves() -> bool:
            require(process.poll() is None, f"member {member} ended")
            return "kv_ready" in log.read_text()

        wait_until(f"member {member} serves", serves)

    def has_logged(self, member: int, event: str) -> bool:
        """Whether the member has logged an event since its latest start."""
        return f"event={event}" in (self.directory / f"{member}.log").read_text()

    def stop(self, member: int, by: signal.Signals = signal.SIGTERM) -> None:
        self.running[member].send_signal(by)
        status = self.running[member].wait(PATIENCE)
        del self.running[member]
        require(status in (0, -by), f"member {member} ended with {status}")

    def succeeds(self, member: int, *arguments: str) -> bool:
        """Runs a subcommand that asks a running member."""
        state = f"--state-dir={self.state(member)}"
        command = [self.programs[member], *arguments, state]
        ran = subprocess.run(command, env=ENVIRONMENT, capture_output=True, check=False)
        return ran.returncode == 0

    def wait_until_ready(self, member: int) -> None:
        is_ready = self.succeeds(member, "wait", "--ready", f"--timeout={PATIENCE}s")
        require(is_ready, f"member {member} is not ready")

    def add(self, member: int, program: str, *options: str) -> None:
        """Runs `raft add` with the options. The leader takes a snapshot for the node."""
        asked, node = min(self.running), f"{member}={self.address(member)}"
        self.start(member, program)
        added = self.succeeds(asked, "add", node, *options)
        require(added, f"member {member} was not added")

    def remove(self, member: int) -> None:
        asked = min(self.running.keys() - {member})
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
        self.heals = True
        for node in [*self.founders, member]:
            if node in self.running:
                self.stop(node)
            self.start(node, self.programs.get(node, program), "--auto-scale=1h")
            self.wait_until_ready(node)


@contextmanager
def founded(program: str, founders: list[int]) -> Iterator[Cluster]:
    """A running cluster. After a failure, the last lines of its logs are printed."""
    with TemporaryDirectory() as directory:
        cluster = Cluster(Path(directory), founders)
        try:
            for member in founders:
                cluster.start(member, program)
            yield cluster
        except BaseException:
            for log in sorted(cluster.directory.glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-15:], sep="\n  ")
            raise
        finally:
            for process in cluster.running.values():
                process.kill()
                process.wait()
