//! A minimal client of the key/value store. It sends raw text, so tests can also make malformed
//! requests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use super::PATIENCE;

pub struct Client(pub BufReader<TcpStream>);

impl Client {
    pub fn connect(address: impl ToSocketAddrs) -> Client {
        let socket = TcpStream::connect(address).expect("a server");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Client(BufReader::new(socket))
    }

    pub fn send(&mut self, commands: &str) {
        let socket = self.0.get_mut();
        socket.write_all(commands.as_bytes()).expect("sent");
    }

    /// The next line with its line break, or an empty string after the server has closed the
    /// connection.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("a response");
        line
    }

    /// The next line without its line break. It skips the length of a bulk string.
    pub fn response(&mut self) -> String {
        let mut line = self.line();
        if line.starts_with('$') && !line.starts_with("$-1") {
            line = self.line();
        }
        line.trim_end().to_owned()
    }

    pub fn ask(&mut self, command: &str) -> String {
        self.send(&format!("{command}\r\n"));
        self.response()
    }
}

/// Sends the commands and `QUIT` on a new connection, and returns all that the server sends.
pub fn responses(address: &str, commands: &str) -> String {
    let mut client = Client::connect(address);
    let mut text = String::new();
    client.send(&format!("{commands}\r\nQUIT\r\n"));
    client.0.read_to_string(&mut text).expect("responses");
    text
}
