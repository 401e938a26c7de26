use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::{error::Error, io};
use boot_time::Instant; // unlike std's, it keeps counting while Linux is suspended
use raft_core::{Action, Append, Config, HardState, LogAction, LogIndex, Membership, MemoryLog, Message};
use raft_core::{Next, Node, NodeId, Options};

type Commands = Vec<Option<String>>; // Raft's own entries have no command
enum Input { Message(NodeId, Message, Commands), Propose(String) }

fn save(_: &HardState) -> io::Result<()> { Ok(()) }             // write and sync a file
fn write(_: &Append, _: &Commands) -> io::Result<()> { Ok(()) } // append to the log file
fn sync() -> io::Result<()> { Ok(()) }                          // sync the log file

fn run(
    id: NodeId, voters: &[NodeId], rng: impl rand_core::Rng,
    inbox: Receiver<Input>, send: impl Fn(NodeId, Input), mut apply: impl FnMut(&str),
) -> Result<(), Box<dyn Error>> {
    // First start only. On a restart, sync the files, load the state and replay each `log.write`.
    let (state, mut log) = (HardState::first_boot(), MemoryLog::new(Membership::new(voters)?));
    let mut node = Node::restore_with_log(Config::new(id, Options::default())?, state, log.stored()?, rng)?;
    let mut applied = LogIndex(0);
    loop {
        match node.next(Instant::now) {
            Next::CarryOut(Action::Persist(state)) => save(&state)?,
            Next::Write(append, commands) => { write(&append, &commands)?; log.write(&append, commands) }
            Next::Sync => { sync()?; node.synced() }
            Next::CarryOut(Action::Send { to, message }) => {
                if let Some(commands) = log.read(&message) { send(to, Input::Message(id, message, commands)) }
            }
            Next::CarryOut(Action::Log(LogAction::Commit { through })) => {
                for command in log.commands(applied, through.index) { apply(command) }
                applied = through.index;
            }
            Next::CarryOut(_) => {} // leadership, timers, reports, snapshots
            Next::Wait(timeout) => match inbox.recv_timeout(timeout) {
                Ok(Input::Message(from, message, commands)) => { node.receive(from, message, commands); }
                Ok(Input::Propose(command)) => { let _ = node.propose(vec![Some(command)]); } // refused by followers
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
    }
}
