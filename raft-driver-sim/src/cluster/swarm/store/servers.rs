//! The services on the members, and the sockets of their clients.

use core::cell::RefCell;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::rc::Rc;

use raft_core::NodeId;
use raft_kv::{Service, Settings, Store};
use raft_replica::member::Inline;

use crate::cluster::{Cluster, Failure};
use crate::time::Time;

/// Both ends of a connection.
#[derive(Clone, Default)]
pub(super) struct Socket {
    requests: Rc<RefCell<VecDeque<u8>>>,
    replies: Rc<RefCell<Vec<u8>>>,
    id: usize,
}

impl Socket {
    pub(super) fn is_closed(&self) -> bool {
        Rc::strong_count(&self.requests) == 1
    }

    pub(super) fn take_replies(&self) -> Vec<u8> {
        self.replies.take()
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut requests = self.requests.borrow_mut();
        match requests.make_contiguous() {
            [] => Err(ErrorKind::WouldBlock.into()),
            _ => requests.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.replies.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Server {
    service: Service<Inline<Store>, Socket>,
    /// Which start of its node this server belongs to.
    start: u32,
    due: Time,
    /// Its last turn woke the member, so the member's next step must not wake it in return. That
    /// would loop forever.
    has_woken: bool,
    /// It has been told that its member has stopped. It may then wait for its clients, so time must
    /// be able to pass.
    is_closing: bool,
}

/// The running services. A node has one from its first client connection until its process exits.
#[derive(Default)]
pub(super) struct Servers {
    running: BTreeMap<NodeId, Server>,
    connections: usize,
    pub(super) settings: Settings,
}

impl Servers {
    pub(super) fn connect(&mut self, cluster: &Cluster<'_, Store>, node: NodeId) -> Option<Socket> {
        cluster
            .view(node)
            .filter(|_| !cluster.host(node).is_stopping)?;
        let server = self.running.entry(node).or_insert_with(|| Server {
            service: Service::new(self.settings.clone(), usize::MAX, cluster.local_time(node)),
            start: cluster.counts(node).starts,
            due: cluster.now(),
            has_woken: false,
            is_closing: false,
        });
        self.connections += 1;
        let socket = Socket {
            id: self.connections,
            ..Socket::default()
        };
        server.service.accept(socket.id, socket.clone(), None);
        Some(socket)
    }

    pub(super) fn send(&mut self, node: NodeId, socket: &Socket, line: &str, now: Time) {
        socket
            .requests
            .borrow_mut()
            .extend(line.bytes().chain(*b"\r\n"));
        if let Some(server) = self.running.get_mut(&node) {
            server.service.ready(socket.id, true, false);
            server.due = now;
        }
    }

    /// Runs one step of the cluster, and then a turn of each service that is due or whose member
    /// has just run.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster<'_, Store>,
        until: Time,
    ) -> Result<(), Failure> {
        let awake = self
            .running
            .iter()
            .filter(|(node, _)| cluster.host(**node).runs());
        let stepped = cluster.step(awake.map(|(_, server)| server.due).fold(until, Time::min))?;
        self.running.retain(|&node, server| {
            cluster.view(node).is_some() && cluster.counts(node).starts == server.start
        });
        for (&node, server) in &mut self.running {
            let member_has_run = stepped == Some(node) && !core::mem::take(&mut server.has_woken);
            let now = cluster.now();
            let local = cluster.local_time(node);
            let has_just_stopped = cluster.host(node).is_stopping && !server.is_closing;
            if has_just_stopped {
                server.is_closing = true;
                server.service.shut_down(local);
            }
            if (member_has_run || has_just_stopped || server.due <= now)
                && let Some(member) = cluster.member_mut(node)
            {
                // The wall clocks of the machines differ by minutes.
                let unix = Duration::from_secs(1_700_000_000) + local;
                server.due = now + server.service.turn(member, &|| local, unix);
                server.has_woken = true;
            }
        }
        Ok(())
    }
}
