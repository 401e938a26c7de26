//! Resolves host names. The system resolver can block for a long time, so each lookup runs on its
//! own thread.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use mio::Waker;
use raft_net::Lookup;

type Finished = (Lookup, io::Result<Vec<SocketAddr>>);

#[derive(Debug)]
pub(crate) struct Resolver {
    results: Receiver<Finished>,
    sender: Sender<Finished>,
    waker: Arc<Waker>,
    listen: SocketAddr,
}

impl Resolver {
    /// `waker` is woken after each lookup.
    pub(crate) fn new(waker: Arc<Waker>, listen: SocketAddr) -> Resolver {
        let (sender, results) = channel();
        Resolver {
            results,
            sender,
            waker,
            listen,
        }
    }

    pub(crate) fn resolve(&self, lookup: Lookup) {
        let sender = self.sender.clone();
        let waker = Arc::clone(&self.waker);
        let name = lookup.clone();
        let host = local_name(&lookup.host, self.listen);
        let run = move || {
            let result = (host, name.port).to_socket_addrs();
            // The node may have stopped.
            let _ = sender.send((name, result.map(Iterator::collect)));
            let _ = waker.wake();
        };
        let thread = thread::Builder::new().name("raft-resolve".to_owned());
        if let Err(error) = thread.spawn(run) {
            let _ = self.sender.send((lookup, Err(error)));
        }
    }

    pub(crate) fn finished(&self) -> Option<Finished> {
        self.results.try_recv().ok()
    }
}

/// A socket on a link-local address sends only through its own interface. The interface in a peer's
/// address may be that of another host, because all members share the addresses in the log.
fn local_name(host: &str, listen: SocketAddr) -> String {
    match (host.split_once('%'), listen) {
        (Some((ip, _)), SocketAddr::V6(own)) if own.scope_id() != 0 => {
            format!("{ip}%{}", own.scope_id())
        }
        _ => host.to_owned(),
    }
}
