//! The times that the rules of a member share, each with its reason.
//!
//! A name that ends in `TIMEOUTS` counts election timeouts, so it scales with the network for which
//! the operator has chosen them. Times for disks and for operators are absolute. No guarantee of
//! Raft or of the lease depends on any of them. Before you add one, look for an existing time with
//! the same reason.

use std::time::Duration;

// Hearing from peers.

/// Something that should happen in each election timeout has stopped after this many, which allows
/// for two lost messages: a report, a request, a response, the leader's heartbeats or the progress
/// of a snapshot.
pub(crate) const SILENCE_TIMEOUTS: u32 = 3;
/// A leader steps down if a majority takes this long to respond to a heartbeat. So a voter that
/// does cannot stand in for another one.
pub(crate) const QUORUM_TIMEOUTS: u32 = 2;
/// For how long a leader keeps working for a follower that does not respond to its heartbeats.
pub(crate) const IN_TOUCH_TIMEOUTS: u32 = 4;
/// A candidate starts over after one to two election timeouts, so most of its attempts fail if a
/// round trip takes this many percent of one.
pub(crate) const ELECTION_ROUND_TRIP_PERCENT: u32 = 150;
/// A member that has needed this long to replace the file `disk` could not store a vote either. Two
/// very slow syncs take less.
pub(crate) const REPLACE_FILE_TIMEOUTS: u32 = 10;
/// The time between periodic handshakes, in election timeouts. They carry the conditions of a
/// member to its peers. After a change of identity, the fast rate lasts equally long.
pub const HANDSHAKE_TIMEOUTS: u32 = 4;
/// For how long a handshake shows that its sender is running. That allows for two lost ones.
pub(crate) const RECENT_HANDSHAKE_TIMEOUTS: u32 = 12;
/// For how long a member remembers what is not in its log: a node of another cluster, or an
/// address. Such a node is heard only when it calls.
pub(crate) const STRANGER_TIMEOUTS: u32 = 20;
/// How long an unused connection of a read replica stays open, unless it leads to the leader. Any
/// request on it has been repeated by then. A connection that has carried a snapshot stays open.
pub(crate) const UNUSED_LINK_TIMEOUTS: u32 = 8;
/// How long empty nodes listen for one with data before they bootstrap, and a rehearsal for its
/// former cluster. A transport calls a peer after at most six election timeouts.
pub(crate) const LISTEN_TIMEOUTS: u32 = 8;
/// How long a restarted voter waits for handshakes before it votes. The core refuses votes during
/// the first one anyway.
pub(crate) const RESTART_WAIT_TIMEOUTS: u32 = 2;
/// How long a disk must be silent before the leader removes it. That outlasts an election.
pub(crate) const EVICTION_TIMEOUTS: u32 = 10;
/// For how long a restarted process may use an address that is not its own yet. This outlasts the
/// usual DNS caches.
pub(crate) const DETOUR_TIME: Duration = Duration::from_secs(120);

// Reports to the operator.

/// A condition is reported, or no longer reported, only after this time. It covers an election, and
/// three handshakes, of which a paused process may deliver one late.
pub(crate) const LASTING_TIMEOUTS: u32 = 8;
/// With a short election timeout, a pause of the commits is still not reported before this time.
pub(crate) const MIN_STALL_TIME: Duration = Duration::from_secs(4);
/// The unit in which a state's age is judged: this many heartbeat intervals, and at least the
/// following time.
pub(crate) const LAG_PERIOD_HEARTBEATS: u32 = 5;
pub(crate) const MIN_LAG_PERIOD: Duration = Duration::from_millis(500);
/// A larger difference between wall clocks is reported. This is the resolution of `EXPIREAT`.
pub(crate) const MAX_SKEW: Duration = Duration::from_secs(1);
/// The report ends below this one, so that a clock near the limit does not fill the log.
pub(crate) const MAX_RECOVERED_SKEW: Duration = Duration::from_millis(500);

// Disks.

