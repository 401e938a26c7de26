//! The files `last-state` and `kept/`, as the library of 0.1.7 wrote them for a [`Shop`]. The
//! faulty release of that application has no field `notes`. Each sample in `library/` is the
//! directory of an only voter after `shutdown`, so each has a `last-state`.
//!
//! - `intact` has the orders 1 to 4 in its log, and no snapshot.
//! - `kept` had three orders in a snapshot and a fourth in its log. The faulty release added order
//!   5, kept those files before its own snapshot, and added order 6. A corrected release then added
//!   order 7.
//! - `given-up` had three orders in a snapshot. The faulty release added order 4, and kept the
//!   files before its own snapshot. When the disk filled up, it logged `kept_data_given_up`, and
//!   left only the file `reason` and two empty folders. It then added order 5.
//!
//! The sample `last-state` is of 0.2.0. It has two orders in a snapshot, two more in its log, and
//! all four in that file. Its `apply` wrote `note ` before each command, which today's does not.

use std::collections::BTreeMap;
use std::fs;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};

use raft_driver_mio::{
    History, LogIndex, NodeId, Replicated, Settings, Start, Work, replicate, restore,
};
use tempfile::TempDir;

use super::shop::Shop;
use super::{V0_1_7, V0_2_0};
use crate::common::{directory, files};

fn unpack(sample: &str) -> (TempDir, PathBuf) {
    let root = directory();
    let dir = root.path().join(sample);
    V0_1_7.unpack(&format!("library/{sample}"), &dir);
    assert!(dir.join("last-state").exists());
    (root, dir)
}

pub(super) fn settings(dir: &Path, start: Start) -> Settings {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("the loopback");
    let mut settings = Settings::new("shop", NodeId(1), socket, dir);
    settings.alone = true;
    settings.max_log = 64 << 10;
    settings.with_start(start)
}

fn restart(dir: &Path, shop: Shop) -> Replicated<Shop> {
    replicate(settings(dir, Start::Restart), shop).expect("a node")
}

fn stop(node: Replicated<Shop>) {
    node.shutdown(Work::Ended);
    node.join().expect("an orderly stop");
}

/// The state after this many orders, without the notes of the first `lost` ones.
fn shop_after(orders: u64, lost: usize) -> Shop {
    let mut shop = Shop::default();
    for number in 1..=orders {
        shop.sell(format!("note {number}"));
    }
    shop.notes.drain(..lost);
    shop
}

/// The node has that state, accepts an order, and takes a snapshot.
#[track_caller]
fn assert_continues(node: &Replicated<Shop>, orders: u64, lost: usize) {
    assert_eq!(node.read(Shop::clone), Ok(shop_after(orders, lost)));
    assert_eq!(node.propose(format!("note {}", orders + 1)), Ok(orders + 1));
    node.compact().expect("a snapshot");
}

/// The only folder in `kept/`, and the content of all files below it.
fn kept(dir: &Path) -> (PathBuf, BTreeMap<PathBuf, Vec<u8>>) {
    let mut folders = fs::read_dir(dir.join("kept")).expect("a folder").flatten();
    let folder = folders.next().expect("a loss").path();
    (folder.clone(), files(&folder))
}

#[test]
fn a_summary_in_last_state_is_ignored() {
    let (_root, dir) = unpack("intact");
    let node = restart(&dir, Shop::default());
    assert_continues(&node, 4, 0);
    stop(node);
}

#[test]
fn a_start_continues_from_the_last_state_instead_of_replaying_the_log() {
    let root = directory();
    let [whole, replayed] = ["whole", "replayed"].map(|name| root.path().join(name));
    V0_2_0.unpack("library/last-state", &whole);
    let node = restart(&whole, Shop::default());
    assert_continues(&node, 4, 0);
    stop(node);

    V0_2_0.unpack("library/last-state", &replayed);
    fs::remove_file(replayed.join("last-state")).expect("a file");
    let node = restart(&replayed, Shop::default());
    let notes = node.read(|shop| shop.notes.clone()).expect("a read");
    assert_eq!(notes, ["note 1", "note 2", "3", "4"]);
    stop(node);
}

#[test]
fn kept_files_stay_untouched() {
    for (sample, orders, lost) in [("kept", 7, 5), ("given-up", 5, 4)] {
        let (_root, dir) = unpack(sample);
        let before = kept(&dir);
        let node = restart(&dir, Shop::default());
        assert_continues(&node, orders, lost);
        stop(node);
        assert!(!before.1.is_empty() && kept(&dir) == before, "{sample}");
    }
}

#[test]
fn kept_files_bring_the_data_back() {
    let (root, dir) = unpack("kept");
    let [backup, new] = ["backup", "new"].map(|name| root.path().join(name));
    let history = History::open(kept(&dir).0).expect("a complete copy");
    let end = LogIndex(history.last().index.0 + 1);
    let replay = history.replay(Shop::default(), end).expect("a replay");
    replay.backup(&backup).expect("a backup");
    let node = restore(settings(&new, Start::Auto), Shop::default(), &backup).expect("a node");
    assert_continues(&node, 5, 0);
    stop(node);
}
