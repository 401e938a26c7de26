//! Reads the certificates for the store's port.
#![allow(
    deprecated,
    reason = "ring has no post-quantum algorithms, but QUIC uses it already"
)]

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use zeroize::Zeroizing;

use crate::input::{file, path};

pub(crate) fn server(chain: &Path, key: &Path) -> Result<Arc<ServerConfig>, String> {
    const OPTION: &str = "kv-tls-key-file";
    let certificates = certificates("kv-tls-cert-file", chain)?;
    // The parser's error may quote the key.
    let secret = PrivateKeyDer::from_pem_slice(read(OPTION, key)?.as_bytes()).map_err(|_| {
        wrong(
            OPTION,
            key,
            "no key: give a PEM file with a private key without a passphrase",
        )
    })?;
    let config = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_no_client_auth()
        .with_single_cert(certificates, secret);
    config.map(Arc::new).map_err(|error| {
        let chain = chain.display();
        let problem = format!("{error}: give the key of the first certificate in {chain}, which must be of X.509 version 3");
        wrong(OPTION, key, problem)
    })
}

pub(crate) fn client(authorities: &Path) -> Result<Arc<ClientConfig>, String> {
    const OPTION: &str = "kv-tls-ca-file";
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(OPTION, authorities)?);
    if roots.is_empty() {
        return Err(wrong(OPTION, authorities, NO_CERTIFICATE));
    }
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);
    Ok(Arc::new(config.with_no_client_auth()))
}

const NO_CERTIFICATE: &str =
    "no certificate, or a damaged one: give a PEM file with BEGIN CERTIFICATE";

fn certificates(option: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = read(option, path)?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| wrong(option, path, NO_CERTIFICATE))
}

fn read(option: &str, path: &Path) -> Result<Zeroizing<String>, String> {
    let text = file::read(&path::expand(option, path)?).map(Zeroizing::new);
    text.map_err(|error| {
        wrong(
            option,
            path,
            format!("{error}: give a PEM file that you may read"),
        )
    })
}

fn wrong(option: &str, path: &Path, problem: impl Display) -> String {
    format!("{option}: {}: {problem}", path.display())
}
