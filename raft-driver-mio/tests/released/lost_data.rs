//! The files `last-state` and `kept/`, as the library of 0.1.7 wrote them for a [`Shop`]. The faulty release of that application has no
//! field `notes`. Each sample in `library/` is the directory of an only voter after `shutdown`, so each has a `last-state`.
//!
//! - `intact` has the orders 1 to 4 in its log, and no snapshot.
//! - `kept` had three orders in a snapshot and a fourth in its log. The faulty release added order 5, kept those files before its own
//!   snapshot, and added order 6. A corrected release then added order 7.
//! - `given-up` had three orders in a snapshot. The faulty release added order 4, and kept the files before its own snapshot. When the disk
//!   filled up, it logged `kept_data_given_up`, and left only the file `reason` and two empty folders. It then added order 5.

use std::fs;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};

use raft_driver_mio::status::Condition;
use raft_driver_mio::{
    History, LogIndex, NodeId, Replicated, Settings, Start, Work, replicate, restore,
};
use tempfile::TempDir;

use super::V0_1_7;
use super::shop::Shop;
use crate::common::{directory, wait_until};

fn unpack(sample: &str) -> (TempDir, PathBuf) {
    let root = directory();
    let dir = root.path().join(sample);
    V0_1_7.unpack(&format!("library/{sample}"), &dir);
    assert!(dir.join("last-state").exists());
    (root, dir)
}

fn settings(dir: &Path, start: Start) -> Settings {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("the loopback");
    let mut settings = Settings::new("shop", NodeId(1), socket, dir);
    (settings.alone, settings.max_log) = (true, 64 << 10);
    settings.with_start(start)
}

fn restart(dir: &Path, shop: Shop) -> Replicated<Shop> {
    replicate(settings(dir, Start::Restart), shop).expect("a node")
}

fn stop(node: Replicated<Shop>) {
    node.shutdown(Work::Ended);
    node.join().expect("an orderly stop");
}

fn reports(node: &Replicated<Shop>) -> bool {
    let conditions = node.status().expect("it runs").conditions;
    conditions.contains(&Condition::DataLeftBehind)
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

/// The node has that state, accepts an order, and takes a snapshot. If it has found a loss, it has then kept its files.
#[track_caller]
fn assert_continues(node: &Replicated<Shop>, orders: u64, lost: usize) {
    assert_eq!(node.read(Shop::clone), Ok(shop_after(orders, lost)));
    assert_eq!(node.propose(format!("note {}", orders + 1)), Ok(orders + 1));
    node.compact().expect("a snapshot");
}

/// The only folder in `kept/`, whose file `reason` must name this field.
#[track_caller]
fn kept_folder(dir: &Path, field: &str) -> PathBuf {
    let folders = Vec::from_iter(fs::read_dir(dir.join("kept")).expect("a folder").flatten());
    assert_eq!(folders.len(), 1, "{folders:?}");
    let reason = fs::read_to_string(folders[0].path().join("reason")).expect("a file");
    assert!(reason.contains(&format!("{field}`")), "{reason}");
    folders[0].path()
}

#[test]
fn a_last_state_raises_no_false_alarm() {
    for (sample, orders, lost) in [("intact", 4, 0), ("kept", 7, 5), ("given-up", 5, 4)] {
        let (_root, dir) = unpack(sample);
        if lost > 0 {
            fs::remove_dir_all(dir.join("kept")).expect("a folder");
        }
        let node = restart(&dir, Shop::default());
        assert_continues(&node, orders, lost);
        assert!(!reports(&node) && !dir.join("kept").exists(), "{sample}");
        stop(node);
    }
}

/// The sample has no snapshot, so `last-state` is the only evidence.
#[test]
fn an_edited_apply_is_found_by_a_last_state() {
    for field in ["revenue", "weight", "digits", "notes"] {
        let (_root, dir) = unpack("intact");
        // The stored initial state would replace the one with the edit.
        fs::remove_file(dir.join("founding")).expect("a file");
        let mut shop = Shop::default();
        shop.edited = field;
        let node = restart(&dir, shop);
        assert_eq!(node.propose("note 5".to_owned()), Ok(5));
        node.compact().expect("a snapshot");
        assert!(reports(&node), "{field}");
        kept_folder(&dir, field);
        stop(node);
    }
}

/// Follows "Get lost data back" in the manual.
#[test]
fn kept_files_are_reported_until_they_are_moved_and_bring_the_data_back() {
    let (root, dir) = unpack("kept");
    let [copy, backup, new] = ["copy", "backup", "new"].map(|it| root.path().join(it));
    let node = restart(&dir, Shop::default());
    assert_continues(&node, 7, 5);
    assert!(reports(&node));
    fs::rename(kept_folder(&dir, "notes"), &copy).expect("a folder");
    wait_until("the report has ended", || !reports(&node));
    stop(node);

    let history = History::open(&copy).expect("a complete copy");
    let end = LogIndex(history.last().index.0 + 1);
    let replay = history.replay(Shop::default(), end).expect("a replay");
    replay.backup(&backup).expect("a backup");
    let node = restore(settings(&new, Start::Auto), Shop::default(), &backup).expect("a node");
    assert_continues(&node, 5, 0);
    assert!(!reports(&node));
    stop(node);
}

#[test]
fn a_loss_whose_files_were_given_up_is_reported_until_its_folder_is_deleted() {
    let (_root, dir) = unpack("given-up");
    let folder = kept_folder(&dir, "notes");
    assert!(!folder.join("state").exists());
    // An archive has no empty folders.
    for name in ["log", "snapshots"] {
        fs::create_dir(folder.join(name)).expect("a new folder");
    }
    let node = restart(&dir, Shop::default());
    assert_continues(&node, 5, 4);
    assert!(reports(&node));
    fs::remove_dir_all(dir.join("kept")).expect("a folder");
    wait_until("the report has ended", || !reports(&node));
    stop(node);
}
