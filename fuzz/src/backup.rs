//! The reader of `raft restore`.

use raft_kv::backup::{Entry, Reader, Summary, cluster_of};

/// Checks the bytes as a file, as lines before a right checksum, and as keys and values.
pub fn check(bytes: &[u8]) {
    let _ = cluster_of(bytes);
    let mut summed = [bytes.trim_ascii(), b"\n"].concat();
    let keys = lines(&summed).count();
    let crc32 = crc32fast::hash(&summed);
    summed.extend(format!("{{\"keys\":{keys},\"crc32\":{crc32}}}").bytes());
    for entries in [read(bytes), read(&summed)].into_iter().flatten() {
        assert_eq!(read(&write(&entries)), Some(entries));
    }

    let entry = |line: &[u8]| {
        let (key, value) = line.split_at(line.len() / 3);
        Entry {
            key: key.into(),
            value: value.into(),
            expires: key.first_chunk().copied().map(u64::from_le_bytes),
        }
    };
    let entries: Vec<Entry> = lines(bytes).map(entry).collect();
    let mut file = write(&entries);
    let edited = format!(
        "\u{feff}{}\r\n",
        str::from_utf8(&file).unwrap().replace('\n', "\r\n")
    );
    for whole in [&file, edited.as_bytes()] {
        assert_eq!(read(whole).as_ref(), Some(&entries));
        assert_eq!(
            cluster_of(whole),
            entries.first().and_then(|entry| entry.expires)
        );
    }
    assert_eq!(read(&file.repeat(2)), None, "two backups in one file");
    // The last byte only ends the line.
    let place = crc32 as usize % (file.len() - 1);
    assert_eq!(read(&file[..place]), None, "cut at {place}");
    file[place] ^= 1 << (crc32 >> 29);
    assert_eq!(read(&file), None, "changed at {place}");
}

fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(|byte| *byte == b'\n')
}

fn read(file: &[u8]) -> Option<Vec<Entry>> {
    let mut reader = Reader::new(file);
    std::iter::from_fn(|| reader.entry().transpose())
        .map(Result::ok)
        .collect()
}

fn write(entries: &[Entry]) -> Vec<u8> {
    let mut file = Vec::new();
    let mut summary = Summary::default();
    // It serves as the cluster id and as the term.
    let number = entries.first().and_then(|entry| entry.expires);
    for entry in entries {
        summary.write(entry, number, &mut file).unwrap();
    }
    let keys = summary.finish(number, &mut file).unwrap();
    assert_eq!(keys, entries.len() as u64);
    file
}
