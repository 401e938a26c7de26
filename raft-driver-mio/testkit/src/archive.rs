//! Reads the archives that `.ci/freeze` writes.

use std::io::Read;
use std::path::{Path, PathBuf};

/// The files below `folder`, with their paths relative to it.
///
/// A file `NAME+N` becomes `NAME`, and gets back the N zeros that `.ci/freeze` cut from its end.
pub fn files(archive: &[u8], folder: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for entry in tar::Archive::new(archive).entries().expect("an archive") {
        let mut entry = entry.expect("an entry");
        let name = String::from_utf8(entry.path_bytes().into_owned()).expect("a name");
        let (name, zeros) = name.split_once('+').unwrap_or((&name, "0"));
        if let Ok(path) = Path::new(name).strip_prefix(folder) {
            let mut content = Vec::new();
            entry.read_to_end(&mut content).expect("a file");
            content.extend(vec![0; zeros.parse().expect("a number")]);
            files.push((path.to_owned(), content));
        }
    }
    files
}

pub fn read(archive: &[u8], name: &str) -> Vec<u8> {
    match files(archive, name).pop() {
        Some((rest, content)) if rest.as_os_str().is_empty() => content,
        _ => panic!("the archive has no file {name}"),
    }
}
