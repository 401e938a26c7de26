//! A simulated Redis client that always connects to the same member.

use std::collections::VecDeque;

use raft_core::NodeId;
use raft_kv::Store;

use super::history::{Age, History, Reply, Request};
use super::servers::{Servers, Socket};
use crate::cluster::{Cluster, Promise};

pub(super) struct Client {
    pub(super) node: NodeId,
    socket: Option<Socket>,
    waiting: VecDeque<(Request, Age)>,
}

impl Client {
    pub(super) fn new(node: NodeId) -> Client {
        Client {
            node,
            socket: None,
            waiting: VecDeque::new(),
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Adds a request to the pipeline, unless the member is down.
    pub(super) fn send(
        &mut self,
        request: Request,
        servers: &mut Servers,
        cluster: &Cluster<'_, Store>,
        age: Age,
    ) {
        self.socket = self
            .socket
            .take()
            .or_else(|| servers.connect(cluster, self.node));
        if let Some(socket) = &self.socket {
            servers.send(self.node, socket, &request.line(), age.now);
            self.waiting.push_back((request, age));
        }
    }

    /// Returns whether a reply has reported an unknown outcome. In an orderly stop, a request
    /// without a reply must not have run. It is recorded as refused, so that the history is not
    /// linearizable otherwise.
    pub(super) fn observe(
        &mut self,
        history: &mut History,
        age: Age,
        is_orderly_stop: bool,
    ) -> Result<bool, (Promise, String)> {
        let mut is_in_doubt = false;
        let bytes = self
            .socket
            .as_ref()
            .map(Socket::take_replies)
            .unwrap_or_default();
        if !bytes.is_empty() {
            let text = String::from_utf8_lossy(&bytes);
            let mut lines = text.lines();
            while let Some(reply) = parse(&mut lines) {
                let unasked = || {
                    (
                        Promise::ExactlyOnce,
                        format!("a reply without a request in {text:?}"),
                    )
                };
                let (request, called) = self.waiting.pop_front().ok_or_else(unasked)?;
                is_in_doubt |= matches!(reply, Reply::Unknown);
                history.add(&request, called, reply, age)?;
            }
        }
        if self.socket.take_if(|socket| socket.is_closed()).is_some() {
            let reply = if is_orderly_stop {
                Reply::Refused
            } else {
                Reply::Unknown
            };
            for (request, called) in self.waiting.drain(..) {
                history.add(&request, called, reply, age)?;
            }
        }
        Ok(is_in_doubt)
    }
}

/// Parses one reply. The simulated sockets never split a reply, and no value contains a line break.
fn parse(lines: &mut core::str::Lines<'_>) -> Option<Reply> {
    Some(match lines.next()?.split_at_checked(1)? {
        ("-", error) if error.contains("may have run") => Reply::Unknown,
        ("-", _) => Reply::Refused,
        ("$", length) if length != "-1" => Reply::Value(lines.next()?.parse().ok()),
        ("*", count) => {
            (0..count.parse().unwrap_or(0)).for_each(|_| _ = parse(lines));
            Reply::Value(None)
        }
        (_, text) => Reply::Value(text.parse().ok()),
    })
}
