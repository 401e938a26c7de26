//! Passes a reload request from the control socket to a thread of the application. The node's event
//! loop must not read files.

use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};

use serde_json::Value;

use super::{Response, error_response};
use crate::command::Command;
use crate::handle::Handle;

/// The maximum number of requests that wait for a reload in progress.
const MAX_PENDING: usize = 8;

/// A [`Request::Reload`](super::Request::Reload) that awaits its response.
#[derive(Debug)]
pub struct ReloadRequest(SyncSender<String>);

impl Handle {
    /// Accepts [reload requests](super::Request::Reload), which the node rejects until this is
    /// called.
    pub fn reload_requests(&self) -> Receiver<ReloadRequest> {
        let (sender, requests) = sync_channel(MAX_PENDING);
        // If the node has stopped, the receiver is disconnected.
        let _ = self.requests().send(Command::AcceptReloads(sender));
        requests
    }

    /// Sends the response to the client that made the request. It is an object with `"ok": true`,
    /// or with `"ok": false` and an `error`.
    pub fn respond_to_reload(&self, request: ReloadRequest, response: &Value) {
        // The client may have left, and the node may have stopped.
        let _ = request.0.try_send(response.to_string());
        let _ = self.requests().wake();
    }
}

pub(crate) fn request_reload(reloader: Option<&SyncSender<ReloadRequest>>) -> Response {
    let (sender, response) = sync_channel(1);
    let error = match reloader.map(|reloader| reloader.try_send(ReloadRequest(sender))) {
        Some(Ok(())) => return Response::Later(response),
        Some(Err(TrySendError::Full(_))) => format!(
            "{MAX_PENDING} reloads are already waiting: check that the node can read its files, and try again"
        ),
        Some(Err(TrySendError::Disconnected(_))) | None => {
            "this node is still starting, or is part of a program that does not reload on request"
                .to_owned()
        }
    };
    Response::Line(error_response(&error))
}
