//! The `Database` of the frozen 0.1.2 cluster in `database/`. Its formats are frozen with that
//! cluster.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use raft_driver_mio::raft_replica::{At, Database, WriteImage};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Rows {
    /// How many commands were applied. It shows a command that is lost or applied twice.
    pub(super) commands: u64,
    pub(super) values: BTreeMap<String, Vec<u8>>,
}

/// Values by name, and the progress records. Each commit writes both to one file.
#[derive(Debug)]
pub(super) struct Tables {
    file: PathBuf,
    batch: Option<Rows>,
    pub(super) rows: Rows,
    pub(super) records: BTreeMap<u64, Vec<u8>>,
}

impl Tables {
    /// Opens the file `tables.json` in `directory`, or starts empty.
    pub(super) fn open(directory: &Path) -> Tables {
        let file = directory.join("tables.json");
        let saved = fs::read(&file).map(|bytes| serde_json::from_slice(&bytes).expect("JSON"));
        let (rows, records) = saved.unwrap_or_default();
        Tables {
            file,
            batch: None,
            rows,
            records,
        }
    }

    fn write(&self) -> io::Result<()> {
        let content = serde_json::to_vec(&(&self.rows, &self.records))?;
        fs::write(&self.file, content)
    }
}

impl Database for Tables {
    type Command = (String, Vec<u8>);
    type Answer = u64;

    fn apply(&mut self, (name, value): (String, Vec<u8>), _: &At) -> io::Result<u64> {
        let batch = self.batch.get_or_insert_with(|| self.rows.clone());
        batch.values.insert(name, value);
        batch.commands += 1;
        Ok(batch.commands)
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        if let Some(batch) = self.batch.take() {
            self.rows = batch;
        }
        for (key, record) in progress {
            match record {
                Some(record) => self.records.insert(*key, record.clone()),
                None => self.records.remove(key),
            };
        }
        self.write()
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(!self.rows.values.is_empty()))
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.batch = None;
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        Ok(self.records.clone())
    }

    fn export(&self) -> io::Result<WriteImage> {
        let export = serde_json::to_vec(&self.rows)?;
        Ok(Box::new(move |to| to.write_all(&export)))
    }

    fn import(
        &mut self,
        export: &mut dyn Read,
        progress: &BTreeMap<u64, Vec<u8>>,
    ) -> io::Result<()> {
        self.rows = serde_json::from_reader(export)?;
        self.records = progress.clone();
        self.write()
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        Ok(Some(self.rows.commands))
    }
}
