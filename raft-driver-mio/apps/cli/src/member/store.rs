//! The options for the clients of a member's key/value store.

use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use raft_kv::Access;

use super::peers::{Peer, parse_peer};
use crate::input::address::{self, Listen};
use crate::input::{self, path};
use crate::tls;

pub(crate) const PASSWORD_FILE: &str = "kv-password-file";
pub(super) const CHAIN_FILE: &str = "kv-tls-cert-file";
pub(super) const PRIVATE_KEY_FILE: &str = "kv-tls-key-file";

pub(crate) const EMPTY_PASSWORD: &str =
    "kv-password-file: the file is empty: write a password into it";

const OTHERS_MAY_READ_OR_WRITE: u32 = 0o006;
const OTHERS_MAY_ENTER: u32 = 0o001;

// No doc comment, because clap would use it as the subcommand's description.
#[derive(Clone, Debug, clap::Args)]
// Accept --config instead of --kv, because in a shared file some nodes may not serve the store.
#[command(group = clap::ArgGroup::new("served").args(["kv", "config"]).multiple(true))]
pub(crate) struct StoreOptions {
    /// File that contains the password for --kv (see raft keygen --password)
    #[arg(
        long,
        value_name = "FILE",
        env = "RAFT_KV_PASSWORD_FILE",
        requires = "served"
    )]
    pub(super) kv_password_file: Option<PathBuf>,
    /// PEM file with the certificate for --kv, followed by its chain. Clients must then use TLS
    /// 1.3. Without it, their connections are not encrypted
    #[arg(
        long,
        value_name = "FILE",
        env = "RAFT_KV_TLS_CERT_FILE",
        requires = "served"
    )]
    pub(super) kv_tls_cert_file: Option<PathBuf>,
    /// PEM file with the private key of that certificate
    #[arg(
        long,
        value_name = "FILE",
        env = "RAFT_KV_TLS_KEY_FILE",
        requires = "served"
    )]
    pub(super) kv_tls_key_file: Option<PathBuf>,
    /// Address at which clients reach each member's store, for SENTINEL responses. Required if the
    /// ports differ or are translated
    #[arg(long, value_name = "ID=HOST:PORT", value_parser = |text: &str| input::list(text, parse_peer), env = "RAFT_KV_ADDRESS")]
    kv_address: Vec<Box<[Peer]>>,
    /// Also listen here as a Redis sentinel, for client libraries that do not accept the store's
    /// own port as one
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = address::listen, env = "RAFT_KV_SENTINEL", requires = "served")]
    pub(super) kv_sentinel: Option<Listen>,
}

impl StoreOptions {
    /// Checks the options of a store that listens on this address, without reading their files.
    pub(super) fn check(&self, listen: &Listen, is_insecure: bool) -> Result<(), String> {
        if self.kv_password_file.is_none() {
            let remedy =
                "create one with `raft keygen --password FILE`, and pass --kv-password-file FILE";
            if !listen.ip().is_loopback() {
                return Err(format!(
                    "kv: {listen} is not loopback, and there is no password, so anyone who can reach it could modify the store: {remedy}"
                ));
            } else if !is_insecure {
                return Err(format!(
                    "kv: there is no password, so every user of this host could read and erase the store: {remedy}, or allow that with \
                     --insecure"
                ));
            }
        }
        if let Some(sentinel) = &self.kv_sentinel
            && listen.ip().is_loopback()
            && !sentinel.ip().is_loopback()
        {
            return Err(format!(
                "kv-sentinel: {sentinel} is not loopback, but the store on {listen} is: use the same host address for both"
            ));
        }
        if self.kv_tls_cert_file.is_some() != self.kv_tls_key_file.is_some() {
            return Err("kv: TLS needs both --kv-tls-cert-file and --kv-tls-key-file".to_owned());
        }
        Ok(())
    }

