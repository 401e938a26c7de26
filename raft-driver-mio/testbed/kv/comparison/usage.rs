//! The memory, CPU time and disk of processes, as Linux tells them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::Result;

/// The bytes of a process: `VmRSS:` now, or `VmHWM:` at its peak.
pub(crate) fn memory(process: u32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let mut words = status.split_whitespace().skip_while(|word| *word != field);
    let kibibytes: u64 = words.nth(1).ok_or("a server has ended")?.parse()?;
    Ok(kibibytes * 1024)
}

/// The seconds of these processes with their children, in which Redis rewrites its log. A thread
/// that has ended is missing.
pub(crate) fn cpu(processes: &[u64]) -> f64 {
    let numbers = |path| -> Vec<u64> {
        let text = fs::read_to_string(path).unwrap_or_default();
        text.split_whitespace()
            .map(|word| word.parse().unwrap_or(0))
            .collect()
    };
    let mut nanos = 0;
    for folder in entries(Path::new("/proc")).map(|entry| entry.path()) {
        let stat = numbers(folder.join("stat"));
        if let [id, _, _, parent, ..] = &stat[..]
            && (processes.contains(id) || processes.contains(parent))
        {
            // Children that have ended, in hundredths of a second.
            nanos += stat.iter().skip(15).take(2).sum::<u64>() * 10_000_000;
            for thread in entries(&folder.join("task")) {
                nanos += numbers(thread.path().join("schedstat"))
                    .first()
                    .unwrap_or(&0);
            }
        }
    }
    nanos as f64 / 1e9
}

/// The bytes of the files in a folder, which may change meanwhile.
pub(crate) fn disk(folder: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => disk(&entry.path()),
        found => found.map_or(0, |file| file.blocks() * 512),
    };
    entries(folder).map(size).sum()
}

pub(crate) fn entries(folder: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}
