#!/usr/bin/env python3
"""Plants known bugs in a copy of the core, the member, the transport and the driver, and runs the layers of checks on it that must notice them.

usage: run.py [NAME [LAYER]]   NAME is a bug of bugs.toml, or "none" for the core without a bug, which must pass.
                               Default: "none" and all bugs, each with the layers that bugs.toml names for it.
       run.py --check          only check that all bugs can still be planted
       run.py --list           list bugs and layers

One build, in target/mutants, holds all bugs. The variable PLANTED_BUG chooses one when a test runs.
A test that takes five minutes counts as a failure.
Exit status: 0 every bug is found by each of its layers; 1 a layer misses a bug, or fails without one;
2 a bug cannot be planted, or the changed core does not compile.
"""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
WORK = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "mutants"
SOURCE, BUILD = WORK / "source", WORK / "build"
NONE = "none"
# For each file of bugs, how many layers must notice each one.
FILES = {"bugs.toml": 2, "member.toml": 1, "driver.toml": 1}
BUGS = {bug["name"]: bug | {"least": least} for file, least in FILES.items() for bug in tomllib.loads((HERE / file).read_text())["bug"]}

CORE = ["-p", "raft-core-tests"]
REPLICA = ["-p", "raft-replica-tests"]
SIM = ["-p", "raft-driver-sim-tests"]
DRIVER = ["-p", "raft-driver-mio"]
FUZZ = ["--manifest-path", "fuzz/Cargo.toml", "--no-default-features", "--test", "replay"]
# The arguments of `cargo test`, before and after `--`.
LAYERS = {
    "rules": (CORE + ["--test", "all"], ["rules::"]),
    "any-event": (CORE + ["--test", "all"], ["contract::"]),
    "log": (CORE + ["--test", "all"], ["log::", "--skip", "any_order"]),
    "any-order": (CORE + ["--test", "all"], ["any_order"]),
    "explorer": (SIM + ["--test", "all"], ["explore::"]),
    "swarm": (SIM + ["--test", "all"], ["swarm::"]),
    "simulated-log": (SIM + ["--test", "all"], ["log::"]),
    "replica": (REPLICA + ["--test", "all"], ["replica::"]),
    "simulated-replica": (SIM + ["--test", "all"], ["replicated::"]),
    "lab-4": (SIM + ["--test", "all"], ["lab_4"]),
    "member": (REPLICA + ["--test", "unit"], ["member::", "files::", "sequence::"]),
    "store": (REPLICA + ["--test", "all"], ["kv::"]),
    "store-units": (REPLICA + ["--test", "unit"], ["kv::"]),
    "simulated-store": (SIM + ["--test", "all"], ["kv::"]),
    "net": (["-p", "raft-net"], []),
    "simulated-member": (SIM + ["--test", "all"], ["members::"]),
    "simulated-links": (SIM + ["--test", "unit"], ["wire::"]),
    "searched-member": (SIM + ["--test", "all"], ["search::"]),
    "replicated": (DRIVER + ["--test", "all"], ["node::"]),
    "descriptors": (["-p", "raft-files"], []),
    "files": (["-p", "raft-files", "--test", "all"], ["kernel::"]),
    "threads": (["--manifest-path", "raft-driver-mio/testbed/threads/Cargo.toml"], []),
    "system-calls": (DRIVER + ["--test", "all"], ["syncs::"]),
    "reload": (DRIVER + ["--test", "all"], ["reload::"]),
    "reload-model": (DRIVER + ["--bin", "raft"], ["reload::secret::"]),
    "hooks": (DRIVER + ["--bin", "raft"], ["hooks::"]),
    "http": (DRIVER + ["--test", "all"], ["operator::http::"]),
    "exec": (DRIVER + ["--test", "all"], ["exec::faults::", "exec::health::", "exec::orderly::"]),
    "backups": (DRIVER + ["--test", "all"], ["operator::backups::"]),
    "sockets": (DRIVER + ["--lib"], ["node::"]),
    "figure2": (FUZZ, ["figure2"]),
    "fuzz": (FUZZ, ["--skip", "figure2"]),
}
PLANTED = """
extern crate std as planted_std;
pub(crate) fn planted(name: &str) -> bool {
    static BUG: planted_std::sync::OnceLock<Option<planted_std::string::String>> = planted_std::sync::OnceLock::new();
    BUG.get_or_init(|| planted_std::env::var("PLANTED_BUG").ok()).as_deref() == Some(name)
}
"""


def fail(message):
    print(f"run.py: {message}", file=sys.stderr)
    sys.exit(2)


