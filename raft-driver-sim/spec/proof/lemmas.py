"""The steps of the argument that the solver does not find by itself. Each lemma is proved, and later obligations may then use it."""

from dataclasses import dataclass, field

import z3  # type: ignore[import-untyped]
from actions import (
    candidate,
    commit,
    current_term,
    entry,
    log,
    node,
    own,
    previous,
    quorum,
    read,
    s,
)
from invariants import covers, has_source, is_skipped, skips
from logic import (
    EMPTY,
    And,
    Exists,
    Formula,
    Function,
    Implies,
    Log,
    Not,
    Or,
    Value,
    comparable,
    config,
    forall,
    index,
    is_change,
    member,
    n,
    overlapping,
    prefix,
    same_position,
    term_of,
    y,
)


@dataclass(frozen=True)
class Lemma:
    """For all values of the variables, the premises imply the conclusion.

    The proof assumes the premises, and shows the steps in order. It may assume that the conclusion is false, so each step describes a
    counterexample. With a `measure`, which is a natural number, that counterexample is a smallest one: this is the rule of induction.
    """

    variables: list[Value]
    premises: list[Formula]
    conclusion: Formula
    steps: list[Formula] = field(default_factory=list)
    measure: Function | None = None

    def statement(self) -> Formula:
        if self.variables:
            return forall(self.variables, *self.premises, self.conclusion)
        return Implies(And(*self.premises), self.conclusion)


first, second = z3.Consts("first second", Log)
later = z3.Int("later")
theirs = s.candidate_log(candidate, current_term)


def has_prerequisite(holder: Value, other: Value) -> Formula:
    """The log `holder` has the prerequisite of the latest configuration in `other`."""
    return Or(config(other) == EMPTY, prefix(s.prerequisite(config(other)), holder))


def share_a_node(one_log: Value, one_set: Value, other_log: Value, other_set: Value) -> list[Formula]:
    """The central argument: each log has the other's prerequisite, so their configurations overlap, and so do their majorities."""
    return [
        And(s.exists(one_log), s.exists(other_log)),
        has_prerequisite(one_log, other_log),
        has_prerequisite(other_log, one_log),
        overlapping(config(one_log), config(other_log)),
        Exists([n], And(member(n, one_set), member(n, other_set))),
    ]


# These hold in every state that satisfies the invariants.
GENERAL: dict[str, Lemma] = {
    "position_names_one_entry": Lemma([first, second], [s.exists(first), s.exists(second), same_position(first, second)], first == second),
    "standing_entries_are_comparable": Lemma([first, second], [s.stands(first), s.stands(second)], comparable(first, second)),
    "applied_entries_are_comparable": Lemma([first, second], [s.applied(first), s.applied(second)], comparable(first, second)),
    "applied_changes_are_safe": Lemma(
        [first],
        [s.applied(first), is_change(first)],
        s.committed(s.prerequisite(first)),
        steps=[s.created(first), Exists([n], And(prefix(first, s.durable(n)), prefix(first, s.log(n))))],
    ),
    "conflicting_entries_are_skipped": Lemma(
        [first, second], [s.created(first), s.stands(second), Not(comparable(first, second))], skips(s, term_of(second), first)
    ),
}

GENERAL["configurations_overlap"] = Lemma(
    [first, second],
    [s.exists(first), s.exists(second), has_prerequisite(first, second), has_prerequisite(second, first)],
    overlapping(config(first), config(second)),
    steps=[
        And(s.exists(config(first)), s.exists(config(second))),
        Or(config(first) == EMPTY, prefix(config(s.prerequisite(config(first))), config(second))),
        Or(config(second) == EMPTY, prefix(config(s.prerequisite(config(second))), config(first))),
        Not(prefix(config(first), config(second))),
        Not(prefix(config(second), config(first))),
        term_of(config(first)) == term_of(config(second)),
    ],
)

