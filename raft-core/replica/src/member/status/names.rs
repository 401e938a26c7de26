//! The names of roles and reasons in logs.

use std::fmt;

/// The name of a variant without fields, in snake case: `ElectionWon` is `election_won`.
pub fn snake_case(variant: impl fmt::Debug) -> String {
    let mut name = String::new();
    for c in format!("{variant:?}").chars() {
        if c.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(c.to_ascii_lowercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use raft_core::{RoleKind, TransitionReason};

    use super::*;

    #[test]
    fn names_are_in_snake_case() {
        assert_eq!(snake_case(RoleKind::PreCandidate), "pre_candidate");
        assert_eq!(snake_case(TransitionReason::TimeoutNow), "timeout_now");
        assert_eq!(snake_case(RoleKind::Leader), "leader");
    }
}
