//! Exactly-once commands, images, panics and version upgrades, tested on replicas and sessions
//! without a cluster.

mod caller;
mod custom_images;
mod evolution;
mod forms;
mod generated;
mod read_back;
mod values;

use std::time::Duration;

use raft_core::{LogIndex, LogPosition, NodeId, Term};
use raft_replica::{
    ApplyError, At, Clock, CommandError, IMAGE_CHUNK, Outcome, Refusal, Replica, Session, Stamp,
    StateMachine, Storage, Ticket, checked_length,
};
use serde::{Deserialize, Serialize};

/// A list of numbers. A negative number makes `apply` panic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct List(Vec<i64>);

impl StateMachine for List {
    type Command = i64;
    type Answer = usize;

    fn apply(&mut self, number: i64, _: &At) -> usize {
        assert!(number >= 0, "{number} is negative");
        self.0.push(number);
        self.0.len()
    }
}

/// A log and one replica that applies it.
struct Log<S: Storage> {
    entries: Vec<Vec<u8>>,
    replica: Replica<S>,
}

fn position(index: usize) -> LogPosition {
    LogPosition {
        term: Term(1),
        index: LogIndex(index as u64),
    }
}

impl<S: Storage> Log<S> {
    fn new() -> Self
    where
        S: Default,
    {
        Log {
            entries: Vec::new(),
            replica: Replica::open(S::default()).unwrap(),
        }
    }

    /// Commits an entry, and passes its outcomes to the sessions. Returns the tickets whose results
    /// arrived.
    fn commit(&mut self, entry: &[u8], sessions: &mut [&mut Session<S>]) -> Vec<Ticket> {
        self.entries.push(entry.to_vec());
        let outcomes = self.replica.apply(position(self.entries.len()), entry);
        let outcomes = outcomes.unwrap();
        let sessions = sessions.iter_mut();
        sessions
            .flat_map(|session| session.receive(&outcomes))
            .collect()
    }

    /// Commits the next request of a session.
    fn run(&mut self, session: &mut Session<S>, stamp: Stamp) {
        let request = session.request().unwrap();
        self.commit(&stamp.entry(&request), &mut [session]);
    }

    /// A session that is open.
    fn session(&mut self, nonce: u64) -> Session<S> {
        let mut session = Session::new(None, nonce);
        self.run(&mut session, at(0));
        session
    }
}

fn at(seconds: u64) -> Stamp {
    Stamp {
        time: Duration::from_secs(seconds),
        ..Stamp::default()
    }
}

#[test]
fn a_command_runs_once_however_often_and_late_it_is_proposed() {
    let mut log = Log::<List>::new();
    let mut sessions = [1, 2].map(|nonce| Session::new(None, nonce));
    let mut old = Vec::new();
    for number in 0..50 {
        sessions[0].submit(number);
        sessions[1].submit(100 + number);
        for round in 0..4 {
            for session in 0..2 {
                sessions[session].repeat();
                let entry = sessions[session]
                    .request()
                    .map(|request| at(0).entry(&request));
                old.extend(entry.clone());
                // Now and then only an old entry is committed.
                let repeated = old[(number as usize * 7 + round * 3 + session) % old.len()].clone();
                let [a, b] = &mut sessions;
                log.commit(&repeated, &mut [a, b]);
                if let Some(entry) = entry {
                    log.commit(&entry, &mut [a, b]);
                }
            }
        }
    }
    assert_eq!(sessions.map(|mut session| session.request()), [None, None]);
    let mut numbers = log.replica.state().0.clone();
    numbers.sort_unstable();
    assert_eq!(numbers, (0..50).chain(100..150).collect::<Vec<i64>>());
}

#[test]
fn a_retried_command_gets_its_first_result() {
    let mut log = Log::<List>::new();
    let [mut a, mut b] = [1, 2].map(|nonce| log.session(nonce));
    let [of_a, of_b] = [&mut a, &mut b].map(|session| session.submit(5));
    let entry = at(0).entry(&a.request().unwrap());
    // The result is lost, and another client's command runs before the retry.
    log.commit(&entry, &mut []);
    log.run(&mut b, at(0));
    assert_eq!(a.answer(of_a), None);
    assert_eq!(log.commit(&entry, &mut [&mut a, &mut b]), [of_a]);
    assert_eq!((a.answer(of_a), b.answer(of_b)), (Some(Ok(1)), Some(Ok(2))));
    assert_eq!(log.replica.state().0, [5, 5]);
}

