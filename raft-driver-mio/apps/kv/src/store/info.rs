//! The reply to `INFO`.

use std::fmt::Write;

use crate::reply::Reply;

use super::keys::Keys;

/// The Redis version that the store reports. Clients use it to decide which commands are available.
pub(crate) const REDIS_VERSION: &str = "7.0.15";

/// The words that select sections.
pub(crate) const SECTIONS: [&str; 10] = [
    "ALL",
    "DEFAULT",
    "EVERYTHING",
    "SERVER",
    "CLIENTS",
    "MEMORY",
    "PERSISTENCE",
    "STATS",
    "REPLICATION",
    "KEYSPACE",
];

/// Formats the given sections, or all if there are none. `local` holds the section, name and value
/// of each member-local field. The other fields can be part of the result of a log entry, so their
/// format must never change.
pub(super) fn info(
    keys: &Keys,
    once: u64,
    sections: &[String],
    local: &[(&str, &str, u64)],
) -> Reply {
    let expires = keys.with_expiry();
    let memory = keys.memory + once;
    let keys = keys.len();
    let all = [
        (
            "Server",
            format!("redis_version:{REDIS_VERSION}\r\nredis_mode:standalone\r\n"),
        ),
        ("Clients", String::new()),
        ("Memory", format!("used_memory:{memory}\r\n")),
        // Clients wait until this is 0. A member that is still loading does not reply at all.
        ("Persistence", "loading:0\r\n".into()),
        ("Stats", String::new()),
        (
            "Replication",
            "role:master\r\nconnected_slaves:0\r\n".into(),
        ),
        (
            "Keyspace",
            match keys {
                0 => String::new(),
                _ => format!("db0:keys={keys},expires={expires},avg_ttl=0\r\n"),
            },
        ),
    ];
    let is_wanted = |name: &str| {
        let mut sections = sections.iter().map(|section| section.to_ascii_lowercase());
        let all = ["all", "default", "everything"];
        sections
            .any(|section| all.contains(&section.as_str()) || section == name.to_ascii_lowercase())
    };
    let mut text = String::new();
    for (name, mut content) in all {
        for (_, field, value) in local.iter().filter(|(section, ..)| *section == name) {
            content += &format!("{field}:{value}\r\n");
        }
        let exists = !content.is_empty() || name == "Keyspace";
        if exists && (sections.is_empty() || is_wanted(name)) {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            // Writing to memory cannot fail.
            let _ = write!(text, "{gap}# {name}\r\n{content}");
        }
    }
    Reply::Text(text)
}
