//! The command line.

use std::net::SocketAddr;
use std::path::PathBuf;

use kv_example::Result;
use kv_example::store::{Store, encode};
use raft_core::{Limits, NodeId, Record};

const USAGE: &str = "usage: kv-example ID ADDRESS DIRECTORY [--bootstrap ID=ADDRESS,... | --join] [--snapshot-bytes BYTES]";

pub(crate) struct Arguments {
    pub(crate) id: NodeId,
    pub(crate) address: SocketAddr,
    pub(crate) directory: PathBuf,
    /// `None` at a restart.
    pub(crate) first: Option<Record>,
    pub(crate) limits: Limits,
}

impl Arguments {
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let id = words.next().filter(|word| !word.starts_with('-'));
        let id = node_id(&id.ok_or(USAGE)?)?;
        let address = loopback(&words.next().ok_or(USAGE)?)?;
        let directory = words.next().ok_or(USAGE)?.into();
        let mut first = None;
        let mut limits = Limits::default();
        while let Some(option) = words.next() {
            match option.as_str() {
                "--bootstrap" if first.is_none() => {
                    first = Some(bootstrap(id, &words.next().ok_or(USAGE)?)?)
                }
                "--join" if first.is_none() => first = Some(Record::joining(id)),
                "--snapshot-bytes" => {
                    limits.snapshot_bytes = words
                        .next()
                        .and_then(|word| word.parse().ok())
                        .ok_or(USAGE)?
                }
                _ => return Err(USAGE.into()),
            }
        }
        Ok(Arguments {
            id,
            address,
            directory,
            first,
            limits,
        })
    }
}

fn bootstrap(id: NodeId, list: &str) -> Result<Record> {
    let mut voters = Vec::new();
    for voter in list.split(',') {
        let (id, address) = voter.split_once('=').ok_or(USAGE)?;
        voters.push((node_id(id)?, loopback(address)?.to_string()));
    }
    Ok(Record::bootstrap(id, &voters, encode(&Store::default())?)?)
}

pub(crate) fn node_id(text: &str) -> Result<NodeId> {
    Ok(NodeId(text.parse().map_err(|_| {
        format!("{text:?} is not a node id, such as 1")
    })?))
}

/// Any other address would expose the store, because nothing is authenticated.
pub(crate) fn loopback(text: &str) -> Result<SocketAddr> {
    let address = text
        .parse()
        .ok()
        .filter(|address: &SocketAddr| address.ip().is_loopback());
    Ok(address
        .ok_or_else(|| format!("{text:?} is not a loopback address, such as 127.0.0.1:7001"))?)
}