/// How often work is done that no client waits for: measuring the free space, recording positions
/// and counters, saving a state machine, and deleting files. It has no timers, so a member never
/// waits longer than this for its next turn.
pub(crate) const HOUSEKEEPING: Duration = Duration::from_secs(1);
/// How long the commits of a database stay unsynced at most. The log has their entries, so this
/// only limits the replay after a crash, and what is lost together with all data directories.
pub(crate) const DATABASE_SYNC_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a write has failed. If attempts are costly or keep failing, it grows to the
/// following limit, so that writes still resume soon after space is freed.
pub(crate) const DISK_RETRY: Duration = Duration::from_secs(1);
pub(crate) const MAX_DISK_RETRY: Duration = Duration::from_secs(5);
/// The least pause before an attempt that is unlikely to help on a full disk: another snapshot, a
/// look into `aside/`, or a refusal that makes the leader resend entries.
pub(crate) const SPECULATIVE_PAUSE: Duration = Duration::from_secs(3);
/// Optional work pauses this many times as long as it has taken, so that it uses a tenth of the
/// disk's time.
pub(crate) const COST_FACTOR: u32 = 10;
/// A probe briefly takes all free space, so it is this rare if it can only end a warning.
pub(crate) const QUOTA_WARNING_PAUSE: Duration = Duration::from_secs(30);
/// How often a full member says so, and for how long that counts. Clients refuse writes for a
/// second after each notice.
pub(crate) const FULL_REPORT_INTERVAL: Duration = Duration::from_millis(250);
pub(crate) const FULL_REPORT_LIFETIME: Duration = Duration::from_secs(2);
/// For how long a follower that keeps up counts as short of space after it has said so.
pub(crate) const TIGHT_TIMEOUTS: u32 = 10;
/// When a request that does not fit may move the leadership again, and the least time for that. It
/// must outlast the pause before that request's retry, which also depends on its size.
pub(crate) const LARGE_REQUEST_TIMEOUTS: u32 = 1_000;
pub(crate) const MIN_LARGE_REQUEST_PAUSE: Duration = Duration::from_secs(500);

// Slow and hung work.

/// A sync, an export or a snapshot transfer hangs if it has not advanced for this long, and no
/// faster member shows it sooner.
pub(crate) const HANG_TIMEOUTS: u32 = 20;
/// The shortest time after which a sync counts as hung, so that a hiccup causes no election.
pub(crate) const MIN_SYNC_HANG_TIMEOUTS: u32 = 2;
/// How much longer than its followers a leader may take, because their time may be that of a slow
/// link, or of a pause that has ended.
pub(crate) const MAX_EXTRA_SYNC_TIMEOUTS: u32 = 12;
/// A member's own syncs count up to this time, so that earlier hangs do not excuse the next one for
/// long.
pub(crate) const MAX_OWN_SYNC_TIMEOUTS: u32 = 3;
/// For how long the duration of a sync says something about its disk.
pub(crate) const SAMPLE_TIMEOUTS: u32 = 60;
/// A database may need this long before it writes the first byte of an export, whatever the
/// election timeout is.
pub(crate) const MIN_EXPORT_HANG: Duration = Duration::from_secs(15);

// Elections and transfers of leadership.

/// The limit of a candidate's backoff. A split vote takes this much longer to resolve at worst.
pub(crate) const MAX_ELECTION_BACKOFF_TIMEOUTS: u32 = 16;
/// A single write of the vote counts up to this time. It may have been a hang, which says nothing
/// about the voters' disks.
pub(crate) const MAX_VOTE_TIMEOUTS: u32 = 8;
/// In this time a transfer has succeeded or failed. A leader that cannot do its work then tries
/// again, and a follower with little space offers to take over.
pub(crate) const TAKEOVER_TIMEOUTS: u32 = 3;
/// A preferred successor must have responded within this many heartbeat intervals. That allows for
/// two lost messages.
pub(crate) const PROMPT_HEARTBEATS: u32 = 3;
/// For how long the leader's disk or state machine must be slow. Anything less is a hiccup.
pub(crate) const MIN_SLOW_TIME: Duration = Duration::from_secs(3);
/// A member that shows no slowness for this long is not slow. It is also the first pause between
/// two transfers that are only meant to improve matters.
pub(crate) const HEALTHY_TIME: Duration = Duration::from_secs(10);
/// The longest pause between two transfers, and the time for which the healing of a node id delays
/// the next one.
pub(crate) const LONGEST_BACKOFF: Duration = Duration::from_hours(1);
/// How long a preferred voter must respond without a gap before it gets the leadership.
pub(crate) const PREFERRED_TIMEOUTS: u32 = 10;
/// How long it must then lead for the transfer to count as a success. That outlasts the slow start
/// of a program that never becomes healthy.
pub(crate) const PROBATION_TIME: Duration = Duration::from_secs(300);
/// A disk or a link is slow only if it also takes this much longer than another one. Clients would
/// hardly notice less.
pub(crate) const SLOW_SYNC_MARGIN: Duration = Duration::from_millis(50);
pub(crate) const SLOW_LINK_MARGIN: Duration = Duration::from_millis(100);
/// How long a transfer waits until the entries that have piled up in front of a slow link have
/// reached the successor.
pub(crate) const SLOW_LINK_BACKLOG_TIMEOUTS: u32 = 20;
/// The *period* between two surveys of the links, and the least time for that. Probes must not
/// burden a slow link.
pub(crate) const SURVEY_TIMEOUTS: u32 = 2;
pub(crate) const MIN_SURVEY_PERIOD: Duration = Duration::from_secs(1);
/// For how many periods a round trip, a report of it or a gap in the lease counts. That allows for
/// two lost probes.
pub(crate) const QUORUM_RTT_PERIODS: u32 = 3;
/// For how many periods a voter must have been closer to a majority. The leader's own quorum RTT is
/// already a minimum over three.
pub(crate) const CLOSER_PERIODS: u32 = 2;
/// How long a member that stops waits for its commands. It leaves time to replace a leader that
/// fails meanwhile.
pub(crate) const DRAIN_TIMEOUTS: u32 = 10;
/// How far apart the signals may arrive when a tool stops all nodes together.
pub(crate) const SIGNAL_SPREAD: Duration = Duration::from_millis(500);

