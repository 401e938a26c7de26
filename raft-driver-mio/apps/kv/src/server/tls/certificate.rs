//! Reads the store's certificate chain and its key. A chain is read completely or refused: with a
//! certificate missing, the server would start without a complaint, and no client would trust it.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode, Tag, Tagged};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::{Error, RootCertStore, ServerConfig};
use zeroize::Zeroizing;

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// The DER encodings of the object identifiers that say why ring rejects a key. The first one that
/// occurs in the key applies.
#[rustfmt::skip]
const KEY_PROBLEMS: [(&[u8], &str); 7] = [
    (b"\x06\x05\x2b\x81\x04\x00\x23", "uses the curve P-521, which is not supported"),
    (b"\x06\x05\x2b\x81\x04\x00\x0a", "uses the curve secp256k1, which is not supported"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", "is an RSA-PSS key, which is not supported"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01", UNSUPPORTED_RSA),
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07", "is a P-256 key that lacks its public point, or is corrupt"),
    (b"\x06\x05\x2b\x81\x04\x00\x22", "is a P-384 key that lacks its public point, or is corrupt"),
    (b"\x06\x03\x2b\x65\x71", "is an Ed448 key, which is not supported"),
];
const UNSUPPORTED_RSA: &str = "is an RSA key with an unsupported size or exponent, or is corrupt";

/// A certificate chain with its key.
#[derive(Debug)]
pub(in crate::server) struct Certificate {
    pub(super) server: Arc<ServerConfig>,
    /// In DER format.
    pub(in crate::server) chain: Vec<Vec<u8>>,
    /// When each of them is valid, if its dates can be read.
    pub(in crate::server) validity: Vec<Option<RangeInclusive<SystemTime>>>,
}

impl Certificate {
    #[allow(deprecated, reason = "ring is not post-quantum, but QUIC needs it")]
    pub(in crate::server) fn read(chain: &str, key: &str) -> Result<Certificate, String> {
        reject_other_formats(chain)?;
        let chain = read_certificates(chain)?;
        let key = read_key(key).ok_or("no private key found: expected PEM without a passphrase; `openssl pkey` or `openssl pkcs12` converts other formats")?;
        let provider = rustls::crypto::ring::default_provider();
        let problem = key_problem(&key);
        let server = ServerConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain.clone(), key))
            .map_err(|error| match error {
                Error::InconsistentKeys(_) => {
                    "the private key does not match: use the key that belongs to the first certificate, and put the intermediate \
                     certificates after it".to_owned()
                }
                Error::InvalidCertificate(_) => {
                    format!("the first certificate is unusable ({error}): use an X.509 v3 certificate")
                }
                _ => format!(
                    "the private key {problem}: create a key for RSA (2048, 3072 or 4096 bits), P-256, P-384 or Ed25519"
                ),
            })?;
        Ok(Certificate {
            server: Arc::new(server),
            validity: chain.iter().map(validity).collect(),
            chain: chain
                .iter()
                .map(|certificate| certificate.to_vec())
                .collect(),
        })
    }
}

/// Reads the first key that is not commented out. The parser's error is dropped, because it may
/// quote the key.
fn read_key(pem: &str) -> Option<PrivateKeyDer<'static>> {
    let mut uncommented = Zeroizing::new(String::with_capacity(pem.len()));
    uncommented.extend(lines(pem));
    // The marker is on the line of a comment if `cat` has joined a file that lacks the final line
    // break.
    [&uncommented, pem].into_iter().find_map(|pem: &str| {
        let pem = Zeroizing::new(pem.replace("-----BEGIN ", "\n-----BEGIN "));
        PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok()
    })
}

/// What is wrong with a key, provided that ring rejects it. ring gives no reason.
fn key_problem(key: &PrivateKeyDer) -> &'static str {
    let contains = |oid: &[u8]| {
        key.secret_der()
            .windows(oid.len())
            .any(|window| window == oid)
    };
    match (key, KEY_PROBLEMS.iter().find(|(oid, _)| contains(oid))) {
        (PrivateKeyDer::Pkcs1(_), _) => UNSUPPORTED_RSA,
        (_, Some((_, problem))) => problem,
        (_, None) => "has an unsupported type or curve, or is corrupt",
    }
}

/// The lines of `pem` without those that are commented out.
fn lines(pem: &str) -> impl Iterator<Item = &str> {
    pem.split_inclusive('\n')
        .filter(|line| !line.trim_start().starts_with('#'))
}

/// A section such as `TRUSTED CERTIFICATE` cannot be sent to clients, and skipping it would leave a
/// gap in the chain.
fn reject_other_formats(chain: &str) -> Result<(), String> {
    let sections = lines(chain).flat_map(|line| line.split("-----BEGIN ").skip(1));
    let mut labels = sections.filter_map(|section| section.split('-').next());
    match labels.find(|label| label.ends_with(" CERTIFICATE")) {
        Some(label) => Err(format!(
            "a {label} cannot be a part of the chain: convert it with `openssl x509 -in FILE`"
        )),
        None => Ok(()),
    }
}

