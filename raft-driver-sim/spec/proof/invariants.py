"""The safety properties, and the invariants from which they follow. All of them hold in every reachable state."""

from collections.abc import Callable

from logic import (
    EMPTY,
    And,
    Exists,
    Formula,
    Implies,
    Not,
    Or,
    Value,
    comparable,
    config,
    forall,
    index,
    is_change,
    m,
    majority,
    member,
    n,
    prefix,
    r,
    same_position,
    shorter_prefix,
    similar,
    t,
    term_of,
    u,
    x,
    y,
)
from state import State

Predicate = Callable[[State], Formula]

# The properties follow from the invariants in a single state. The invariants hold initially, and every action preserves them.
PROPERTIES: dict[str, Predicate] = {}
INVARIANTS: dict[str, Predicate] = {}


def safety_property(predicate: Predicate) -> Predicate:
    PROPERTIES[predicate.__name__] = predicate
    return predicate


def invariant(predicate: Predicate) -> Predicate:
    INVARIANTS[predicate.__name__] = predicate
    return predicate


@safety_property
def election_safety(s: State) -> Formula:
    """A leader is the only winner of its term, and by the lemma `term_has_no_winner` no term is won twice."""
    return forall([n], s.is_leader(n), And(s.won(s.term(n)), s.winner(s.term(n)) == n))


@safety_property
def log_matching(s: State) -> Formula:
    """If two logs have an entry with the same term and index, they are identical up to that entry."""
    return forall([n, m, x, y], prefix(x, s.log(n)), prefix(y, s.log(m)), same_position(x, y), x == y)


@safety_property
def leader_completeness(s: State) -> Formula:
    """A leader has every entry that was committed in an earlier term."""
    return forall([n, x], s.is_leader(n), s.committed(x), term_of(x) < s.term(n), prefix(x, s.log(n)))


@safety_property
def state_machine_safety(s: State) -> Formula:
    """No two different entries are ever applied at one index."""
    return forall([x, y], s.applied(x), s.applied(y), comparable(x, y))


@safety_property
def durability(s: State) -> Formula:
    """An applied entry is durable on a majority of the configuration in which it was committed."""
    is_durable = forall([n], member(n, s.holders(y)), prefix(x, s.durable(n)))
    has_majority = majority(s.holders(y), config(s.counted_in(y)))
    return forall([x], s.applied(x), Exists([y], And(s.committed(y), prefix(x, y), has_majority, is_durable)))


@safety_property
@invariant
def linearizable_reads(s: State) -> Formula:
    """A read sees only applied entries, and every entry that any node had applied when it began."""
    return forall([r, y], s.served(r, y), And(s.begun(r), s.applied(y), forall([x], s.applied_before(r, x), prefix(x, y))))


def skips(s: State, term: Value, entry: Value) -> Formula:
    """The term is later than the entry, and its leader was elected without the entry."""
    return And(s.won(term), term_of(entry) < term, Not(prefix(entry, s.first_log(term))))


def is_skipped(s: State, entry: Value) -> Formula:
    return Exists([u], skips(s, u, entry))


def covers(s: State, through: Value, entry: Value) -> Formula:
    """The leader of the entry's term would count an acknowledgement of `through` for the entry, now or after it has appended it."""
    return And(s.won(term_of(entry)), index(entry) <= through, entry != EMPTY, comparable(entry, s.latest_log(term_of(entry))))


def is_own_commit(s: State, node: Value, entry: Value) -> Formula:
    return And(s.stands(entry), s.author(entry) == node)


def has_source(s: State, entry: Value, source: Value) -> Formula:
    """`source` is a committed entry at or after `entry`, which its leader has applied unless it has stepped down."""
    leader = s.author(source)
    leads = And(s.is_leader(leader), s.term(leader) == term_of(source))
    return And(s.committed(source), prefix(entry, source), Implies(leads, prefix(source, s.last_applied(leader))))


# Logs.


@invariant
def terms_grow_along_logs(s: State) -> Formula:
    """The entries before a created entry were created too, in the same term or an earlier one."""
    return forall([x, y], s.created(y), prefix(x, y), And(s.exists(x), term_of(x) <= term_of(y)))


@invariant
def entries_come_from_leaders(s: State) -> Formula:
    """Every entry was appended by the winner of its term."""
    own = term_of(x)
    return forall([x], s.created(x), And(s.won(own), shorter_prefix(s.first_log(own), x), prefix(x, s.latest_log(own))))


