"""The actions of the protocol. Any action may happen whenever all of its guards hold, for any values of its parameters.

One `step` of raft-core is a short sequence of actions, and the driver's work adds more. Pre-vote, timers, transfers and witnesses only
decide when an action happens, so they do not appear. `src/conformance/actions.rs` has the same actions and guards in Rust.
"""

from dataclasses import dataclass, replace

import z3  # type: ignore[import-untyped]
from logic import (
    EMPTY,
    FALSE,
    TRUE,
    And,
    Formula,
    If,
    Implies,
    Log,
    Node,
    NodeSet,
    Not,
    Or,
    Read,
    Value,
    common,
    config,
    forall,
    index,
    is_change,
    larger,
    longer,
    m,
    majority,
    member,
    prefix,
    same_position,
    shorter_prefix,
    similar,
    term_of,
    x,
)
from state import ANY, State, put


@dataclass(frozen=True)
class Action:
    guards: dict[str, Formula]
    after: State


# The parameters of the actions. `node` is the one that acts.
node, candidate = z3.Consts("node candidate", Node)
entry, previous, own, base, spliced = z3.Consts("entry previous own base spliced", Log)
term, through = z3.Ints("term through")
quorum = z3.Const("quorum", NodeSet)
read = z3.Const("read", Read)

# The state before the action, and some abbreviations.
s = ANY
current_term, log, commit, durable = s.term(node), s.log(node), s.commit(node), s.durable(node)
is_follower = And(Not(s.is_candidate(node)), Not(s.is_leader(node)))


def as_follower(state: State) -> State:
    return replace(state, is_candidate=put(s.is_candidate, [node], FALSE), is_leader=put(s.is_leader, [node], FALSE))


def in_term(new: Value) -> State:
    return replace(as_follower(s), term=put(s.term, [node], new), verified=put(s.verified, [node], EMPTY))


def with_vote(state: State, of_term: Value, choice: Value) -> State:
    return replace(state, voted=put(s.voted, [node, of_term], TRUE), vote=put(s.vote, [node, of_term], choice))


def with_log(state: State, new: Value) -> State:
    """The log changes in memory. Entries that it loses are no longer durable, and new ones are not durable yet."""
    return replace(
        state,
        log=put(s.log, [node], new),
        durable=put(s.durable, [node], common(durable, new)),
        deleted=put(s.deleted, [node], lambda it: Or(s.deleted(node, it), And(prefix(it, log), Not(prefix(it, new))))),
    )


def with_commit(state: State, new: Value) -> State:
    return replace(state, commit=put(s.commit, [node], new), queued_commit=put(s.queued_commit, [node, new], TRUE))


def with_new_entries() -> State:
    return replace(
        s,
        log=put(s.log, [node], entry),
        latest_log=put(s.latest_log, [current_term], entry),
        created=lambda it: Or(s.created(it), And(shorter_prefix(log, it), prefix(it, entry))),
    )


def raise_term() -> Action:
    """A node enters a higher term. It may have seen that term in a message or a snapshot, or its driver may have asked for it."""
    return Action({"term_is_higher": term > current_term}, in_term(term))


def step_down() -> Action:
    """A candidate or a leader becomes a follower in the same term, for any reason."""
    return Action({}, as_follower(s))


def campaign() -> Action:
    """A node enters the next term, votes for itself and requests votes.

    Its log need not be durable, except for the entries that it has counted as a leader. A membership change may rest on those.
    """
    new = current_term + 1
    return Action(
        {"counted_entries_are_durable": forall([x], s.stands(x), s.author(x) == node, prefix(x, durable))},
        replace(
            with_vote(in_term(new), new, node),
            is_candidate=put(s.is_candidate, [node], TRUE),
            requested=put(s.requested, [node, new], TRUE),
            candidate_log=put(s.candidate_log, [node, new], log),
        ),
    )


