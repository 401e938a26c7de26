//! The process of one member of the demo.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use raft_core::{NodeId, Options};
use raft_driver_mio::{At, Handle, Instant, Settings, Start, StateMachine, replicate};
use serde::{Deserialize, Serialize};

pub(super) type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The replicated state.
#[derive(Clone, Serialize, Deserialize)]
struct Count(u64);

impl StateMachine for Count {
    type Command = ();
    type Answer = u64;

    fn apply(&mut self, (): (), _: &At) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// A line that a member prints for the demo's main process.
#[derive(Serialize, Deserialize)]
pub(super) enum Line {
    Counted(u64),
    Leads { term: u64, confirmed: bool, at: f64 },
}

/// Seconds on the boot clock, which all processes share.
pub(super) fn now() -> f64 {
    Instant::now().since_start().as_secs_f64()
}

/// Increments the counter once per line on standard input. When the demo exits, the pipe closes and this process exits too.
pub(super) fn run(dir: &Path, numbers: &[String], options: Options) -> Result<()> {
    let numbers: Vec<u16> = numbers
        .iter()
        .map(|it| it.parse())
        .collect::<std::result::Result<_, _>>()?;
    let found = numbers
        .split_first()
        .filter(|(id, ports)| (1..=ports.len()).contains(&usize::from(**id)));
    let (id, ports) = found.ok_or("unexpected argument: see raft help demo")?;
    let address = |port: &u16| SocketAddr::from(([127, 0, 0, 1], *port));
    let mut members: Vec<_> = (1..).map(NodeId).zip(ports.iter().map(address)).collect();
    let (id, listen) = members.remove(usize::from(*id) - 1);
    let mut settings = Settings::new("demo", id, listen, dir);
    settings.alone = members.is_empty();
    settings.peers = members
        .into_iter()
        .map(|(id, address)| (id, address.into()))
        .collect();
    if !dir.exists() {
        settings = settings.with_start(Start::Found);
    }
    settings.control_socket = true;
    settings.reword = crate::wording::for_operator;
    settings.options = options;
    let count = replicate(settings, Count(0))?;
    report_leaderships(count.node());
    for line in io::stdin().lines() {
        line?;
        print(&Line::Counted(count.propose(())?));
    }
    Ok(())
}

fn report_leaderships(node: &Handle) {
    let mut states = node.subscribe();
    std::thread::spawn(move || {
        let mut last = None;
        while let Some(state) = states.wait_for(Duration::MAX, |state| state.leadership != last) {
            last = state.leadership;
            if let Some(leadership) = last {
                print(&Line::Leads {
                    term: leadership.term.0,
                    confirmed: leadership.confirmed,
                    at: now(),
                });
            }
        }
    });
}

fn print(line: &Line) {
    crate::output::print(format!("{}\n", serde_json::json!(line)));
}