@invariant
def leaders_only_append(s: State) -> Formula:
    """A leader's latest log is its first log, followed by entries of its term."""
    first, latest = s.first_log(t), s.latest_log(t)
    return forall([t], s.won(t), And(s.exists(latest), prefix(first, latest), Or(latest == first, term_of(latest) == t)))


@invariant
def logs_are_created(s: State) -> Formula:
    """A node's log consists of created entries up to its term, and begins with its durable log."""
    return forall([n], And(s.term(n) >= 0, s.exists(s.log(n)), term_of(s.log(n)) <= s.term(n), prefix(s.durable(n), s.log(n))))


@invariant
def deleted_entries_are_skipped(s: State) -> Formula:
    """A node deletes only entries that some later leader does not have."""
    return forall([n, x], s.deleted(n, x), And(s.created(x), term_of(x) <= s.term(n), is_skipped(s, x)))


@invariant
def deleted_entries_were_written(s: State) -> Formula:
    """A node has had the entries before each entry that it has deleted."""
    return forall([n, x, y], s.deleted(n, y), prefix(x, y), s.has_written(n, x))


@invariant
def sent_entries_are_the_leaders(s: State) -> Formula:
    """AppendEntries carries a part of the leader's log."""
    return forall([t, x], s.sent(t, x), And(s.won(t), prefix(x, s.latest_log(t))))


@invariant
def verified_entries_are_the_leaders(s: State) -> Formula:
    """A follower's verified entries are in its log and in that of its leader."""
    own = s.verified(n)
    return forall([n], own != EMPTY, And(prefix(own, s.log(n)), s.won(s.term(n)), prefix(own, s.latest_log(s.term(n)))))


# Elections.


@invariant
def requests_are_past(s: State) -> Formula:
    """A candidate has reached its term, and its log is from earlier terms."""
    own = s.candidate_log(n, t)
    return forall([n, t], s.requested(n, t), And(t > 0, t <= s.term(n), s.exists(own), term_of(own) < t))


@invariant
def votes_are_requested(s: State) -> Formula:
    """A node votes only for a candidate, and only in a term that it has reached."""
    return forall([n, t], s.voted(n, t), And(t <= s.term(n), s.requested(s.vote(n, t), t)))


@invariant
def candidates_keep_their_log(s: State) -> Formula:
    """A candidate has the log with which it requested votes, and has not won yet."""
    own = s.term(n)
    has_won = And(s.won(own), s.winner(own) == n)
    return forall([n], s.is_candidate(n), And(s.requested(n, own), s.candidate_log(n, own) == s.log(n), Not(has_won)))


@invariant
def leaders_have_won(s: State) -> Formula:
    """A leader has won its term, and has the latest log of that term."""
    own = s.term(n)
    return forall([n], s.is_leader(n), And(s.won(own), s.winner(own) == n, s.latest_log(own) == s.log(n)))


@invariant
def winners_had_a_majority(s: State) -> Formula:
    """A winner was a candidate, whose electors are a majority of the latest configuration in its log."""
    winner, first = s.winner(t), s.first_log(t)
    return forall([t], s.won(t), And(s.requested(winner, t), s.candidate_log(winner, t) == first, majority(s.electors(t), config(first))))


@invariant
def electors_have_voted(s: State) -> Formula:
    """Every elector has voted for the winner."""
    return forall([t, n], s.won(t), member(n, s.electors(t)), And(s.voted(n, t), s.vote(n, t) == s.winner(t)))


@invariant
def elections_are_ordered(s: State) -> Formula:
    """A leader was elected after the author of its last entry."""
    first = s.first_log(t)
    is_later = Or(first == EMPTY, s.rank(term_of(first)) < s.rank(t))
    return And(s.elections() >= 0, forall([t], s.won(t), And(s.rank(t) >= 0, s.rank(t) < s.elections(), is_later)))


# Acknowledgements. An entry that some leader has skipped will never be counted, so its acknowledgements need not be true.


@invariant
def acks_are_queued_first(s: State) -> Formula:
    """A node acknowledges only what it has queued, to the leader of a term that it has reached."""
    queued = s.queued_ack(n, t)
    return forall([n, t], And(s.acked(n, t) >= 0, s.acked(n, t) <= queued, Implies(queued > 0, And(s.won(t), t <= s.term(n)))))


