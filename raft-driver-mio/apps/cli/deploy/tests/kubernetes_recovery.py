#!/usr/bin/env python3
"""Runs the commands that docs/reference/recovery.md gives for a lost majority on Kubernetes.

It needs the same cluster as kubernetes.py. Exit status 77: there is none.
"""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

sys.dont_write_bytecode = True

from engine import DEPLOY, require
from kubernetes import StatefulSet, run_in_namespace, wait_until

GUIDE = DEPLOY.parents[2] / "docs/reference/recovery.md"
HEADING = "## A majority is lost on Kubernetes\n"
MANIFEST = DEPLOY / "kubernetes-recover.yaml"
# In seconds. Empty pods that do not wait for the survivor bootstrap after 4.
DELAY = 15
TIMED_OUT = 124


def documented_commands() -> str:
    section = GUIDE.read_text().split(HEADING)[1].split("\n#")[0]
    return "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))


@contextmanager
def procedure(cluster: StatefulSet, survivor: int) -> Iterator["subprocess.Popen[str]"]:
    """Runs the commands in the background, and stops at the first that fails."""
    in_namespace = f'kubectl() {{ command {" ".join(cluster.command)} "$@"; }}'
    script = f"{in_namespace}\nn={survivor}\n{documented_commands()}"
    with TemporaryDirectory() as directory:
        Path(directory, MANIFEST.name).write_text(cluster.with_image(MANIFEST))
        with subprocess.Popen(
            ["sh", "-euc", script], cwd=directory, text=True, start_new_session=True
        ) as shell:
            try:
                yield shell
            finally:
                if shell.poll() is None:
                    os.killpg(shell.pid, signal.SIGKILL)


@contextmanager
def unschedulable(cluster: StatefulSet, pod: int) -> Iterator[None]:
    """Keeps a pod from starting again, through another pod that repels it from all nodes."""
    term = {
        "topologyKey": "kubernetes.io/os",
        "labelSelector": {
            "matchLabels": {"statefulset.kubernetes.io/pod-name": f"raft-{pod}"}
        },
    }
    container = {
        "name": "never-starts",
        "image": "absent",
        "imagePullPolicy": "Never",
        "securityContext": {
            "runAsNonRoot": True,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }
    blocker = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "blocker"},
        "spec": {
            # The scheduler would not place it while the other pod still runs.
            "nodeName": get(cluster, f"pod/raft-{pod}")["spec"]["nodeName"],
            "containers": [container],
            "affinity": {
                "podAntiAffinity": {
                    "requiredDuringSchedulingIgnoredDuringExecution": [term]
                }
            },
        },
    }
    cluster.kubectl("create", "--filename=-", stdin=json.dumps(blocker))
    yield
    cluster.kubectl("delete", "pod", "blocker")
    # The scheduler would take five minutes to look at the pending pod again.
    cluster.kubectl("delete", "pod", f"raft-{pod}", "--wait=false")


def get(cluster: StatefulSet, name: str) -> Any:
    return json.loads(cluster.kubectl("get", name, "--output=json"))


def has_heard(cluster: StatefulSet, pod: int, peers: set[int]) -> bool:
    result = cluster.attempt("exec", f"raft-{pod}", "--", "raft", "status", "--json")
    if not result.stdout:
        return False
    known = json.loads(result.stdout)["peers"]
    heard = {it["id"] for it in known if it["last_received_seconds"] is not None}
    return peers - {pod} <= heard


def lose_majority(cluster: StatefulSet, survivor: int) -> None:
    """Three of five pods lose their volumes. One besides the survivor keeps its data."""
    lost = [pod for pod in range(5) if pod != survivor][:3]
    claims = [f"state-raft-{pod}" for pod in lost]
    cluster.kubectl("delete", "pvc", *claims, "--wait=false")
    cluster.kubectl("delete", "pod", *(f"raft-{pod}" for pod in lost))


def check_that_empty_pods_wait(
    cluster: StatefulSet, survivor: int, shell: "subprocess.Popen[str]"
) -> None:
    empty = {0, 1, 2} - {survivor}

    def have_met() -> bool:
        require(shell.poll() is None, "the procedure has ended without the survivor")
        pods = {it["metadata"]["name"]: it["spec"] for it in cluster.pods()}
        pending = pods.get(f"raft-{survivor}")
        if pending is None or "nodeName" in pending:
            return False
        return all(has_heard(cluster, pod, empty) for pod in empty)

    wait_until("the empty pods hear each other", have_met)
    wait = ["raft", "wait", "--any", f"--timeout={DELAY}s"]
    status = cluster.attempt("exec", f"raft-{min(empty)}", "--", *wait).returncode
    require(status == TIMED_OUT, f"the empty pods have not waited: status {status}")


def await_healthy(cluster: StatefulSet) -> None:
    cluster.settle()
    wait_until("healthy", lambda: "\nhealthy" in cluster.raft(0, "members"))


def recover_from(cluster: StatefulSet, survivor: int) -> None:
    cluster.scale(5)
    await_healthy(cluster)
    shipped = get(cluster, "statefulset/raft")["spec"]["template"]
    key = f"before-{survivor}"
    cluster.raft(survivor, "kv", "set", key, "kept", "--kv=127.0.0.1:6379")
    lose_majority(cluster, survivor)

    with ExitStack() as stack:
        with unschedulable(cluster, survivor):
            shell = stack.enter_context(procedure(cluster, survivor))
            check_that_empty_pods_wait(cluster, survivor, shell)
        wait_until("the procedure ends", lambda: shell.poll() is not None)
        require(shell.returncode == 0, "a command of the procedure has failed")

    spec = get(cluster, "statefulset/raft")["spec"]
    require(spec["template"] == shipped, "the configuration has stayed changed")
    cluster.replicas = spec["replicas"]
    await_healthy(cluster)
    for pod in range(cluster.replicas):
        value = cluster.raft(pod, "kv", "get", key, "--kv=127.0.0.1:6379")
        require(value.strip() == "kept", f"raft-{pod} has lost the data")
        cluster.raft(pod, "kv", "set", "after", "written", "--kv=127.0.0.1:6379")
    # A survivor that was an extra node must still leave by itself.
    cluster.scale(3)
    await_healthy(cluster)
    print(f"passed: recovery from raft-{survivor}", flush=True)


def run(cluster: StatefulSet) -> None:
    cluster.first_start()
    cluster.settle()
    for survivor in (4, 1, 3):
        recover_from(cluster, survivor)


if __name__ == "__main__":
    run_in_namespace(run, __doc__)
