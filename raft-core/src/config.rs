//! The options of a node, and their validation.

use core::fmt;
use core::time::Duration;

use crate::types::{MAX_MEMBERS, NodeId};

/// The options of a node. The defaults work well in bad networks.
///
/// ```
/// use core::time::Duration;
/// use raft_core::{Config, NodeId, Options};
///
/// let fast = Options {
///     heartbeat_interval: Duration::from_millis(10),
///     election_timeout: Duration::from_millis(100),
///     ..Options::default()
/// };
/// let config = Config::new(NodeId(1), fast)?;
/// assert_eq!(config.lease(), Some(Duration::from_millis(80)));
/// # Ok::<(), raft_core::config::ConfigError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Options {
    /// The time between two rounds of heartbeats. At least [`Config::MIN_HEARTBEAT`], at most a
    /// third of the election timeout. Default: 50 ms.
    pub heartbeat_interval: Duration,
    /// The minimum election timeout, called T in this documentation. A follower that receives no
    /// heartbeats presumes its leader lost after T, and campaigns within another T. At most
    /// [`Config::MAX_ELECTION_TIMEOUT`]. Default: 500 ms.
    pub election_timeout: Duration,
    /// The lease length, called L in this documentation. Once a majority acknowledges a round of
    /// heartbeats, no other leader can be elected until L after the start of that round. At most
    /// 99/101 of T, which allows each clock to drift by 1 % in either direction. Rounded down to
    /// whole microseconds. Default (`None`): 0.8 T.
    ///
    /// With zero, the node takes no lease as a leader, and as a follower it acts on
    /// [hints](crate::Event::Suspect) that its leader has failed.
    pub lease: Option<Duration>,
    /// The election rules. Default: [`Protocol::Standard`].
    pub protocol: Protocol,
    /// Whether this voter is a witness, which votes and stores the whole log, but does not
    /// campaign. As an exception, a witness with a log campaigns if no other voter seems able to
    /// win, and then transfers leadership as soon as it can. Default: `false`.
    pub witness: bool,
    /// The election priority: which voters campaign first when they lose their leader at the same
    /// time. Default: [`Turn::ANY`].
    pub turn: Turn,
    /// The maximum number of unacknowledged entries in flight to each follower. At least 1.
    /// Default: 4,096.
    #[doc(alias = "max_inflight")]
    pub window: u32,
    /// A leader rejects proposals while it has this many uncommitted entries or more. At least 1.
    /// Default: 65,536.
    pub uncommitted: u32,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            heartbeat_interval: Duration::from_millis(50),
            election_timeout: Duration::from_millis(500),
            lease: None,
            protocol: Protocol::Standard,
            witness: false,
            turn: Turn::ANY,
            window: 4_096,
            uncommitted: 65_536,
        }
    }
}

/// An election priority, expressed as the range from which a node draws the random part of its
/// election timeouts.
///
/// The interval [0, T) is divided into `of` equal ranges, and the node uses range number `index`,
/// counted from 0. A voter with a lower index campaigns first, and so wins if the logs are equally
/// up to date.
///
/// Every timeout stays within [T, 2T), so the safety of votes and leases does not depend on this
/// setting, and the voters need not agree on it. Elections fail more often if many voters share a
/// range, or if a range is not much longer than a network round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(alias = "priority")]
pub struct Turn {
    /// The number of the range, below `of`.
    pub index: u8,
    /// The number of ranges, at most [`MAX_MEMBERS`](crate::Membership::MAX_MEMBERS).
    pub of: u8,
}

impl Turn {
    /// The whole interval [0, T), which gives no voter priority. After the loss of a known leader,
    /// such voters campaign in the order of their ids instead, T/5 apart.
    pub const ANY: Turn = Turn { index: 0, of: 1 };
}

/// The election rules. All voters of a cluster must use the same protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Protocol {
    /// Pre-vote, leader stickiness and check-quorum, plus the leases that depend on them. They
    /// cannot be enabled separately, because stickiness without check-quorum can prevent a
    /// connected majority from electing a leader.
    #[default]
    Standard,
    /// Only the rules of the paper's section 5.2, for comparison and for learning. No leases.
    Plain,
}

