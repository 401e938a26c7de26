//! Checks random edits of real files against the documented rule, in simulated time.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::symlink;

use quickcheck::{Arbitrary, Gen};

use super::*;

/// The node reads a file at this poll after the one that has seen it change.
const SETTLED: u32 = 2;

#[derive(Clone, Copy, Debug)]
enum Edit {
    InPlace,
    Rename,
    SwapLink,
    Delete,
    /// Writes in place, and keeps the file open.
    Stall,
    Close,
    /// `raft reload`.
    Reload,
}

#[derive(Clone, Debug)]
struct Step {
    edit: Edit,
    /// The start of the new password, or `None` for a file without one.
    password: Option<&'static str>,
    ending: &'static str,
    /// How many seconds follow, each with one poll.
    seconds: u32,
}

impl Arbitrary for Step {
    fn arbitrary(random: &mut Gen) -> Step {
        use Edit::*;
        fn one<T: Copy>(random: &mut Gen, all: &[T]) -> T {
            *random.choose(all).expect("a choice")
        }
        Step {
            edit: one(
                random,
                &[InPlace, Rename, SwapLink, Delete, Stall, Close, Reload],
            ),
            password: one(random, &[None, Some("sec"), Some("second"), Some("first")]),
            ending: one(random, &["", "\n", "\r\n"]),
            seconds: one(random, &[0, 1, 2, 3, 5]),
        }
    }
}

/// The rule: a file is read once, when it is closed and has stayed the same for two seconds. Only a
/// valid one changes the password.
#[derive(Default)]
struct Model {
    in_file: Option<String>,
    in_use: Option<String>,
    polls_since_change: u32,
}

/// The operator's side.
struct Editor {
    dir: tempfile::TempDir,
    path: PathBuf,
    writer: Option<File>,
}

impl Editor {
    fn edit(&mut self, edit: Edit, number: usize, text: &str) -> std::io::Result<()> {
        self.writer = None;
        let [new, link] =
            ["file", "link"].map(|name| self.dir.path().join(format!("{name}{number}")));
        match edit {
            Edit::InPlace => fs::write(&self.path, text),
            Edit::Rename => fs::write(&new, text).and_then(|()| fs::rename(new, &self.path)),
            Edit::SwapLink => {
                fs::write(&new, text)?;
                symlink(new, &link)?;
                fs::rename(link, &self.path)
            }
            Edit::Delete => fs::remove_file(&self.path),
            Edit::Stall => self
                .writer
                .insert(File::create(&self.path)?)
                .write_all(text.as_bytes()),
            Edit::Close | Edit::Reload => Ok(()),
        }
    }
}

/// A child that another test has just forked may hold the descriptor for a moment.
fn is_closed_soon(writers: &mut Writers, path: &std::path::Path) -> bool {
    for _ in 0..60_000 {
        if !writers.is_writing(path) {
            return true;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    false
}

fn follows_the_model(steps: Vec<Step>) {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("password");
    fs::write(&path, "").expect("a file");
    let mut secret = Secret::new(
        Files::Password([path.clone()]),
        &Credentials::default(),
        true,
    );
    let mut editor = Editor {
        dir,
        path,
        writer: None,
    };
    let mut values = Values {
        keys: None,
        access: Access::default(),
    };
    let mut model = Model::default();
    let mut writers = Writers::default();
    let mut now = Duration::ZERO;
    let mut seen = (String::new(), false);
    writers.is_writing(&editor.path);
    for (number, step) in steps.into_iter().enumerate() {
        // Each text differs from all earlier ones, because the ctime is too coarse to show every
        // rewrite.
        let text = format!(
            "{}{}{}",
            step.password.unwrap_or(""),
            " ".repeat(number + 1),
            step.ending
        );
        let mut file = (text.clone(), matches!(step.edit, Edit::Stall));
        match step.edit {
            Edit::Reload => {
                values = secret.read(&values, SystemTime::now()).unwrap_or(values);
                model.in_use = model.in_file.clone().or(model.in_use);
                file.1 = editor.writer.is_some();
            }
            Edit::Delete if !editor.path.exists() => continue,
            edit => editor.edit(edit, number, &text).expect("an edit"),
        }
        match step.edit {
            Edit::Reload | Edit::Close => {
                file.0 = fs::read_to_string(&editor.path).unwrap_or_default()
            }
            Edit::Delete => {
                model.in_file = None;
                file.0 = String::new();
            }
            _ => model.in_file = step.password.map(str::to_owned),
        }
        assert!(file.1 || is_closed_soon(&mut writers, &editor.path));
        if !editor.path.exists() {
            file.0 = "deleted".to_owned();
        }
        for _ in 0..step.seconds {
            if std::mem::replace(&mut seen, file.clone()) != file {
                model.polls_since_change = 0;
            }
            now += Duration::from_secs(1);
            let read = secret.poll((now, SystemTime::now()), &values, &mut writers);
            let is_valid = model.in_file.is_some() && !file.1;
            let expected = (model.polls_since_change == SETTLED).then_some(is_valid);
            assert_eq!(read.as_ref().map(Result::is_ok), expected, "step {number}");
            if let Some(Ok(new)) = read {
                values = new;
                model.in_use = model.in_file.clone();
            }
            model.polls_since_change += 1;
        }
        assert_eq!(values.access.password, model.in_use, "step {number}");
    }
}

#[test]
fn a_password_follows_random_edits_of_its_file() {
    testkit::seeded::check(30, 20, follows_the_model as fn(Vec<Step>));
}
