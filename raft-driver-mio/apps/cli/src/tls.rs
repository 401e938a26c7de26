//! Reads the certificates for the store's port.
#![allow(
    deprecated,
    reason = "ring has no post-quantum algorithms, but QUIC uses it already"
)]

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use raft_kv::Access;
use rustls::crypto::ring::default_provider;
use rustls::{ClientConfig, RootCertStore};
use zeroize::Zeroizing;

use crate::input::{file, path};

pub(crate) fn client(authorities: &Path) -> Result<Arc<ClientConfig>, String> {
    const OPTION: &str = "kv-tls-ca-file";
    let authorities = &path::expand(OPTION, authorities)?;
    let mut roots = RootCertStore::empty();
    let text = read(OPTION, authorities)?;
    let certificates =
        Access::read_certificates(&text).map_err(|error| wrong(OPTION, authorities, error))?;
    // Each certificate has been parsed already, so none is skipped.
    roots.add_parsable_certificates(certificates.into_iter().map(Into::into));
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);
    Ok(Arc::new(config.with_no_client_auth()))
}

/// Accepts any encoding that extends ASCII, because OpenSSL writes names in Latin-1 between the
/// sections of a PEM file.
pub(crate) fn read(option: &str, path: &Path) -> Result<Zeroizing<String>, String> {
    let unusable = |problem: &dyn Display| {
        wrong(
            option,
            path,
            format!("{problem}: specify a readable PEM file"),
        )
    };
    let bytes = file::read_bytes(path).map(Zeroizing::new);
    let bytes = bytes.map_err(|error| unusable(&error))?;
    Ok(Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned()))
}

fn wrong(option: &str, path: &Path, problem: impl Display) -> String {
    format!("{option}: {}: {problem}", path.display())
}
