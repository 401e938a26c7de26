//! Verifies after a search that the messages discarded as [obsolete](super::obsolete) really had no
//! effect. A bug in the core could otherwise hide behind that reduction.
//!
//! For every local state that the search found, and every message addressed to that node, the audit
//! checks that:
//!
//! - a message that is unconditionally obsolete changes nothing and causes no response;
//! - a message that is obsolete depending on the sender's state causes at most a refusal;
//! - an obsolete message stays obsolete in every successor state.
//!
//! This is stricter than necessary, because some of these messages never reach these states.

use raft_core::Message;

use super::outcome::Outcome;
use super::tables::Tables;

/// Returns an error that names a discarded message with an effect, if there is one.
pub(super) fn audit(tables: &Tables) -> Result<(), String> {
    for local in 0..tables.len() as u32 {
        let key = tables.key(local);
        let obsolete = tables.obsolete(local);
        let to_it = |message: &usize| tables.messages.get(*message).to == key.me;
        for message in (0..tables.messages.len()).filter(to_it) {
            let certain = obsolete.is_certain(message);
            if (certain || obsolete.if_sender_agrees(message))
                && has_effect(tables, local, message, certain)?
            {
                let message = tables.messages.get(message);
                return Err(format!("{message:?} has an effect on {key:?}"));
            }
        }
        for next in tables.next(local) {
            if let Some(message) = obsolete.revived(tables.obsolete(next)) {
                let message = tables.messages.get(message);
                let next = tables.key(next);
                return Err(format!(
                    "{message:?} is obsolete for {key:?}, but not for {next:?}"
                ));
            }
        }
    }
    Ok(())
}

/// Whether a message changes a local state, or causes a response other than a permitted refusal.
fn has_effect(tables: &Tables, local: u32, message: usize, certain: bool) -> Result<bool, String> {
    let from = tables.messages.get(message).from;
    let refuses = |sent: &(u8, Message)| !certain && sent.0 == from && is_refusal(&sent.1);
    // A crash during the step has the same effect as a crash before it.
    let unchanged =
        |outcome: &Outcome| outcome.crash.is_some() || outcome.local.key() == *tables.key(local);
    let harmless = |outcome: &Outcome| unchanged(outcome) && outcome.sent.iter().all(refuses);
    for input in tables.pieces(tables.message_number(message)) {
        if !tables.outcomes(local, &input)?.iter().all(harmless) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_refusal(message: &Message) -> bool {
    match message {
        Message::RequestVoteResponse(response) => !response.vote_granted,
        Message::RequestPreVoteResponse(response) => !response.vote_granted,
        Message::HeartbeatResponse(response) => !response.success,
        _ => false,
    }
}
