//! The database. All changes go into one open transaction, so the data is always as durable as the
//! records.

use std::io::{BufRead, Read, Write};

use raft_core::{LogIndex, Record};
use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction,
};

use crate::Result;

const RECORDS: TableDefinition<u64, &[u8]> = TableDefinition::new("records");
const DATA: TableDefinition<&[u8], &[u8]> = TableDefinition::new("data");
const APPLIED: TableDefinition<(), u64> = TableDefinition::new("applied");

/// The data, its applied index and the records.
pub struct Store {
    /// The changes since the last commit.
    transaction: Option<WriteTransaction>,
    database: Database,
    applied: LogIndex,
}

impl Store {
    /// Takes a new or an existing database.
    pub fn open(database: Database) -> Result<Self> {
        let transaction = database.begin_write()?;
        transaction.open_table(DATA)?;
        let applied = transaction
            .open_table(APPLIED)?
            .get(())?
            .map_or(0, |index| index.value());
        Ok(Store {
            transaction: Some(transaction),
            database,
            applied: LogIndex(applied),
        })
    }

    fn transaction(&mut self) -> Result<&WriteTransaction> {
        let transaction = match self.transaction.take() {
            Some(open) => open,
            None => self.database.begin_write()?,
        };
        Ok(self.transaction.insert(transaction))
    }

    /// Makes all changes durable. This also syncs what an earlier process has left in the page
    /// cache.
    pub fn commit(&mut self) -> Result {
        let applied = self.applied.0;
        self.transaction()?
            .open_table(APPLIED)?
            .insert((), applied)?;
        self.transaction
            .take()
            .map_or(Ok(()), WriteTransaction::commit)?;
        Ok(())
    }

    /// All records, in order.
    pub fn records(&mut self) -> Result<Vec<Record>> {
        let table = self.transaction()?.open_table(RECORDS)?;
        table
            .iter()?
            .map(|row| Ok(Record::decode(row?.1.value())?))
            .collect()
    }

    /// Adds a record after the others.
    pub fn add_record(&mut self, record: &Record) -> Result {
        let mut table = self.transaction()?.open_table(RECORDS)?;
        table.insert(record.number(), &*record.encode())?;
        Ok(())
    }

    /// Replaces all records with this one.
    pub fn replace_records(&mut self, record: &Record) -> Result {
        self.transaction()?.delete_table(RECORDS)?;
        self.add_record(record)
    }

    /// The last entry that the data includes.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Notes that the data includes this entry. After an import, it may already include later ones.
    pub fn advance_to(&mut self, index: LogIndex) {
        self.applied = self.applied.max(index);
    }

    /// The value of a key, which is empty until something is appended.
    pub fn get(&mut self, key: &[u8]) -> Result<Vec<u8>> {
        let table = self.transaction()?.open_table(DATA)?;
        Ok(table
            .get(key)?
            .map_or_else(Vec::new, |value| value.value().to_vec()))
    }

    /// Appends to the value of a key.
    pub fn append(&mut self, key: &[u8], suffix: &[u8]) -> Result {
        let mut value = self.get(key)?;
        value.extend_from_slice(suffix);
        self.transaction()?.open_table(DATA)?.insert(key, &*value)?;
        Ok(())
    }

    /// Captures the data as it is now.
    pub fn export(&mut self) -> Result<Export> {
        self.commit()?;
        Ok(Export {
            applied: self.applied,
            transaction: self.database.begin_read()?,
        })
    }

    /// Replaces the data.
    pub fn import(&mut self, Import { applied, mut rows }: Import) -> Result {
        self.applied = applied;
        let transaction = self.transaction()?;
        transaction.delete_table(DATA)?;
        let mut table = transaction.open_table(DATA)?;
        while !rows.fill_buf()?.is_empty() {
            let key = read_field(&mut rows)?;
            let value = read_field(&mut rows)?;
            table.insert(&*key, &*value)?;
        }
        Ok(())
    }
}

/// A view of the data, which another thread can send while the node continues.
pub struct Export {
    applied: LogIndex,
    transaction: ReadTransaction,
}

impl Export {
    /// Writes the applied index, and then each key and each value behind its length.
    pub fn write_to(&self, mut writer: impl Write) -> Result {
        writer.write_all(&self.applied.0.to_le_bytes())?;
        for row in self.transaction.open_table(DATA)?.iter()? {
            let (key, value) = row?;
            for field in [key.value(), value.value()] {
                writer.write_all(&(field.len() as u64).to_le_bytes())?;
                writer.write_all(field)?;
            }
        }
        Ok(writer.flush()?)
    }
}

/// An export of another node.
pub struct Import {
    /// The last entry that it includes.
    pub applied: LogIndex,
    rows: Box<dyn BufRead>,
}

impl Import {
    /// Takes a download, which must be complete.
    pub fn open(mut download: impl BufRead + 'static) -> Result<Self> {
        Ok(Import {
            applied: LogIndex(read_number(&mut download)?),
            rows: Box::new(download),
        })
    }
}

fn read_number(reader: &mut impl Read) -> Result<u64> {
    let mut bytes = [0; size_of::<u64>()];
    reader.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

fn read_field(reader: &mut impl Read) -> Result<Vec<u8>> {
    let length = read_number(reader)?;
    let mut field = Vec::new();
    if reader.take(length).read_to_end(&mut field)? as u64 != length {
        return Err("the export is incomplete".into());
    }
    Ok(field)
}