@invariant
def queued_acks_are_in_the_log(s: State) -> Formula:
    """A node has the entries that it is about to acknowledge, unless they are skipped."""
    return forall([n, x], covers(s, s.queued_ack(n, term_of(x)), x), Or(prefix(x, s.log(n)), is_skipped(s, x)))


@invariant
def acks_are_durable(s: State) -> Formula:
    """The entries that a node has acknowledged are durable, unless they are skipped."""
    return forall([n, x], covers(s, s.acked(n, term_of(x)), x), Or(prefix(x, s.durable(n)), is_skipped(s, x)))


@invariant
def votes_respect_acks(s: State) -> Formula:
    """A candidate has the entries that its voters acknowledged in earlier terms, unless they are skipped."""
    has_entry = prefix(x, s.candidate_log(s.vote(n, t), t))
    return forall([n, t, x], s.voted(n, t), term_of(x) < t, covers(s, s.queued_ack(n, term_of(x)), x), Or(has_entry, is_skipped(s, x)))


@invariant
def winners_respect_acks(s: State) -> Formula:
    """The first leader to skip an entry has no elector that acknowledges it."""
    acknowledges = And(member(n, s.electors(t)), covers(s, s.queued_ack(n, term_of(x)), x))
    return forall([t, n, x], skips(s, t, x), acknowledges, Exists([u], And(skips(s, u, x), s.rank(u) < s.rank(t))))


# Commits.


@invariant
def counts_had_a_majority(s: State) -> Formula:
    """A leader counts a majority of its latest configuration, whose prerequisite it had counted before."""
    log = s.counted_in(x)
    is_later = Or(config(log) == EMPTY, shorter_prefix(s.prerequisite(config(log)), x))
    return forall([x], s.counted(x), And(s.created(x), s.created(log), prefix(x, log), majority(s.holders(x), config(log)), is_later))


@invariant
def authors_keep_counted_entries(s: State) -> Formula:
    """A leader keeps each entry that it has counted, unless it loses the entry in a crash."""
    return forall([x], s.stands(x), prefix(x, s.log(s.author(x))))


@invariant
def losses_are_past(s: State) -> Formula:
    """A lost entry was counted, and its author has left the entry's term or stepped down."""
    author = s.author(x)
    leads = And(s.is_leader(author), s.term(author) == term_of(x))
    return forall([x], s.lost(x), And(s.counted(x), Not(leads)))


@invariant
def holders_keep_counted_entries(s: State) -> Formula:
    """A counted entry stays durable on the followers that were counted, unless its leader loses it."""
    keeps = And(term_of(x) <= s.term(n), prefix(x, s.durable(n)))
    return forall([x, n], s.stands(x), member(n, s.holders(x)), n != s.author(x), keeps)


@invariant
def holders_vote_for_counted_entries(s: State) -> Formula:
    """The nodes that were counted for an entry vote only for candidates that have it."""
    has_entry = prefix(x, s.candidate_log(s.vote(n, t), t))
    return forall([x, n, t], s.stands(x), member(n, s.holders(x)), s.voted(n, t), term_of(x) < t, has_entry)


@invariant
def winners_have_counted_entries(s: State) -> Formula:
    """No leader skips a counted entry, unless its author has lost it."""
    return forall([x, t], s.stands(x), s.won(t), term_of(x) < t, prefix(x, s.first_log(t)))


@invariant
def leaders_know_their_commits(s: State) -> Formula:
    """A leader's commit index is the last entry that it has counted, or an entry of an earlier term."""
    commit = s.commit(n)
    return And(
        forall([n, x], s.is_leader(n), s.counted(x), term_of(x) == s.term(n), prefix(x, commit)),
        forall([n], s.is_leader(n), term_of(commit) == s.term(n), s.counted(commit)),
    )


@invariant
def commit_indexes_are_justified(s: State) -> Formula:
    """A node has its snapshot and its committed entries, and either some node has applied them or it has counted them itself."""
    commit = s.commit(n)
    is_justified = Or(s.is_applied(commit), is_own_commit(s, n, commit))
    has_snapshot = And(prefix(s.snapshot(n), commit), s.is_applied(s.snapshot(n)))
    return forall([n], And(prefix(commit, s.log(n)), is_justified, has_snapshot, s.is_applied(s.last_applied(n))))


