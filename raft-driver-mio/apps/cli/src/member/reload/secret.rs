//! The files of one secret: the keys, the password, or the certificate with its private key.

#[cfg(all(test, target_os = "linux"))]
mod tests;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use raft_driver_mio::Keyring;
use raft_driver_mio::input::read_keys;
use raft_kv::Access;

use super::credentials::Credentials;
use super::expiry::{check_renewal, date};
use super::settle::{Sample, Settle};
use super::writers::Writers;
use crate::input::{file, path};
use crate::member::options::Options;
use crate::member::store;

/// The secrets of a node, and the addresses that its store advertises.
#[derive(Clone)]
pub(in crate::member) struct Values {
    pub(in crate::member) keys: Option<Keyring>,
    pub(in crate::member) access: Access,
}

impl Values {
    pub(super) fn changes_since(&self, old: &Values) -> Vec<&'static str> {
        let access = &self.access;
        let before = &old.access;
        let changes = [
            ("keys", self.keys != old.keys),
            ("password", access.password != before.password),
            ("certificate", access.chain() != before.chain()),
            ("kv-addresses", access.addresses != before.addresses),
        ];
        let changed = changes.into_iter().filter(|(_, differs)| *differs);
        changed.map(|(name, _)| name).collect()
    }

    /// What an operator needs in order to check a rotation. It reveals no secret.
    pub(super) fn describe(&self) -> Vec<String> {
        let keys = self.keys.iter().flat_map(describe_keys);
        let expiry = self.access.certificate_expiry();
        let certificate = expiry.map(|at| format!("certificate: valid until {}", date(at)));
        keys.chain(certificate).collect()
    }
}

/// The ids alone would look the same on hosts that have each generated their own key.
fn describe_keys(keys: &Keyring) -> [String; 2] {
    let ids: Vec<_> = keys.ids().map(|id| id.to_string()).collect();
    let first = ids.first().map_or("", String::as_str);
    let fingerprints = keys.ids().zip(keys.fingerprints());
    let fingerprints: Vec<_> = fingerprints
        .map(|(id, fingerprint)| format!("{id}={fingerprint:08x}"))
        .collect();
    [
        format!("keys: encrypts with {first}, accepts {}", ids.join(",")),
        format!("key fingerprints: {}", fingerprints.join(" ")),
    ]
}

/// The paths are expanded.
enum Files {
    Keys([PathBuf; 1]),
    Password([PathBuf; 1]),
    /// The chain and the private key.
    Certificate([PathBuf; 2]),
}

impl Files {
    fn paths(&self) -> &[PathBuf] {
        match self {
            Files::Keys(paths) | Files::Password(paths) => paths,
            Files::Certificate(paths) => paths,
        }
    }

    fn sample(&self, writers: &mut Writers) -> Vec<Sample> {
        self.paths()
            .iter()
            .map(|path| sample(path, writers))
            .collect()
    }

    /// A bind mount of a single file keeps showing that file after an editor or `mv` has replaced
    /// it.
    fn stale_mount(&self) -> Option<String> {
        let is_deleted = |path: &&PathBuf| {
            // `canonicalize` fails for a deleted file behind /dev/fd, such as a here-document,
            // which nobody expects to change.
            path.metadata()
                .is_ok_and(|metadata| metadata.is_file() && metadata.nlink() == 0)
                && path.canonicalize().is_ok()
        };
        let path = self.paths().iter().find(is_deleted)?.display();
        Some(format!(
            "{path}: the file was replaced on the host, but its mount still shows the old one: restart the container, and mount the \
             directory instead of the file"
        ))
    }

    fn read(&self, values: &mut Values, is_insecure: bool) -> Result<(), String> {
        let access = &mut values.access;
        match self {
            Files::Keys([path]) => values.keys = Some(read_keys(path)?),
            Files::Password([path]) => store::set_password(access, path, is_insecure)?,
            Files::Certificate([chain, key]) => {
                store::set_certificate(access, chain, key, is_insecure)?
            }
        }
        Ok(())
    }
}

