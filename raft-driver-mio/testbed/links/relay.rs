//! Emulates the uplinks of hosts 10.78.N.2, on kernels without netem. `network.py` compiles and
//! starts it.
//!
//! Standard input is a TUN device, to which every packet returns after its delay. Standard output
//! is a datagram socket. Each request on it sets the link, and gets the byte counters as its
//! response. Both are non-blocking, so one thread can poll them.
#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// Waking up for each packet would take too much CPU from the nodes.
const TICK: Duration = Duration::from_micros(150);
const TCP: u8 = 6;
const UDP: u8 = 17;

/// Times are in seconds.
#[derive(Default)]
struct Link {
    delay: f64,
    bytes_per_second: f64,
    buffer: f64,
    jitter: f64,
    loss: f64,
    /// A host that neither sends nor receives, or 0.
    isolated: u8,
}

impl Link {
    fn parse(request: &[u8]) -> Option<Link> {
        let mut words = std::str::from_utf8(request).ok()?.split(' ');
        Some(Link {
            delay: words.next()?.parse().ok()?,
            bytes_per_second: words.next()?.parse().ok()?,
            buffer: words.next()?.parse().ok()?,
            jitter: words.next()?.parse().ok()?,
            loss: words.next()?.parse().ok()?,
            isolated: words.next()?.parse().ok()?,
        })
    }
}

#[derive(Default)]
struct Relay {
    link: Link,
    random: RandomState,
    sequence: u64,
    /// When each host's uplink has sent all that is in its queue.
    idle_at: BTreeMap<u8, Duration>,
    /// By arrival time and sequence number.
    in_flight: BTreeMap<(Duration, u64), Vec<u8>>,
    /// Payload bytes by source, destination and protocol.
    delivered: BTreeMap<(u8, u8, u8), usize>,
}

/// The source, destination and protocol of a TCP or UDP packet, and the length of its payload.
fn inspect(packet: &[u8]) -> Option<((u8, u8, u8), usize)> {
    // IPv4 without options.
    let (ip, segment) = packet.split_at_checked(20).filter(|_| packet[0] == 0x45)?;
    let header = match ip[9] {
        TCP => usize::from(segment.get(12)? >> 4) * 4,
        UDP => 8,
        _ => return None,
    };
    Some(((ip[14], ip[18], ip[9]), segment.len().checked_sub(header)?))
}

impl Relay {
    fn accept(&mut self, packet: &[u8], now: Duration) {
        let Some(((source, destination, _), _)) = inspect(packet) else {
            return;
        };
        self.sequence += 1;
        let draw =
            |purpose: u8| self.random.hash_one((self.sequence, purpose)) as f64 / u64::MAX as f64;
        let link = &self.link;
        let idle_at = self.idle_at.entry(source).or_default();
        let is_full = idle_at.saturating_sub(now).as_secs_f64() > link.buffer;
        if is_full || [source, destination].contains(&link.isolated) || draw(0) < link.loss {
            return;
        }
        let transmission = packet.len() as f64 / link.bytes_per_second;
        *idle_at = now.max(*idle_at) + Duration::from_secs_f64(transmission);
        let arrival = *idle_at + Duration::from_secs_f64(link.delay + draw(1) * link.jitter);
        self.in_flight
            .insert((arrival, self.sequence), packet.to_vec());
    }

    fn deliver(&mut self, tun: &mut File, now: Duration) -> io::Result<()> {
        while let Some(first) = self
            .in_flight
            .first_entry()
            .filter(|entry| entry.key().0 <= now)
        {
            let packet = first.remove();
            tun.write_all(&packet)?;
            if let Some((flow, payload)) = inspect(&packet) {
                *self.delivered.entry(flow).or_default() += payload;
            }
        }
        Ok(())
    }

    fn report(&self) -> String {
        let mut text = String::from("source destination protocol bytes\n");
        for ((source, destination, protocol), bytes) in &self.delivered {
            text += &format!("{source} {destination} {protocol} {bytes}\n");
        }
        text
    }
}

fn receive<'a>(from: &mut File, buffer: &'a mut [u8]) -> io::Result<Option<&'a [u8]>> {
    match from.read(buffer) {
        Ok(length) => Ok(Some(&buffer[..length])),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}

fn main() -> io::Result<()> {
    let mut tun = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut control = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let mut relay = Relay::default();
    let mut buffer = [0; 2048];
    let start = Instant::now();
    relay.link.bytes_per_second = f64::INFINITY;
    loop {
        if let Some(request) = receive(&mut control, &mut buffer)? {
            relay.link = Link::parse(request).ok_or(io::ErrorKind::InvalidInput)?;
            control.write_all(relay.report().as_bytes())?;
        }
        while let Some(packet) = receive(&mut tun, &mut buffer)? {
            relay.accept(packet, start.elapsed());
        }
        relay.deliver(&mut tun, start.elapsed())?;
        std::thread::sleep(TICK);
    }
}