def plant():
    """Returns the changed files."""
    core = ROOT / "raft-core" / "src"
    roots = [core / "lib.rs", *(ROOT / "raft-core" / name / "src" / "lib.rs" for name in ["replica", "net"])]
    roots += [ROOT / "raft-driver-mio" / name for name in ["src/lib.rs", "files/src/lib.rs", "program/main.rs"]]
    changed = {root: root.read_text() + PLANTED for root in roots}
    for name, bug in BUGS.items():
        if len(bug["layers"]) < bug["least"] or not set(bug["layers"]) <= set(LAYERS):
            fail(f"bugs.toml: {name}: name two of the layers {', '.join(LAYERS)}")
        for edit in bug["edit"]:
            path, find = (core / edit["file"]).resolve(), edit["find"]
            text = changed.get(path) or path.read_text()
            if text.count(find) != 1:
                fail(f"bugs.toml: {name}: {edit['file']} has {text.count(find)} places with this text, not one:\n{find}")
            replace = edit["replace"].strip("\n").replace("BUG", f'crate::planted("{name}")')
            changed[path] = text.replace(find, replace)
    return changed


def copy_source():
    """Updates the copy. Unchanged files keep their time stamps, so that cargo does not build them again."""
    changed = {path: text.encode() for path, text in plant().items()}
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    wanted = {name for name in listed.split("\0") if name and (ROOT / name).is_file()}
    for name in wanted:
        data, copy = changed.get(ROOT / name) or (ROOT / name).read_bytes(), SOURCE / name
        if not copy.is_file() or copy.read_bytes() != data:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(data)
            copy.chmod((ROOT / name).stat().st_mode & 0o777)
    for copy in [path for path in SOURCE.rglob("*") if path.is_file()]:
        if str(copy.relative_to(SOURCE)) not in wanted:
            copy.unlink()


def test(layer, bug=None, build_only=False):
    """Builds or runs the tests of a layer, and returns whether they pass."""
    build, run = LAYERS[layer]
    named = BUGS.get(bug, {}).get("test", "")
    if any(named.startswith(prefix) for prefix in run):
        if not cargo_test(build, ["--exact", named], bug):
            return False
        print(f"{bug}: {named} does not find it, so the whole layer runs", flush=True)
    return cargo_test(build, run, bug, build_only)


def cargo_test(build, run, bug, build_only=False):
    command = ["cargo", "test", "--locked", *build] + (["--no-run"] if build_only else ["--", *run])
    env = dict(os.environ, CARGO_TARGET_DIR=str(BUILD))
    if bug:
        env["PLANTED_BUG"] = bug
    if build_only:
        done = subprocess.run(command, cwd=SOURCE, env=env, capture_output=True, text=True)
        if done.returncode != 0:
            fail(f"the changed core does not build:\n{done.stderr[-3000:]}")
        return True
    # One failed test is enough, so the rest of the layer does not run.
    with subprocess.Popen(["timeout", "300", *command], cwd=SOURCE, env=env, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as tests:
        if any(line.endswith("... FAILED\n") for line in tests.stdout):
            tests.terminate()
    return tests.returncode == 0


def main(arguments):
    if arguments == ["--list"]:
        for name, bug in BUGS.items():
            print(f"{name} ({', '.join(bug['layers'])}): {bug['about']}")
        print("layers:", ", ".join(LAYERS))
        return True
    if arguments == ["--check"]:
        plant()
        print(f"{len(BUGS)} bugs can be planted")
        return True
    if len(arguments) == 2 and arguments[0] == "--layer":
        names = [name for name, bug in BUGS.items() if arguments[1] in bug["layers"]]
        return all([main([name, arguments[1]]) for name in [NONE, *names]])
    names = arguments[:1] or [NONE, *BUGS]
    if len(arguments) > 2 or names[0] not in [NONE, *BUGS] or not set(arguments[1:]) <= set(LAYERS):
        fail(__doc__)
    copy_source()
    runs = [(name, layer) for name in names for layer in arguments[1:] or BUGS.get(name, {}).get("layers", LAYERS)]
    for layer in dict.fromkeys(layer for _, layer in runs):
        test(layer, build_only=True)
    good = True
    for name, layer in runs:
        passes = test(layer, bug=name)
        good &= passes == (name == NONE)
        print(f"{name}: {layer} {'passes' if passes else 'fails'}", flush=True)
    print("PASS" if good else "FAIL")
    return good


if __name__ == "__main__":
    sys.exit(0 if main(sys.argv[1:]) else 1)
