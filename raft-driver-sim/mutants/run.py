#!/usr/bin/env python3
"""Plants known bugs in a copy of the sources, and runs the layers of checks on it that must notice them.

usage: run.py [NAME [LAYER]]   NAME is a bug of bugs.toml, or "none" for the core without a bug, which must pass.
                               Default: all bugs, each with the layers that bugs.toml names for it.
       run.py --layer LAYER    all bugs of one layer
       run.py --slice K/N      the Kth of N equal parts of the bugs
       run.py --check          only check that all bugs can still be planted, and that there are not too many
       run.py --list           list bugs and layers

One build, in target/mutants, holds all bugs. The variable PLANTED_BUG chooses one when a test runs.
A run without NAME skips the bugs that were already found in the same sources. Delete target/mutants/found to repeat them.
Exit status: 0 every bug is found by each of its layers; 1 a bug is missed or undecided, or a test fails without one;
2 a bug cannot be planted, or the changed core does not compile.

A layer is a suite of tests, and includes its slow ones, whose names end in `_in_ci`. Each test runs in a process of its own, and
must first pass without the bug. The output of a failed test is in target/mutants/logs.

The driver's tests have deadlines in real time, so a busy machine can make them fail. Such a test must therefore fail a second
time, while it keeps passing without the bug in another process.

These are the verdicts:

- found: A test fails with the bug. A test of the driver must do so within 25 seconds, or at an assertion and sooner than it
  passes without the bug.
- found as a hang: A test of the driver fails or is killed after 25 seconds or more, and under the same load it passes at least
  ten times faster without the bug.
- UNDECIDED: A test timed out in any other way, or its failure was not confirmed. The bug has not been found. Repeat it on an idle
  machine, or make the test fail sooner.
- MISSED: No test fails because of the bug.

The first lines of bugs.toml say how to add a bug.
"""

import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import time
import tomllib
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed, wait
from functools import cache
from pathlib import Path
from threading import Lock
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
WORK = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "mutants"
SOURCE, BUILD = WORK / "source", WORK / "build"
NONE = "none"
# For each file of bugs, how many layers must notice each one.
FILES = {"bugs.toml": 2, "member.toml": 1, "driver.toml": 1, "sqlite.toml": 1}
BUGS = {bug["name"]: bug | {"least": least} for file, least in FILES.items() for bug in tomllib.loads((HERE / file).read_text())["bug"]}
# Each bug must be updated whenever the code that it matches moves.
MAX_BUGS = 150

