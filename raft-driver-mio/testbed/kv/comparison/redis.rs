//! SET and GET in the protocol of Redis.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::Result;
use crate::load::{Operation, Protocol};

pub(crate) struct Client {
    before_key: &'static [u8],
    after_key: Vec<u8>,
    answer: Vec<u8>,
}

fn bulk(bytes: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
}

impl Protocol for Client {
    fn new(operation: Operation, value: Vec<u8>) -> Client {
        let (before_key, after_key, answer) = match operation {
            Operation::Set => (b"*3\r\n$3\r\nSET\r\n", bulk(&value), b"+OK\r\n".to_vec()),
            Operation::Get => (b"*2\r\n$3\r\nGET\r\n", Vec::new(), bulk(&value)),
        };
        Client {
            before_key,
            after_key,
            answer,
        }
    }

    fn request(&mut self, key: &str, output: &mut Vec<u8>) {
        output.extend(self.before_key);
        output.extend(bulk(key.as_bytes()));
        output.extend(&self.after_key);
    }

    fn answers(&mut self, input: &mut Vec<u8>, _: &mut Vec<u8>) -> Result<usize> {
        let length = self.answer.len();
        if !input
            .chunks(length)
            .all(|part| self.answer.starts_with(part))
        {
            return Err(format!("a wrong answer: {}", input.escape_ascii()).into());
        }
        let count = input.len() / length;
        input.drain(..count * length);
        Ok(count)
    }
}

/// Ends each batch of writes with `WAIT 1`. A replica syncs before it responds, so two disks then
/// have the batch.
pub(crate) struct Waiting {
    client: Client,
    waits: bool,
    batch: usize,
}

impl Protocol for Waiting {
    fn new(operation: Operation, value: Vec<u8>) -> Waiting {
        Waiting {
            client: Client::new(operation, value),
            waits: matches!(operation, Operation::Set),
            batch: 0,
        }
    }

    fn request(&mut self, key: &str, output: &mut Vec<u8>) {
        self.client.request(key, output);
    }

    fn end_batch(&mut self, batch: usize, output: &mut Vec<u8>) {
        if self.waits {
            self.batch = batch;
            output.extend(b"*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n");
        }
    }

    fn answers(&mut self, input: &mut Vec<u8>, output: &mut Vec<u8>) -> Result<usize> {
        let length = self.batch * self.client.answer.len();
        match input.get(length..).unwrap_or_default() {
            _ if !self.waits => {}
            b":1\r\n" | b":2\r\n" => input.truncate(length),
            part if part.len() < 4 => return Ok(0),
            _ => return Err(format!("a wrong answer: {}", input.escape_ascii()).into()),
        }
        self.client.answers(input, output)
    }
}

/// A section of `INFO`. For the store this is a linearizable read.
pub(crate) fn info(address: SocketAddr, section: &str) -> Result<String> {
    let mut socket = TcpStream::connect(address)?;
    let mut answer = String::new();
    socket.set_read_timeout(Some(Duration::from_secs(60)))?;
    socket.write_all(format!("INFO {section}\r\nQUIT\r\n").as_bytes())?;
    socket.read_to_string(&mut answer)?;
    if answer.starts_with('$') {
        Ok(answer)
    } else {
        Err(answer.into())
    }
}
