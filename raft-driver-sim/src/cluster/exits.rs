//! Decides whether a fault explains the exit of a member. Only the error itself counts, never a
//! fault that merely came before it.

use std::io::{self, ErrorKind};

use raft_core::NodeId;
use raft_replica::files::{Dir, StoreError};
use raft_replica::member::{Failure, OpenError, Start};

use super::database::{OVERWRITTEN, Origin};
use super::dir::{FILLED, INJECTED};
use super::exemptions::Exemption;
use super::failure::Promise;
use super::hosts::Hosts;
use super::placement::Placement;
use super::releases::LOST_FIELD;

pub(super) fn refuses_database(error: &str) -> bool {
    error.contains("would overwrite the state of this node")
        || error.contains("belong to a data directory with the disk id")
}

pub(super) enum Exit {
    Start(OpenError),
    Stop(Failure),
}

impl Exit {
    fn text(&self) -> String {
        match self {
            Exit::Start(error) => error.to_string(),
            Exit::Stop(failure) => failure.to_string(),
        }
    }

    fn store_error(&self) -> Option<&StoreError> {
        match self {
            Exit::Start(OpenError::Store(error))
            | Exit::Stop(Failure::Persist(error) | Failure::Lost(error)) => Some(error),
            _ => self.state_or_log_error()?.get_ref()?.downcast_ref(),
        }
    }

    fn state_or_log_error(&self) -> Option<&io::Error> {
        match self {
            Exit::Start(OpenError::State(error))
            | Exit::Stop(Failure::Log(error) | Failure::State(error)) => Some(error),
            _ => None,
        }
    }

    /// Whether the member has refused a [careless release](super::releases::Release::Careless).
    pub(super) fn has_lost_field(&self) -> bool {
        matches!(self, Exit::Start(OpenError::DataLoss(loss)) | Exit::Stop(Failure::DataLoss(loss)) if loss.fields == [LOST_FIELD])
    }

    fn lacks_space(&self) -> bool {
        let error = match self.store_error() {
            Some(StoreError::Io(.., error)) => Some(error),
            _ => self.state_or_log_error(),
        };
        let kinds = [ErrorKind::StorageFull, ErrorKind::QuotaExceeded];
        error.is_some_and(|error| kinds.contains(&error.kind()))
    }
}

impl Hosts<'_> {
    /// Records that a member failed to start or exited by itself. This is a failure unless a fault
    /// explains it.
    pub(super) fn exited(&mut self, node: NodeId, exit: Exit) {
        let text = exit.text();
        let is_mistake = matches!(exit.store_error(), Some(StoreError::Retired(_)))
            || text.contains(OVERWRITTEN);
        let invariant = if is_mistake {
            Promise::SurvivesMistakes
        } else {
            Promise::Runs
        };
        match self.cause_of(node, &exit, &text) {
            Some(cause) => _ = self.exempts(cause, true),
            None => self.fail(invariant, format!("node {node} has stopped: {text}")),
        }
        if exit.has_lost_field() {
            self.host_mut(node).settings.dropped = vec![LOST_FIELD.to_owned()];
        }
        self.host_mut(node).error = Some(text);
    }

    fn cause_of(&self, node: NodeId, exit: &Exit, text: &str) -> Option<Exemption> {
        let host = self.host(node);
        let disk = self.disk(node);
        let segments = disk.list("log").unwrap_or_default();
        let has_log = segments.iter().any(|name| name.parse::<u64>().is_ok());
        let is_unusable = exit.store_error().is_some_and(StoreError::is_lost);
        // An error about the log or a snapshot may name only the folder, from which the file may
        // have been set aside.
        let is_named = |file: &String| {
            let mut parts = file.trim_start_matches("aside/damaged/").split(['/', '.']);
            parts.next().is_some_and(|part| text.contains(part))
        };
        let can_heal = host.settings.start == Start::Auto && !host.settings.peers.is_empty();
        let is_snapshot = |file: &String| file.starts_with("snapshots/");
        let is_retired = matches!(exit.store_error(), Some(StoreError::Retired(_)));
        match exit {
            _ if text.contains(OVERWRITTEN) => None,
            _ if matches!(
                host.placement,
                Placement::Mistaken | Placement::WrongDirectory
            ) =>
            {
                Some(Exemption::StrayRefused)
            }
            _ if refuses_database(text)
                && disk.with_database(|stored| stored.origin()) != Origin::Own =>
            {
                Some(Exemption::ForeignDatabase)
            }
            _ if exit.has_lost_field() && host.settings.dropped.is_empty() => {
                Some(Exemption::LostField)
            }
            _ if text.contains(INJECTED) => Some(Exemption::InjectedError),
            Exit::Stop(Failure::Persist(_)) if text.contains(FILLED) => Some(Exemption::FilledDisk),
            Exit::Start(_) if exit.lacks_space() && disk.is_filled() => Some(Exemption::FilledDisk),
            Exit::Start(_) if exit.lacks_space() && !has_log => Some(Exemption::NoSpaceToBegin),
            // A snapshot has changed between its verification and its load.
            Exit::Stop(Failure::State(_))
                if text.contains("damaged") && disk.damaged_files().iter().any(is_snapshot) =>
            {
                Some(Exemption::FlippedBit)
            }
            // No snapshot can replace an entry that is not applied yet.
            Exit::Stop(Failure::Lost(StoreError::LogDamaged(..)))
                if disk.damaged_files().iter().any(is_named) =>
            {
                Some(Exemption::FlippedBit)
            }
            _ if is_unusable && !can_heal && disk.damaged_files().iter().any(is_named) => {
                Some(Exemption::FlippedBit)
            }
            _ if (is_unusable || is_retired) && host.placement != Placement::Configured => {
                Some(Exemption::StrayRefused)
            }
            _ => host
                .expected_error
                .as_ref()
                .filter(|expected| text.contains(*expected))
                .map(|_| Exemption::ExpectedExit),
        }
    }
}