/// Reads every certificate in `pem`. Other sections and comments are skipped.
pub(in crate::server) fn read_certificates(
    pem: &str,
) -> Result<Vec<CertificateDer<'static>>, String> {
    // The parser silently skips a section whose marker does not begin a line. That happens when
    // `cat` joins files that have a byte order mark or lack the final line break.
    let pem = String::from_iter(lines(pem)).replace(BEGIN, &format!("\n{BEGIN}"));
    let pem = pem.replace(END, &format!("\n{END}\n"));
    let corrupt = |number: usize| {
        format!(
            "certificate {number} is incomplete or corrupt: copy it again, from {BEGIN} to {END}"
        )
    };
    let mut certificates = Vec::new();
    for (number, certificate) in (1..).zip(CertificateDer::pem_slice_iter(pem.as_bytes())) {
        // Parse it as a trust anchor, which unlike a server's certificate may have version 1.
        let is_valid =
            |certificate: &CertificateDer| RootCertStore::empty().add(certificate.clone()).is_ok();
        certificates.push(
            certificate
                .ok()
                .filter(is_valid)
                .ok_or_else(|| corrupt(number))?,
        );
    }
    let is_marker = |line: &&str| {
        let parts = [
            "-BEGIN CERTIFICATE",
            "BEGIN CERTIFICATE-",
            "END CERTIFICATE-",
        ];
        parts.iter().any(|part| line.contains(part)) && !line.contains("REQUEST")
    };
    let markers = pem.lines().filter(is_marker).count();
    let last_line = pem.rsplit(['\n', '\u{feff}']).next().unwrap_or_default();
    match certificates.len() {
        0 => Err("no certificate found: expected PEM with BEGIN CERTIFICATE; `openssl x509` or `openssl pkcs12` converts other formats".to_owned()),
        read if !last_line.is_empty() && BEGIN.starts_with(last_line) => Err(corrupt(read + 1)),
        read if markers != 2 * read => Err(format!(
            "only {read} of the certificates can be read: each must be between {BEGIN} and {END}"
        )),
        _ => Ok(certificates),
    }
}

/// Reads only the dates, so that an unusual field elsewhere in the certificate cannot hide them.
fn validity(certificate: &CertificateDer) -> Option<RangeInclusive<SystemTime>> {
    let signed = *Vec::<AnyRef>::from_der(certificate).ok()?.first()?;
    let fields: Vec<AnyRef> = signed.decode_as().ok()?;
    // The first three sequences are the signature's algorithm, the issuer and the validity.
    let mut sequences = fields
        .into_iter()
        .filter(|field| field.tag() == Tag::Sequence);
    let dates: Vec<AnyRef> = sequences.nth(2)?.decode_as().ok()?;
    let [first, last] = dates.try_into().ok()?;
    // An unreadable start sets no limit, and must not hide the expiry.
    Some(date(first).unwrap_or(UNIX_EPOCH)..=date(last)?)
}

/// Returns `None` for an unreadable date. One before 1970 counts as the start of that year.
fn date(field: AnyRef) -> Option<SystemTime> {
    let (leap_year, early_years): (&[u8], Range<&[u8]>) = match field.tag() {
        Tag::UtcTime => (b"72", b"50"..b"70"),
        _ => (b"1972", b"0000"..b"1970"),
    };
    let (year, rest) = field.value().split_at_checked(leap_year.len())?;
    if year.iter().all(u8::is_ascii_digit) && early_years.contains(&year) {
        // The parser refuses these years, so it checks the rest of the date in another one.
        let moved = [leap_year, rest].concat();
        return date(AnyRef::new(field.tag(), &moved).ok()?).and(Some(UNIX_EPOCH));
    }
    let since_epoch = match field.tag() {
        Tag::UtcTime => field
            .decode_as()
            .map(|time: UtcTime| time.to_unix_duration()),
        _ => field
            .decode_as()
            .map(|time: GeneralizedTime| time.to_unix_duration()),
    };
    Some(UNIX_EPOCH + since_epoch.ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_date_is_unknown() {
        for (tag, text, seconds) in [
            (Tag::UtcTime, "010909014640Z", Some(1_000_000_000)),
            (Tag::UtcTime, "600229000000Z", Some(0)),
            (Tag::GeneralizedTime, "19491231235959Z", Some(0)),
            (Tag::UtcTime, "3001010000Z", None),
            (Tag::UtcTime, "601301000000Z", None),
            (Tag::GeneralizedTime, "20600101000000+0100", None),
            (Tag::GeneralizedTime, "", None),
        ] {
            let expected =
                seconds.map(|seconds| UNIX_EPOCH + std::time::Duration::from_secs(seconds));
            let field = AnyRef::new(tag, text.as_bytes()).unwrap();
            assert_eq!(date(field), expected, "{text}");
        }
    }
}
