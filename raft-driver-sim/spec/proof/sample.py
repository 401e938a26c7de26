#!/usr/bin/env python3
"""Repeats real runs with the prover's own formulas, so that the specification and the checker in Rust cannot drift apart.

usage: raft-sim conform --runs N --sample ACTIONS | sample.py

It checks that:
- the guards of each action hold, and the action leads to the state that the checker has reached;
- for the checker's variants of the actions, the same guard fails first, or none does;
- the axioms, invariants and properties hold. So they have a model, and the proof does not rest on a contradiction;
- the sample includes every action, a failure of every guard, and values that satisfy the premises of every axiom and invariant.
"""

import json
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from itertools import product
from typing import Any

import z3  # type: ignore[import-untyped]
from actions import ACTIONS
from evaluate import Entry, Evaluator, Logs
from invariants import INVARIANTS, PROPERTIES
from logic import AXIOMS
from state import ANY, INITIAL, SIGNATURES

Json = dict[str, Any]

# The invariants take longest to evaluate, so they are checked only once in this many actions.
ACTIONS_PER_CHECK = 100
# This guard can fail only if a node learns of a commit without learning its term, and other rare faults coincide.
RARELY_FAIL = {("receive_entries", "keeps_committed_entries")}
# These guards compare the entry `own` with another parameter. Each must also fail where only the terms differ.
COMPARED = {"previous_entry_matches": "previous", "entry_matches": "entry"}

EVALUATOR = Evaluator(list(SIGNATURES))
NAMES = EVALUATOR.names


def compile_update(variable: str, function: Callable[..., Any]) -> Callable[..., Any]:
    arguments = [z3.Const(f"argument_{number}", sort) for number, sort in enumerate(SIGNATURES[variable][:-1])]
    return EVALUATOR.compile(variable, function(*arguments), arguments)


GUARDS = {name: {guard: EVALUATOR.compile(guard, it) for guard, it in action.guards.items()} for name, action in ACTIONS.items()}
UPDATES = {
    name: {it: compile_update(it, getattr(action.after, it)) for it in SIGNATURES if getattr(action.after, it) is not getattr(ANY, it)}
    for name, action in ACTIONS.items()
}
ALWAYS = {name: EVALUATOR.compile(name, predicate(ANY)) for name, predicate in (INVARIANTS | PROPERTIES).items()}
TRUSTED = {name: EVALUATOR.compile(name, axiom) for name, axiom in AXIOMS.items()}


class Drift(Exception):
    pass


class Run:
    """The state of the specification during one run. It lives in NAMES, where the compiled formulas find it."""

    def __init__(self, lines: list[Json]) -> None:
        nodes = lines[0]["nodes"]
        highest_term = max(line["after"]["term"] for line in lines if "after" in line)
        self.logs = Logs(lines[0]["voters"])
        # The checker names a log by its last term and index.
        self.named = {(0, 0): 0}
        NAMES.update(self.logs.vocabulary(), Node=range(nodes), NodeSet=range(1 << nodes), Int=range(highest_term + 2), Read=[], Log=[0])
        for variable, signature in SIGNATURES.items():
            NAMES[f"state_{variable}"] = defaultdict(int)
            value = getattr(INITIAL, variable)(*[z3.FreshConst(sort) for sort in signature[:-1]])
            if not value.children() and variable != "elections" and EVALUATOR.compile(variable, value)() != 0:
                raise Drift(f"this script assumes that {variable} is initially zero, false or empty")

    def log(self, position: Json) -> int:
        return self.named[position["term"], position["index"]]

    def new_log(self, node: int, action: Json) -> int:
        """The node's log, extended up to the entry of the action."""
        log: int = NAMES["state_log"][node,]
        term, index = action["entry"]["term"], action["entry"]["index"]
        for at in range(len(self.logs.entries[log]) + 1, index + 1):
            log = self.logs.extended(log, Entry(term, action["members"]["voters"] if "members" in action and at == index else None))
        return log

    def failing_guard(self, line: Json) -> str | None:
        """Sets the parameters of the action, and returns its first guard that does not hold."""
        action = line["action"]
        NAMES.update(action, node=line["node"], spliced=0)
        for parameter in {"entry", "previous", "own", "base"} & set(action):
            is_new = action["name"] in ("append_commands", "change_members")
            NAMES[parameter] = self.new_log(line["node"], action) if is_new else self.log(action[parameter])
        NAMES["Log"] = range(len(self.logs.entries))
        return next((name for name, holds in GUARDS[action["name"]].items() if not holds()), None)

    def try_variant(self, line: Json) -> None:
        logs = len(self.logs.entries)
        if (guard := self.failing_guard(line)) != line["refused"]:
            raise Drift(f"in the specification, the first guard that fails is {guard}")
        self.logs.forget_from(logs)
        NAMES["Log"] = range(logs)

    def take(self, line: Json) -> None:
        if guard := self.failing_guard(line):
            raise Drift(f"the guard {guard} does not hold")
        name = line["action"]["name"]
        if name == "begin_read":
            NAMES["Read"].append(NAMES["read"])
        after = {}
        for variable, update in UPDATES[name].items():
            domain = product(*[NAMES[str(sort)] for sort in SIGNATURES[variable][:-1]])
            after[f"state_{variable}"] = defaultdict(int, {at: value for at in domain if (value := update(*at))})
        NAMES.update(after)
        if "created" in UPDATES[name]:
            self.named.update({(NAMES["term_of"](log), NAMES["index"](log)): log for (log,) in NAMES["state_created"]})
        for variable, at, value in [*self.node_state(line["node"], line["after"]), *self.shared_state(line)]:
            if NAMES[f"state_{variable}"].get(at, 0) != value:
                raise Drift(f"{variable}{at} is {NAMES[f'state_{variable}'][at]} in the specification, and {value} in the checker")

    def node_state(self, node: int, state: Json) -> Iterator[tuple[str, tuple[int, ...], int]]:
        """The values of the variables, according to the checker."""
        yield "term", (node,), state["term"]
        yield "is_candidate", (node,), state["role"] == "Candidate"
        yield "is_leader", (node,), state["role"] == "Leader"
        for variable in ["durable", "log", "snapshot", "commit", "last_applied", "verified"]:
            yield variable, (node,), self.log(state[variable])
        for term in NAMES["Int"]:
            vote, request, acks = (state[it].get(str(term)) for it in ["votes", "requests", "acks"])
            yield "voted", (node, term), vote is not None
            yield "vote", (node, term), vote or 0
            yield "requested", (node, term), request is not None
            yield "candidate_log", (node, term), self.log(request) if request else 0
            yield "queued_ack", (node, term), acks["queued"] if acks else 0
            yield "acked", (node, term), acks["sent"] if acks else 0
        deleted = {it for log, kept in state["deleted"] for it in self.logs.prefixes[self.log(log)][kept + 1 :]}
        queued = set(map(self.log, state["queued_commits"]))
        for log in NAMES["Log"]:
            yield "deleted", (node, log), log in deleted
            yield "queued_commit", (node, log), log in queued

    def shared_state(self, line: Json) -> Iterator[tuple[str, tuple[int, ...], int]]:
        for term in NAMES["Int"]:
            branch = line["terms"].get(str(term))
            yield "won", (term,), branch is not None
            if branch:
                yield "winner", (term,), branch["winner"]
                yield "first_log", (term,), self.log(branch["first_log"])
                yield "latest_log", (term,), self.log(branch["latest_log"])
                yield "sent_commit", (term,), branch["sent_commit"]
                sent = self.logs.prefixes[self.log(branch["sent"])] if branch["sent"] else []
                yield from (("sent", (term, log), log in sent) for log in NAMES["Log"])
        applied = self.logs.prefixes[self.log(line["applied"])][1:]
        lost = set(map(self.log, line["lost"]))
        for log in NAMES["Log"]:
            yield "applied", (log,), log in applied
            yield "lost", (log,), log in lost


