#!/usr/bin/env python3
"""Runs kubernetes.yaml through routine operations, while clients count.

It uses whichever cluster kubectl is given, in a namespace of its own. That cluster
needs five nodes, a default storage class and the image. Exit status 77: there is none.
"""

import argparse
import base64
import json
import secrets
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True

import engine
from counter import Counter
from engine import DEPLOY, Failure, require

MANIFEST = DEPLOY / "kubernetes.yaml"
# In seconds. No cluster that works takes so long.
PATIENCE = 300
# A failover takes about a second. Waiting for DNS or for a removal takes 30.
OUTAGE = 10

wait_until = partial(engine.wait_until, patience=PATIENCE)


def new_key(number: int) -> str:
    return f"{number}:{secrets.token_hex(32)}\n"


class StatefulSet:
    """kubernetes.yaml in a namespace of its own, controlled through kubectl."""

    def __init__(self, image: str) -> None:
        self.image = image
        self.namespace = f"raft-test-{secrets.token_hex(4)}"
        self.command = ["kubectl", f"--namespace={self.namespace}"]
        self.key = new_key(1)
        self.password = secrets.token_hex(16)
        self.replicas = 3

    def attempt(self, *arguments: str, stdin: str = "") -> "subprocess.CompletedProcess[str]":
        return engine.attempt(*self.command, *arguments, stdin=stdin)

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        result = self.attempt(*arguments, stdin=stdin)
        require(result.returncode == 0, f"kubectl {arguments}: {result.stderr}")
        return result.stdout

    def raft(self, pod: int, *arguments: str) -> str:
        return self.kubectl("exec", f"raft-{pod}", "--", "raft", *arguments)

    def pods(self) -> list[Any]:
        return list(json.loads(self.kubectl("get", "pods", "--output=json"))["items"])

    def apply_secret(self) -> None:
        files = {"key": self.key, "password": self.password}
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "raft"},
            "data": {
                k: base64.b64encode(v.encode()).decode() for k, v in files.items()
            },
        }
        self.kubectl("apply", "--filename=-", stdin=json.dumps(secret))

    def has_all_voters(self) -> bool:
        listed = self.attempt("exec", "raft-0", "--", "raft", "members", "--json")
        if listed.returncode != 0:
            return False
        roles = sorted((it["id"], it["votes"]) for it in json.loads(listed.stdout))
        return roles == [(pod, True) for pod in range(self.replicas)]

    def settle(self) -> None:
        """Waits until the replicas are ready, and are exactly the voters."""
        self.kubectl("rollout", "status", "statefulset/raft", f"--timeout={PATIENCE}s")
        wait_until(f"{self.replicas} voters", self.has_all_voters)
        for pod in range(self.replicas):
            self.raft(pod, "wait", "--ready", f"--timeout={PATIENCE}s")
        for it in self.pods():
            restarts = sum(
                c["restartCount"] for c in it["status"].get("containerStatuses", [])
            )
            require(restarts == 0, f"{it['metadata']['name']} has exited by itself")

    def with_image(self, manifest: Path) -> str:
        return manifest.read_text().replace("image: raft\n", f"image: {self.image}\n")

    def first_start(self) -> None:
        self.apply_secret()
        self.kubectl("apply", "--filename=-", stdin=self.with_image(MANIFEST))

    def rollout(self) -> None:
        self.kubectl("rollout", "restart", "statefulset/raft")

    def leader(self) -> int:
        return int(json.loads(self.raft(0, "status", "--json"))["leader"])

    def replace_pod(self, pod: int, remove: Callable[[], object]) -> None:
        def uid() -> str:
            path = "--output=jsonpath={.metadata.uid}"
            return self.attempt("get", "pod", f"raft-{pod}", path).stdout

        before = uid()
        remove()
        wait_until("a new pod", lambda: uid() not in ("", before))
        self.kubectl(
            "wait", f"pod/raft-{pod}", "--for=condition=Ready", f"--timeout={PATIENCE}s"
        )

    def deleted_volume(self) -> None:
        pod = self.leader()
        self.kubectl("delete", "pvc", f"state-raft-{pod}", "--wait=false")
        self.replace_pod(pod, lambda: self.kubectl("delete", "pod", f"raft-{pod}"))
        log = self.kubectl("logs", f"raft-{pod}")
        require("generation=1" in log, "the pod has not rejoined as a new disk")

    def eviction(self) -> None:
        pod = self.leader()
        body = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": f"raft-{pod}"},
        }
        path = f"/api/v1/namespaces/{self.namespace}/pods/raft-{pod}/eviction"

        def evict() -> bool:
            # The disruption budget refuses while it counts another pod as unavailable.
            answer = self.attempt(
                "create", f"--raw={path}", "--filename=-", stdin=json.dumps(body)
            )
            return answer.returncode == 0

        self.replace_pod(pod, lambda: wait_until("an eviction", evict))

    def scale(self, replicas: int) -> None:
        self.replicas = replicas
        self.kubectl("scale", "statefulset/raft", f"--replicas={replicas}")

    def scale_down(self) -> None:
        """The hardest case: the leader is one of the pods that go."""

        def leads() -> bool:
            self.attempt("exec", f"raft-{self.leader()}", "--", "raft", "transfer", "4")
            return self.leader() == 4

        wait_until("raft-4 leads", leads)
        self.scale(3)

    def key_rotation(self) -> None:
        old, new = self.key, new_key(2)
        for step, self.key in enumerate([old + new, new + old, new], 1):
            self.apply_secret()
            # A change of a pod makes the kubelet refresh its files now, not in a minute.
            self.kubectl("annotate", "pods", "--all", "--overwrite", f"rotation={step}")
            for pod in range(self.replicas):
                self.await_log(pod, "event=keys_replaced", step)
        for pod in range(self.replicas):
            log = self.kubectl("logs", f"raft-{pod}")
            require("seals_with=2 opens=2\n" in log, f"raft-{pod} keeps the old key")

    def await_log(self, pod: int, text: str, count: int) -> None:
        def has_logged() -> bool:
            return self.kubectl("logs", f"raft-{pod}").count(text) >= count

        wait_until(f"raft-{pod} logs {text}", has_logged)

    def print_logs(self) -> None:
        print(self.attempt("get", "pods", "--output=wide").stdout)
        print(
            self.attempt("logs", "--selector=app=raft", "--prefix", "--tail=40").stdout
        )


