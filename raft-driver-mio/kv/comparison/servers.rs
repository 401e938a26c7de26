//! Starts each system on loopback addresses of its own, and finds the address for the clients.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::Result;

const MEMBERS: [u8; 3] = [1, 2, 3];

/// Processes that are killed when this is dropped.
pub(crate) struct Servers {
    processes: Vec<Child>,
    directory: TempDir,
    /// The number of an ephemeral port. As part of all addresses, it keeps two runs apart.
    subnet: [u8; 2],
    _port: UdpSocket,
}

impl Servers {
    pub(crate) fn redis() -> Result<(Servers, SocketAddr)> {
        let mut servers = Servers::new()?;
        let (ip, port) = (servers.for_clients(1).ip(), servers.for_clients(1).port());
        // The last word is empty: no dumps beside the log.
        let options =
            format!("--bind {ip} --port {port} --appendonly yes --appendfsync always --save ");
        servers.start("redis-server", &options)?;
        let address = servers.find(|id| id == 1 && TcpStream::connect((ip, port)).is_ok())?;
        Ok((servers, address))
    }

    pub(crate) fn raft(program: &str, at_leader: bool) -> Result<(Servers, SocketAddr)> {
        let mut servers = Servers::new()?;
        servers
            .command(program, "keygen key")?
            .status()
            .map_err(|error| format!("{program}: {error}"))?;
        for id in MEMBERS {
            let (listen, kv) = (servers.for_peers(id), servers.for_clients(id));
            let mut options = format!(
                "node --init --id {id} --listen {listen} --kv {kv} --key-file key --state-dir {id}"
            );
            for peer in MEMBERS.into_iter().filter(|peer| *peer != id) {
                options += &format!(" --peer {peer}={}", servers.for_peers(peer));
            }
            servers.start(program, &options)?;
        }
        let succeeds = |question: &str, id: u8| {
            let command = servers.command(program, &format!("{question} --state-dir {id}"));
            command
                .and_then(|mut command| command.status())
                .is_ok_and(|status| status.success())
        };
        let leader = servers.find(|id| succeeds("is-leader -q", id))?;
        let follower =
            servers.find(|id| servers.for_clients(id) != leader && succeeds("status", id))?;
        Ok((servers, if at_leader { leader } else { follower }))
    }

    pub(crate) fn etcd() -> Result<(Servers, SocketAddr)> {
        let mut servers = Servers::new()?;
        let cluster = MEMBERS
            .map(|id| format!("{id}=http://{}", servers.for_peers(id)))
            .join(",");
        for id in MEMBERS {
            let (peers, clients) = (servers.for_peers(id), servers.for_clients(id));
            let options = format!(
                "--name {id} --data-dir {id} --initial-cluster {cluster} --logger zap --log-level error \
                 --listen-client-urls http://{clients} --advertise-client-urls http://{clients} \
                 --listen-peer-urls http://{peers} --initial-advertise-peer-urls http://{peers}"
            );
            servers.start("etcd", &options)?;
        }
        let leader = servers.find(|id| etcd_leads(servers.for_clients(id)).unwrap_or(false))?;
        Ok((servers, leader))
    }

    /// The resident bytes of the largest process.
    pub(crate) fn largest_memory(&self) -> Result<u64> {
        self.processes.iter().try_fold(0, |largest: u64, process| {
            let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
            let mut words = status
                .split_whitespace()
                .skip_while(|word| *word != "VmRSS:");
            let kibibytes: u64 = words.nth(1).ok_or("a server has ended")?.parse()?;
            Ok(largest.max(kibibytes * 1024))
        })
    }

    fn new() -> Result<Servers> {
        let port = UdpSocket::bind("127.0.0.1:0")?;
        Ok(Servers {
            processes: Vec::new(),
            directory: tempfile::tempdir()?,
            subnet: port.local_addr()?.port().to_be_bytes(),
            _port: port,
        })
    }

    fn for_peers(&self, id: u8) -> SocketAddr {
        ([127, self.subnet[0], self.subnet[1], id], 17_400).into()
    }

    fn for_clients(&self, id: u8) -> SocketAddr {
        (self.for_peers(id).ip(), 17_401).into()
    }

    fn command(&self, program: &str, arguments: &str) -> io::Result<Command> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.directory.path().join("log"))?;
        let mut command = Command::new(program);
        command
            .args(arguments.split(' '))
            .current_dir(&self.directory);
        command.stdout(log.try_clone()?).stderr(log);
        Ok(command)
    }

    fn start(&mut self, program: &str, arguments: &str) -> Result<()> {
        eprintln!("{program} {arguments}");
        let process = self.command(program, arguments)?.spawn();
        self.processes
            .push(process.map_err(|error| format!("{program}: {error}"))?);
        Ok(())
    }

    /// Waits for a member that meets the condition, and returns its address for clients.
    fn find(&self, condition: impl Fn(u8) -> bool) -> Result<SocketAddr> {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(30) {
            if let Some(id) = MEMBERS.into_iter().find(|id| condition(*id)) {
                return Ok(self.for_clients(id));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        eprint!("{}", fs::read_to_string(self.directory.path().join("log"))?);
        Err("no server is ready after 30 s: see the log above".into())
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // It fails if the process has ended.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

fn etcd_leads(address: SocketAddr) -> io::Result<bool> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut metrics = String::new();
    socket.read_to_string(&mut metrics)?;
    Ok(metrics.contains("\netcd_server_is_leader 1"))
}
