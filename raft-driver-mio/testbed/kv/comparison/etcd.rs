//! Put and Range in etcd's gRPC, with the least HTTP/2 that carries them.
//!
//! The client shares the processors with the servers. A whole library for gRPC would take more of
//! them from etcd than the other client takes from Redis.

use std::collections::BTreeMap;

use crate::Result;
use crate::load::{Operation, Protocol};

// Kinds of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
// Their flags.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// `:method: POST` and `:scheme: http`, from HPACK's static table.
const POST: [u8; 2] = [0x83, 0x86];
/// The four headers that the first request puts into HPACK's dynamic table.
const REMEMBERED: [u8; 4] = [0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62];

pub(crate) struct Client {
    operation: Operation,
    value: Vec<u8>,
    next_stream: u32,
    /// The responses that have not ended, by their streams.
    bodies: BTreeMap<u32, Vec<u8>>,
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8], output: &mut Vec<u8>) {
    output.extend(&(payload.len() as u32).to_be_bytes()[1..]);
    output.extend([kind, flags]);
    output.extend(stream.to_be_bytes());
    output.extend(payload);
}

/// A field of bytes in Protocol Buffers.
fn field(number: u8, bytes: &[u8], message: &mut Vec<u8>) {
    message.push((number << 3) | 2);
    let mut length = bytes.len();
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend(bytes);
}

impl Client {
    /// Begins the connection, and spells out the headers of its first request.
    fn greet(&self, headers: &mut Vec<u8>, output: &mut Vec<u8>) {
        output.extend(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        frame(SETTINGS, 0, 0, &[], output);
        // Space for all responses of a turn. The server's own window is always larger than a batch.
        frame(WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes(), output);
        let path = match self.operation {
            Operation::Set => "/etcdserverpb.KV/Put",
            Operation::Get => "/etcdserverpb.KV/Range",
        };
        for header in [
            [":path", path],
            [":authority", "etcd"],
            ["content-type", "application/grpc"],
            ["te", "trailers"],
        ] {
            headers.push(0x40);
            for text in header {
                headers.push(text.len() as u8);
                headers.extend(text.bytes());
            }
        }
    }

    /// A call that fails has no body.
    fn check(&mut self, stream: u32) -> Result<()> {
        let body = self
            .bodies
            .remove(&stream)
            .ok_or("etcd has refused a request")?;
        let has_value = || {
            body.windows(self.value.len())
                .any(|part| part == self.value)
        };
        match self.operation {
            Operation::Get if !has_value() => Err("etcd has answered with a wrong value".into()),
            _ => Ok(()),
        }
    }
}

impl Protocol for Client {
    fn new(operation: Operation, value: Vec<u8>) -> Client {
        Client {
            operation,
            value,
            next_stream: 1,
            bodies: BTreeMap::new(),
        }
    }

    fn request(&mut self, key: &str, output: &mut Vec<u8>) {
        let mut headers = POST.to_vec();
        match self.next_stream {
            1 => self.greet(&mut headers, output),
            _ => headers.extend(REMEMBERED),
        }
        let mut message = Vec::new();
        field(1, key.as_bytes(), &mut message);
        if let Operation::Set = self.operation {
            field(2, &self.value, &mut message);
        }
        // The zero means "not compressed".
        let body = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        frame(HEADERS, END_HEADERS, self.next_stream, &headers, output);
        frame(DATA, END_STREAM, self.next_stream, &body, output);
        self.next_stream += 2;
    }

    fn answers(&mut self, input: &mut Vec<u8>, output: &mut Vec<u8>) -> Result<usize> {
        let mut rest = &input[..];
        let mut count = 0;
        while let Some((head, tail)) = rest.split_first_chunk::<9>() {
            let [high, middle, low, kind, flags, stream @ ..] = *head;
            let length = u32::from_be_bytes([0, high, middle, low]);
            let Some((payload, tail)) = tail.split_at_checked(length as usize) else {
                break;
            };
            let stream = u32::from_be_bytes(stream);
            match kind {
                DATA => self.bodies.entry(stream).or_default().extend(payload),
                HEADERS if flags & END_STREAM != 0 => {
                    self.check(stream)?;
                    count += 1;
                }
                SETTINGS if flags & ACK == 0 => frame(SETTINGS, ACK, 0, &[], output),
                PING if flags & ACK == 0 => frame(PING, ACK, 0, payload, output),
                GOAWAY => return Err("etcd has ended a connection".into()),
                _ => {}
            }
            rest = tail;
        }
        input.drain(..input.len() - rest.len());
        Ok(count)
    }
}