#[test]
fn a_client_that_gives_up_learns_whether_the_command_may_have_run() {
    let mut log = Log::<List>::new();
    let mut session = log.session(1);
    let proposed = session.submit(1);
    let entry = at(0).entry(&session.request().unwrap());
    let waiting = session.submit(2);
    let refused = CommandError::Refused(Refusal::NoLeader);
    assert_eq!(session.give_up(waiting), refused);
    assert_eq!(
        session.give_up(proposed),
        CommandError::Unknown(Some(proposed))
    );
    // The session retries the command on its own, and the client asks again later.
    session.repeat();
    log.run(&mut session, at(0));
    log.commit(&entry, &mut [&mut session]);
    assert_eq!(session.answer(proposed), Some(Ok(1)));
    assert_eq!(log.replica.state().0, [1], "the refused one never runs");
}

/// A late retry could overwrite what other clients have written since.
#[test]
fn an_abandoned_command_is_not_repeated() {
    let mut log = Log::<List>::new();
    let mut session = log.session(1);
    let lost = session.submit(1);
    let late = at(0).entry(&session.request().unwrap());
    assert_eq!(session.abandon(lost), CommandError::Unknown(Some(lost)));
    assert_eq!(session.waiting_bytes(), 0);
    session.repeat();
    assert_eq!(session.request(), None);
    session.submit(2);
    log.run(&mut session, at(0));
    log.commit(&late, &mut [&mut session]);
    assert_eq!(log.replica.state().0, [2], "not even its late request runs");
}

#[test]
fn an_idle_session_is_forgotten_and_its_commands_never_run_later() {
    let mut log = Log::<List>::new();
    let mut idle = log.session(1);
    let lost = idle.submit(1);
    let late = at(0).entry(&idle.request().unwrap());
    let new = idle.submit(3);
    log.run(&mut Session::new(None, 2), at(7_200));
    log.commit(&late, &mut [&mut idle]);
    assert_eq!(idle.answer(lost), Some(Err(CommandError::Unknown(None))));
    assert!(log.replica.state().0.is_empty());
    // The command that was never sent carries over to a new session.
    log.run(&mut idle, at(0));
    log.run(&mut idle, at(0));
    assert_eq!(idle.answer(new), Some(Ok(1)));
    assert_eq!(log.replica.state().0, [3]);
    assert_eq!(
        log.replica.time(),
        Duration::from_secs(7_200),
        "the time never runs back"
    );
}

#[test]
fn cluster_time_continues_across_leaders_at_the_rate_of_their_clocks() {
    let ms = Duration::from_millis;
    // The first leader's entries need 10 ms to commit, and it proposes one each 4 ms.
    let mut clock = Clock::new(ms(70_000));
    let mut times = Vec::new();
    for turn in 0..=100_usize {
        let applied = turn
            .checked_sub(3)
            .map_or(ms(500), |earlier| times[earlier]);
        times.push(clock.time(applied, ms(70_000 + 4 * turn as u64)));
    }
    assert_eq!(times[100], ms(500 + 400));
    // After a gap without a leader, the successor has a different clock and has not applied the
    // last entries yet.
    let mut clock = Clock::new(ms(3));
    assert_eq!(clock.time(times[98], ms(5)), times[98] + ms(0));
    assert_eq!(clock.time(times[100], ms(6)), times[100]);
    assert_eq!(clock.time(times[100], ms(16)), times[100] + ms(10));
    assert_eq!(clock.time(times[100], ms(2)), times[100] + ms(10));
}

#[test]
fn a_restored_image_behaves_like_the_original_including_its_sessions() {
    let mut log = Log::<List>::new();
    let mut session = log.session(1);
    for number in 0..30_000 {
        session.submit(number);
    }
    while let Some(request) = session.request() {
        log.commit(&at(9).entry(&request), &mut []);
    }
    let last = log.entries.len();
    let write = log.replica.image().unwrap();
    // Entries are applied while another thread writes the image.
    let writer = std::thread::spawn(move || {
        let mut image = Vec::new();
        write(&mut image).map(|()| image)
    });
    session.repeat();
    let again = at(9).entry(&session.request().unwrap());
    let expected = log.replica.apply(position(last + 1), &again).unwrap();
    let image = writer.join().unwrap().unwrap();
    assert!(image.len() > IMAGE_CHUNK);

    let mut restored = Replica::open(List::default()).unwrap();
    restored.restore(&*image).unwrap();
    assert_eq!(restored.applied(), position(last));
    assert_eq!(restored.apply(position(last), &again).unwrap(), []);
    assert_eq!(
        restored.apply(position(last + 1), &again).unwrap(),
        expected
    );
    assert_eq!(restored.state().0.len(), 30_000);

    // The intact prefix of a partial image is usable, and corruption is located correctly.
    for length in (0..image.len()).step_by(9_973) {
        let part = &image[..length];
        let checked = checked_length(part).unwrap() as usize;
        assert!(checked <= length && length - checked < IMAGE_CHUNK + 8);
        assert!(restored.restore(part).is_err());
        let mut damaged = image.clone();
        damaged[length] ^= 1;
        assert!(checked_length(&*damaged).unwrap() as usize <= length);
        assert!(restored.restore(&*damaged).is_err());
    }
    assert_eq!(checked_length(&*image).unwrap() as usize, image.len());
    assert_eq!(restored.state().0.len(), 30_000);
}

