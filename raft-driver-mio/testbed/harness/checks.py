"""Conditions that a script requires or waits for, and the commands that it runs."""

import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

# In seconds. No machine that works takes so long.
PATIENCE = 120


class Failure(SystemExit):
    """Ends the script with its message and status 1, unless the script catches it."""


def require(condition: object, failure: str) -> None:
    if not condition:
        raise Failure(f"FAILED: {failure}")


def wait_until(goal: str, condition: Callable[[], object], patience: float = PATIENCE, pause: float = 0.02) -> Any:
    """Returns the first true result of the condition."""
    deadline = time.monotonic() + patience
    while not (result := condition()):
        require(time.monotonic() < deadline, f"never: {goal}")
        time.sleep(pause)
    return result


def attempt(*command: str | Path, stdin: str = "", **options: Any) -> subprocess.CompletedProcess[str]:
    """The other options are those of subprocess.run."""
    return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False, **options)


def run(*command: str | Path, **options: Any) -> str:
    """Returns the output of a command that must succeed."""
    ran = attempt(*command, **options)
    require(ran.returncode == 0, f"{' '.join(map(str, command))}: {ran.stdout}{ran.stderr}")
    return ran.stdout.strip()


def skip(reason: str) -> NoReturn:
    """Says that this machine lacks a tool or a privilege."""
    print(f"SKIPPED: {reason}", file=sys.stderr)
    sys.exit(77)


def need(*programs: str, path: str | None = None) -> None:
    if missing := [name for name in programs if not shutil.which(name, path=path)]:
        skip(f"missing: {', '.join(missing)}")