def run(cluster: StatefulSet) -> None:
    steps: dict[str, Callable[[], None]] = {
        "deleted volume": cluster.deleted_volume,
        "eviction": cluster.eviction,
        "key rotation": cluster.key_rotation,
        "3 to 5": lambda: cluster.scale(5),
        "5 to 3": cluster.scale_down,
        "rollout": cluster.rollout,
        "3 to 5, old volumes": lambda: cluster.scale(5),
    }
    began = time.monotonic()
    cluster.first_start()
    cluster.settle()
    print(f"{'first start':20} {time.monotonic() - began:4.0f} s", flush=True)
    with Counter(cluster.command, cluster.password) as counter:
        wait_until("a first write", lambda: counter.acknowledged() > 0)
        for name, step in steps.items():
            began, before = time.monotonic(), counter.acknowledged()
            step()
            cluster.settle()
            took, pause = time.monotonic() - began, counter.longest_pause(began)
            writes = counter.acknowledged() - before
            print(
                f"{name:20} {took:4.0f} s {writes:6} writes, longest pause {pause:.2f} s",
                flush=True,
            )
            require(pause < OUTAGE, f"writes stopped during: {name}")
    # This also shows that the service for clients works.
    total = int(cluster.raft(0, "kv", "get", counter.KEY, "--kv=raft:6379"))
    problem = counter.check(total)
    require(problem is None, str(problem))
    print(
        f"passed: {counter.acknowledged()} acknowledged, {counter.unknown} without a response, counter {total}"
    )


def run_in_namespace(test: Callable[[StatefulSet], None], description: str | None) -> None:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--image", default="raft")
    cluster = StatefulSet(parser.parse_args().image)
    if not shutil.which("kubectl") or cluster.attempt("get", "nodes").returncode != 0:
        print("kubectl is missing, or has no cluster")
        sys.exit(77)
    cluster.kubectl("create", "namespace", cluster.namespace)
    try:
        cluster.kubectl(
            "label",
            "namespace",
            cluster.namespace,
            "pod-security.kubernetes.io/enforce=restricted",
        )
        test(cluster)
    except Failure:
        cluster.print_logs()
        raise
    finally:
        cluster.attempt("delete", "namespace", cluster.namespace)


if __name__ == "__main__":
    run_in_namespace(run, __doc__)