#[test]
fn a_panic_stops_the_replica_and_returns_the_command() {
    let mut log = Log::<List>::new();
    let mut session = log.session(1);
    session.submit(3);
    session.submit(-7);
    let entry = at(0).entry(&session.request().unwrap());
    let error = log.replica.apply(position(2), &entry).unwrap_err();
    let text = error.to_string();
    assert!(text.contains("entry 2 (-7 is negative)"), "{text}");
    let ApplyError::Panicked { at, command, .. } = &error else {
        panic!("{error}");
    };
    // A developer can reproduce the panic from the error.
    let command: i64 = rmp_serde::from_slice(command).unwrap();
    let repeated = std::panic::catch_unwind(|| List::default().apply(command, at));
    assert!(repeated.is_err());
    // Nothing else runs, and the partly modified state is not saved.
    assert_eq!(log.replica.apply(position(3), &entry), Err(error));
    assert!(log.replica.image().is_err() && log.replica.save().is_err());
}

#[test]
fn an_unreadable_entry_stops_the_replica() {
    let mut replica = Replica::open(List::default()).unwrap();
    let error = replica.apply(position(3), b"?").unwrap_err();
    assert!(error.to_string().starts_with("entry 3 is not readable"));
}

/// The first version of the state machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Old {
    numbers: Vec<i64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum OldCommand {
    Push(i64),
}

impl StateMachine for Old {
    type Command = OldCommand;
    type Answer = usize;

    fn apply(&mut self, OldCommand::Push(number): OldCommand, _: &At) -> usize {
        self.numbers.push(number);
        self.numbers.len()
    }
}

/// The second version: the list has a name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct New {
    numbers: Vec<i64>,
    #[serde(default)]
    name: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum NewCommand {
    Push(i64),
    Rename(String),
}

impl StateMachine for New {
    type Command = NewCommand;
    type Answer = usize;

    const VERSION: u32 = 2;

    fn apply(&mut self, command: NewCommand, _: &At) -> usize {
        match command {
            NewCommand::Push(number) => self.numbers.push(number),
            NewCommand::Rename(name) => self.name = name,
        }
        self.numbers.len()
    }

    fn needs(command: &NewCommand) -> u32 {
        match command {
            NewCommand::Push(_) => 1,
            NewCommand::Rename(_) => 2,
        }
    }
}

/// Restarts a replica with the new binary.
fn upgrade(old: &Replica<Old>) -> Replica<New> {
    let mut image = Vec::new();
    old.image().unwrap()(&mut image).unwrap();
    let mut new = Replica::open(New::default()).unwrap();
    new.restore(&*image).unwrap();
    new
}

#[test]
fn a_command_that_waits_for_a_version_keeps_no_later_results_cached_and_runs_once() {
    let mut log = Log::<New>::new();
    let mut session = Session::<New>::new(None, 7);
    let held = session.submit(NewCommand::Rename("held".to_owned()));
    let mut sizes = Vec::new();
    for _ in 0..20 {
        session.submit(NewCommand::Push(1));
        log.run(&mut session, at(0));
        sizes.push(log.replica.fingerprint().unwrap().0.len());
    }
    assert!(sizes[19] < sizes[1] + 8, "{sizes:?}");
    session.submit(NewCommand::Push(1));
    let upgrade = Stamp {
        version: 2,
        ..at(0)
    };
    log.commit(
        &upgrade.entry(&session.request().unwrap()),
        &mut [&mut session],
    );
    // The first result is lost, and another command runs before the retry.
    log.commit(&upgrade.entry(&session.request().unwrap()), &mut []);
    session.submit(NewCommand::Push(1));
    log.run(&mut session, upgrade);
    session.repeat();
    log.run(&mut session, upgrade);
    assert_eq!(session.answer(held), Some(Ok(21)));
}

