//! Lets the service skip a waiting client for the changes that do not concern it, and tells
//! subscribers about a new leader.

use super::Connection;
use super::sentinel::SWITCH_CHANNEL;
use crate::interest::Interest;
use crate::now::Now;
use crate::store::ChangeId;

impl Connection {
    /// Publishes `+switch-master` to this client, if the leader has changed since it was last told.
    pub(super) fn announce_master(&mut self, now: &Now) {
        let client = &mut self.client;
        let output = &mut self.steps.output;
        if client.subscriptions.len() > 0
            && let Some(master) = &mut client.master
            && let Some(text) = master.update(now.members, self.shared.leader())
        {
            client
                .subscriptions
                .send_local(SWITCH_CHANNEL, &text, output, client.version);
        }
    }

    /// The changes that the client waits for with `XREAD`, or `None` if they are the same as at the
    /// last call.
    pub(crate) fn new_stream_interests(&mut self) -> Option<Vec<Interest>> {
        let Some(follow) = self.steps.blocked() else {
            return Some(Vec::new());
        };
        std::mem::take(&mut follow.is_new).then(|| follow.interests())
    }

    /// Likewise for its subscriptions.
    pub(crate) fn new_subscription_interests(&mut self) -> Option<Vec<Interest>> {
        let subscriptions = &mut self.client.subscriptions;
        let are_new = std::mem::take(&mut subscriptions.are_new) || subscriptions.len() == 0;
        are_new.then(|| subscriptions.interests())
    }

    /// The last change that has been examined for this client, if it waits for any.
    pub(crate) fn seen(&mut self) -> Option<ChangeId> {
        let subscriptions = &self.client.subscriptions;
        let subscribed = (subscriptions.len() > 0).then_some(subscriptions.seen);
        let blocked = self.steps.blocked().and_then(|follow| follow.seen());
        subscribed.into_iter().chain(blocked).min()
    }

    /// Reports that no change up to `id` matches the client's interests, unless
    /// [`changed`](Connection::changed) has been called for it. Without this, an idle client would
    /// fall behind the history of changes, and get an error.
    pub(crate) fn skip_to(&mut self, id: ChangeId) {
        if self.has_changes {
            return;
        }
        let seen = &mut self.client.subscriptions.seen;
        *seen = id.max(*seen);
        if let Some(follow) = self.steps.blocked() {
            follow.skip_to(id);
        }
    }
}