fn sample(path: &Path, writers: &mut Writers) -> Sample {
    // Opening a pipe could block, and would take its content.
    let metadata = path.metadata().ok().filter(|metadata| metadata.is_file());
    let content = metadata.as_ref().and_then(|_| file::read_bytes(path).ok());
    Sample {
        changed: metadata.map_or((0, 0), |metadata| (metadata.ctime(), metadata.ctime_nsec())),
        content: content.unwrap_or_default().into(),
        // Ask last, so that the answer covers all writes that the content shows.
        is_being_written: writers.is_writing(path),
    }
}

pub(super) struct Secret {
    files: Files,
    is_insecure: bool,
    /// Why the node cannot see changes to one of the files, if it is a credential.
    stale_credential: Option<String>,
    settle: Settle,
    /// When to read the files again, if they hold a certificate that is not valid yet.
    retry_at: Option<SystemTime>,
}

impl Secret {
    /// The secrets that `options` name.
    pub(super) fn all(options: &Options, credentials: &Credentials) -> Result<Vec<Secret>, String> {
        let find = |option, path: &Option<PathBuf>| {
            let path = path.as_ref().map(|path| path::expand(option, path));
            Ok::<_, String>(path.transpose()?.map(|path| credentials.original(path)))
        };
        let mut all = Vec::new();
        all.extend(
            find("key-file", &options.shared.values.key_file)?.map(|path| Files::Keys([path])),
        );
        if options.kv.is_some() {
            let password = find(store::PASSWORD_FILE, &options.store.kv_password_file)?;
            let chain = find(store::CHAIN_FILE, &options.store.kv_tls_cert_file)?;
            let key = find(store::PRIVATE_KEY_FILE, &options.store.kv_tls_key_file)?;
            all.extend(password.map(|path| Files::Password([path])));
            all.extend(chain.zip(key).map(|pair| Files::Certificate(pair.into())));
        }
        Ok(all
            .into_iter()
            .map(|files| Secret::new(files, credentials, options.shared.values.insecure))
            .collect())
    }

    fn new(files: Files, credentials: &Credentials, is_insecure: bool) -> Secret {
        Secret {
            stale_credential: files
                .paths()
                .iter()
                .find_map(|path| credentials.stale(path)),
            settle: Settle::default(),
            retry_at: None,
            files,
            is_insecure,
        }
    }

    pub(super) fn password_file(&self) -> Option<&Path> {
        match &self.files {
            Files::Password([path]) => Some(path),
            Files::Keys(_) | Files::Certificate(_) => None,
        }
    }

    /// Why a reload cannot see what the operator has changed.
    pub(super) fn stale(&self) -> Option<String> {
        self.files
            .stale_mount()
            .or_else(|| self.stale_credential.clone())
    }

    /// Returns `old` with the secret that the files hold now, or why they are refused.
    pub(super) fn read(&mut self, old: &Values, wall_clock: SystemTime) -> Result<Values, String> {
        let mut new = old.clone();
        self.files.read(&mut new, self.is_insecure)?;
        if let Files::Certificate([chain, _]) = &self.files
            && let Err(unusable) = check_renewal(&old.access, &new.access, wall_clock)
        {
            self.retry_at = unusable.valid_from();
            return Err(format!("kv-tls-cert-file: {}: {unusable}", chain.display()));
        }
        Ok(new)
    }

    /// [Reads](Secret::read) each state of the files once, when it has settled and no process is
    /// writing them.
    pub(super) fn poll(
        &mut self,
        (now, wall_clock): (Duration, SystemTime),
        old: &Values,
        writers: &mut Writers,
    ) -> Option<Result<Values, String>> {
        if self.retry_at.take_if(|at| *at <= wall_clock).is_some() {
            self.settle = Settle::default();
        }
        let samples = self.files.sample(writers);
        if !self.settle.has_settled(now, &samples) {
            return None;
        }
        let mut files = self.files.paths().iter().zip(&samples);
        if let Some((path, _)) = files.find(|(_, file)| file.is_being_written) {
            return Some(Err(format!(
                "{}: a process is still writing this file: wait until it has closed it, or run raft reload if it is complete",
                path.display()
            )));
        }
        let new = self.read(old, wall_clock);
        if self.files.sample(writers) != samples {
            self.settle = Settle::default();
            return None;
        }
        Some(new.and_then(|new| self.files.stale_mount().map_or(Ok(new), Err)))
    }
}