# These hold whenever the guards of the action do.
OF_ACTION: dict[str, dict[str, Lemma]] = {
    "become_leader": {
        "candidate_has_counted_entries": Lemma(
            [first],
            [s.stands(first), term_of(first) < current_term],
            prefix(first, log),
            steps=[
                term_of(log) <= term_of(first),
                Or(config(log) == EMPTY, And(s.stands(s.prerequisite(config(log))), prefix(s.prerequisite(config(log)), log))),
                Or(config(log) == EMPTY, prefix(s.prerequisite(config(log)), first)),
                *share_a_node(log, quorum, s.counted_in(first), s.holders(first)),
            ],
            measure=index,
        ),
        "term_has_no_winner": Lemma(
            [], [], Not(s.won(current_term)), steps=share_a_node(log, quorum, s.first_log(current_term), s.electors(current_term))
        ),
        "term_has_no_acks": Lemma([n], [], And(s.acked(n, current_term) == 0, s.queued_ack(n, current_term) == 0)),
        "acked_entries_have_other_terms": Lemma(
            [n, first], [first != EMPTY, index(first) <= s.acked(n, term_of(first))], term_of(first) != current_term
        ),
    },
    "advance_commit": {
        "no_leader_has_skipped_entry": Lemma(
            [later],
            [s.won(later), current_term < later],
            prefix(entry, s.first_log(later)),
            steps=[term_of(s.first_log(later)) <= current_term, *share_a_node(log, quorum, s.first_log(later), s.electors(later))],
            measure=s.rank,
        ),
    },
    "confirm_read": {
        "no_later_leader_before_read": Lemma(
            [later],
            [s.won(later), s.rank(later) < s.elections_before(read)],
            later <= current_term,
            steps=[term_of(s.first_log(later)) <= current_term, *share_a_node(log, quorum, s.first_log(later), s.electors(later))],
            measure=s.rank,
        ),
        "leader_has_applied_earlier_terms": Lemma(
            [first],
            [s.stands(first), term_of(first) < current_term],
            prefix(first, s.last_applied(node)),
            steps=[prefix(first, s.first_log(current_term)), s.applied(s.last_applied(node)), s.created(s.last_applied(node))],
        ),
        "leader_has_applied_earlier_entries": Lemma(
            [first],
            [s.applied_before(read, first)],
            prefix(first, s.last_applied(node)),
            steps=[Exists([y], And(has_source(s, first, y), s.won(term_of(y)), s.rank(term_of(y)) < s.elections_before(read)))],
        ),
    },
    "receive_entries": {
        "previous_entry_is_the_same": Lemma([], [], own == previous),
        "removed_entries_are_skipped": Lemma([first], [prefix(first, log), Not(comparable(first, entry))], skips(s, current_term, first)),
    },
    "install_snapshot": {
        "removed_entries_are_skipped": Lemma(
            [first],
            [prefix(first, log), Not(prefix(first, entry))],
            is_skipped(s, first),
            steps=[s.created(first), Exists([y], And(s.stands(y), prefix(entry, y), Not(comparable(first, y))))],
        ),
        "standing_entries_are_kept": Lemma([first], [s.stands(first), prefix(first, log)], prefix(first, entry)),
    },
    "change_members": {"entry_is_new": Lemma([], [], Not(s.exists(entry)))},
    "send_entries": {
        "prerequisites_are_committed": Lemma(
            [first],
            [prefix(first, entry), is_change(first)],
            s.committed(s.prerequisite(first)),
            steps=[s.has_written(node, first), s.created(first), s.author(first) == node],
        ),
    },
    "grant_vote": {
        "candidate_has_entries_or_skips_them": Lemma(
            [first],
            [prefix(first, log)],
            Or(prefix(first, theirs), skips(s, term_of(theirs), first)),
            steps=[s.created(first), term_of(first) <= term_of(log), s.created(theirs)],
        ),
    },
    "learn_commit": {"own_entry_is_the_same": Lemma([], [], own == entry)},
    "restart": {"entries_were_written": Lemma([first], [prefix(first, entry)], s.has_written(node, first))},
    "queue_ack": {
        "conflicting_commit_is_later": Lemma(
            [first, second],
            [covers(s, index(commit), first), term_of(first) == current_term, s.stands(second), prefix(commit, second)],
            Or(prefix(first, log), skips(s, term_of(second), first)),
            steps=[Not(comparable(first, commit)), Not(prefix(second, s.latest_log(current_term))), term_of(second) > current_term],
        ),
        "committed_entries_match_or_are_skipped": Lemma(
            [first],
            [covers(s, index(commit), first), term_of(first) == current_term],
            Or(prefix(first, log), is_skipped(s, first)),
            steps=[Exists([y], And(s.stands(y), prefix(commit, y)))],
        ),
        "verified_entries_match": Lemma(
            [first],
            [covers(s, index(s.verified(node)), first), term_of(first) == current_term],
            prefix(first, log),
            steps=[s.verified(node) != EMPTY, comparable(first, s.verified(node))],
        ),
    },
    "apply": {"entry_follows_applied_ones": Lemma([], [], comparable(entry, s.last_applied(node)))},
}