// Snapshots.

/// How long a snapshot stays for a follower that is silent. After a brief outage, it can then
/// resume.
pub(crate) const PIN_TIME: Duration = Duration::from_secs(10);
/// How long followers get to fetch the entries before a new snapshot when space is short.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(1);
/// After lagging this long for lack of space, a follower asks for a snapshot, and then uses its
/// reserve.
pub(crate) const ASK_FOR_SNAPSHOT_TIMEOUTS: u32 = 1;
pub(crate) const USE_RESERVE_TIMEOUTS: u32 = 4;
/// How long a member first waits for the export of one peer. That doubles each time, because the
/// database may be large.
pub(crate) const EXPORT_TIMEOUTS: u32 = 8;
/// For how long a peer is not asked after its export was rejected. That doubles up to the limit,
/// because each attempt copies the whole database. The first pause outlasts [`PIN_TIME`], or the
/// peer would offer the same file again.
pub(crate) const REJECTED_EXPORT_PAUSE: Duration = Duration::from_secs(15);
pub(crate) const MAX_REJECTED_EXPORT_PAUSE: Duration = Duration::from_secs(300);

// Commands.

/// A caller repeats its requests after this time without a result. It outlasts an election.
pub(crate) const RETRY_TIMEOUTS: u32 = 4;
/// That time doubles five times, so a caller that has not repeated a request for this long has
/// given it up.
pub(crate) const LAST_RETRY_TIMEOUTS: u32 = 33 * RETRY_TIMEOUTS;
/// How long a busy member collects work that no client waits for. It is also at most a tenth of the
/// heartbeat interval. A listener on a follower can see a change later by this time, unless that
/// follower also serves writes or linearizable reads.
pub(crate) const MAX_BATCH_DELAY: Duration = Duration::from_millis(5);
/// Alarms within this time share an entry.
pub(crate) const ALARM_INTERVAL: Duration = Duration::from_millis(10);
/// How much of the cluster's time a leader change may lose. This is half of what is guaranteed,
/// which leaves the rest for the network and the disks.
pub(crate) const CLOCK_RESOLUTION: Duration = Duration::from_millis(250);
/// How much a restart of all members may lose while an alarm is set, which is likewise half of the
/// guarantee.
pub(crate) const MAX_CLOCK_ENTRY_INTERVAL: Duration = Duration::from_secs(90);

// Comparisons.

/// The time from a member's start to its first comparison. A wrong binary or a damaged state
/// usually comes with a start.
pub(crate) const FIRST_COMPARISON: Duration = Duration::from_secs(10);
/// The least pause between two attempts, in which a member that was busy can finish its snapshot.
pub(crate) const COMPARISON_PAUSE_TIMEOUTS: u32 = 4;
/// How long a comparison waits without any progress. Hashing a large state takes long, and reports
/// none.
pub(crate) const COMPARISON_TIMEOUTS: u32 = 60;
/// A clone of the state that takes this long is too slow for a comparison that nobody has asked
/// for.
pub(crate) const SLOW_CLONE: Duration = Duration::from_millis(200);
/// A slow clone counts for this many times its duration. It may have been a hiccup, but measuring
/// again pauses the leader. A requested comparison measures again in any case.
pub(crate) const SLOW_CLONE_FACTOR: u32 = 10_000;
/// For how long a fast clone counts. The state may grow quickly, and measuring again costs little.
pub(crate) const FAST_CLONE_LIFETIME: Duration = Duration::from_secs(10);
