"""The elapsed time of the subcommands, beside the equivalent call of valkey-cli where there is one."""

import shutil
import signal
import subprocess
from collections.abc import Callable
from functools import partial

from harness.checks import run
from harness.client import PORT, pack

from .servers import Server, Store, elapsed, print_head, print_row, take_turns, valkey

SIZES = (40_000, 400_000)
VALUE = "x" * 100


def add(store: Store) -> float:
    """Times the addition of a node that is already running, and removes it again."""
    member, asked = max(store.programs) + 1, store.leader()
    store.start(member, store.programs[asked])
    result = elapsed(lambda: store.output(asked, "add", f"{member}={store.peer_address(member)}"))
    store.remove(member)
    shutil.rmtree(store.state(member))
    return result


def restart(store: Store) -> float:
    member = store.follower()
    store.stop(member, signal.SIGKILL)

    def start() -> None:
        store.launch(member, [store.programs[member], *store.arguments(member)])
        store.wait_until_ready(member)

    return elapsed(start)


def rows(store: Store, peer: Server, keys: int) -> dict[str, list[Callable[[], float]]]:
    backup, dump, commands = (store.directory / name for name in ("backup", "dump.rdb", "commands"))
    commands.write_bytes(b"".join(pack("SET", f"key:{number:012}", VALUE) for number in range(keys)))
    valkey_cli = ["valkey-cli", "-h", peer.host, "-p", str(PORT)]

    def timed(*command: object) -> Callable[[], float]:
        return partial(elapsed, partial(run, *map(str, command)))

    def on_store(*words: object) -> Callable[[], float]:
        return lambda: timed(store.programs[1], words[0], f"--kv={store.address(store.leader())}", *words[1:])()

    def on_leader(*words: str) -> Callable[[], float]:
        return lambda: timed(*store.command(store.leader(), *words))()

    def pipe() -> None:
        with commands.open("rb") as stdin:
            subprocess.run([*valkey_cli, "--pipe"], stdin=stdin, stdout=subprocess.DEVNULL, check=True)

    return {
        "`kv` with one GET": [on_store("kv", "get", "key:000000000001"), timed(*valkey_cli, "get", "key:000000000001")],
        "`status`": [on_leader("status"), timed(*valkey_cli, "info")],
        "`status --all`": [on_leader("status", "--all")],
        "`backup`": [on_store("backup", backup), timed(*valkey_cli, "--rdb", dump)],
        "`verify`": [timed(store.programs[1], "verify", backup), timed("valkey-check-rdb", dump)],
        "`restore --same-cluster`": [on_store("restore", "--same-cluster", backup), partial(elapsed, pipe)],
        "`compare`": [on_leader("compare")],
        "`step-down`": [on_leader("step-down")],
        "`add`": [partial(add, store)],
        "restart of a follower, and `wait --ready`": [partial(restart, store)],
    }


def measure(raft: str) -> None:
    results: dict[str, list[list[float]]] = {}
    for keys in SIZES:
        with Store(raft, [1, 2, 3]).running() as store, valkey() as peer:
            for server in store.server(store.leader()), peer:
                server.fill(keys, VALUE)
            for name, measurements in rows(store, peer, keys).items():
                results.setdefault(name, []).append(take_turns(measurements))
    print_head("ms with 40,000 / 400,000 keys")
    for name, sizes in results.items():
        print_row(name, sizes)
