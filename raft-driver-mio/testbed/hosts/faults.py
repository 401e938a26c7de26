"""The faults. Each is a generator: it causes the fault before its `yield`, and repairs it after."""

import json
import os
import signal
import time

from cluster import CLUSTER, SPARE, wait_until
from harness.checks import require as check, run
from harness.namespaces import inside

FAULTS = []


class Unavailable(Exception):
    """This machine cannot produce the fault."""


def fault(title, moves=True, lasts=0):
    """`moves`: the instance must move to another host. Otherwise the fault lasts `lasts` election timeouts."""

    def add(function):
        function.title, function.moves, function.lasts = title, moves, lasts
        FAULTS.append(function)
        return function

    return add


@fault("none, for ten election timeouts", moves=False, lasts=10)
def quiet(cluster, leader):
    # Shows the faults of the machine itself.
    yield


@fault("SIGKILL of the leader's supervisor")
def supervisor_killed(cluster, leader):
    cluster.signal(leader.host, signal.SIGKILL)
    yield
    cluster.ended(leader.host)
    cluster.start(leader.host)


@fault("SIGKILL of its child")
def child_killed(cluster, leader):
    while True:
        try:
            os.kill(leader.pid, signal.SIGKILL)
            break
        except ProcessLookupError:
            # On a busy machine the lease may have ended meanwhile.
            leader = cluster.settle()
    yield
    # A restart resets the back-off of this host.
    cluster.restart(leader.host)


def lead_with(cluster, leader, *options, script=None):
    """Restarts a follower with these options, and moves the instance there. Returns its latest line."""
    host = next(host for host in cluster.ids if host != leader.host)
    cluster.restart(host, *options, script=script)

    def moved():
        active = cluster.ledger.active()
        if active and active.host != host:
            cluster.ask(active.host, "transfer", str(cluster.ids[host]))
        return active and active.host == host and active

    return wait_until("the instance runs on the restarted host", moved, 0.05)


def has_written(cluster, instance, event):
    return any((line.pid, line.event) == (instance.pid, event) for line in cluster.ledger.read())


@fault("SIGSTOP of the child, which has a health check")
def child_hung(cluster, leader):
    size = f"$(stat -c %s {cluster.ledger.path})"
    grows = f"size={size}; sleep 0.1; [ $size != {size} ]"
    hung = lead_with(cluster, leader, f"--health-cmd={grows}", "--health-interval=50ms", "--health-start-period=0s")
    os.kill(hung.pid, signal.SIGSTOP)
    cluster.moved_from(hung)
    yield
    cluster.restart(hung.host)


@fault("`raft transfer` with a start script, whose child saves its work")
def script_stopped(cluster, leader):
    old = lead_with(cluster, leader, script='setsid "$@" 250; exit')
    mark = len(cluster.logged(old.host))
    cluster.ask(old.host, "transfer")
    cluster.moved_from(old)
    yield
    # On a busy machine the lease may have ended meanwhile.
    check(has_written(cluster, old, "stop") or "event=program_killed" in cluster.logged(old.host)[mark:], "the stop was cut short")
    cluster.restart(old.host)


@fault("SIGTERM with a start script, and the host cut off while the child saves its work")
def script_cut_off(cluster, leader):
    old = lead_with(cluster, leader, script='setsid "$@" 100000; exit')
    cluster.signal(old.host, signal.SIGTERM)
    wait_until("the instance saves its work", lambda: has_written(cluster, old, "saving"))
    cluster.network.harm(lost=lambda source, target: old.host in (source, target))
    cluster.moved_from(old)
    yield
    cluster.network.heal()
    cluster.ended(old.host)
    cluster.start(old.host)


@fault("SIGSTOP of the supervisor, SIGCONT when another leads")
def supervisor_stopped(cluster, leader):
    cluster.signal(leader.host, signal.SIGSTOP)
    yield
    cluster.signal(leader.host, signal.SIGCONT)


