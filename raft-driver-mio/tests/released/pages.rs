//! The on-disk state machine of the frozen 0.1.1 cluster in `storage/`. Its formats are frozen with
//! that cluster.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use raft_driver_mio::raft_replica::{At, StateMachine, Storage, WriteImage};

/// Texts by name. One file holds them together with the saved progress.
#[derive(Debug)]
pub(super) struct Pages {
    file: PathBuf,
    pub(super) progress: Option<Vec<u8>>,
    /// How many commands were applied. It shows a command that is lost or applied twice.
    pub(super) commands: u64,
    pub(super) texts: BTreeMap<String, String>,
}

impl Pages {
    /// Opens the file `pages.json` in `directory`, or starts empty.
    pub(super) fn open(directory: &Path) -> Pages {
        let file = directory.join("pages.json");
        let saved = fs::read(&file).map(|bytes| serde_json::from_slice(&bytes).expect("JSON"));
        let (progress, commands, texts) = saved.unwrap_or_default();
        Pages {
            file,
            progress,
            commands,
            texts,
        }
    }
}

impl StateMachine for Pages {
    type Command = (String, String);
    type Answer = u64;

    fn apply(&mut self, (name, text): (String, String), _: &At) -> u64 {
        self.texts.insert(name, text);
        self.commands += 1;
        self.commands
    }
}

impl Storage for Pages {
    fn image(&self) -> io::Result<WriteImage> {
        let image = serde_json::to_vec(&(self.commands, &self.texts))?;
        Ok(Box::new(move |to| to.write_all(&image)))
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        (self.commands, self.texts) = serde_json::from_reader(image)?;
        Ok(())
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        self.progress = Some(progress.to_vec());
        let content = serde_json::to_vec(&(&self.progress, self.commands, &self.texts))?;
        fs::write(&self.file, content).map(|()| true)
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.progress.clone())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(self.commands > 0))
    }
}