    /// Reads the password and the certificate, if the member serves a store.
    pub(crate) fn access(
        &self,
        listen: Option<&Listen>,
        is_insecure: bool,
    ) -> Result<Access, String> {
        let mut access = Access::default();
        if listen.is_none() {
            return Ok(access);
        }
        if let Some(file) = &self.kv_password_file {
            let file = path::expand(PASSWORD_FILE, file)?;
            set_password(&mut access, &file, is_insecure)?;
        }
        if let (Some(chain), Some(key)) = (&self.kv_tls_cert_file, &self.kv_tls_key_file) {
            let chain = path::expand(CHAIN_FILE, chain)?;
            let key = path::expand(PRIVATE_KEY_FILE, key)?;
            set_certificate(&mut access, &chain, &key, is_insecure)?;
        }
        for (id, address) in self.kv_address.concat() {
            if access.addresses.insert(id, address).is_some() {
                return Err(format!(
                    "kv-address: node {id} is listed twice: specify one address per node"
                ));
            }
        }
        Ok(access)
    }

    /// Whether one of the files is accessible only inside the systemd service.
    pub(crate) fn requires_systemd(&self) -> bool {
        let files = [
            &self.kv_password_file,
            &self.kv_tls_cert_file,
            &self.kv_tls_key_file,
        ];
        files
            .into_iter()
            .flatten()
            .any(|file| path::requires_systemd(file))
    }
}

/// Binds the address of the option `name`, if it is set.
pub(super) fn bind(name: &str, address: Option<&Listen>) -> Result<Option<TcpListener>, String> {
    let bind = |address: &Listen| {
        TcpListener::bind(address.socket_address())
            .map_err(|error| format!("{name}: {address}: {error}: use a free port on this host"))
    };
    address.map(bind).transpose()
}

pub(super) fn set_password(
    access: &mut Access,
    file: &Path,
    is_insecure: bool,
) -> Result<(), String> {
    access.password = Some(read_password(file)?);
    check_private(PASSWORD_FILE, file, is_insecure)
}

pub(super) fn set_certificate(
    access: &mut Access,
    chain: &Path,
    key: &Path,
    is_insecure: bool,
) -> Result<(), String> {
    let certificates = tls::read(CHAIN_FILE, chain)?;
    let set = access.set_certificate(&certificates, &tls::read(PRIVATE_KEY_FILE, key)?);
    set.map_err(|error| format!("kv: {} and {}: {error}", chain.display(), key.display()))?;
    // Some tools write the key into the same file as the certificate.
    if certificates.contains("PRIVATE KEY-----") {
        check_private(CHAIN_FILE, chain, is_insecure)?;
    }
    check_private(PRIVATE_KEY_FILE, key, is_insecure)
}

/// Refuses a secret that is open to every user of this host. Unlike the cluster key, it may be
/// shared with a group, as its clients need.
fn check_private(option: &str, file: &Path, is_insecure: bool) -> Result<(), String> {
    // A pipe has no path, and its mode says nothing about who can read it.
    let Some(real) = file.canonicalize().ok().filter(|path| path.is_file()) else {
        return Ok(());
    };
    let allows = |path: &Path, bit| {
        path.metadata()
            .is_ok_and(|metadata| metadata.mode() & bit != 0)
    };
    let mut folders = real.ancestors().skip(1);
    if is_insecure
        || !allows(&real, OTHERS_MAY_READ_OR_WRITE)
        || !folders.all(|path| allows(path, OTHERS_MAY_ENTER))
    {
        return Ok(());
    }
    Err(format!(
        "{option}: {}: it holds a secret, and every user of this host can read or change it: for a mounted secret, use mode 0440 and one \
         of this user's groups; otherwise run: chmod o-rwx {}",
        file.display(),
        shlex::try_quote(&real.to_string_lossy()).unwrap_or_default()
    ))
}

/// Reads the file with the password of the key/value store. The path must be expanded already.
pub(crate) fn read_password(path: &Path) -> Result<String, String> {
    let password = input::file::read(path);
    let error = |error| {
        let exists = path.try_exists();
        let path = path.display();
        let create = match exists {
            Ok(false) => format!(
                ", or copy it from another host, or create it with `raft keygen --password {path}`"
            ),
            _ => String::new(),
        };
        format!("kv-password-file: {path}: {error}: specify a readable text file{create}")
    };
    let password = password.map_err(error)?.trim_end().to_owned();
    if password.is_empty() {
        return Err(EMPTY_PASSWORD.to_owned());
    }
    Ok(password)
}