@invariant
def queued_commits_are_justified(s: State) -> Formula:
    """The same holds for the commits that wait for the disk."""
    return forall([n, x], s.queued_commit(n, x), Or(s.applied(x), is_own_commit(s, n, x)))


@invariant
def sent_commits_are_applied(s: State) -> Formula:
    """The commit index in a message is that of an applied entry in the leader's log."""
    through = s.sent_commit(t)
    return And(
        forall([t], through > 0, And(s.won(t), through <= index(s.latest_log(t)))),
        forall([t, x], s.won(t), prefix(x, s.latest_log(t)), index(x) <= through, s.is_applied(x)),
    )


@invariant
def applied_entries_are_committed(s: State) -> Formula:
    """An entry is applied only after a leader has applied a commit that includes it."""
    return forall([x], s.applied(x), And(x != EMPTY, Exists([y], has_source(s, x, y))))


@invariant
def entries_are_applied_in_order(s: State) -> Formula:
    """The entries before an applied entry are applied."""
    return forall([x, y], s.applied(y), prefix(x, y), s.is_applied(x))


# Membership changes.


@invariant
def changes_follow_a_commit(s: State) -> Formula:
    """A change follows a counted entry of its own term, and changes at most one voter of the configuration at that entry."""
    needed = s.prerequisite(x)
    follows = And(s.counted(needed), shorter_prefix(needed, x), term_of(needed) == term_of(x), similar(config(needed), x))
    return forall([x], s.created(x), is_change(x), follows)


@invariant
def changes_come_one_at_a_time(s: State) -> Formula:
    """There is no other change between a change and its prerequisite."""
    return forall([x, y], s.created(x), is_change(x), shorter_prefix(y, x), prefix(config(y), s.prerequisite(x)))


@invariant
def sent_changes_are_safe(s: State) -> Formula:
    """The prerequisite of a change is committed before the change is sent."""
    return forall([t, x, y], s.sent(t, y), prefix(x, y), is_change(x), s.committed(s.prerequisite(x)))


@invariant
def written_changes_are_safe(s: State) -> Formula:
    """Until its prerequisite is committed, only its author has a change."""
    needed = s.prerequisite(x)
    is_safe = Or(s.committed(needed), is_own_commit(s, n, needed))
    return And(forall([n, x], prefix(x, s.log(n)), is_change(x), is_safe), forall([n, x], s.deleted(n, x), is_change(x), is_safe))


@invariant
def candidates_changes_are_safe(s: State) -> Formula:
    """The prerequisite of a candidate's configuration is committed."""
    change = config(s.candidate_log(n, t))
    return forall([n, t], s.requested(n, t), change != EMPTY, s.committed(s.prerequisite(change)))


@invariant
def counted_changes_are_safe(s: State) -> Formula:
    """The prerequisite of the configuration in which an entry was counted is not lost before that entry is."""
    change = config(s.counted_in(x))
    needed = s.prerequisite(change)
    return forall([x], s.stands(x), change != EMPTY, Or(s.committed(needed), is_own_commit(s, s.author(x), needed)))


# Reads.


@invariant
def reads_follow_commits(s: State) -> Formula:
    """The entries that a read must see were committed by leaders that were elected before it began."""
    is_earlier = s.rank(term_of(y)) < s.elections_before(r)
    return forall([r, x], s.applied_before(r, x), Exists([y], And(has_source(s, x, y), is_earlier)))


@invariant
def confirmations_are_current(s: State) -> Formula:
    """A leader confirms a read with applied entries, which include all that the read must see."""
    is_current = forall([x], s.applied_before(r, x), prefix(x, y))
    return forall([r, y], s.confirmed(r, y), And(s.begun(r), s.applied(y), is_current))


@invariant
def reads_are_past(s: State) -> Formula:
    """A read began after the elections that it counts."""
    return forall([r], s.begun(r), s.elections_before(r) <= s.elections())


@invariant
def answers_follow_elections(s: State) -> Formula:
    """An answer to a read has at least the term of each leader that the node had elected before the read began."""
    is_no_lower = forall([u], s.won(u), s.rank(u) < s.elections_before(r), member(n, s.electors(u)), u <= t)
    return forall([r, n, t], s.answered(r, n, t), And(s.begun(r), is_no_lower))
