//! Starts each system on loopback addresses of its own, and finds the address for the clients.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::redis::info;
use crate::{Result, usage};

pub(crate) const MEMBERS: [u8; 3] = [1, 2, 3];

/// Processes that are killed when this is dropped.
pub(crate) struct Servers {
    processes: Vec<Child>,
    /// The program and the arguments of each.
    commands: Vec<(String, String)>,
    pub(crate) leader: u8,
    directory: TempDir,
    /// The number of an ephemeral port. As part of all addresses, it keeps two runs apart.
    subnet: [u8; 2],
    _port: UdpSocket,
}

impl Servers {
    pub(crate) fn redis() -> Result<Servers> {
        Servers::like_redis("redis-server", 1)
    }

    pub(crate) fn valkey() -> Result<Servers> {
        Servers::like_redis("valkey-server", 3)
    }

    fn like_redis(program: &str, count: u8) -> Result<Servers> {
        let mut servers = Servers::new()?;
        let first = servers.for_clients(1);
        for id in 1..=count {
            fs::create_dir(servers.folder(id))?;
            let ip = servers.for_clients(id).ip();
            let port = first.port();
            let mut options = format!(
                "--bind {ip} --port {port} --dir {id} --appendonly yes --appendfsync always"
            );
            if id > 1 {
                options += &format!(" --replicaof {} {port}", first.ip());
            }
            // The last word is empty: no dumps beside the log.
            servers.start(
                program,
                &(options + " --repl-diskless-sync-delay 0 --save "),
            )?;
        }
        let is_whole = |text: String| text.matches("state=online").count() + 1 == count.into();
        servers.find(|_| info(first, "replication").is_ok_and(is_whole))?;
        Ok(servers)
    }

    pub(crate) fn raft(program: &str) -> Result<Servers> {
        let mut servers = Servers::new()?;
        servers
            .command(program, "keygen key")?
            .status()
            .map_err(|error| format!("{program}: {error}"))?;
        for id in MEMBERS {
            let listen = servers.for_peers(id);
            let kv = servers.for_clients(id);
            let mut options = format!(
                "node --init --id {id} --listen {listen} --kv {kv} --insecure --key-file key --state-dir {id}"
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
        servers.leader = leader;
        for id in MEMBERS {
            servers.await_read(id)?;
        }
        Ok(servers)
    }

    pub(crate) fn etcd() -> Result<Servers> {
        let mut servers = Servers::new()?;
        let cluster = MEMBERS
            .map(|id| format!("{id}=http://{}", servers.for_peers(id)))
            .join(",");
        for id in MEMBERS {
            let peers = servers.for_peers(id);
            let clients = servers.for_clients(id);
            let options = format!(
                "--name {id} --data-dir {id} --initial-cluster {cluster} --logger zap --log-level error \
                 --listen-client-urls http://{clients} --advertise-client-urls http://{clients} \
                 --listen-peer-urls http://{peers} --initial-advertise-peer-urls http://{peers}"
            );
            servers.start("etcd", &options)?;
        }
        servers.leader = servers.find(|id| etcd_leads(servers.for_clients(id)).unwrap_or(false))?;
        Ok(servers)
    }

    pub(crate) fn follower(&self) -> u8 {
        self.leader % 3 + 1
    }

    pub(crate) fn process(&self, id: u8) -> u32 {
        self.processes[usize::from(id) - 1].id()
    }

    pub(crate) fn folder(&self, id: u8) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// The [memory](usage::memory) of the largest process.
    pub(crate) fn largest(&self, field: &str) -> Result<u64> {
        self.processes.iter().try_fold(0, |most, process| {
            Ok(usage::memory(process.id(), field)?.max(most))
        })
    }

    pub(crate) fn cpu(&self) -> f64 {
        let ids: Vec<u64> = self
            .processes
            .iter()
            .map(|process| process.id().into())
            .collect();
        usage::cpu(&ids)
    }

    /// Lets a snapshot or a rewrite end, so that it does not slow the next turn.
    pub(crate) fn settle(&self) {
        for _ in 0..200 {
            let before = self.cpu();
            std::thread::sleep(Duration::from_millis(30));
            if self.cpu() - before < 0.003 {
                return;
            }
        }
    }

    /// Kills a member of the store and starts it again. Returns the time until it serves a read.
    pub(crate) fn restart(&mut self, id: u8) -> Result<Duration> {
        let began = Instant::now();
        let place = usize::from(id) - 1;
        self.processes[place].kill()?;
        self.processes[place].wait()?;
        let (program, arguments) = &self.commands[place];
        self.processes[place] = self
            .command(program, &arguments.replace(" --init", ""))?
            .spawn()?;
        self.await_read(id)?;
        Ok(began.elapsed())
    }

    fn await_read(&self, id: u8) -> Result<()> {
        self.find(|_| info(self.for_clients(id), "server").is_ok())
            .map(drop)
    }

    fn new() -> Result<Servers> {
        let port = UdpSocket::bind("127.0.0.1:0")?;
        Ok(Servers {
            processes: Vec::new(),
            commands: Vec::new(),
            leader: 1,
            directory: tempfile::tempdir()?,
            subnet: port.local_addr()?.port().to_be_bytes(),
            _port: port,
        })
    }

    fn for_peers(&self, id: u8) -> SocketAddr {
        ([127, self.subnet[0], self.subnet[1], id], 17_400).into()
    }

    pub(crate) fn for_clients(&self, id: u8) -> SocketAddr {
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
        self.commands
            .push((program.to_owned(), arguments.to_owned()));
        let process = self.command(program, arguments)?.spawn();
        self.processes
            .push(process.map_err(|error| format!("{program}: {error}"))?);
        Ok(())
    }

    /// Waits for a member that meets the condition.
    fn find(&self, condition: impl Fn(u8) -> bool) -> Result<u8> {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(30) {
            if let Some(id) = MEMBERS.into_iter().find(|id| condition(*id)) {
                return Ok(id);
            }
            std::thread::sleep(Duration::from_millis(10));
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