#[test]
fn members_are_upgraded_one_after_another_and_then_run_new_commands() {
    let members = [0, 1].map(NodeId);
    let mut first = Log::<Old>::new();
    let mut second = Log::<Old>::new();
    let mut commit = |entry: &[u8], second: Option<&mut Log<Old>>| {
        second.map(|log| log.commit(entry, &mut []));
        first.commit(entry, &mut []);
    };
    // Both members announce their versions, and run an old command.
    let mut sessions = members.map(|member| Session::<Old>::new(Some(member), member.0));
    for session in &mut sessions {
        commit(&at(0).entry(&session.request().unwrap()), Some(&mut second));
    }
    assert_eq!(first.replica.known_to(members), 1);

    // The first member is upgraded. A new command waits, an old one runs on both.
    let mut new = Log {
        entries: first.entries,
        replica: upgrade(&first.replica),
    };
    let mut session = Session::<New>::new(Some(members[0]), 10);
    let rename = || NewCommand::Rename("sevens".to_owned());
    let early = session.submit(rename());
    let old = session.submit(NewCommand::Push(7));
    for _ in 0..2 {
        let stamp = Stamp {
            version: new.replica.known_to(members),
            ..at(0)
        };
        let entry = stamp.entry(&session.request().unwrap());
        new.commit(&entry, &mut [&mut session]);
        second.commit(&entry, &mut []);
    }
    assert_eq!(session.answer(old), Some(Ok(1)));
    assert_eq!(second.replica.state().numbers, [7]);
    let needs = 2;
    let version = 1;
    let refused = CommandError::Refused(Refusal::TooNew { needs, version });
    assert_eq!(session.give_up(early), refused);

    // The second member is upgraded too. The next entry activates the version that both support.
    let mut upgraded = upgrade(&second.replica);
    let named = session.submit(rename());
    let mut other = Session::<New>::new(Some(members[1]), 11);
    new.run(&mut other, at(0));
    assert_eq!(new.replica.known_to(members), 2);
    let stamp = Stamp {
        version: new.replica.known_to(members),
        ..at(0)
    };
    other.submit(NewCommand::Push(8));
    let entry = stamp.entry(&other.request().unwrap());
    new.commit(&entry, &mut [&mut other, &mut session]);
    new.run(&mut session, stamp);
    assert_eq!(session.answer(named), Some(Ok(2)));
    let known = upgraded.applied().index.0 as usize;
    for (index, entry) in new.entries.iter().enumerate().skip(known) {
        let applied = upgraded.apply(position(index + 1), entry);
        assert!(applied.is_ok());
    }
    assert_eq!(upgraded.state(), new.replica.state());
    assert_eq!(upgraded.state().name, "sevens");

    // The old binary reports why it cannot continue, both from the log and from an image.
    let late = second.replica.apply(position(100), &entry).unwrap_err();
    assert_eq!(late, ApplyError::TooOld { version: 2 });
    let mut image = Vec::new();
    new.replica.image().unwrap()(&mut image).unwrap();
    let error = second.replica.restore(&*image).unwrap_err();
    assert!(error.to_string().contains("upgrade it"), "{error}");
}

/// A command is the version that it needs, and its result is large.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Verbose;

impl StateMachine for Verbose {
    type Command = u32;
    type Answer = String;
    const VERSION: u32 = 2;

    fn needs(version: &u32) -> u32 {
        *version
    }

    fn apply(&mut self, _: u32, _: &At) -> String {
        "x".repeat(100)
    }
}

#[test]
fn results_are_released_after_a_command_has_waited_for_its_version() {
    let mut log = Log::<Verbose>::new();
    let mut session = Session::new(None, 7);
    let held = session.submit(2);
    for version in [1; 3].into_iter().chain([2; 100]) {
        let ticket = session.submit(1);
        let stamp = Stamp {
            version,
            ..Stamp::default()
        };
        while let Some(request) = session.request() {
            log.commit(&stamp.entry(&request), &mut [&mut session]);
        }
        assert!(session.answer(ticket).unwrap().is_ok());
    }
    assert!(session.answer(held).unwrap().is_ok());
    let cached = log.replica.fingerprint().unwrap().0.len();
    assert!(cached < 1_000, "{cached} bytes");
}

#[test]
fn results_are_released_after_a_command_that_overtook_another_is_abandoned() {
    let mut log = Log::<Verbose>::new();
    let mut session = log.session(1);
    let _held = session.submit(2);
    let lost = session.submit(1);
    assert!(session.request().is_some());
    assert_eq!(session.abandon(lost), CommandError::Unknown(Some(lost)));
    session.repeat();
    for _ in 0..100 {
        let ticket = session.submit(1);
        log.run(&mut session, at(0));
        assert!(session.answer(ticket).unwrap().is_ok());
    }
    let cached = log.replica.fingerprint().unwrap().0.len();
    assert!(cached < 1_000, "{cached} bytes");
}
