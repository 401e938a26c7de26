//! SET and GET in the protocol of Redis.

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