def grant_vote() -> Action:
    """A node votes for a candidate. It does so even if it is a learner, or does not know the candidate."""
    theirs = s.candidate_log(candidate, current_term)
    return Action(
        {
            "vote_was_requested": s.requested(candidate, current_term),
            "has_not_voted": Not(s.voted(node, current_term)),
            "candidate_is_up_to_date": Or(
                term_of(theirs) > term_of(log), And(term_of(theirs) == term_of(log), index(theirs) >= index(log))
            ),
        },
        with_vote(s, current_term, candidate),
    )


def become_leader() -> Action:
    """A candidate has the votes of a majority of the latest configuration in its log."""
    return Action(
        {
            "is_candidate": s.is_candidate(node),
            "quorum_has_voted": forall([m], member(m, quorum), And(s.voted(m, current_term), s.vote(m, current_term) == node)),
            "quorum_is_majority": majority(quorum, config(log)),
        },
        replace(
            s,
            is_candidate=put(s.is_candidate, [node], FALSE),
            is_leader=put(s.is_leader, [node], TRUE),
            elections=lambda: s.elections() + 1,
            won=put(s.won, [current_term], TRUE),
            rank=put(s.rank, [current_term], s.elections()),
            winner=put(s.winner, [current_term], node),
            electors=put(s.electors, [current_term], quorum),
            first_log=put(s.first_log, [current_term], log),
            latest_log=put(s.latest_log, [current_term], log),
        ),
    )


def append_commands() -> Action:
    """A leader extends its log to `entry`, with commands or a no-op entry."""
    return Action(
        {
            "is_leader": s.is_leader(node),
            "extends_log": And(shorter_prefix(log, entry), config(entry) == config(log)),
            "has_current_term": forall([x], shorter_prefix(log, x), prefix(x, entry), term_of(x) == current_term),
        },
        with_new_entries(),
    )


def change_members() -> Action:
    """A leader appends the membership change `entry`, which adds, promotes, demotes or removes a member. It takes effect at once."""
    return Action(
        {
            "is_leader": s.is_leader(node),
            "extends_log": And(shorter_prefix(log, entry), is_change(entry), forall([x], shorter_prefix(x, entry), prefix(x, log))),
            "has_current_term": term_of(entry) == current_term,
            "changes_one_voter": similar(config(log), entry),
            "has_committed_in_term": term_of(commit) == current_term,
            "previous_change_is_committed": config(commit) == config(log),
        },
        replace(with_new_entries(), prerequisite=put(s.prerequisite, [entry], commit)),
    )


def send_entries() -> Action:
    """The driver sends AppendEntries of `term`, which reaches `entry` and has the commit index of `base`.

    The entries need not be durable, and the node may have stepped down since it queued the message. But the message waits until its commit
    index is applied. That also holds back a membership change that the leader has appended on the strength of that index.
    """
    is_own_change = And(prefix(x, entry), is_change(x), s.author(x) == node)
    return Action(
        {
            "has_won_term": And(s.won(term), s.winner(term) == node),
            "entries_are_from_term": And(prefix(entry, s.latest_log(term)), prefix(base, s.latest_log(term))),
            "has_written_entries": s.has_written(node, entry),
            "commit_is_applied": s.is_applied(base),
            "prerequisites_are_durable": forall([x], is_own_change, prefix(s.prerequisite(x), durable)),
        },
        replace(
            s,
            sent=put(s.sent, [term], lambda it: Or(s.sent(term, it), prefix(it, entry))),
            sent_commit=put(s.sent_commit, [term], larger(s.sent_commit(term), index(base))),
        ),
    )


def receive_entries() -> Action:
    """A follower accepts the entries after `previous` up to `entry`, and puts them after its entry `own`.

    The message has only the term and index of `previous`. If `own` were another entry, the result would be an arbitrary log, `spliced`.
    A follower that has all the entries keeps its log, because the message may be an old one.
    """
    new = If(prefix(entry, log), log, If(own == previous, entry, spliced))
    return Action(
        {
            "is_follower": is_follower,
            "entries_were_sent": And(s.sent(current_term, entry), prefix(previous, entry)),
            "previous_entry_matches": And(prefix(own, log), same_position(own, previous)),
            "keeps_committed_entries": prefix(commit, new),
        },
        replace(with_log(s, new), verified=put(s.verified, [node], longer(s.verified(node), entry))),
    )