CORE = "raft-core/tests"
EXAMPLE = "raft-core/examples/kv"
REPLICA = "raft-core/replica/tests"
SIM = "raft-driver-sim/tests"
DRIVER = "raft-driver-mio"
DRIVER_FILES = "raft-driver-mio/files"
THREADS = "raft-driver-mio/testbed/threads"
CLI = "raft-driver-mio/apps/cli"
KV = "raft-driver-mio/apps/kv"
SQLITE = "raft-driver-mio/apps/rusqlite"
FUZZ = "fuzz"
# The arguments of `cargo test` for the packages outside the workspace.
SEPARATE = {THREADS: ("--tests",), FUZZ: ("--no-default-features", "--test=replay")}
# The tests of these packages have deadlines in real time, so a busy machine can make them fail.
REAL_TIME = (DRIVER, DRIVER_FILES, CLI, SQLITE)
# The folder of the package, the name of the test binary (None for all), and the arguments that select the tests.
LAYERS = {
    "rules": (CORE, "all", ["rules::"]),
    "any-event": (CORE, "all", ["contract::"]),
    "log": (CORE, "all", ["log::", "--skip", "any_order"]),
    "any-order": (CORE, "all", ["any_order"]),
    "example": (EXAMPLE, "all", ["checker::", "steps::"]),
    "explorer": (SIM, "all", ["explore::"]),
    "specification": (SIM, "all", ["conformance::follows::"]),
    "swarm": (SIM, "all", ["swarm::"]),
    "simulated-log": (SIM, "all", ["log::"]),
    "replica": (REPLICA, "all", ["replica::"]),
    "simulated-replica": (SIM, "all", ["replicated::"]),
    "lab-4": (SIM, "all", ["lab_4"]),
    "member": (REPLICA, "unit", ["member::", "files::", "sequence::", "caller::"]),
    "store": (KV, "all", ["kv::"]),
    "store-units": (KV, "raft_kv", []),
    "simulated-store": (SIM, "all", ["kv::"]),
    "net": ("raft-core/net", None, []),
    "simulated-member": (SIM, "all", ["members::"]),
    "simulated-links": (SIM, "slow_unit", ["wire::"]),
    "searched-member": (SIM, "all", ["search::"]),
    "replicated": (DRIVER, "all", ["node::"]),
    "files": (DRIVER_FILES, "all", ["kernel::"]),
    "threads": (THREADS, None, []),
    "system-calls": (CLI, "all", ["syncs::"]),
    "reload-model": (CLI, "raft", ["reload::secret::"]),
    "hooks": (CLI, "all", ["exec::hooks::"]),
    "http": (CLI, "all", ["operator::http::"]),
    "exec": (CLI, "all", ["exec::faults::", "exec::health::", "exec::kernel::", "exec::orderly::", "exec::outages::"]),
    "exec-restore": (CLI, "all", ["exec::restore::"]),
    "backups": (CLI, "all", ["operator::backups::", "operator::tokens::"]),
    "memory": (CLI, "all", ["operator::memory::"]),
    "supervisor": (CLI, "raft", ["exec::supervisor::"]),
    "health-schedule": (CLI, "raft", ["exec::health::"]),
    "sockets": (DRIVER, "raft_driver_mio", ["node::"]),
    "environment": (DRIVER, "raft_driver_mio", ["environment::"]),
    "sqlite": (SQLITE, "library", []),
    "figure2": (FUZZ, "replay", ["figure2"]),
    "fuzzed-example": (FUZZ, "replay", ["seeds::driver"]),
    "fuzz": (FUZZ, "replay", ["--skip", "figure2"]),
}
# The suffix of the slow tests, which `cargo test` ignores.
SLOW = "_in_ci"
# After how many seconds a test is killed. The limit in real time exceeds the tests' own deadlines.
LIMIT, REAL_TIME_LIMIT, SEARCH_LIMIT = 900, 180, 60
# A failure in real time that takes this many seconds may be a test's own deadline.
SHORTEST_DEADLINE = 25
# Such a failure counts only if the test passes this many times faster without the bug.
MARGIN = 10
# A bug that makes every test hang must not take hours.
MAX_UNDECIDED = 5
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
    if len(BUGS) > MAX_BUGS:
        fail(f"there are {len(BUGS)} bugs, and the limit is {MAX_BUGS}: delete one for each that you add")
    core = ROOT / "raft-core" / "src"
    roots = [core / "lib.rs", *(ROOT / "raft-core" / name / "src" / "lib.rs" for name in ["replica", "net"])]
    roots += [ROOT / "raft-driver-mio" / name for name in ["src/lib.rs", "files/src/lib.rs"]]
    roots += [ROOT / CLI / "src/main.rs", ROOT / KV / "src/lib.rs", ROOT / SQLITE / "src/lib.rs"]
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
    """Updates the copy, and returns its hash. Unchanged files keep their time stamps, so that cargo does not build them again."""
    changed = {path: text.encode() for path, text in plant().items()}
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    wanted = {name for name in listed.split("\0") if name and (ROOT / name).is_file()}
    digest = hashlib.sha256()
    for name in sorted(wanted):
        data, copy = changed.get(ROOT / name) or (ROOT / name).read_bytes(), SOURCE / name
        digest.update(name.encode() + hashlib.sha256(data).digest())
        if not copy.is_file() or copy.read_bytes() != data:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(data)
            copy.chmod((ROOT / name).stat().st_mode & 0o777)
    for copy in [path for path in SOURCE.rglob("*") if path.is_file()]:
        if str(copy.relative_to(SOURCE)) not in wanted:
            copy.unlink()
    return digest.hexdigest()


class Test(NamedTuple):
    folder: str
    binary: str
    name: str


class Result(NamedTuple):
    status: int
    seconds: float


