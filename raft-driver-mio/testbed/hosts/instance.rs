//! The programs of `run.py`: an instance, which must be active on one host at a time, and a flood.
//!
//! `instance LOG HOST [LINES]` appends a line to the shared log when it starts, every two
//! milliseconds, and when it stops. After SIGTERM, it first writes LINES more lines, like a program
//! that saves its work. A line has the time (CLOCK_BOOTTIME in nanoseconds), the event, the fencing
//! token, the host and the process.
//!
//! `flood ADDRESS RATE SECONDS CLUSTER NODE PEER KEY` sends forged datagrams to a node, as if they
//! came from its peer. Everything that can be known without the key is right, so each one costs the
//! node a decryption.

use std::env;
use std::error::Error;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::net::UdpSocket;
use std::process::{ExitCode, id};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant as StdInstant};

use raft_driver_mio::driver::Instant;
use signal_hook::consts::SIGTERM;

/// Time between two lines of an active instance.
const PACE: Duration = Duration::from_millis(2);

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match arguments[..] {
        ["instance", log, host] => instance(log, host, "0"),
        ["instance", log, host, lines] => instance(log, host, lines),
        ["flood", address, rate, seconds, cluster, node, peer, key] => {
            let header = header(cluster, node, peer, key);
            header.and_then(|header| flood(address, rate, seconds, header))
        }
        _ => Err(
            "usage: instance LOG HOST [LINES] | flood ADDRESS RATE SECONDS CLUSTER NODE PEER KEY"
                .into(),
        ),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn instance(log: &str, host: &str, lines: &str) -> Result<(), Box<dyn Error>> {
    let lines: u32 = lines.parse()?;
    let stop = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGTERM, Arc::clone(&stop))?;
    let log = Log::open(log, host)?;
    log.write("start")?;
    while !stop.load(Ordering::Relaxed) {
        sleep(PACE);
        log.write("alive")?;
    }
    for _ in 0..lines {
        sleep(PACE);
        log.write("saving")?;
    }
    log.write("stop")?;
    Ok(())
}

struct Log {
    file: File,
    rest: String,
}

impl Log {
    fn open(path: &str, host: &str) -> Result<Log, Box<dyn Error>> {
        // Appending keeps the lines of several processes in order.
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        let term = env::var("RAFT_TERM").map_err(|error| format!("RAFT_TERM: {error}"))?;
        Ok(Log {
            file,
            rest: format!("{term} {host} {}", id()),
        })
    }

    fn write(&self, event: &str) -> Result<(), Box<dyn Error>> {
        let now = Instant::now().since_start().as_nanos();
        let line = format!("{now} {event} {}\n", self.rest);
        (&self.file).write_all(line.as_bytes())?;
        Ok(())
    }
}

/// The clear header of a sealed datagram for `node`: version, key, cluster, source and destination.
fn header(cluster: &str, node: &str, peer: &str, key: &str) -> Result<Vec<u8>, Box<dyn Error>> {
    let key: u8 = key.parse()?;
    let peer: u64 = peer.parse()?;
    let node: u64 = node.parse()?;
    let cluster = crc32fast::hash(cluster.as_bytes()).to_le_bytes();
    let header = (0x21_u8, key, cluster, peer, node);
    Ok(postcard::to_vec(&header)?)
}

fn flood(
    address: &str,
    rate: &str,
    seconds: &str,
    mut datagram: Vec<u8>,
) -> Result<(), Box<dyn Error>> {
    let rate: f64 = rate.parse()?;
    let seconds: f64 = seconds.parse()?;
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.connect(address)?;
    // The length of a heartbeat.
    datagram.resize(85, 0x5a);
    let start = StdInstant::now();
    let mut sent = 0.0;
    while start.elapsed().as_secs_f64() < seconds {
        let due = start.elapsed().as_secs_f64() * rate;
        while sent < due {
            // Errors, such as a full buffer, do not end the flood.
            let _ = socket.send(&datagram);
            sent += 1.0;
        }
        sleep(Duration::from_micros(500));
    }
    println!("{sent}");
    Ok(())
}
