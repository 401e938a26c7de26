//! Ports on 127.0.0.1 that a test can name before anything binds them.
//!
//! macOS has no other loopback address. An ephemeral port will not do, because the system may give
//! it away while a node restarts.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};

use socket2::{Domain, Socket, Type};

use crate::skip::skip;
use crate::wait_for;

/// The blocks end below the ephemeral ports of Linux, macOS and Windows.
const FIRST: u16 = 20_000;
const BLOCKS: u16 = 400;
const BLOCK_SIZE: u16 = 30;

/// A block of ports that no other test uses, in any process. The socket on its first port is the
/// lock.
pub struct Ports(UdpSocket);

impl Ports {
    /// The block stays claimed until this is dropped.
    pub fn claim() -> Ports {
        // The blocks take turns, so that a test gets no late datagram of the previous one.
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let try_next = |_| {
            let base = FIRST + NEXT.fetch_add(1, Ordering::Relaxed) % BLOCKS * BLOCK_SIZE;
            let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, base)).ok()?;
            (base + 1..base + BLOCK_SIZE)
                .all(is_free)
                .then_some(Ports(lock))
        };
        (0..BLOCKS)
            .find_map(try_next)
            .expect("a free block of ports")
    }

    /// The port before those that the test may use.
    pub fn base(&self) -> u16 {
        self.0.local_addr().expect("an address").port()
    }

    /// The address with the port that is `offset` above [`base`](Ports::base).
    pub fn address(&self, offset: u64) -> String {
        format!("127.0.0.1:{}", u64::from(self.base()) + offset)
    }
}

/// Binds one of the test's [`Ports`]. A child process between fork and exec may still hold the
/// socket that has found it free.
pub fn bind_udp(address: &str) -> UdpSocket {
    wait_for("the port is free", || UdpSocket::bind(address).ok())
}

/// Whether this machine has the address 127.0.0.2. If not, the test is reported as skipped.
pub fn has_second_address() -> bool {
    let bound = UdpSocket::bind("127.0.0.2:0");
    bound.inspect_err(|_| skip("the address 127.0.0.2")).is_ok()
}

/// Whether no other program has this port.
///
/// A child process between fork and exec can keep these sockets open for a moment. The one for TCP
/// blocks nobody, because it does not listen, and a node waits for its UDP port.
fn is_free(port: u16) -> bool {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let tcp = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    tcp.set_reuse_address(cfg!(unix)).expect("an option");
    tcp.bind(&address.into()).is_ok() && UdpSocket::bind(address).is_ok()
}
