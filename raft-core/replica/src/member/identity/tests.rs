//! The rules of founding alone, with twins, and with hellos that are lost, late and repeated.

use std::collections::BTreeMap;

use super::handshake::Handshakes;
use super::*;
use crate::files::disk_identity::DiskId;
use crate::files::disk_record::{Sighting, TermStart};

struct Disk {
    seat: NodeId,
    disk_identity: DiskIdentity,
    heard: Handshakes,
    outbid: Option<u32>,
}

struct Founding {
    listed: BTreeSet<NodeId>,
    disks: Vec<Disk>,
    /// Every hello so far.
    sent: Vec<(NodeId, Handshake)>,
    /// The seats that have ever run with each identity.
    founded: BTreeMap<u64, BTreeSet<NodeId>>,
    random: Random,
}

fn handshake(disk_identity: &DiskIdentity) -> Handshake {
    let handshake = Handshake {
        disk_identity: disk_identity.clone(),
        listed: None,
        rejoin_requests: true,
        wants_answer: false,
        echo: DiskId::NONE,
        leader: None,
        seat: None,
        fenced: None,
        history: None,
    };
    Handshake::decode(&handshake.encode()).unwrap()
}

impl Disk {
    fn own(&self) -> Own<'_> {
        let log = if self.disk_identity.runs() {
            Held::Founders
        } else {
            Held::Nothing
        };
        Own {
            seat: self.seat,
            disk_identity: &self.disk_identity,
            heals: true,
            log,
            votes: self.disk_identity.runs(),
        }
    }

    fn obey(&mut self, verdict: Option<Verdict>) {
        match verdict {
            Some(Verdict::Save(disk_identity)) => self.disk_identity = disk_identity,
            Some(Verdict::Begin(disk_identity)) => {
                (self.disk_identity, self.outbid) = (disk_identity, None)
            }
            Some(Verdict::Outbid(attempt)) => self.outbid = self.outbid.max(Some(attempt)),
            _ => {}
        }
    }
}

impl Founding {
    fn new(seats: &[u64], seed: u64) -> Founding {
        let mut random = Random::new(seed);
        let disk = |seat: &u64| Disk {
            seat: NodeId(*seat),
            disk_identity: DiskIdentity::new(Phase::Blank, random.next()),
            heard: Handshakes::new(),
            outbid: None,
        };
        let disks = seats.iter().map(disk).collect();
        let mut founding = Founding {
            listed: seats.iter().copied().map(NodeId).collect(),
            disks,
            sent: Vec::new(),
            founded: BTreeMap::new(),
            random,
        };
        (0..seats.len()).for_each(|disk| founding.serve(disk));
        founding
    }

    fn serve(&mut self, disk: usize) {
        let disk = &mut self.disks[disk];
        if !disk.disk_identity.runs() {
            disk.obey(disk.own().found(&self.listed, &disk.heard));
        }
        if let Some(identity) = disk.disk_identity.identity {
            self.founded.entry(identity).or_default().insert(disk.seat);
        }
        let sent = (disk.seat, handshake(&disk.disk_identity));
        if !self.sent.contains(&sent) {
            self.sent.push(sent);
        }
    }

    fn deliver(&mut self, (from, handshake): (NodeId, Handshake), to: usize) {
        let disk = &mut self.disks[to];
        if disk.seat != from {
            disk.obey(disk.own().judge(from, &handshake));
            disk.heard.insert(from, (handshake, Duration::ZERO));
            self.serve(to);
        }
    }

    /// The last disk takes part only after a drawn time.
    fn shuffle(&mut self, steps: u64) {
        let (late, first) = (self.random.next() % steps, self.sent.pop().unwrap());
        for step in 0..steps {
            self.sent.extend((step == late).then(|| first.clone()));
            let [handshake, to] = [self.sent.len(), self.disks.len() - usize::from(step < late)]
                .map(|count| self.random.next() as usize % count);
            self.deliver(self.sent[handshake].clone(), to);
        }
    }

    /// All disks hear each other's latest hellos, and those that were outbid start over.
    fn settle(&mut self) {
        for to in (0..6).flat_map(|_| 0..3) {
            let disk = &mut self.disks[to];
            if let Some(attempt) = disk.outbid.take() {
                disk.disk_identity = DiskIdentity::new(Phase::Blank, self.random.next());
                disk.disk_identity.bid.attempt = attempt + 1;
            }
            self.serve(to);
            for from in 0..3 {
                self.deliver(
                    (
                        self.disks[from].seat,
                        handshake(&self.disks[from].disk_identity),
                    ),
                    to,
                );
            }
        }
    }

    fn majorities(&self) -> usize {
        self.founded
            .values()
            .filter(|seats| 2 * seats.len() > self.listed.len())
            .count()
    }
}

#[test]
fn twins_never_found_twice() {
    let mut founded = 0;
    for seed in 0..2_000 {
        let mut founding = Founding::new(&[1, 2, 3, 3], seed);
        founding.shuffle(150);
        assert!(founding.majorities() <= 1, "seed {seed}");
        founded += founding.majorities();
    }
    assert!(founded > 1_000, "{founded}");
}

#[test]
fn nobody_waits_for_a_dead_disk() {
    for seed in 0..1_000 {
        let mut founding = Founding::new(&[1, 2, 3, 3], seed);
        founding.shuffle(1 + seed % 80);
        founding
            .disks
            .remove(2 + founding.random.next() as usize % 2);
        founding.settle();
        let [first, second] = [0, 1].map(|disk| founding.disks[disk].disk_identity.identity);
        assert!(first.is_some() && first == second, "seed {seed}");
    }
}

#[test]
fn term_starts_never_make_a_handshake_too_long() {
    let huge = crate::files::tests::at(u64::MAX, u64::MAX);
    let start = TermStart {
        term: huge.term,
        previous: huge,
        first_request: Some(u32::MAX),
    };
    let ids = (0..2 * Membership::MAX_MEMBERS as u64).map(|id| NodeId(u64::MAX - id));
    let mut own = DiskIdentity::new(Phase::Running, 7);
    own.roll.0 = ids.clone().map(|id| (id, own.bid)).collect();
    own.former = vec![u64::MAX; 16];
    let now = Sighting {
        disk: DiskId(7),
        process: 1,
        counter: 1,
    };
    let history = History {
        counter: handshake::Counter { now, started_at: 0 },
        seen: Some(now),
        commit: huge.index,
        committed: Some(huge),
        leads: Some(huge.term),
        term_starts: vec![start; 16],
    };
    let largest = Handshake {
        listed: Some(ids.take(Membership::MAX_MEMBERS).collect()),
        leader: Some((NodeId(u64::MAX), Some("a".repeat(260)))),
        history: Some(history),
        ..handshake(&own)
    };
    let received = Handshake::decode(&largest.encode()).unwrap();
    assert!((1..16).contains(&received.history.unwrap().term_starts.len()));
}

/// These bytes are in state files and on the wire.
#[test]
fn golden_bytes() {
    let disk_identity = DiskIdentity::new(Phase::Running, 7).recovered(NodeId(1), &[], 9);
    let (bid, former) = (
        [0, 7, 0, 0, 0, 0, 0, 0, 0],
        [1, 165, 198, 136, 161, 200, 156, 167, 249, 203, 1],
    );
    let expected = [
        &[1][..],
        &bid,
        &[1, 1],
        &bid,
        &[1, 9, 0, 0, 0],
        &former,
        &[0, 1, 0],
        &[0; 11],
    ]
    .concat();
    assert_eq!(handshake(&disk_identity).encode(), expected);
}