def queue_ack() -> Action:
    """A follower decides to acknowledge the index `through`. It takes its committed entries for verified, without comparing them."""
    return Action(
        {
            "leader_has_sent": s.sent(current_term, EMPTY),
            "index_is_verified": through <= larger(index(s.verified(node)), index(commit)),
        },
        replace(s, queued_ack=put(s.queued_ack, [node, current_term], larger(s.queued_ack(node, current_term), through))),
    )


def send_ack() -> Action:
    """The driver sends an acknowledgement of `term`. The node may have voted in later terms since, and may have deleted the entries."""
    acknowledged = And(prefix(x, log), prefix(x, s.latest_log(term)), index(x) <= through)
    return Action(
        {
            "ack_is_queued": And(s.won(term), through <= s.queued_ack(node, term)),
            "entries_are_durable": forall([x], acknowledged, Or(prefix(x, durable), s.deleted(node, x))),
        },
        replace(s, acked=put(s.acked, [node, term], larger(s.acked(node, term), through))),
    )


def advance_commit() -> Action:
    """A leader counts a majority of its latest configuration for `entry`. It counts itself although its own write may not be durable."""
    return Action(
        {
            "is_leader": s.is_leader(node),
            "advances_in_log": And(prefix(entry, log), index(entry) > index(commit)),
            "has_current_term": term_of(entry) == current_term,
            "quorum_has_acked": forall([m], member(m, quorum), Or(m == node, s.acked(m, current_term) >= index(entry))),
            "quorum_is_majority": majority(quorum, config(log)),
        },
        replace(
            with_commit(s, entry),
            counted=put(s.counted, [entry], TRUE),
            holders=put(s.holders, [entry], quorum),
            counted_in=put(s.counted_in, [entry], log),
        ),
    )


def follow_commit() -> Action:
    """A follower advances its commit index to `entry`, on the word of its leader."""
    return Action(
        {
            "is_follower": is_follower,
            "advances": index(entry) > index(commit),
            "leader_has_committed": index(entry) <= s.sent_commit(current_term),
            "entry_is_verified": prefix(entry, s.verified(node)),
        },
        with_commit(s, entry),
    )


def learn_commit() -> Action:
    """A node hears the term and index of an applied `entry`, from its driver or in a snapshot, and commits its entry `own`."""
    return Action(
        {
            "entry_is_applied": s.applied(entry),
            "entry_matches": And(prefix(own, log), same_position(own, entry)),
            "advances": index(own) > index(commit),
            "leader_counts_own_entries": Implies(s.is_leader(node), term_of(own) < current_term),
        },
        with_commit(s, own),
    )


def install_snapshot() -> Action:
    """A follower replaces its log with a snapshot that ends with `entry`. The snapshot may come from any node, in any term."""
    return Action(
        {
            "is_follower": is_follower,
            "entry_is_applied": s.applied(entry),
            "term_is_reached": term_of(entry) <= current_term,
            "log_lacks_entry": Not(prefix(entry, log)),
        },
        replace(with_commit(with_log(s, entry), entry), snapshot=put(s.snapshot, [node], entry), verified=put(s.verified, [node], EMPTY)),
    )


def compact() -> Action:
    """A node replaces its entries up to `entry` with a snapshot."""
    return Action(
        {"entry_is_applied": And(s.is_applied(entry), prefix(entry, commit))},
        replace(s, snapshot=put(s.snapshot, [node], entry)),
    )


def sync() -> Action:
    """The log becomes durable up to `entry`."""
    return Action(
        {"advances_in_log": And(prefix(durable, entry), prefix(entry, log))},
        replace(s, durable=put(s.durable, [node], entry)),
    )


