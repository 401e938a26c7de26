//! The simulated disk keeps no more than a real one guarantees.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};

use raft_driver_sim::cluster::SimDir;
use raft_driver_sim::{Random, Stream};
use raft_replica::files::Dir;

/// A disk with a durable file.
fn disk(seed: u64) -> io::Result<SimDir> {
    let dir = SimDir::new(Random::new(seed, Stream::Script));
    dir.create("file")?.write_at(0, b"old")?;
    dir.open("file")?.sync()?;
    dir.sync("")?;
    Ok(dir)
}

fn read(dir: &SimDir) -> io::Result<Vec<u8>> {
    let mut bytes = [0; 16];
    let length = dir.open("file")?.read_at(0, &mut bytes)?;
    Ok(bytes[..length].to_vec())
}

#[test]
fn a_power_cut_loses_contents_and_names_that_were_not_synced() -> io::Result<()> {
    let dir = disk(0)?;
    dir.open("file")?.write_at(3, b"new")?;
    dir.rename("file", "moved")?;
    dir.create_folder("folder")?;
    dir.create("folder/inner")?.sync()?;
    dir.sync("folder")?;
    dir.cut_power(true);
    assert_eq!(dir.files(""), [("file".to_owned(), 3)]);
    Ok(())
}

#[test]
fn a_torn_write_may_be_short_whole_or_have_a_hole() -> io::Result<()> {
    let mut found = BTreeSet::new();
    for seed in 0..2_000 {
        let dir = disk(seed)?;
        dir.open("file")?.write_at(3, b"ab")?;
        dir.cut_power(false);
        found.insert(read(&dir)?);
    }
    let expected = [
        "old", "olda", "oldab", "old\0", "old\0b", "olda\0", "old\0\0",
    ];
    assert_eq!(found, expected.map(Vec::from).into());
    Ok(())
}

#[test]
fn after_a_failed_sync_only_the_cache_has_the_bytes() -> io::Result<()> {
    let dir = disk(0)?;
    let file = dir.open("file")?;
    dir.fail_after(1);
    file.write_at(3, b"ab")?;
    assert!(file.sync().is_err());
    file.sync()?;
    assert_eq!(read(&dir)?, b"oldab");
    file.drop_cache()?;
    assert_eq!(read(&dir)?, b"old\0\0");
    Ok(())
}

#[test]
fn a_removed_file_takes_space_while_it_is_open() -> io::Result<()> {
    let dir = disk(0)?;
    dir.set_capacity(5);
    let file = dir.open("file")?;
    assert_eq!(
        file.write_at(3, b"abc").unwrap_err().kind(),
        ErrorKind::StorageFull
    );
    dir.remove("file")?;
    assert_eq!(dir.free()?, 0);
    drop(file);
    assert_eq!(dir.free()?, 5);
    Ok(())
}

#[test]
fn a_torn_overwrite_mixes_old_and_new_sectors() -> io::Result<()> {
    let mut found = BTreeSet::new();
    for seed in 0..500 {
        let dir = disk(seed)?;
        dir.open("file")?.write_at(0, b"OL")?;
        dir.cut_power(false);
        found.insert(read(&dir)?);
    }
    assert_eq!(found, ["old", "Old", "oLd", "OLd"].map(Vec::from).into());
    Ok(())
}

#[test]
fn a_file_that_moves_to_another_folder_has_one_name_after_a_power_cut() -> io::Result<()> {
    let mut found = BTreeSet::new();
    for seed in 0..30 {
        let dir = disk(seed)?;
        assert!(dir.rename("file", "a/b/file").is_err());
        for (around, folder) in [("", "a"), ("a", "a/b")] {
            dir.create_folder(folder)?;
            dir.sync(around)?;
        }
        dir.rename("file", "a/b/file")?;
        dir.sync(["", "a", "a/b"][seed as usize % 3])?;
        dir.cut_power(false);
        found.insert(["file", "a/b/file"].map(|name| dir.open(name).is_ok()));
    }
    assert_eq!(found, [[true, false], [false, true]].into());
    Ok(())
}
