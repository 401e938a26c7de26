#!/usr/bin/env python3
"""Installs each result of `build` outside the checkout, and runs a cluster with it.

Exit status 77: this machine cannot run it.
"""

import os
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True

from debian import boot_hosts, raft_on
from engine import (
    DEPLOY,
    MEMBERS,
    PACKAGES,
    USER,
    attempt,
    main,
    need,
    new_network,
    project,
    require,
    run,
    wait_until,
)


def check_cluster(rafts: list[list[str]], writes: bool = True) -> None:
    """Takes the command that runs `raft` on each host."""
    for raft in rafts:
        run(*raft, "wait", "--ready", "--timeout=2m")
    if writes:
        run(*rafts[0], "kv", "set", "greeting", "hello")
    for raft in rafts:
        require(
            run(*raft, "kv", "get", "greeting") == "hello", "a member lacks the key"
        )


def binary(directory: Path, cleanup: ExitStack) -> None:
    program = str(shutil.copy(PACKAGES / "raft", directory))
    at = {
        n: f"127.{os.getpid() >> 8 & 255}.{os.getpid() & 255}.{n + 1}:7400"
        for n in MEMBERS
    }
    run(program, "keygen", "--password", directory / "password")
    peers = [f"--peer={n}={at[n]}" for n in MEMBERS]
    rafts = [
        [
            "env",
            "-i",
            f"RAFT_ID={n}",
            f"RAFT_KV={at[n]}",
            f"RAFT_KV_PASSWORD_FILE={directory}/password",
            f"RAFT_STATE_DIR={directory}/{n}",
            f"XDG_STATE_HOME={directory}",
            program,
        ]
        for n in MEMBERS
    ]
    for raft in rafts:
        member = subprocess.Popen(
            [*raft, "node", "--auto", "--log-level=error", *peers], cwd=directory
        )
        cleanup.callback(cleanup.enter_context(member).kill)
    check_cluster(rafts)


def image(directory: Path, cleanup: ExitStack) -> None:
    need()
    cluster = cleanup.enter_context(project(new_network(cleanup)))
    cluster.up()
    check_cluster(
        [["docker", "exec", name, "raft"] for name in cluster.containers.values()]
    )
    cluster.wait_for_health("healthy")
    first, inside = cluster.containers[1], "/var/lib/raft/backup"
    run("docker", "exec", first, "raft", "backup", inside)
    run("docker", "cp", f"{first}:{inside}", directory)
    run("sh", "-c", f'docker exec -i {first} raft restore - <"$0/backup"', directory)
    users = run("docker", "top", first, "-o", "uid,pid").split()[2::2]
    require(set(users) == {str(USER)}, f"the users are {users}")
    cluster.compose("stop", "raft2", "raft3")
    require(
        not any(it["State"]["ExitCode"] for it in cluster.inspect()),
        "a stop was not orderly",
    )
    cluster.wait_for_health("unhealthy", (1,))


def kill_leader(hosts: list[list[str]]) -> None:
    """Kills the main process of the leader's unit, whose last step must send the prepared transfer."""

    def transfers() -> int:
        return sum(run(*host, "journalctl", "-u", "raft").count("reason=timeout_now") for host in hosts)

    [leader] = wait_until("a leader", lambda: [host for host in hosts if attempt(*raft_on(host), "is-leader").returncode == 0])
    before = transfers()
    run(*leader, "systemctl", "kill", "--kill-whom=main", "--signal=KILL", "raft")
    wait_until("the successor has acted on a transfer", lambda: transfers() > before)


def deb(directory: Path, cleanup: ExitStack) -> None:
    hosts = boot_hosts(directory, cleanup)
    install = """
        dpkg -i /mnt/raft.deb
        cd /usr/share
        ls man/man1/raft-node.1.gz bash-completion/completions/raft zsh/*/_raft fish/*/raft.fish doc/raft/LICENSE-MIT
        cp /mnt/key /mnt/password /etc/raft
        systemctl enable --now raft || { journalctl -u raft; false; }
    """
    for host in hosts:
        run(*host, "sh", "-ec", install)
    rafts = [raft_on(host) for host in hosts]
    check_cluster(rafts)
    kill_leader(hosts)
    wait_until("all nodes are back", lambda: all(attempt(*raft, "status").returncode == 0 for raft in rafts))
    process = partial(run, *hosts[1], "systemctl", "show", "--property=MainPID", "raft")
    before = process()
    run(*hosts[1], "dpkg", "-i", "/mnt/raft.deb")
    require(process() == before, "an upgrade restarted the member")
    run(*hosts[1], "systemctl", "restart", "raft")
    run(
        *hosts[2],
        "sh",
        "-ec",
        "systemctl stop raft; rm -r /var/lib/raft/*; systemctl start raft",
    )
    check_cluster(rafts, writes=False)
    run(*hosts[1], "dpkg", "--purge", "raft")
    require(process() == "MainPID=0", "the member outlives its package")
    run(*hosts[1], "ls", "/var/lib/raft/state")