@fault("SIGTERM: an orderly hand-over")
def supervisor_terminated(cluster, leader):
    cluster.signal(leader.host, signal.SIGTERM)
    yield
    status = cluster.ended(leader.host)
    check(status == 0, f"SIGTERM ended a member with status {status}")
    cluster.start(leader.host)


@fault("`raft transfer`: an orderly hand-over")
def transferred(cluster, leader):
    check(cluster.ask(leader.host, "transfer") is not None, "the transfer was refused")
    yield


def cut(cluster, lost):
    cluster.network.harm(lost=lost)
    yield
    counted = cluster.network.heal()
    check(counted["lost"] > 0, f"nothing was lost: {counted}")


@fault("one-way loss: the leader is not heard")
def mute(cluster, leader):
    return cut(cluster, lambda source, target: source == leader.host)


@fault("one-way loss: the leader hears nobody")
def deaf(cluster, leader):
    return cut(cluster, lambda source, target: target == leader.host)


@fault("the leader cut off")
def cut_off(cluster, leader):
    return cut(cluster, lambda source, target: leader.host in (source, target))


@fault("30 % loss, for ten election timeouts", moves=False, lasts=10)
def lossy(cluster, leader):
    return cut(cluster, lambda source, target: 0.3)


@fault("30 % doubled, all delayed by up to a heartbeat interval, for ten election timeouts", moves=False, lasts=10)
def disorderly(cluster, leader):
    cluster.network.harm(twice=0.3, delay=cluster.heartbeat)
    yield
    counted = cluster.network.heal()
    check(counted["doubled"] > 0 and counted["overtaken"] > 0, f"all was in order: {counted}")


@fault("recordings played again, three for each datagram, before and after a SIGKILL of the leader's supervisor")
def replayed(cluster, leader):
    cluster.network.harm(again=3)
    time.sleep(5 * cluster.election_timeout)
    cluster.signal(leader.host, signal.SIGKILL)
    yield
    cluster.ended(leader.host)
    cluster.start(leader.host)
    # The member must come back while old frames are replayed.
    cluster.settle()
    counted = cluster.network.heal()
    check(counted["again"] > 0, f"nothing was played again: {counted}")


@fault("the leader's disk full, then another election")
def disk_full(cluster, leader):
    cluster.fill(leader.host)
    yield
    # The member stores each new term in space that it has set aside.
    for _ in range(3):
        cluster.fill(leader.host)
        active = wait_until("an instance is active", cluster.ledger.active)
        (other,) = cluster.ids.keys() - {leader.host, active.host}
        check(cluster.ask(active.host, "transfer", str(cluster.ids[other])) is not None, "the transfer was refused")
        wait_until("the successor is active", lambda: (now := cluster.ledger.active()) and now.host == other)
    check(cluster.processes[leader.host].poll() is None, "a member whose disk is full has exited")
    cluster.make_room(leader.host)


def short_of_room(cluster, host):
    # Enough for the state of the member, and too little for its log.
    cluster.fill(host, 1 << 20)
    yield
    cluster.clients.must_write(cluster.ids.keys() - {host})
    text = wait_until("the member says that it cannot commit", lambda: cluster.ask(host, "status", "--json", status=1))
    check(not json.loads(text)["log"]["has_room"], "a member does not notice that its disk is full")
    cluster.make_room(host)


@fault("1 MiB left on the leader's disk")
def leader_short_of_room(cluster, leader):
    return short_of_room(cluster, leader.host)


@fault("1 MiB left on a follower's disk, for three election timeouts", moves=False, lasts=3)
def follower_short_of_room(cluster, leader):
    return short_of_room(cluster, next(host for host in cluster.ids if host != leader.host))


