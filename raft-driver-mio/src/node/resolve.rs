//! Resolves host names. The system resolver can block for a long time, so each lookup runs on its own thread.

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
}

impl Resolver {
    /// `waker` is woken after each lookup.
    pub(crate) fn new(waker: Arc<Waker>) -> Resolver {
        let (sender, results) = channel();
        Resolver {
            results,
            sender,
            waker,
        }
    }

    pub(crate) fn resolve(&self, lookup: Lookup) {
        let (sender, waker) = (self.sender.clone(), Arc::clone(&self.waker));
        let name = lookup.clone();
        let run = move || {
            let result = (name.host.as_str(), name.port).to_socket_addrs();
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
