//! Tests a driver's [`Dir`]. A wrong one often works until a restart or a compaction, and then
//! fails on all members.

use std::io::{self, ErrorKind, Read};

use super::dir::{Dir, File, Reader};

/// No file of a member has one of these names.
const TOP: &str = ".check-file.tmp";
const FOLDER: &str = "check-folder";
const NESTED: &str = "check-folder/nested";
const INNER: &str = "check-folder/nested/file";
const MISSING: &str = "check-missing";
/// Larger than the buffers and the pieces of common I/O libraries.
const LARGE: usize = (2 << 20) + 1;
/// More names than one page of an object store has.
const MANY: usize = 1_001;

type Rule = (&'static str, fn(&dyn Dir) -> io::Result<bool>);

/// Each rule may rely on the earlier ones.
const RULES: &[Rule] = &[
    ("`open` fails with `NotFound` for a missing file", |dir| {
        Ok(is_missing(dir.open(MISSING)))
    }),
    ("`remove` fails with `NotFound` for a missing file", |dir| {
        Ok(is_missing(dir.remove(MISSING)))
    }),
    ("`list` returns no names for a missing folder", |dir| {
        Ok(dir.list(MISSING)?.is_empty())
    }),
    (
        "`free` returns the free bytes, or the largest `u64` if they are unknown",
        |dir| Ok(dir.free()? >= LARGE as u64),
    ),
    (
        "`create` replaces an existing file with an empty one",
        |dir| {
            write(dir, TOP, b"old")?;
            Ok(dir.create(TOP)?.length()? == 0)
        },
    ),
    (
        "`write_at` writes all bytes, and `read_at` returns 0 only at the end",
        |dir| {
            let bytes = Vec::from_iter((0..=u8::MAX).cycle().take(LARGE));
            holds(write(dir, TOP, &bytes)?, &bytes)
        },
    ),
    (
        "`write_at` overwrites and extends a file at its offset, in a created and in an opened file",
        |dir| {
            write(dir, TOP, b"abcd")?.write_at(0, b"x")?;
            dir.open(TOP)?.write_at(3, b"yz")?;
            holds(dir.open(TOP)?, b"xbcyz")
        },
    ),
    ("`read_at` reads at its offset, in any order", |dir| {
        let file = write(dir, TOP, b"ab")?;
        let mut bytes = [0; 2];
        file.read_at(1, &mut bytes[..1])?;
        file.read_at(0, &mut bytes[1..])?;
        Ok(bytes == *b"ba")
    }),
    (
        "all handles of a file see a write before it is synced",
        |dir| {
            let writer = dir.create(TOP)?;
            let reader = dir.open(TOP)?;
            writer.write_at(0, b"new")?;
            holds(reader, b"new")
        },
    ),
    (
        "`truncate` shortens a file, and `sync` and `drop_cache` keep its content",
        |dir| {
            write(dir, TOP, b"abcd")?.truncate(3)?;
            let file = dir.open(TOP)?;
            file.truncate(2)?;
            file.sync()?;
            file.drop_cache()?;
            holds(file, b"ab")
        },
    ),
    (
        "`allocate` extends a file, or fails with `Unsupported`",
        |dir| {
            let file = dir.create(TOP)?;
            match file.allocate(100) {
                Err(error) if error.kind() == ErrorKind::Unsupported => Ok(true),
                allocated => Ok(allocated.and_then(|()| file.length())? == 100),
            }
        },
    ),
    (
        "`create_folder` accepts an existing folder, and `sync` accepts any folder",
        |dir| {
            for (parent, folder) in [("", FOLDER), (FOLDER, NESTED), ("", FOLDER)] {
                dir.create_folder(folder)?;
                dir.sync(parent)?;
            }
            Ok(true)
        },
    ),
    (
        "`list` returns the bare names of the files and folders directly in a folder",
        |dir| {
            dir.create(INNER)?;
            Ok(dir.list(FOLDER)? == ["nested"]
                && dir.list(NESTED)? == ["file"]
                && dir.list("")?.iter().any(|name| name == TOP))
        },
    ),
    ("`list` returns all names of a large folder", |dir| {
        let names = || (0..MANY).map(|number| format!("{INNER}{number}"));
        names().try_for_each(|name| dir.create(&name).map(drop))?;
        let count = dir.list(NESTED)?.len();
        names().try_for_each(|name| dir.remove(&name))?;
        Ok(count > MANY)
    }),
    (
        "`rename` replaces an existing file, also in another folder",
        |dir| {
            write(dir, TOP, b"new")?;
            dir.rename(TOP, INNER)?;
            Ok(is_missing(dir.open(TOP)) && holds(dir.open(INNER)?, b"new")?)
        },
    ),
    (
        "an open file stays usable after `rename` and `remove`",
        |dir| {
            let file = dir.open(INNER)?;
            dir.rename(INNER, TOP)?;
            file.write_at(3, b"er")?;
            dir.remove(TOP)?;
            holds(file, b"newer")
        },
    ),
    ("`rename` and `remove` take the old name away", |dir| {
        Ok(is_missing(dir.open(TOP)) && dir.list(NESTED)?.is_empty())
    }),
];

/// Tests that an implementation of [`Dir`] behaves as a member expects. Pass a scratch directory
/// with a few megabytes of free space. Two empty folders stay in it.
///
/// It can neither cut the power nor fill the disk. So review yourself that both `sync` methods
/// reach stable storage, and that a full disk returns the [required error kind](Dir#errors).
///
/// # Errors
///
/// The message states the first rule that does not hold, and the error of the call if one has
/// failed.
pub fn check_dir(dir: &dyn Dir) -> io::Result<()> {
    RULES.iter().try_for_each(|(rule, test)| {
        let cause = match test(dir) {
            Ok(true) => return Ok(()),
            Ok(false) => String::new(),
            Err(error) => format!(" ({error})"),
        };
        Err(io::Error::other(format!(
            "this rule of `Dir` does not hold: {rule}{cause}"
        )))
    })
}

fn is_missing<T>(result: io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

fn write(dir: &dyn Dir, name: &str, bytes: &[u8]) -> io::Result<Box<dyn File>> {
    let file = dir.create(name)?;
    file.write_at(0, bytes)?;
    Ok(file)
}

fn holds(file: Box<dyn File>, expected: &[u8]) -> io::Result<bool> {
    let length = expected.len() as u64;
    let has_length = file.length()? == length;
    let mut bytes = Vec::new();
    // A wrong `read_at` may never report the end.
    Reader { file, offset: 0 }
        .take(length + 1)
        .read_to_end(&mut bytes)?;
    Ok(has_length && bytes == expected)
}