@fault("SIGKILL, and the state file damaged before the restart")
def state_damaged(cluster, leader):
    cluster.signal(leader.host, signal.SIGKILL)
    yield
    cluster.ended(leader.host)
    path = f"{cluster.state_dir(leader.host)}/state"
    with open(path, "rb") as file:
        good = file.read()
    damaged = bytearray(good)
    damaged[len(damaged) // 2] ^= 1
    with open(path, "wb") as file:
        file.write(damaged)
    cluster.start(leader.host)
    status = cluster.ended(leader.host)
    check(status == 78, f"a member with damaged state ended with status {status}")
    with open(path, "rb") as file:
        check(file.read() == damaged, "a damaged state file was touched")
    # The member has not run since, so its old state is still valid.
    with open(path, "wb") as file:
        file.write(good)
    cluster.start(leader.host)


@fault("SIGKILL, and the log damaged: the host comes back as a new member")
def log_damaged(cluster, leader):
    cluster.signal(leader.host, signal.SIGKILL)
    yield
    cluster.ended(leader.host)
    directory = f"{cluster.state_dir(leader.host)}/log"
    path = f"{directory}/{max(filter(str.isdigit, os.listdir(directory)))}"
    with open(path, "r+b") as file:
        # All of it: damage to zeros at its end, or to entries that a snapshot holds, stops nothing.
        file.write(b"?" * os.path.getsize(path))
    cluster.start(leader.host)
    status = cluster.ended(leader.host)
    check(status == 78, f"a member with a damaged log ended with status {status}")
    error = cluster.logged(leader.host).splitlines()[-1]
    change = cluster.replace(leader.host, leader.host)
    check(path in error and f"`raft replace {change} --state-dir " in error, f"no file or no remedy: {error}")


@fault("`raft replace`: a fourth host takes the place of the leader's, and gives it back")
def replaced(cluster, leader):
    for old, new in ((leader.host, SPARE), (SPARE, leader.host)):
        cluster.replace(old, new)
        cluster.signal(old, signal.SIGTERM)
        cluster.ended(old)
    yield


@fault("the time of day an hour forward, then back", moves=False, lasts=0)
def clock_set(cluster, leader):
    if not cluster.faketime:
        raise Unavailable("needs libfaketime (Debian: apt-get install libfaketime)")
    seen = []
    for offset in ("+3600", "+0"):
        cluster.set_clock(offset)
        time.sleep(5 * cluster.election_timeout)
        # This writes a line with the time to the log.
        for host in cluster.ids:
            cluster.reload(host)
        seen.append([cluster.time_of_day(host) for host in cluster.ids])
    yield
    moved = [(late - early) % 1440 for late, early in zip(*seen)]
    check(all(58 <= minutes <= 61 for minutes in moved), f"the clocks did not move: {seen}")


@fault("a rolling restart, orderly, one host after the other", moves=False)
def rolling_restart(cluster, leader):
    for host in cluster.ids:
        cluster.signal(host, signal.SIGTERM)
        status = cluster.ended(host)
        check(status == 0, f"SIGTERM ended a member with status {status}")
        cluster.start(host)
        cluster.settle()
    yield


@fault("a rotation of keys: add, switch, remove", moves=False, lasts=3)
def keys_rotated(cluster, leader):
    (old,) = cluster.keys
    new = old % 255 + 1
    cluster.keys[new] = os.urandom(32).hex()
    for ids in ([old, new], [new, old], [new]):
        for host in cluster.ids:
            cluster.write_keys(host, ids)
            cluster.reload(host)
    del cluster.keys[old]
    yield


@fault("50,000 forged datagrams a second at the leader, for ten election timeouts", moves=False)
def flooded(cluster, leader):
    def dropped():
        # A debug build may still be busy when the flood is over.
        status = wait_until("the flooded member answers", lambda: cluster.status(leader.host))
        return status["dropped"].get("unauthentic", 0)

    before, seconds = dropped(), str(10 * cluster.election_timeout)
    peer = next(id for host, id in cluster.ids.items() if host != leader.host)
    forged = [CLUSTER, *map(str, (cluster.ids[leader.host], peer, *cluster.keys))]
    command = [cluster.instance, "flood", cluster.address(leader.host), "50000", seconds, *forged]
    sent = run(*inside(SPARE), *command)
    yield
    refused = dropped() - before
    check(refused > 0, "no forged datagram arrived")
    cluster.notes.append(f"refused {refused} of {sent} forged datagrams")
