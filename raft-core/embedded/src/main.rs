//! Runs three nodes on one microcontroller without std, as Embassy tasks with a static arena as the
//! heap. Two successive leaders lose power. The third election needs the first of them, which
//! restarts from its flash memory. Heartbeats must not allocate.
//!
//! `raft-core/embedded/run.sh` runs it in an emulator.

#![no_std]
#![no_main]

mod network;
mod node;
mod timer;

use core::sync::atomic::{AtomicUsize, Ordering};

use cortex_m_semihosting::debug::{self, EXIT_SUCCESS};
use cortex_m_semihosting::hprintln;
use embassy_executor::Spawner;
use embassy_futures::select::select;
use embassy_sync::blocking_mutex::Mutex;
use embassy_sync::blocking_mutex::raw::CriticalSectionRawMutex;
use embassy_sync::channel::Channel;
use embassy_sync::signal::Signal;
use embassy_time::{Duration as Ticks, with_timeout};
use embedded_alloc::LlffHeap;
use panic_semihosting as _;
use raft_core::message::Round;
use raft_core::{Config, HardState, Membership, NodeId, Options, Term};

use network::{Inbox, Wires};
use node::Flash;

/// Bytes of the arena.
const ARENA: usize = 4 * 1024;
/// The heap must not grow between these rounds of a leader.
const STARTED: Round = Round(10);
const ROUNDS: Round = Round(50);
/// How long to wait for a leader.
const PATIENCE: Ticks = Ticks::from_secs(60);

#[global_allocator]
static HEAP: LlffHeap = LlffHeap::empty();
static MOST_USED: AtomicUsize = AtomicUsize::new(0);

struct Board {
    flash: Flash,
    inbox: Inbox,
    on: Signal<CriticalSectionRawMutex, ()>,
    off: Signal<CriticalSectionRawMutex, ()>,
}

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

static BOARDS: [Board; 3] = [const {
    Board {
        // The factory writes this state, for the first start of the node.
        flash: Mutex::new(HardState::first_boot()),
        inbox: Channel::new(),
        on: Signal::new(),
        off: Signal::new(),
    }
}; 3];

static CONFIRMED: Channel<CriticalSectionRawMutex, (NodeId, Term, Round), 8> = Channel::new();

fn board(id: NodeId) -> Option<&'static Board> {
    BOARDS.get(VOTERS.iter().position(|voter| *voter == id)?)
}

/// Runs a node while there is power.
#[embassy_executor::task(pool_size = 3)]
async fn power(id: NodeId, board: &'static Board) {
    let mut starts = 0;
    loop {
        board.on.wait().await;
        let config = Config::new(id, Options::default()).expect("the defaults are valid");
        let members = Membership::new(&VOTERS).expect("three voters");
        let inbox = |id| self::board(id).map(|board| &board.inbox);
        // A real board takes the seed from its random number generator. Nodes with the same seed
        // campaign at the same time.
        let seed = id.0 << 32 | starts;
        starts += 1;
        let confirmed = |term, round| {
            MOST_USED.fetch_max(HEAP.used(), Ordering::Relaxed);
            let _ = CONFIRMED.try_send((id, term, round));
        };
        let node = node::run(
            (config, members),
            &board.flash,
            seed,
            Wires { id, inbox },
            confirmed,
        );
        select(node, board.off.wait()).await;
    }
}

/// Waits until a leader of a later term has confirmed this many rounds.
async fn leader(after: Term, rounds: Round) -> (NodeId, Term) {
    let heard = async {
        loop {
            let (leader, term, round) = CONFIRMED.receive().await;
            if term > after && round >= rounds {
                return (leader, term);
            }
        }
    };
    with_timeout(PATIENCE, heard).await.expect("a leader")
}

#[embassy_executor::main]
async fn main(spawner: Spawner) {
    // SAFETY: this runs once, before any allocation, and nothing else uses the macro's arena.
    #[expect(unsafe_code, reason = "an allocator is given its memory once")]
    unsafe {
        embedded_alloc::init!(HEAP, ARENA);
    }
    timer::start(cortex_m::Peripherals::take().expect("taken once").SYST);
    for id in VOTERS {
        let board = board(id).expect("each voter has a board");
        spawner.spawn(power(id, board).expect("each board has a task"));
        board.on.signal(());
    }

    let mut without_power = None;
    let mut latest = Term(0);
    for _ in 0..3 {
        let (id, term) = leader(latest, Round(1)).await;
        let now = timer::now();
        hprintln!("{:?}: node {} leads in term {}", now, id, term);
        latest = term;
        if let Some(board) = without_power.take() {
            let board: &Board = board;
            let term = board.flash.lock(|stored| stored.current_term);
            hprintln!("{:?}: power is back for a node of term {}", now, term);
            board.on.signal(());
        }
        // Rounds of this leader.
        let before = Term(term.0 - 1);
        leader(before, STARTED).await;
        let used = HEAP.used();
        leader(before, ROUNDS).await;
        hprintln!(
            "{:?}: a majority acknowledged {} rounds; {} bytes of heap",
            timer::now(),
            ROUNDS,
            used
        );
        assert_eq!(HEAP.used(), used, "heartbeats took memory");
        let board = board(id).expect("a leader is a voter");
        board.off.signal(());
        hprintln!("{:?}: node {} has no power", timer::now(), id);
        without_power = Some(board);
    }
    hprintln!(
        "of an arena of {} bytes, {} were used at most",
        ARENA,
        MOST_USED.load(Ordering::Relaxed)
    );
    debug::exit(EXIT_SUCCESS);
}