def fails_on_term_alone(line: Json) -> bool:
    """Whether the variant that was just tried names an entry of the node, at the right index, and still does not match."""
    if line["refused"] not in COMPARED:
        return False
    own, other = line["action"]["own"], line["action"][COMPARED[line["refused"]]]
    return bool(own["index"] == other["index"] and NAMES["prefix"](NAMES["own"], NAMES["state_log"][line["node"],]))


def check_all(formulas: dict[str, Callable[..., Any]]) -> None:
    for name, holds in formulas.items():
        if not holds():
            raise Drift(f"{name} does not hold")


def main() -> int:
    runs: list[list[Json]] = []
    for line in map(json.loads, sys.stdin):
        if "nodes" in line:
            runs.append([])
        runs[-1].append(line)
    taken: Counter[str] = Counter()
    refused: Counter[tuple[str, str | None]] = Counter()
    refused_on_term: set[str] = set()
    for number, lines in enumerate(runs, 1):
        run = Run(lines)
        for line in lines[1:]:
            name = line["action"]["name"]
            try:
                if "refused" in line:
                    run.try_variant(line)
                    refused[name, line["refused"]] += 1
                    if fails_on_term_alone(line):
                        refused_on_term.add(line["refused"])
                else:
                    run.take(line)
                    taken[name] += 1
                    if taken.total() % ACTIONS_PER_CHECK == 0:
                        check_all(ALWAYS)
                if line is lines[-1]:
                    check_all(TRUSTED)
            except Drift as drift:
                print(f"run {number}: {drift}, at {json.dumps(line)}", file=sys.stderr)
                return 1
    guards = {(name, guard) for name, action in ACTIONS.items() for guard in action.guards}
    gaps = [f"the action {name}" for name in ACTIONS if name not in taken]
    gaps += [f"a failure of the guard {guard} of {name}" for name, guard in sorted(guards - set(refused) - RARELY_FAIL)]
    gaps += [f"a failure of the guard {guard} on the term alone" for guard in COMPARED if guard not in refused_on_term]
    gaps += [f"values that satisfy the premises of {name}" for name in sorted(EVALUATOR.vacuous() & {*ALWAYS, *TRUSTED})]
    for gap in gaps:
        print(f"the sample does not include {gap}: take more runs", file=sys.stderr)
    print(f"the formulas agree with the checker on {taken.total()} actions of {len(taken)} kinds, and on {refused.total()} variants")
    return 1 if gaps else 0


if __name__ == "__main__":
    sys.exit(main())
