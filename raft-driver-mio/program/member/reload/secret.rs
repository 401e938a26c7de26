//! The files of one secret: the keys, the password, or the certificate with its private key.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_driver_mio::Keyring;
use raft_driver_mio::kv::Access;

use super::credentials::Credentials;
use super::expiry::date;
use super::settle::{Sample, Settle, Shape, truncation};
use super::writers::Writers;
use crate::input::{file, path};
use crate::member::options::Options;
use crate::member::{keys, store};

/// The secrets of a node, and the addresses that its store advertises.
#[derive(Clone)]
pub(in crate::member) struct Values {
    pub(in crate::member) keys: Option<Keyring>,
    pub(in crate::member) access: Access,
}

impl Values {
    pub(super) fn changes_since(&self, old: &Values) -> Vec<&'static str> {
        let (access, before) = (&self.access, &old.access);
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
        let ids = self.keys.iter().flat_map(Keyring::ids);
        let ids: Vec<_> = ids.map(|id| id.to_string()).collect();
        let keys = ids
            .first()
            .map(|first| format!("keys: encrypts with {first}, accepts {}", ids.join(",")));
        let expiry = self.access.certificate_expiry();
        let certificate = expiry.map(|at| format!("certificate: valid until {}", date(at)));
        keys.into_iter().chain(certificate).collect()
    }

    fn shape(&self, files: &Files) -> Shape<'_> {
        match files {
            Files::Keys(_) => Shape::Keys(self.keys.iter().flat_map(Keyring::ids).collect()),
            Files::Password(_) => Shape::Password(self.access.password.as_deref().unwrap_or("")),
            Files::Certificate(_) => Shape::Chain(self.access.chain().len()),
        }
    }
}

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

    /// A bind mount of a single file keeps showing that file after an editor or `mv` has replaced it.
    fn stale_mount(&self) -> Option<String> {
        let is_deleted = |path: &&PathBuf| {
            // `canonicalize` fails for a deleted file behind /dev/fd, such as a here-document, which nobody expects to change.
            path.metadata()
                .is_ok_and(|it| it.is_file() && it.nlink() == 0)
                && path.canonicalize().is_ok()
        };
        let path = self.paths().iter().find(is_deleted)?.display();
        Some(format!(
            "{path}: the file was replaced on the host, but its mount still shows the old one: restart the container, and mount the \
             directory instead of the file"
        ))
    }

    /// `samples` are the files as they were just now.
    fn read(&self, samples: &[Sample], values: &mut Values) -> Result<(), String> {
        let mut files = self.paths().iter().zip(samples);
        if let Some((path, _)) = files.find(|(_, file)| file.is_being_written) {
            return Err(format!(
                "{}: a process is still writing this file: wait until it has closed it, or touch the file if none has it open",
                path.display()
            ));
        }
        match self {
            Files::Keys([path]) => values.keys = Some(keys::read(path)?),
            Files::Password([path]) => values.access.password = Some(store::read_password(path)?),
            Files::Certificate([chain, key]) => crate::tls::serve(&mut values.access, chain, key)?,
        }
        Ok(())
    }
}

fn sample(path: &Path, writers: &mut Writers) -> Sample {
    // Opening a pipe could block, and would take its content.
    let metadata = path.metadata().ok().filter(|it| it.is_file());
    let text = metadata.as_ref().and_then(|_| file::read(path).ok());
    Sample {
        identity: metadata.as_ref().map(|it| (it.dev(), it.ino())),
        changed: metadata.map_or((0, 0), |it| (it.ctime(), it.ctime_nsec())),
        text: text.unwrap_or_default().into(),
        // Ask last, so that the answer covers all writes that the text shows.
        is_being_written: writers.is_writing(path),
    }
}

pub(super) struct Secret {
    files: Files,
    /// Why the node cannot see changes to one of the files, if it is a credential.
    stale_credential: Option<String>,
    /// The files from which the value in use was read.
    in_use: Vec<Sample>,
    settle: Settle,
}

impl Secret {
    /// The secrets that `options` name.
    pub(super) fn all(
        options: &Options,
        credentials: &Credentials,
        writers: &mut Writers,
    ) -> Result<Vec<Secret>, String> {
        let find = |option, path: &Option<PathBuf>| {
            let path = path.as_ref().map(|path| path::expand(option, path));
            Ok::<_, String>(path.transpose()?.map(|path| credentials.original(path)))
        };
        let mut all = Vec::new();
        all.extend(find("key-file", &options.key_file)?.map(|path| Files::Keys([path])));
        if options.kv.is_some() {
            let password = find("kv-password-file", &options.store.kv_password_file)?;
            let chain = find("kv-tls-cert-file", &options.store.kv_tls_cert_file)?;
            let key = find("kv-tls-key-file", &options.store.kv_tls_key_file)?;
            all.extend(password.map(|path| Files::Password([path])));
            all.extend(chain.zip(key).map(|pair| Files::Certificate(pair.into())));
        }
        let secret = |files: Files| Secret {
            stale_credential: files
                .paths()
                .iter()
                .find_map(|path| credentials.stale(path)),
            in_use: files.sample(writers),
            settle: Settle::default(),
            files,
        };
        Ok(all.into_iter().map(secret).collect())
    }

    pub(super) fn is_being_written(&self, writers: &mut Writers) -> bool {
        self.files
            .paths()
            .iter()
            .any(|path| writers.is_writing(path))
    }

    /// Why a reload cannot see what the operator has changed.
    pub(super) fn stale(&self) -> Option<String> {
        self.files
            .stale_mount()
            .or_else(|| self.stale_credential.clone())
    }

    /// Reads the files of a new `Secret` on request. The operator says that they are complete, so they need not settle.
    pub(super) fn read_now(
        &self,
        values: &mut Values,
        writers: &mut Writers,
    ) -> Result<(), String> {
        self.files.read(&self.in_use, values)?;
        let mut files = self.files.paths().iter().zip(&self.in_use);
        match files.find(|(path, before)| sample(path, writers) != **before) {
            Some((path, _)) => Err(format!(
                "{}: the file changed while it was read: reload again when it is complete",
                path.display()
            )),
            None => Ok(()),
        }
    }

    /// Once for each settled state of the files, returns `old` with their secret, or why they are refused.
    pub(super) fn poll(
        &mut self,
        now: Duration,
        old: &Values,
        writers: &mut Writers,
    ) -> Option<Result<Values, String>> {
        let samples = self.files.sample(writers);
        if !self.settle.has_settled(now, &samples) {
            return None;
        }
        let mut new = old.clone();
        let read = self.files.read(&samples, &mut new);
        if self.files.sample(writers) != samples {
            self.settle = Settle::default();
            return None;
        }
        if let Some(error) = read.err().or_else(|| self.files.stale_mount()) {
            return Some(Err(error));
        }
        let before = (self.in_use.first()?, old.shape(&self.files));
        if let Some(sign) = truncation(before, (samples.first()?, new.shape(&self.files))) {
            return Some(Err(format!(
                "{}: the file looks half-written, because {sign}: write it again, or run raft reload if it is complete",
                self.files.paths().first()?.display()
            )));
        }
        self.in_use = samples;
        Some(Ok(new))
    }
}