def apply() -> Action:
    """The driver executes a commit, and applies the entries up to `entry`."""
    return Action(
        {"commit_is_queued": s.queued_commit(node, entry), "entry_is_durable": prefix(entry, durable)},
        replace(
            s,
            queued_commit=put(s.queued_commit, [node], lambda it: And(s.queued_commit(node, it), index(it) > index(entry))),
            last_applied=put(s.last_applied, [node], longer(s.last_applied(node), entry)),
            applied=lambda it: Or(s.applied(it), And(it != EMPTY, prefix(it, entry))),
        ),
    )


def restart() -> Action:
    """A node crashes, and finds the log `entry` on its disk, compacted up to `base`. Any of its unsynced writes may be torn or missing."""
    return Action(
        {
            "keeps_durable_entries": prefix(durable, entry),
            "has_written_entries": s.has_written(node, entry),
            "snapshot_is_applied": And(s.is_applied(base), prefix(base, entry)),
        },
        replace(
            as_follower(s),
            log=put(s.log, [node], entry),
            durable=put(s.durable, [node], entry),
            snapshot=put(s.snapshot, [node], base),
            commit=put(s.commit, [node], base),
            last_applied=put(s.last_applied, [node], base),
            verified=put(s.verified, [node], EMPTY),
            deleted=put(s.deleted, [node], FALSE),
            queued_commit=put(s.queued_commit, [node], FALSE),
            queued_ack=put(s.queued_ack, [node], lambda of_term: s.acked(node, of_term)),
            lost=lambda it: Or(s.lost(it), And(s.stands(it), s.author(it) == node, Not(prefix(it, entry)))),
        ),
    )


def begin_read() -> Action:
    """A client starts a read, on any node."""
    return Action(
        {"read_is_new": Not(s.begun(read))},
        replace(
            s,
            begun=put(s.begun, [read], TRUE),
            elections_before=put(s.elections_before, [read], s.elections()),
            applied_before=put(s.applied_before, [read], s.applied),
        ),
    )


def answer_read() -> Action:
    """A node reports its term, in response to a request that was sent after the read began."""
    return Action(
        {"read_has_begun": s.begun(read)},
        replace(s, answered=put(s.answered, [read, node], lambda it: Or(s.answered(read, node, it), it >= current_term))),
    )


def confirm_read() -> Action:
    """A leader confirms a read, of its own or of another node, with the entries it has applied."""
    return Action(
        {
            "read_has_begun": s.begun(read),
            "is_leader": s.is_leader(node),
            "has_applied_in_term": term_of(s.last_applied(node)) == current_term,
            "quorum_has_answered": forall([m], member(m, quorum), Or(m == node, s.answered(read, m, current_term))),
            "quorum_is_majority": majority(quorum, config(log)),
        },
        replace(s, confirmed=put(s.confirmed, [read, s.last_applied(node)], TRUE)),
    )


def serve_read() -> Action:
    """Any node serves a read from its entries up to `entry`. A leader has confirmed it with `base`.

    The node knows only the index of `base`, and that leader may have been replaced since. `entry`
    may end a snapshot that the node has loaded, but has not made durable yet.
    """
    return Action(
        {
            "read_is_confirmed": s.confirmed(read, base),
            "reaches_read_index": index(base) <= index(entry),
            "entry_is_applied": And(s.is_applied(entry), prefix(entry, commit)),
        },
        replace(s, served=put(s.served, [read, entry], TRUE)),
    )


ACTIONS: dict[str, Action] = {
    action.__name__: action()
    for action in [
        raise_term,
        step_down,
        campaign,
        grant_vote,
        become_leader,
        append_commands,
        change_members,
        send_entries,
        receive_entries,
        queue_ack,
        send_ack,
        advance_commit,
        follow_commit,
        learn_commit,
        install_snapshot,
        compact,
        sync,
        apply,
        restart,
        begin_read,
        answer_read,
        confirm_read,
        serve_read,
    ]
}
