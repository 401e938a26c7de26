//! Inserts per second. Each client waits for its result before it sends the next row.

use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;

pub const CREATE: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, body TEXT)";
pub const INSERT: &str = "INSERT INTO t VALUES($1, $2)";
/// The number of clients, and the bytes in each row.
pub const LOADS: [(usize, usize); 3] = [(1, 100), (64, 100), (64, 4096)];
const DURATION: Duration = Duration::from_secs(2);

pub trait Insert: Clone + Send + Sync + 'static {
    fn insert(&self, id: i64, body: String) -> impl Future<Output = ()> + Send;
}

async fn rate<System: Insert>(system: &System, (clients, bytes): (usize, usize)) -> f64 {
    static NEXT: AtomicI64 = AtomicI64::new(0);
    let began = Instant::now();
    let first = NEXT.load(Relaxed);
    let is_over = Arc::new(AtomicBool::new(false));
    let client = |system: System, is_over: Arc<AtomicBool>| async move {
        while !is_over.load(Relaxed) {
            system
                .insert(NEXT.fetch_add(1, Relaxed), "x".repeat(bytes))
                .await;
        }
    };
    let clients: JoinSet<_> = (0..clients)
        .map(|_| client(system.clone(), Arc::clone(&is_over)))
        .collect();
    sleep(DURATION).await;
    is_over.store(true, Relaxed);
    clients.join_all().await;
    (NEXT.load(Relaxed) - first) as f64 / began.elapsed().as_secs_f64()
}

/// Prints the rate of one system for each load.
pub fn measure(start: impl Future<Output = impl Insert>) {
    Runtime::new().unwrap().block_on(async {
        let system = start.await;
        for load in LOADS {
            println!("{:.0}", rate(&system, load).await);
        }
        process::exit(0)
    })
}