/// A validated configuration.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    pub(crate) id: NodeId,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) election_timeout: Duration,
    pub(crate) lease: Duration,
    pub(crate) protocol: Protocol,
    pub(crate) witness: bool,
    pub(crate) turn: Turn,
    pub(crate) window: u32,
    pub(crate) uncommitted: u32,
    /// The number of heartbeat intervals in T. Replication measures its timeouts in rounds of
    /// heartbeats.
    pub(crate) rounds_in_timeout: u32,
}

impl Config {
    /// The shortest heartbeat interval.
    pub const MIN_HEARTBEAT: Duration = Duration::from_micros(100);
    /// The longest election timeout.
    pub const MAX_ELECTION_TIMEOUT: Duration = Duration::from_hours(24);

    /// Validates a configuration.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] names the option, its value and the bound.
    pub fn new(id: NodeId, options: Options) -> Result<Config, ConfigError> {
        let Options {
            heartbeat_interval,
            election_timeout,
            lease,
            protocol,
            witness,
            turn,
            window,
            uncommitted,
        } = options;
        if window == 0 || uncommitted == 0 {
            return Err(ConfigError::NoEntries);
        }
        if turn.index >= turn.of || usize::from(turn.of) > MAX_MEMBERS {
            return Err(ConfigError::Turn { value: turn });
        }
        if election_timeout > Self::MAX_ELECTION_TIMEOUT {
            return Err(ConfigError::ElectionTimeout {
                value: election_timeout,
            });
        }
        let longest = election_timeout / 3;
        if heartbeat_interval < Self::MIN_HEARTBEAT || heartbeat_interval > longest {
            return Err(ConfigError::HeartbeatInterval {
                value: heartbeat_interval,
                election_timeout,
            });
        }
        let lease = match (protocol, lease) {
            (Protocol::Plain, Some(value)) => return Err(ConfigError::LeaseInPlainRaft { value }),
            (Protocol::Plain, None) => Duration::ZERO,
            (Protocol::Standard, lease) => lease.unwrap_or(election_timeout * 4 / 5),
        };
        let is_waived = lease.is_zero();
        // Heartbeats carry it as microseconds.
        let lease = Duration::from_micros(u64::try_from(lease.as_micros()).unwrap_or(u64::MAX));
        if !is_waived && (lease.is_zero() || !lease_fits(lease, election_timeout)) {
            return Err(ConfigError::Lease {
                value: lease,
                election_timeout,
            });
        }
        Ok(Config {
            id,
            heartbeat_interval,
            election_timeout,
            lease,
            protocol,
            witness,
            turn,
            window,
            uncommitted,
            rounds_in_timeout: rounds_in(election_timeout, heartbeat_interval),
        })
    }

    /// The id of this node.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The time between two rounds of heartbeats.
    pub fn heartbeat_interval(&self) -> Duration {
        self.heartbeat_interval
    }

    /// The minimum election timeout, T.
    pub fn election_timeout(&self) -> Duration {
        self.election_timeout
    }

    /// How long a leader stays in office without responses from a majority (check-quorum, thesis
    /// section 6.2). This is 2T, plus half a heartbeat interval for the responses to the last round
    /// to arrive. Plain Raft does not use it.
    pub fn quorum_window(&self) -> Duration {
        self.election_timeout * 2 + self.heartbeat_interval / 2
    }

    /// The lease length L, measured from the start of a confirmed round. `None` in plain Raft, and
    /// if [`Options::lease`] is zero.
    pub fn lease(&self) -> Option<Duration> {
        (!self.lease.is_zero()).then_some(self.lease)
    }

    /// The election rules.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Whether this voter is a witness, which does not campaign.
    pub fn witness(&self) -> bool {
        self.witness
    }

    /// The election priority of this voter.
    pub fn turn(&self) -> Turn {
        self.turn
    }

    /// Whether the node runs the standard protocol with a lease of zero.
    pub(crate) fn waives_lease(&self) -> bool {
        self.protocol == Protocol::Standard && self.lease.is_zero()
    }

