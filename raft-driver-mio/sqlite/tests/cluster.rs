//! Three processes of the example, and an HTTP client for them.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

pub const NODES: [u16; 3] = [1, 2, 3];
/// The size of each row that [`Client::fill`] inserts.
pub const ROW: usize = 20_000;
/// Only a test that has already failed waits this long.
const PATIENCE: Duration = Duration::from_secs(600);

/// Polls until `attempt` returns something.
#[track_caller]
pub fn until<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(began.elapsed() < PATIENCE, "the condition never held");
        std::thread::sleep(Duration::from_millis(2));
    }
}

#[derive(Clone, Copy)]
pub struct Client(pub Ipv4Addr);

impl Client {
    /// Returns the status code and the body. Without a `body`, this is a GET.
    pub fn call(self, id: u16, path: &str, body: &str) -> io::Result<(u16, String)> {
        let mut stream = TcpStream::connect((self.0, 7500 + id))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let (method, length) = (if body.is_empty() { "GET" } else { "POST" }, body.len());
        let headers = format!("content-type: application/json\r\ncontent-length: {length}");
        let request = format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}");
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response
            .split_once("\r\n\r\n")
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok((head[9..12].parse().unwrap(), body.into()))
    }

    /// Retries until the node responds, so a write must be idempotent. Returns the rows.
    #[track_caller]
    pub fn sql(self, id: u16, path: &str, sql: &str) -> Value {
        self.retry(id, path, &json!([[sql, []]]).to_string())["rows"].take()
    }

    #[track_caller]
    pub fn retry(self, id: u16, path: &str, body: &str) -> Value {
        let (code, body) = until(|| self.call(id, path, body).ok().filter(|it| it.0 != 503));
        assert_eq!(code, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    }

    fn status(self, id: u16) -> Option<Value> {
        serde_json::from_str(&self.call(id, "/status", "").ok()?.1).ok()
    }

    /// Waits until all three nodes serve reads and vote, and returns the leader.
    pub fn healthy_leader(self) -> u16 {
        NODES
            .iter()
            .for_each(|id| _ = self.sql(*id, "/query", "SELECT 1"));
        until(|| {
            let statuses = NODES.map(|id| self.status(id).unwrap_or_default());
            let has_all_voters = |status: &Value| {
                let members = status["log"]["members"].as_array();
                members.is_some_and(|it| it.len() == 3 && it.iter().all(|it| it["votes"] == true))
            };
            let leader = NODES
                .into_iter()
                .zip(&statuses)
                .find(|it| it.1["role"] == "leader");
            Some(leader?.0).filter(|_| statuses.iter().all(has_all_voters))
        })
    }

    /// Waits until a node writes with the rules of version 2. A new cluster begins at version 1.
    pub fn await_version_2(self, id: u16) {
        let call = || self.call(id, "/execute", r#"[["SELECT date()", []]]"#);
        until(|| call().ok().filter(|it| it.0 == 200));
    }

    /// Grows the table `ballast` to this size. Each row repeats a letter that depends on its id.
    pub fn fill(self, megabytes: usize) {
        const PER_REQUEST: usize = 1_000_000 / ROW;
        let leader = self.healthy_leader();
        let create = "CREATE TABLE IF NOT EXISTS ballast(id INTEGER PRIMARY KEY, body TEXT)";
        self.sql(leader, "/execute", create);
        let rows = self.sql(leader, "/query", "SELECT count(*) FROM ballast");
        for request in rows[0][0].as_u64().unwrap() as usize / PER_REQUEST..megabytes {
            let statement = |id: usize| {
                let body = char::from(b'a' + (id % 26) as u8).to_string().repeat(ROW);
                format!(r#"["REPLACE INTO ballast VALUES(?, ?)", [{id}, "{body}"]]"#)
            };
            let ids = request * PER_REQUEST..(request + 1) * PER_REQUEST;
            let statements: Vec<_> = ids.map(statement).collect();
            self.retry(leader, "/execute", &format!("[{}]", statements.join(",")));
        }
    }
}

pub struct Cluster {
    pub client: Client,
    program: PathBuf,
    processes: [Option<Child>; 4],
    root: TempDir,
    /// Its port makes the loopback address of this cluster unique.
    _claim: UdpSocket,
}

impl Cluster {
    pub fn new(program: impl Into<PathBuf>) -> Cluster {
        let claim = UdpSocket::bind("127.0.0.1:0").unwrap();
        let [high, low] = claim.local_addr().unwrap().port().to_be_bytes();
        Cluster {
            client: Client(Ipv4Addr::new(127, high, low, 1)),
            program: program.into(),
            processes: Default::default(),
            root: TempDir::new().unwrap(),
            _claim: claim,
        }
    }

    /// Starts a node, or with the id 0 all three in one process. If `SQLITE_TEST_CGROUPS` names a
    /// directory, the node runs in the cgroup `ID` there.
    pub fn start(&mut self, id: u16) {
        self.start_with(id, Command::new(&self.program));
    }

    /// Starts a node with another program or environment.
    pub fn start_with(&mut self, id: u16, mut command: Command) {
        let log = self.root.path().join(format!("{id}.log"));
        let log = File::options().create(true).append(true).open(log).unwrap();
        let process = command
            .args((id != 0).then(|| id.to_string()))
            .env("SQLITE_HOST", self.client.0.to_string())
            .current_dir(&self.root)
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        let pid = self.processes[id as usize].insert(process.unwrap()).id();
        if let Ok(cgroups) = std::env::var("SQLITE_TEST_CGROUPS") {
            fs::write(format!("{cgroups}/{id}/cgroup.procs"), pid.to_string()).unwrap();
        }
    }

    /// Sends SIGKILL to a node, which must not have exited by itself.
    pub fn kill(&mut self, id: u16) {
        let mut process = self.processes[id as usize].take().unwrap();
        assert_eq!(process.try_wait().unwrap(), None, "node {id} has exited");
        process.kill().unwrap();
        process.wait().unwrap();
    }

    pub fn path(&self, id: u16, part: &str) -> PathBuf {
        self.root.path().join(format!("sqlite-{id}/{part}"))
    }

    /// A file of a node that has this extension and more than 100 kB, which excludes snapshots
    /// without data.
    pub fn file(&self, id: u16, part: &str, extension: &str) -> Option<PathBuf> {
        let files = fs::read_dir(self.path(id, part)).ok()?.flatten();
        let mut files = files.map(|it| it.path());
        files.find(|it| it.extension().is_some_and(|it| it == extension) && size(it) > 100_000)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            let _ = process.kill().and_then(|()| process.wait());
        }
        for id in (0..=3).filter(|_| std::thread::panicking()) {
            let log = fs::read_to_string(self.root.path().join(format!("{id}.log")));
            eprintln!("node {id}:\n{}", log.unwrap_or_default());
        }
    }
}

/// The size of a file, or of all files below a directory.
pub fn size(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|it| size(&it.path())).sum(),
        Err(_) => path.metadata().map_or(0, |it| it.len()),
    }
}
