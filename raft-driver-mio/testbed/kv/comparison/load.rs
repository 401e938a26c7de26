//! The clients: one thread, and a connection for each. A client sends its next batch when the last
//! one has its responses.

use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use crate::Result;

/// A prime above any number of keys, so its multiples reach each key once, in a scattered order.
const STRIDE: usize = 2_654_435_761;

pub(crate) type Span = std::ops::Range<Instant>;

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

    fn end_batch(&mut self, _batch: usize, _output: &mut Vec<u8>) {}

    /// Removes whole responses from `input` and counts them. A refusal or a wrong value is an
    /// error.
    fn answers(&mut self, input: &mut Vec<u8>, output: &mut Vec<u8>) -> Result<usize>;
}

#[derive(Clone, Copy)]
pub(crate) enum Until {
    Sent(usize),
    Elapsed(Duration),
}

/// The responses, how many came in a second, and the wait for each batch.
pub(crate) struct Measured {
    pub(crate) count: usize,
    pub(crate) rate: f64,
    pub(crate) waits: Vec<Span>,
}

pub(crate) struct Load {
    operation: Operation,
    clients: usize,
    batch: usize,
    value_bytes: usize,
}

impl Load {
    pub(crate) const FILL: Load = Load::new(Operation::Set, 50, 16, 256);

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

    pub(crate) fn run<P: Protocol>(
        &self,
        address: SocketAddr,
        keys: usize,
        until: Until,
    ) -> Result<Measured> {
        let mut poll = Poll::new()?;
        let mut clients = Vec::new();
        for index in 0..self.clients {
            let protocol = P::new(self.operation, vec![b'v'; self.value_bytes]);
            let mut client = Connection::open(address, protocol, keys)?;
            poll.registry()
                .register(&mut client.socket, Token(index), Interest::READABLE)?;
            clients.push(client);
        }
        // A first response on each connection keeps the handshakes out of the measurement.
        self.drive(&mut poll, &mut clients, Until::Elapsed(Duration::ZERO))?;
        self.drive(&mut poll, &mut clients, until)
    }

    fn drive<P: Protocol>(
        &self,
        poll: &mut Poll,
        clients: &mut [Connection<P>],
        until: Until,
    ) -> Result<Measured> {
        let mut events = Events::with_capacity(1024);
        let mut buffer = vec![0; 1 << 16];
        let began = Instant::now();
        let mut sent = 0;
        let mut times = Vec::new();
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
                    times.push(client.asked..Instant::now());
                    let goes_on = match until {
                        Until::Sent(count) => sent < count,
                        Until::Elapsed(time) => began.elapsed() < time,
                    };
                    if goes_on {
                        client.request(&mut sent, self.batch);
                    }
                }
                client.flush()?;
            }
        }
        let rate = sent as f64 / began.elapsed().as_secs_f64();
        Ok(Measured {
            count: sent,
            rate,
            waits: times,
        })
    }
}

struct Connection<P> {
    socket: TcpStream,
    protocol: P,
    keys: usize,
    input: Vec<u8>,
    output: Vec<u8>,
    unanswered: usize,
    asked: Instant,
}

impl<P: Protocol> Connection<P> {
    fn open(address: SocketAddr, protocol: P, keys: usize) -> Result<Self> {
        let socket = std::net::TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        Ok(Connection {
            socket: TcpStream::from_std(socket),
            protocol,
            keys,
            input: Vec::new(),
            output: Vec::new(),
            unanswered: 0,
            asked: Instant::now(),
        })
    }

    fn request(&mut self, sent: &mut usize, batch: usize) {
        for _ in 0..batch {
            let key = format!("key:{:012}", *sent * STRIDE % self.keys);
            self.protocol.request(&key, &mut self.output);
            *sent += 1;
        }
        self.protocol.end_batch(batch, &mut self.output);
        self.unanswered = batch;
        self.asked = Instant::now();
    }

    /// A batch always fits into the socket's buffer.
    fn flush(&mut self) -> Result<()> {
        self.socket.write_all(&self.output)?;
        self.output.clear();
        Ok(())
    }

    /// Returns whether the last response of the batch has come. All its responses fit into
    /// `buffer`.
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