@cache
def build(*arguments: str) -> list[tuple[Path, str, str]]:
    """Returns the package's folder, the name and the path of each test binary."""
    command = ["cargo", "test", "--locked", "--no-run", "--message-format=json", *arguments]
    # Without the settings of .ci/steps.sh, a corrected bug needs only an incremental build, and a run by hand shares that build.
    env = {name: value for name, value in os.environ.items() if name not in ("CARGO_INCREMENTAL", "CARGO_PROFILE_DEV_CODEGEN_UNITS")}
    done = subprocess.run(command, cwd=SOURCE, env=env | {"CARGO_TARGET_DIR": str(BUILD)}, stdout=subprocess.PIPE, text=True, check=False)
    messages = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    if done.returncode != 0:
        errors = [it["message"]["rendered"] for it in messages if it.get("message", {}).get("level") == "error"]
        fail(f"the changed core does not build:\n{''.join(errors)}")
    binaries = [it for it in messages if it.get("executable") and it["profile"]["test"]]
    return sorted((Path(it["manifest_path"]).parent, it["target"]["name"], it["executable"]) for it in binaries)


def list_tests(*command: str) -> list[str]:
    return re.findall(r"^(.*): test$", subprocess.check_output([*command, "--list"], text=True), re.MULTILINE)


@cache
def tests_of(layer: str) -> list[Test]:
    folder, wanted, filters = LAYERS[layer]
    arguments = (f"--manifest-path={folder}/Cargo.toml", *SEPARATE[folder]) if folder in SEPARATE else ("--workspace", "--tests")
    if wanted == "slow_unit":
        arguments = ("--workspace", f"--test={wanted}")
    tests = []
    for package, target, binary in build(*arguments):
        if package in (SOURCE / folder, SOURCE / folder / "tests") and wanted in (None, target):
            # The other ignored tests are measurements, or child processes of tests.
            ignored = list_tests(binary, "--ignored")
            tests += [Test(folder, binary, name) for name in list_tests(binary, *filters) if name.endswith(SLOW) or name not in ignored]
    if not tests:
        fail(f"the layer {layer} has no tests: correct it in LAYERS")
    return tests


