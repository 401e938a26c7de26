//! Parses text into the fields of [`Values`], and turns those into [`Settings`].

use std::ffi::OsStr;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::address::Listen;
use super::peers::{self, Peer};
use super::{Values, list, path, read_keys, switch, trimmed};
use crate::error::{Setting, SettingsError};
use crate::{NodeId, Settings, Start, duration};

const DEFAULT_CLUSTER: &str = "raft";

type Parsed<T = ()> = Result<T, String>;

pub(crate) fn one<T>(parse: fn(&str) -> Parsed<T>) -> impl Fn(&mut Option<T>, &OsStr) -> Parsed {
    move |field, text| parse(&text.to_string_lossy()).map(|value| *field = Some(value))
}

pub(crate) fn many<T>(parse: fn(&str) -> Parsed<T>) -> impl Fn(&mut Vec<T>, &OsStr) -> Parsed {
    move |field, text| list(&text.to_string_lossy(), parse).map(|items| field.extend(items))
}

pub(crate) fn flag(field: &mut bool, text: &OsStr) -> Parsed {
    switch(&text.to_string_lossy()).map(|value| *field = value)
}

/// A path is expanded only when it is needed, because its variables may be set only where the node
/// runs.
pub(crate) fn unexpanded(field: &mut Option<PathBuf>, text: &OsStr) -> Parsed {
    let path = (!text.is_empty()).then(|| PathBuf::from(text));
    *field = Some(path.ok_or("the path is empty: give one, or leave the setting out")?);
    Ok(())
}

pub(crate) fn fields(field: &mut Vec<String>, text: &OsStr) -> Parsed {
    field.extend(
        text.to_string_lossy()
            .split(',')
            .map(|part| part.trim().to_owned()),
    );
    Ok(())
}

pub(crate) fn parse_duration(text: &str) -> Parsed<Duration> {
    duration::parse(text).map_err(|error| error.to_string())
}

pub(crate) fn parse_version(text: &str) -> Parsed<u32> {
    let error = |_| format!("`{text}` is not a valid version: use a positive number, such as 1");
    trimmed(text).map(NonZeroU32::get).map_err(error)
}

fn invalid(setting: Setting) -> impl Fn(String) -> SettingsError {
    move |problem| SettingsError::Value(setting, problem)
}

fn expand(setting: Setting, given: &Path) -> Result<PathBuf, SettingsError> {
    path::expand(given).map_err(|error| invalid(setting)(format!("{}: {error}", given.display())))
}

impl Values {
    /// Finds this node among the peers, expands the paths, reads the key file, and adds the
    /// defaults. [`Settings::validate`] checks whether the values contradict each other.
    ///
    /// # Errors
    ///
    /// [`SettingsError`] if a value is missing or cannot be used.
    pub fn settings(&self) -> Result<Settings, SettingsError> {
        peers::check_distinct(&self.peers).map_err(invalid(Setting::Peer))?;
        let mut peers = self.peers.clone();
        let id = peers::identify(&mut peers, self.id, self.auto_scale.is_some());
        let id = id.ok_or_else(|| SettingsError::NoId(peers::this_host()))?;
        let listen = self.listen_address(id, &peers)?.socket_address();
        let state_dir = self.state_dir.as_deref().ok_or(SettingsError::NoStateDir)?;
        let state_dir = path::data_directory(state_dir).map_err(invalid(Setting::StateDir))?;
        let mut settings = Settings::new(
            self.cluster.as_deref().unwrap_or(DEFAULT_CLUSTER),
            id,
            listen,
            state_dir,
        );
        settings.peers = peers;
        settings.tcp = self.tcp;
        settings.learners = self.learners.iter().copied().map(NodeId).collect();
        settings.alone = self.alone;
        settings.auto_scale = self.auto_scale;
        if let Some(file) = &self.key_file {
            settings.keys = Some(
                read_keys(&expand(Setting::KeyFile, file)?).map_err(invalid(Setting::KeyFile))?,
            );
        }
        let options = &mut settings.options;
        options.heartbeat_interval = self.heartbeat.unwrap_or(options.heartbeat_interval);
        options.election_timeout = self.election_timeout.unwrap_or(options.election_timeout);
        options.witness = self.witness;
        settings.kill_delay = self.kill_delay.unwrap_or(settings.kill_delay);
        settings.prefer = self.prefer.iter().copied().map(NodeId).collect();
        settings.take_back = self.take_back;
        settings.keep_slow_leader = self.keep_slow_leader;
        settings.insecure = self.insecure;
        settings.trace = self
            .trace
            .as_deref()
            .map(|path| expand(Setting::Trace, path))
            .transpose()?;
        settings.max_version = self.max_version;
        settings.dropped.clone_from(&self.dropped);
        Ok(settings.with_start(if self.auto {
            Start::Auto
        } else {
            Start::Restart
        }))
    }

    /// The address on which node `id`, which is this one, listens: the given one, or else its
    /// address among these peers.
    ///
    /// # Errors
    ///
    /// [`SettingsError`] if there is neither.
    pub fn listen_address(&self, id: NodeId, peers: &[Peer]) -> Result<Listen, SettingsError> {
        let listen = self.listen.clone().or(peers::listed_address(peers, id));
        listen.ok_or(SettingsError::NoListenAddress(id))
    }
}
