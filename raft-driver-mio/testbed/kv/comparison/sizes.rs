//! The cost of a state of one size, while clients overwrite all its keys as fast as they can.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use crate::load::{Load, Operation, Span, Until};
use crate::redis::{Client, info};
use crate::servers::{MEMBERS, Servers};
use crate::table::{latency, median, with_commas};
use crate::{Result, usage};

/// A figure is the median of so many turns.
const TURNS: usize = 3;

/// A restart replays the log, which holds between nothing and twice the state. Half of the keys are
/// written before each one, so these cover a whole cycle of compaction.
const RESTARTS: usize = 6;

/// The lengths change, so that not every value fits into the memory of the one before.
const VALUES: [usize; TURNS] = [256, 240, 256];

/// Takes the name of a row, and its figure.
type Cell<'a> = &'a mut dyn FnMut(&str, String);

pub(crate) fn measure(
    program: &str,
    keys: usize,
    turn: Option<Duration>,
    cell: Cell,
) -> Result<()> {
    let mut servers = Servers::raft(program)?;
    let leader = servers.leader;
    let follower = servers.follower();
    Load::FILL.run::<Client>(servers.for_clients(leader), keys, Until::Sent(keys))?;
    servers.settle();
    let memory = info(servers.for_clients(leader), "memory")?;
    let used = memory
        .lines()
        .find_map(|line| line.strip_prefix("used_memory:"));
    let used: u64 = used.ok_or("INFO has no used_memory")?.parse()?;
    let size = |bytes: u64| {
        format!(
            "{} ({:.2})",
            with_commas(bytes / 1_000_000),
            bytes as f64 / used as f64
        )
    };
    cell("`used_memory`, MB", with_commas(used / 1_000_000));
    cell(
        "memory when filled, MB (over `used_memory`)",
        size(servers.largest("VmRSS:")?),
    );
    let disk = overwrite(&servers, leader, "leader", keys, cell)?;
    cell("peak memory", size(servers.largest("VmHWM:")?));
    cell("peak disk", size(disk));
    let Some(turn) = turn else {
        return Ok(());
    };
    overwrite(&servers, follower, "follower", keys, cell)?;
    for (id, role) in [(leader, "leader"), (follower, "follower")] {
        for (operation, name) in [(Operation::Set, "SET"), (Operation::Get, "GET")] {
            let load = Load::new(operation, 50, 1, 256);
            let measured =
                load.run::<Client>(servers.for_clients(id), keys, Until::Elapsed(turn))?;
            cell(
                &format!("{role}: {name}, 50 clients, ms"),
                latency(&measured.waits),
            );
        }
    }
    let load = Load::new(Operation::Set, 50, 16, VALUES[1]);
    let mut restarts = Vec::new();
    for _ in 0..RESTARTS {
        load.run::<Client>(servers.for_clients(leader), keys, Until::Sent(keys / 2))?;
        restarts.push(servers.restart(follower)?);
    }
    restarts.sort();
    let [least, most] = [0, RESTARTS - 1].map(|index| restarts[index].as_secs_f64());
    cell(
        "from `kill -9` of a follower to its first read, s",
        format!("{least:.2} to {most:.2}"),
    );
    load.run::<Client>(servers.for_clients(leader), keys, Until::Sent(keys))?;
    cell(
        "its peak memory, with each key written again",
        size(usage::memory(servers.process(follower), "VmHWM:")?),
    );
    Ok(())
}

/// Writes each key in each turn. Returns the most bytes that a member had on its disk.
fn overwrite(servers: &Servers, id: u8, role: &str, keys: usize, cell: Cell) -> Result<u64> {
    let folders = MEMBERS.map(|id| servers.folder(id));
    let (running, has_ended) = channel::<()>();
    let watcher = std::thread::spawn(move || {
        let mut disk = 0;
        let mut snapshots = Vec::<Span>::new();
        let mut since = Instant::now();
        while has_ended.recv_timeout(Duration::from_millis(25)) == Err(RecvTimeoutError::Timeout) {
            disk = folders
                .iter()
                .map(|folder| usage::disk(folder))
                .fold(disk, u64::max);
            let mut files = folders
                .iter()
                .flat_map(|folder| usage::entries(&folder.join("snapshots")));
            let span = std::mem::replace(&mut since, Instant::now())..since;
            if files.any(|file| {
                file.path()
                    .extension()
                    .is_some_and(|extension| extension == "tmp")
            }) {
                snapshots.push(span);
            }
        }
        (disk, snapshots)
    });
    // A small state must reach its peak, too, which takes several snapshots.
    let until = Until::Sent(if keys < 200_000 { 3 * keys } else { keys });
    let run = |bytes| {
        Load::new(Operation::Set, 50, 16, bytes).run::<Client>(servers.for_clients(id), keys, until)
    };
    let turns = VALUES.into_iter().map(run).collect::<Result<Vec<_>>>()?;
    servers.settle();
    drop(running);
    let (disk, snapshots) = watcher.join().map_err(|_| "the disks were not measured")?;
    let waits = || turns.iter().flat_map(|turn| &turn.waits);
    let meets_snapshot = |wait: &&Span| {
        let next = snapshots.partition_point(|snapshot| snapshot.end < wait.start);
        snapshots
            .get(next)
            .is_some_and(|snapshot| snapshot.start <= wait.end)
    };
    let rate = median(turns.iter().map(|turn| turn.rate));
    cell(
        &format!("{role}: SET/s, 50 clients x 16"),
        with_commas(rate as u64),
    );
    cell(
        &format!("{role}: their p50 / p99 / slowest, ms"),
        latency(waits()),
    );
    cell(
        &format!("{role}: the same during snapshots"),
        latency(waits().filter(meets_snapshot)),
    );
    Ok(disk)
}
