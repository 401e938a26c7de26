//! Damaged files that the member no longer needs. They stay for the operator.

use std::io;

use super::dir::Dir;

const FOLDER: &str = "aside/damaged";

/// Moves `log/0000000001` to `aside/damaged/log.0000000001.1`. The last number counts files of the same name.
pub(super) fn set_aside(dir: &dyn Dir, name: &str) -> io::Result<()> {
    for (around, folder) in [("", "aside"), ("aside", FOLDER)] {
        dir.create_folder(folder)?;
        dir.sync(around)?;
    }
    let (folder, file) = name.rsplit_once('/').unwrap_or(("", name));
    let (taken, mut count) = (dir.list(FOLDER)?, 1);
    while taken.contains(&format!("{folder}.{file}.{count}")) {
        count += 1;
    }
    dir.rename(name, &format!("{FOLDER}/{folder}.{file}.{count}"))?;
    [FOLDER, folder].into_iter().try_for_each(|it| dir.sync(it))
}
