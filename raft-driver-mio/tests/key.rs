//! Key files.

use std::fs;
use std::path::{Path, PathBuf};

use raft_driver_mio::Keyring;
use raft_driver_mio::error::KeyError;

use crate::common::system::{mode, set_mode};

const SECRET: &str = "00112233445566778899aabbccddeeff00112233445566778899AABBCCDDEEFF";

struct KeyFile {
    _directory: tempfile::TempDir,
    path: PathBuf,
}

fn key_file(text: &str, mode: u32) -> KeyFile {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("key");
    fs::write(&path, text).unwrap();
    set_mode(&path, mode);
    // Files that root owns follow a different rule, so change the owner. This fails, harmlessly,
    // unless the test runs as root.
    #[cfg(unix)]
    let _ = std::os::unix::fs::chown(&path, Some(1), None);
    KeyFile {
        _directory: directory,
        path,
    }
}

/// Reads a bad key file and returns the error, which names the file and shows no key.
fn refused(text: &str, mode: u32) -> KeyError {
    let file = key_file(text, mode);
    let error = Keyring::read(&file.path).unwrap_err();
    // `Debug` doubles the backslashes in a path of Windows.
    let debug = format!("{error:?}").replace(r"\\", r"\");
    for shown in [error.to_string(), debug] {
        assert!(shown.contains(file.path.to_str().unwrap()), "{shown}");
        assert!(!shown.contains(&SECRET[..8]), "{shown}");
        assert!(!shown.contains(&SECRET[56..]), "{shown}");
    }
    error
}

/// Checks that a file is refused with these words.
fn check_refusal(text: &str, words: &str) {
    let error = refused(text, 0o600).to_string();
    assert!(error.contains(words), "{error} does not contain {words:?}");
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no file modes")]
fn only_the_owner_can_read_a_new_key_file() {
    let directory = tempfile::tempdir().unwrap();
    let [one, two] = ["one", "two"].map(|name| directory.path().join(name));
    Keyring::write_new(&one).unwrap();
    Keyring::write_new(&two).unwrap();
    assert_eq!(mode(&one), Some(0o600));
    let keyring = Keyring::read(&one).unwrap();
    assert_eq!(
        format!("{keyring:?}"),
        "Keyring { seals_with: 1, opens_with_too: [] }"
    );
    assert_ne!(fs::read(&one).unwrap(), fs::read(&two).unwrap());
}

#[test]
fn a_key_file_is_never_overwritten() {
    let file = key_file("not a key", 0o644);
    let error = Keyring::write_new(&file.path).unwrap_err();
    assert!(error.to_string().contains("already exists"), "{error}");
    assert!(error.to_string().contains(file.path.to_str().unwrap()));
    assert_eq!(fs::read(&file.path).unwrap(), b"not a key");
}

#[test]
fn a_key_file_that_cannot_be_made_or_read_is_named() {
    let nowhere = Path::new("/nonexistent/key");
    for error in [
        Keyring::write_new(nowhere).unwrap_err(),
        Keyring::read(nowhere).unwrap_err(),
    ] {
        assert!(error.to_string().contains("/nonexistent/key"), "{error}");
    }
}

#[test]
fn comments_blank_lines_and_case_do_not_matter() {
    let file = key_file(
        &format!(
            "# two keys\n\n  7:{SECRET}\r\n# old\n255 : {}\n",
            SECRET.to_lowercase()
        ),
        0o400,
    );
    assert_eq!(
        format!("{:?}", Keyring::read(&file.path).unwrap()),
        "Keyring { seals_with: 7, opens_with_too: [255] }"
    );
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no file modes")]
fn a_key_file_that_others_can_access_is_refused() {
    let text = format!("1:{SECRET}\n");
    for mode in [0o640, 0o604, 0o610, 0o601, 0o620, 0o602, 0o644, 0o777] {
        let error = refused(&text, mode);
        assert!(error.to_string().contains("chmod 600"), "{error}");
        assert!(
            error.to_string().contains(&format!("{mode:04o}")),
            "{error}"
        );
    }
    for mode in [0o600, 0o400] {
        Keyring::read(&key_file(&text, mode).path).unwrap();
    }
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no file modes")]
fn a_directory_is_no_key_file_whatever_its_mode() {
    let directory = tempfile::tempdir().unwrap();
    for mode in [0o755, 0o700] {
        set_mode(directory.path(), mode);
        let error = Keyring::read(directory.path()).unwrap_err();
        let words = error.to_string();
        assert!(words.contains("not a regular file"), "{words}");
        assert!(
            words.contains(directory.path().to_str().unwrap()),
            "{words}"
        );
        assert!(!words.contains("chmod"), "{words}");
    }
}

#[test]
fn each_mistake_is_named_with_its_line() {
    check_refusal(SECRET, "line 1: it has no colon");
    for id in ["256", "-1", "", "one"] {
        check_refusal(&format!("# ids\n{id}:{SECRET}"), "line 2: no key id");
    }
    let twice = format!("1:{SECRET}\n\n1:{SECRET}");
    check_refusal(&twice, "line 3: an earlier line has the key id 1");
    for (text, digits) in [
        (format!("1:{SECRET}0"), 65),
        (format!("1:{}", &SECRET[1..]), 63),
        ("1:".to_owned(), 0),
    ] {
        check_refusal(&text, &format!("line 1: the key is {digits} characters"));
    }
    for bad in ["g", "+", " ", "_"] {
        let text = format!("1:{}{bad}{}", &SECRET[..31], &SECRET[32..]);
        check_refusal(&text, "line 1: the key has a character that");
    }
    // 64 bytes, but not 64 digits.
    check_refusal(
        &format!("1:é{}", &SECRET[2..]),
        "line 1: the key has a character that",
    );
}

#[test]
fn a_key_file_has_eight_keys_at_most() {
    let lines =
        |count: usize| -> String { (0..count).map(|id| format!("{id}:{SECRET}\n")).collect() };
    Keyring::read(&key_file(&lines(Keyring::MAX_KEYS), 0o600).path).unwrap();
    check_refusal(
        &lines(Keyring::MAX_KEYS + 1),
        "line 9: there are more than 8",
    );
}

#[test]
fn other_files_are_refused() {
    check_refusal("", "holds no key");
    check_refusal("# none\n", "holds no key");
    check_refusal(&"#".repeat(20_000), "is longer than");
    let file = key_file("", 0o600);
    fs::write(&file.path, [b'1', b':', 0xff]).unwrap();
    let error = Keyring::read(&file.path).unwrap_err().to_string();
    assert!(error.contains("cannot be read"), "{error}");
}

/// Operators compare fingerprints between nodes that may run different releases.
#[test]
fn golden_fingerprints_depend_only_on_the_key() {
    let other = "ab".repeat(32);
    let file = key_file(&format!("7:{SECRET}\n1:{other}\n2:{SECRET}\n"), 0o600);
    let keys = Keyring::read(&file.path).unwrap();
    let fingerprints: Vec<_> = keys.fingerprints().collect();
    assert_eq!(fingerprints, [0xde5a_4132, 0x9553_f61c, 0xde5a_4132]);
}
