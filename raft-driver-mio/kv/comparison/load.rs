//! The clients: one thread, and a connection for each. A client sends its next batch when the last one is answered.

use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use crate::Result;

const KEYS: usize = 100_000;
/// Has no divisor in common with `KEYS`, so its multiples reach each key once, in a scattered order.
const STRIDE: usize = 61_803;

#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Set,
    Get,
}

/// The only part of a client that depends on the server.
pub(crate) trait Protocol {
    /// A connection that writes `value`, or expects to read it.
    fn new(operation: Operation, value: Vec<u8>) -> Self;

    fn request(&mut self, key: &str, output: &mut Vec<u8>);

    /// Removes whole answers from `input` and counts them. A refusal or a wrong value is an error.
    fn answers(&mut self, input: &mut Vec<u8>, output: &mut Vec<u8>) -> Result<usize>;
}

#[derive(Clone, Copy)]
pub(crate) enum Until {
    EachKeyOnce,
    Elapsed(Duration),
}

/// Answers a second, and the time that a batch takes.
pub(crate) struct Measured {
    pub(crate) rate: u64,
    pub(crate) median: Duration,
    pub(crate) p99: Duration,
}

pub(crate) struct Load {
    operation: Operation,
    clients: usize,
    batch: usize,
    value_bytes: usize,
}

impl Load {
    pub(crate) const fn new(
        operation: Operation,
        clients: usize,
        batch: usize,
        value_bytes: usize,
    ) -> Load {
        Load {
            operation,
            clients,
            batch,
            value_bytes,
        }
    }

    pub(crate) fn run<P: Protocol>(&self, address: SocketAddr, until: Until) -> Result<Measured> {
        let mut poll = Poll::new()?;
        let mut clients = Vec::new();
        for index in 0..self.clients {
            let protocol = P::new(self.operation, vec![b'v'; self.value_bytes]);
            let mut client = Connection::open(address, protocol)?;
            poll.registry()
                .register(&mut client.socket, Token(index), Interest::READABLE)?;
            clients.push(client);
        }
        // A first answer on each connection keeps the handshakes out of the measurement.
        self.drive(&mut poll, &mut clients, Until::Elapsed(Duration::ZERO))?;
        self.drive(&mut poll, &mut clients, until)
    }

    fn drive<P: Protocol>(
        &self,
        poll: &mut Poll,
        clients: &mut [Connection<P>],
        until: Until,
    ) -> Result<Measured> {
        let (mut events, mut buffer) = (Events::with_capacity(1024), vec![0; 1 << 16]);
        let (began, mut sent, mut times) = (Instant::now(), 0, Vec::new());
        for client in clients.iter_mut() {
            client.request(&mut sent, self.batch);
            client.flush()?;
        }
        while times.len() * self.batch < sent {
            poll.poll(&mut events, Some(Duration::from_secs(30)))?;
            if events.is_empty() {
                return Err("the server has not answered for 30 s".into());
            }
            for event in &events {
                let client = &mut clients[event.token().0];
                if client.receive(&mut buffer)? {
                    times.push(client.asked.elapsed());
                    let goes_on = match until {
                        Until::EachKeyOnce => sent < KEYS,
                        Until::Elapsed(time) => began.elapsed() < time,
                    };
                    if goes_on {
                        client.request(&mut sent, self.batch);
                    }
                }
                client.flush()?;
            }
        }
        let rate = (sent as f64 / began.elapsed().as_secs_f64()) as u64;
        times.sort_unstable();
        let [median, p99] = [50, 99].map(|percent| times[times.len() * percent / 100]);
        Ok(Measured { rate, median, p99 })
    }
}

struct Connection<P> {
    socket: TcpStream,
    protocol: P,
    input: Vec<u8>,
    output: Vec<u8>,
    unanswered: usize,
    asked: Instant,
}

impl<P: Protocol> Connection<P> {
    fn open(address: SocketAddr, protocol: P) -> Result<Self> {
        let socket = std::net::TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        Ok(Connection {
            socket: TcpStream::from_std(socket),
            protocol,
            input: Vec::new(),
            output: Vec::new(),
            unanswered: 0,
            asked: Instant::now(),
        })
    }

    fn request(&mut self, sent: &mut usize, batch: usize) {
        for _ in 0..batch {
            let key = format!("key:{:012}", *sent * STRIDE % KEYS);
            self.protocol.request(&key, &mut self.output);
            *sent += 1;
        }
        (self.unanswered, self.asked) = (batch, Instant::now());
    }

    /// A batch always fits into the socket's buffer.
    fn flush(&mut self) -> Result<()> {
        self.socket.write_all(&self.output)?;
        self.output.clear();
        Ok(())
    }

    /// Returns whether the last answer of the batch has come. All its answers fit into `buffer`.
    fn receive(&mut self, buffer: &mut [u8]) -> Result<bool> {
        match self.socket.read(buffer) {
            Ok(0) => return Err("the server has closed a connection".into()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            read => self.input.extend_from_slice(&buffer[..read?]),
        }
        let answers = self.protocol.answers(&mut self.input, &mut self.output)?;
        self.unanswered -= answers;
        Ok(answers > 0 && self.unanswered == 0)
    }
}
