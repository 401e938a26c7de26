"""The variables of the specification, and their initial values. Each variable is a function, most often of a node or of a term."""

# `variable` returns a field of a dataclass, and not a shared default value.
# ruff: noqa: RUF009

from dataclasses import dataclass, field, fields
from typing import Any

import z3  # type: ignore[import-untyped]
from logic import (
    EMPTY,
    FALSE,
    ZERO,
    And,
    Bool,
    Formula,
    Function,
    If,
    Int,
    Log,
    Node,
    NodeSet,
    Not,
    Or,
    Read,
    Sort,
    Value,
    prefix,
    term_of,
)


def variable(*signature: Sort, initially: Value = None) -> Any:
    """Declares the sorts of the arguments and of the result. A variable without an initial value means nothing until it is set."""
    return field(metadata={"signature": signature, "initially": initially})


@dataclass(frozen=True)
class State:
    # The durable state of a node. An action that changes the term or the vote includes the `Persist`, because the driver executes nothing
    # else until that is durable.
    term: Function = variable(Node, Int, initially=ZERO)
    # Whether the node has voted in a term, and for whom. This is also the response that grants the vote.
    voted: Function = variable(Node, Int, Bool, initially=FALSE)
    vote: Function = variable(Node, Int, Node)
    # The prefix of `log` that survives every crash.
    durable: Function = variable(Node, Log, initially=EMPTY)

    # The volatile state of a node. A pre-candidate counts as a follower.
    is_candidate: Function = variable(Node, Bool, initially=FALSE)
    is_leader: Function = variable(Node, Bool, initially=FALSE)
    # The log in memory, including the entries that a snapshot has replaced.
    log: Function = variable(Node, Log, initially=EMPTY)
    snapshot: Function = variable(Node, Log, initially=EMPTY)
    # Figure 2's commitIndex and lastApplied. A leader's commit index counts its own copy before that is durable.
    commit: Function = variable(Node, Log, initially=EMPTY)
    last_applied: Function = variable(Node, Log, initially=EMPTY)
    # The prefix that a follower has compared with the log of its current leader.
    verified: Function = variable(Node, Log, initially=EMPTY)
    # The entries that the node has removed from its log since it started. A crash may bring them back.
    deleted: Function = variable(Node, Log, Bool, initially=FALSE)
    # The commits, and the highest acknowledgement of each term, that wait for the disk.
    queued_commit: Function = variable(Node, Log, Bool, initially=FALSE)
    queued_ack: Function = variable(Node, Int, Int, initially=ZERO)

    # The messages that were ever sent. No action removes one, and any node may act on one at any time, so messages can be lost, repeated,
    # reordered and split. A message with a higher term, or one that is refused, has no effect but `raise_term`.
    # RequestVote of a candidate in a term, and the log whose last term and index it carries.
    requested: Function = variable(Node, Int, Bool, initially=FALSE)
    candidate_log: Function = variable(Node, Int, Log)
    # AppendEntries of a term: the entries that it reaches, and the highest commit index.
    sent: Function = variable(Int, Log, Bool, initially=FALSE)
    sent_commit: Function = variable(Int, Int, initially=ZERO)
    # The highest index that a node has acknowledged in a term.
    acked: Function = variable(Node, Int, Int, initially=ZERO)
    # The node has answered a read's request with this term or a lower one.
    answered: Function = variable(Read, Node, Int, Bool, initially=FALSE)

    # The history, in which the properties are stated.
    # How many elections were won.
    elections: Function = variable(Int, initially=ZERO)
    # For each term that was won: how many elections were won before, the winner, its voters, and its first and latest log as the leader.
    won: Function = variable(Int, Bool, initially=FALSE)
    rank: Function = variable(Int, Int)
    winner: Function = variable(Int, Node)
    electors: Function = variable(Int, NodeSet)
    first_log: Function = variable(Int, Log)
    latest_log: Function = variable(Int, Log)
    # The entries that a leader has appended.
    created: Function = variable(Log, Bool, initially=FALSE)
    # For each membership change, the leader's commit index when it appended the change.
    prerequisite: Function = variable(Log, Log)
    # For each entry to which a leader has advanced its commit index: the majority that it counted, and its log at that time.
    counted: Function = variable(Log, Bool, initially=FALSE)
    holders: Function = variable(Log, NodeSet)
    counted_in: Function = variable(Log, Log)
    # Whether that leader then lost its own copy in a crash.
    lost: Function = variable(Log, Bool, initially=FALSE)
    # The entries that any node has applied. Snapshots and reports of commits refer to these.
    applied: Function = variable(Log, Bool, initially=FALSE)
    # For each read: the number of elections and the applied entries when it began.
    begun: Function = variable(Read, Bool, initially=FALSE)
    elections_before: Function = variable(Read, Int)
    applied_before: Function = variable(Read, Log, Bool, initially=FALSE)
    # The logs with which a leader has confirmed it. A follower gets only the index of such a log.
    confirmed: Function = variable(Read, Log, Bool, initially=FALSE)
    # The logs from which it was served.
    served: Function = variable(Read, Log, Bool, initially=FALSE)

    def author(self, entry: Value) -> Value:
        return self.winner(term_of(entry))

    def exists(self, log: Value) -> Formula:
        return Or(log == EMPTY, self.created(log))

    def is_applied(self, log: Value) -> Formula:
        return Or(log == EMPTY, self.applied(log))

    def has_written(self, node: Value, log: Value) -> Formula:
        """The node has had this log, or a longer one, since it started."""
        return Or(prefix(log, self.log(node)), self.deleted(node, log))

    def stands(self, entry: Value) -> Formula:
        """A leader has counted a majority for the entry, and has not lost its own copy."""
        return And(self.counted(entry), Not(self.lost(entry)))

    def committed(self, entry: Value) -> Formula:
        """A leader has counted a majority for the entry, and its own copy is durable. This commits the earlier entries too."""
        return And(self.stands(entry), prefix(entry, self.durable(self.author(entry))))


SIGNATURES: dict[str, tuple[Sort, ...]] = {it.name: it.metadata["signature"] for it in fields(State)}

# An arbitrary state.
ANY = State(**{name: z3.Function(name, *signature) for name, signature in SIGNATURES.items()})


def constant(value: Value) -> Function:
    return lambda *_: value


INITIAL = State(
    **{it.name: getattr(ANY, it.name) if it.metadata["initially"] is None else constant(it.metadata["initially"]) for it in fields(State)}
)


def put(function: Function, at: list[Value], value: Value) -> Function:
    """The function with a new value for all arguments that begin with `at`. A callable value gets the remaining arguments."""

    def changed(*arguments: Value) -> Value:
        matches = And(*[argument == wanted for argument, wanted in zip(arguments, at, strict=False)])
        return If(matches, value(*arguments[len(at) :]) if callable(value) else value, function(*arguments))

    return changed