    /// Whether this node refuses votes for longer than a lease of this length lasts.
    #[inline]
    pub(crate) fn outlasts(&self, lease: Duration) -> bool {
        self.protocol == Protocol::Standard && lease_fits(lease, self.election_timeout)
    }
}

fn rounds_in(election_timeout: Duration, heartbeat_interval: Duration) -> u32 {
    let rounds = election_timeout.as_nanos() / heartbeat_interval.as_nanos();
    u32::try_from(rounds).unwrap_or(u32::MAX)
}

/// Whether a lease expires before the election timeout of a follower that acknowledged it, even if
/// both clocks drift by d = 1 %. This requires L <= T (1 - d) / (1 + d).
#[cold]
#[inline(never)]
fn lease_fits(lease: Duration, election_timeout: Duration) -> bool {
    lease.as_nanos() * 101 <= election_timeout.as_nanos() * 99
}

/// An error in a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigError {
    /// There are more voters than [`MAX_MEMBERS`](crate::Membership::MAX_MEMBERS).
    TooManyVoters {
        /// The number of voters.
        count: usize,
    },
    /// A voter is listed twice.
    RepeatedVoter {
        /// The voter.
        id: NodeId,
    },
    /// The election timeout is longer than [`Config::MAX_ELECTION_TIMEOUT`].
    ElectionTimeout {
        /// The election timeout.
        value: Duration,
    },
    /// The heartbeat interval is below [`Config::MIN_HEARTBEAT`] or above a third of the election
    /// timeout.
    HeartbeatInterval {
        /// The heartbeat interval.
        value: Duration,
        /// The election timeout.
        election_timeout: Duration,
    },
    /// The lease is shorter than a microsecond, or longer than 99/101 of the election timeout. The
    /// core accepts exactly zero, but a member of `raft-replica` does not.
    Lease {
        /// The lease.
        value: Duration,
        /// The election timeout.
        election_timeout: Duration,
    },
    /// The election priority is invalid: `index` is not below `of`, or `of` exceeds
    /// [`MAX_MEMBERS`](crate::Membership::MAX_MEMBERS).
    Turn {
        /// The election priority.
        value: Turn,
    },
    /// [`Options::window`] or [`Options::uncommitted`] is zero.
    NoEntries,
    /// A lease length is set, but plain Raft does not support leases.
    LeaseInPlainRaft {
        /// The lease.
        value: Duration,
    },
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            ConfigError::TooManyVoters { count } => {
                let most = MAX_MEMBERS;
                write!(f, "voters: {count} exceeds the maximum of {most}")
            }
            ConfigError::RepeatedVoter { id } => write!(f, "voters: node {id} is named twice"),
            ConfigError::ElectionTimeout { value } => {
                let most = Config::MAX_ELECTION_TIMEOUT;
                write!(f, "election_timeout: {value:?} is longer than {most:?}")
            }
            ConfigError::HeartbeatInterval {
                value,
                election_timeout,
            } => {
                let least = Config::MIN_HEARTBEAT;
                let most = election_timeout / 3;
                write!(
                    f,
                    "heartbeat_interval: {value:?} is not between {least:?} and {most:?}, \
                     a third of the election_timeout of {election_timeout:?}"
                )
            }
            ConfigError::Lease {
                value,
                election_timeout,
            } => {
                let most = election_timeout * 99 / 101;
                write!(
                    f,
                    "lease: {value:?} must be above zero and at most {most:?}, \
                     99/101 of the election_timeout of {election_timeout:?}"
                )
            }
            ConfigError::Turn { value } => {
                let Turn { index, of } = value;
                let most = MAX_MEMBERS;
                write!(
                    f,
                    "turn: index {index} must be below the number of ranges ({of}), which must be at most {most}"
                )
            }
            ConfigError::NoEntries => f.write_str("window, uncommitted: both must be at least 1"),
            ConfigError::LeaseInPlainRaft { value } => {
                write!(
                    f,
                    "lease: {value:?} is set, but plain Raft does not support leases"
                )
            }
        }
    }
}

impl core::error::Error for ConfigError {}
