//! The one description of the settings that people give as text: their names and their syntax.

use std::fmt;
#[cfg(feature = "replication")]
use std::{ffi::OsStr, path::PathBuf, time::Duration};

#[cfg(feature = "replication")]
use crate::input::{
    address::{self, Listen},
    parse_id,
    peers::{Peer, parse_peer},
    values::{fields, flag, many, one, parse_duration, parse_version, unexpanded},
};

/// Each row has the variant, the option, the variable, the name in Rust, the field of `Values` with
/// its type, and how to parse into it.
macro_rules! settings {
    ($($variant:ident $option:literal $variable:literal $name:literal $field:ident: $type:ty = $parse:expr;)+) => {
        /// A setting that people can give as text. It displays its name in Rust.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Setting {
            $(#[doc = concat!("`", $name, "`")] $variant,)+
        }

        impl Setting {
            /// All settings.
            pub const ALL: &[Setting] = &[$(Setting::$variant),+];

            /// The name on a command line or in a file, such as `kill-delay`.
            pub const fn option(self) -> &'static str {
                match self { $(Setting::$variant => $option,)+ }
            }

            /// The environment variable, such as `RAFT_KILL_DELAY`.
            pub const fn variable(self) -> &'static str {
                match self { $(Setting::$variant => $variable,)+ }
            }
        }

        impl fmt::Display for Setting {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Setting::$variant => $name,)+ })
            }
        }

        /// The settings that have been given so far. [`settings`](Values::settings) adds the
        /// defaults.
        #[cfg(feature = "replication")]
        #[derive(Clone, Debug, Default)]
        #[non_exhaustive]
        pub struct Values {
            $(#[doc = concat!("The value of `", $option, "`.")] pub $field: $type,)+
        }

        #[cfg(feature = "replication")]
        impl Values {
            /// Parses the text of a setting. It extends a list, and replaces any other value.
            ///
            /// # Errors
            ///
            /// A sentence with the cause and the remedy.
            pub fn set(&mut self, setting: Setting, text: &OsStr) -> Result<(), String> {
                match setting { $(Setting::$variant => $parse(&mut self.$field, text),)+ }
            }
        }
    };
}

settings! {
    Cluster "cluster" "RAFT_CLUSTER" "Settings::cluster" cluster: Option<String> = one(|text| Ok(text.trim().to_owned()));
    Id "id" "RAFT_ID" "Settings::id" id: Option<u64> = one(parse_id);
    Listen "listen" "RAFT_LISTEN" "Settings::listen" listen: Option<Listen> = one(address::listen);
    Tcp "tcp" "RAFT_TCP" "Settings::tcp" tcp: bool = flag;
    Peer "peer" "RAFT_PEER" "Settings::peers" peers: Vec<Peer> = many(parse_peer);
    Learners "learners" "RAFT_LEARNERS" "Settings::learners" learners: Vec<u64> = many(parse_id);
    Alone "alone" "RAFT_ALONE" "Settings::alone" alone: bool = flag;
    StateDir "state-dir" "RAFT_STATE_DIR" "Settings::state_dir" state_dir: Option<PathBuf> = unexpanded;
    Auto "auto" "RAFT_AUTO" "Start::Auto" auto: bool = flag;
    AutoScale "auto-scale" "RAFT_AUTO_SCALE" "Settings::auto_scale" auto_scale: Option<Duration> = one(parse_duration);
    KeyFile "key-file" "RAFT_KEY_FILE" "Settings::keys" key_file: Option<PathBuf> = unexpanded;
    Heartbeat "heartbeat" "RAFT_HEARTBEAT" "Options::heartbeat_interval" heartbeat: Option<Duration> = one(parse_duration);
    ElectionTimeout "election-timeout" "RAFT_ELECTION_TIMEOUT" "Options::election_timeout"
        election_timeout: Option<Duration> = one(parse_duration);
    KillDelay "kill-delay" "RAFT_KILL_DELAY" "Settings::kill_delay" kill_delay: Option<Duration> = one(parse_duration);
    Prefer "prefer" "RAFT_PREFER" "Settings::prefer" prefer: Vec<u64> = many(parse_id);
    TakeBack "take-back" "RAFT_TAKE_BACK" "Settings::take_back" take_back: bool = flag;
    KeepSlowLeader "keep-slow-leader" "RAFT_KEEP_SLOW_LEADER" "Settings::keep_slow_leader" keep_slow_leader: bool = flag;
    Witness "witness" "RAFT_WITNESS" "Options::witness" witness: bool = flag;
    Insecure "insecure" "RAFT_INSECURE" "Settings::insecure" insecure: bool = flag;
    Trace "trace" "RAFT_TRACE" "Settings::trace" trace: Option<PathBuf> = unexpanded;
    MaxVersion "max-version" "RAFT_MAX_VERSION" "Settings::max_version" max_version: Option<u32> = one(parse_version);
    Dropped "dropped" "RAFT_DROPPED" "Settings::dropped" dropped: Vec<String> = fields;
}