def nginx(directory: Path, cleanup: ExitStack) -> None:
    """Follows the recipe for the packaged unit."""
    sections = (DEPLOY.parents[2] / "docs/reference/services.md").read_text().split("\n## ")
    [recipe] = [it for it in sections if it.startswith("Run nginx")]
    commands, drop_in = re.findall(r"```\w+\n(.*?)```", recipe, flags=re.DOTALL)
    (directory / "drop-in").write_text(drop_in)
    hosts = boot_hosts(directory, cleanup)
    install = f"""
        dpkg -i /mnt/raft.deb
        cp /mnt/key /mnt/password /etc/raft
        {commands}
        cp /mnt/drop-in {drop_in.split()[1]}
        sed -i 's|^\\sserver_name _;|& location /upload {{ proxy_pass http://127.0.0.1/; }}|' /etc/nginx/sites-available/default
        systemctl daemon-reload
        systemctl restart raft || {{ journalctl -u raft; false; }}
    """
    for host in hosts:
        run(*host, "sh", "-ec", install)
    check_cluster([raft_on(host) for host in hosts])

    def wait_for_server(former: list[str] | None) -> list[str]:
        def servers() -> list[list[str]]:
            return [it for it in hosts if attempt(*it, "curl", "-f", "http://127.0.0.1/").returncode == 0]

        wait_until("one other host serves", lambda: len(now := servers()) == 1 and now != [former])
        return servers()[0]

    first = wait_for_server(None)
    # nginx stores a large body in a temporary file, and fails with 500 if it cannot.
    upload = "head -c 500000 /dev/zero | curl -so /dev/null -w '%{http_code}' --data-binary @- http://127.0.0.1/upload"
    require(run(*first, "sh", "-c", upload) == "405", "nginx cannot write its temporary files")
    wait_until("the journal has the request", lambda: "POST /upload" in run(*first, "journalctl", "-u", "raft"))
    run(*raft_on(first), "step-down")
    second = wait_for_server(first)
    run(*second, "systemctl", "stop", "raft")
    wait_for_server(second)
    for host in hosts:
        log = run(*host, "journalctl", "-u", "raft")
        require(not re.search(r"program_(unkillable|survived)|\[(emerg|alert)\]|Failed with", log), log)
    run(*second, "systemctl", "start", "raft")
    check_cluster([raft_on(host) for host in hosts], writes=False)
    third = wait_for_server(None)
    kill_leader(hosts)
    wait_for_server(third)


def documents(directory: Path, _cleanup: ExitStack) -> None:
    [package] = PACKAGES.glob("raft_*.deb")
    run("dpkg-deb", "--extract", package, directory)
    folder = directory / "usr/share/doc/raft"
    for document in [folder / "README.md", *folder.glob("*/**/*.md")]:
        prose = re.sub(r"```.*?```", "", document.read_text(), flags=re.DOTALL)
        for link in re.findall(r"\]\(([^)#:\s]+)[)#]", prose):
            require((document.parent / link).is_file(), f"{document.name}: {link} is broken")
    notice = (folder / "copyright").read_text()
    for crate in ("mio", "ring", "rustls"):
        require(f"  {crate} v" in notice, f"the copyright file omits {crate}")
    crates, *sections = notice.split("=" * 80 + "\n")
    files = [section.split("\n\n", 1) for section in sections]
    texts = [" ".join(text.split()) for _, text in files]
    for crate in re.findall(r"^  (\S+) v\d", crates, flags=re.MULTILINE):
        is_named = any(re.search(rf"(^|\s){crate}/", names) for names, _ in files)
        require(is_named, f"the copyright file omits the license of {crate}")
    for crate, terms in (
        ("mio", "Permission is hereby granted"),
        ("subtle", "Redistributions in binary form"),
        ("untrusted", "Permission to use, copy, modify"),
    ):
        [text] = [text for names, text in files if f"{crate}/" in names]
        require(terms in text and "Copyright" in text, f"{crate} lacks its notice")
    require(len(set(texts)) == len(texts), "the copyright file repeats a license")
    require("END OF TERMS" not in notice, "the copyright file copies Apache-2.0")


def policy(_directory: Path, _cleanup: ExitStack) -> None:
    need("lintian")
    [package] = PACKAGES.glob("raft_*.deb")
    run("lintian", "--fail-on=error", package)


if __name__ == "__main__":
    main(__doc__, binary, image, deb, nginx, documents, policy)
