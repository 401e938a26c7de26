//! Keeps the child from becoming a user that this process may not kill. It would run beside the
//! next instance after a lost lease.

use rustix::thread::{CapabilitySet, capabilities, no_new_privs};

use super::exit::FAILED;
use crate::member::{EX_CONFIG, Refusal};
use crate::system_call::failed;

pub(super) const PURPOSE: &str = "keep the child from changing its user";

/// What the log adds to the failure of a [restricted](Privileges::Restricted) child.
pub(super) const HINT: &str = "if the child or its health check needs sudo or another setuid program, pass --allow-new-privileges";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Privileges {
    /// This process may kill every user's processes, or has `no_new_privs` itself, which the child
    /// inherits.
    Harmless,
    /// The shim sets `no_new_privs`.
    Restricted,
    /// The operator allows a change of the user, so [one that lasts is
    /// reported](super::permissions).
    Watched,
}

/// What this process may do.
#[derive(Clone, Copy)]
struct Rights {
    can_kill: bool,
    can_set_user: bool,
    has_no_new_privs: bool,
}

impl Privileges {
    /// `are_allowed` is `--allow-new-privileges`.
    pub(super) fn of_this_process(are_allowed: bool) -> Result<Privileges, Refusal> {
        let unknown = |call, error| Refusal {
            error: failed(call, PURPOSE)(error).to_string(),
            status: FAILED,
        };
        let own = capabilities(None).map_err(|error| unknown("capget", error))?;
        let rights = Rights {
            can_kill: own.effective.contains(CapabilitySet::KILL),
            can_set_user: own.permitted.contains(CapabilitySet::SETUID),
            has_no_new_privs: no_new_privs().unwrap_or(false),
        };
        choose(rights, are_allowed).ok_or_else(|| Refusal {
            error: "this process has CAP_SETUID but not CAP_KILL, so it could not kill a command that changes its user: add CAP_KILL, or \
                    drop CAP_SETUID"
                .to_owned(),
            status: EX_CONFIG,
        })
    }
}

/// `None` if nothing could stop the child: `no_new_privs` does not take away a capability that it
/// inherits.
fn choose(rights: Rights, are_allowed: bool) -> Option<Privileges> {
    match rights {
        _ if rights.can_kill => Some(Privileges::Harmless),
        _ if rights.can_set_user => None,
        _ if rights.has_no_new_privs => Some(Privileges::Harmless),
        _ if are_allowed => Some(Privileges::Watched),
        _ => Some(Privileges::Restricted),
    }
}

#[cfg(test)]
mod tests {
    use super::Privileges::{Harmless, Restricted, Watched};
    use super::*;

    #[test]
    fn a_child_may_change_its_user_only_with_cap_kill_or_on_request() {
        for (has, by_default, if_allowed) in [
            ("", Some(Restricted), Some(Watched)),
            ("nnp", Some(Harmless), Some(Harmless)),
            ("kill", Some(Harmless), Some(Harmless)),
            ("kill setuid", Some(Harmless), Some(Harmless)),
            ("setuid", None, None),
            ("setuid nnp", None, None),
        ] {
            let rights = Rights {
                can_kill: has.contains("kill"),
                can_set_user: has.contains("setuid"),
                has_no_new_privs: has.contains("nnp"),
            };
            let chosen = (choose(rights, false), choose(rights, true));
            assert_eq!(chosen, (by_default, if_allowed), "{has}");
        }
    }
}