def run(test: Test, bug: str, limit: float) -> Result:
    command = ["timeout", "--signal=KILL", str(limit), test.binary, "--include-ignored", "--exact", test.name]
    # With a single thread, the harness would run the test on the main thread, unlike `cargo test`.
    env = os.environ | {"PLANTED_BUG": bug, "RUST_TEST_THREADS": "16"}
    log = WORK / "logs" / bug / test.name
    log.parent.mkdir(parents=True, exist_ok=True)
    began = time.monotonic()
    with log.open("w") as output:
        status = subprocess.call(command, cwd=SOURCE / test.folder, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    if status == 0 and bug != NONE:
        log.unlink(missing_ok=True)
    return Result(status, time.monotonic() - began)


baselines: dict[Test, Result] = {}
locks: dict[Test, Lock] = {}


def baseline(test: Test) -> Result:
    """The result without a bug."""
    with locks.setdefault(test, Lock()):
        if test not in baselines:
            baselines[test] = run(test, NONE, LIMIT)
        return baselines[test]


def candidates(bug: str, layer: str) -> Iterator[tuple[Test, float]]:
    """Yields the tests with their time limits: the one that the bug names, the default tests from the fastest on, and the slow tests."""
    tests = tests_of(layer)
    named = [it for it in tests if it.name.removesuffix(SLOW) == BUGS[bug].get("test", "").removesuffix(SLOW)]
    for test in named:
        yield test, LIMIT
        print(f"{bug}: {test.name} does not find it, so the whole layer runs", flush=True)
    others = [it for it in tests if it not in named]
    for test in sorted(others, key=lambda it: LIMIT if it.name.endswith(SLOW) else baseline(it).seconds):
        yield test, SEARCH_LIMIT + MARGIN * baseline(test).seconds


def confirm(test: Test, bug: str) -> str | None:
    """Repeats a failure in real time, while the same test keeps running without the bug, and so under the same load."""
    with ThreadPoolExecutor(1) as pool:
        repetition = pool.submit(run, test, bug, REAL_TIME_LIMIT)
        controls: list[Result] = []
        while len(controls) < 3 or not repetition.done():
            controls.append(run(test, NONE, REAL_TIME_LIMIT))
            wait([repetition], timeout=2)
    result = repetition.result()
    if result.status == 0 or any(it.status != 0 for it in controls):
        return None
    # A test that is slow anyway ends early at an assertion. Our deadlines have other messages.
    is_early = result.seconds < min(it.seconds for it in controls)
    is_assertion = "assertion failed" in (WORK / "logs" / bug / test.name).read_text(errors="replace")
    if result.seconds < SHORTEST_DEADLINE or (is_early and is_assertion):
        return "found"
    return "found as a hang" if result.seconds >= MARGIN * max(it.seconds for it in controls) else None


def judge(bug: str, layer: str) -> tuple[str, list[Test]]:
    """Returns the verdict, and the tests that it rests on."""
    if bug == NONE:
        failed = [test for test in tests_of(layer) if baseline(test).status != 0]
        return "FAILS" if failed else "passes", failed
    undecided = []
    for test, limit in candidates(bug, layer):
        if baseline(test).status != 0:
            continue
        status = run(test, bug, REAL_TIME_LIMIT if test.folder in REAL_TIME else limit).status
        if status == 0:
            continue
        if test.folder in REAL_TIME:
            if verdict := confirm(test, bug):
                return verdict, [test]
        # A failed assertion, or an abort such as a stack overflow. A test that was killed from outside has shown nothing.
        elif status in (101, -signal.SIGABRT):
            return "found", [test]
        undecided.append(test)
        if len(undecided) == MAX_UNDECIDED:
            break
    return "UNDECIDED" if undecided else "MISSED", undecided


def select(arguments: list[str]) -> list[tuple[str, str]]:
    """The bug and the layer of each run."""
    runs = [(name, layer) for name, bug in BUGS.items() for layer in bug["layers"]]
    match arguments:
        case []:
            return runs
        case ["--layer", layer] if layer in LAYERS:
            return [it for it in runs if it[1] == layer]
        case ["--slice", text] if re.fullmatch(r"\d+/\d+", text):
            number, count = map(int, text.split("/"))
            if 1 <= number <= count:
                return runs[len(runs) * (number - 1) // count : len(runs) * number // count]
        case [name] if name in (NONE, *BUGS):
            return [(name, layer) for layer in BUGS.get(name, {}).get("layers", LAYERS)]
        case [name, layer] if name in (NONE, *BUGS) and layer in LAYERS:
            return [(name, layer)]
    return []


def judge_all(runs: list[tuple[str, str]], found: Path, resumes: bool) -> bool:
    """The folder `found` has a file with the verdict of each run that has found its bug."""
    found.mkdir(parents=True, exist_ok=True)
    earlier = {it: file.read_text() for it in runs if resumes and (file := found / ".".join(it)).exists()}
    if earlier:
        print(f"{len(earlier)} of {len(runs)} verdicts come from earlier runs on the same sources", flush=True)
    remaining, verdicts = [it for it in runs if it not in earlier], Counter(earlier.values())
    for _, layer in remaining:
        tests_of(layer)
    # One more than the cores, because the tests in real time mostly wait.
    with ThreadPoolExecutor((os.cpu_count() or 1) + 1) as pool:
        futures = {pool.submit(judge, *it): it for it in remaining}
        for future in as_completed(futures):
            (name, layer), (verdict, tests) = futures[future], future.result()
            print(f"{name}: {layer}: {verdict}", *(f"({it.name})" for it in tests), flush=True)
            verdicts[verdict] += 1
            if verdict.startswith("found"):
                (found / f"{name}.{layer}").write_text(verdict)
            else:
                (found / f"{name}.{layer}").unlink(missing_ok=True)
    broken = [test for test, result in baselines.items() if result.status != 0]
    for test in broken:
        print(f"{test.name} FAILS without a bug")
        # The next run must not pass merely because it skips this test.
        for name, layer in remaining:
            if test in tests_of(layer):
                (found / f"{name}.{layer}").unlink(missing_ok=True)
    print(", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common()))
    return not broken and set(verdicts) <= {"found", "found as a hang", "passes"}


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
    runs = select(arguments) or fail(__doc__)
    # After a KeyboardInterrupt, the threads would still run all remaining bugs.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    good = judge_all(runs, WORK / "found" / copy_source(), resumes=not arguments or arguments[0].startswith("--"))
    print("PASS" if good else "FAIL")
    return good


if __name__ == "__main__":
    sys.exit(0 if main(sys.argv[1:]) else 1)
