//! Derives the TLS identities and other stream keys from the cluster keys, so that a cluster needs
//! one key file and no certificates.
//!
//! A node's identity in TLS 1.3 is an Ed25519 key, which HKDF-SHA256 derives from a cluster key and
//! the node id.

use std::fmt;
use std::sync::Arc;

use quinn_proto::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use raft_core::NodeId;
use ring::{hkdf, hmac};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::ring::{kx_group, sign::any_eddsa_type};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};
use zeroize::Zeroizing;

use crate::keys::Keyring;

const SECRET_LEN: usize = 32;
/// The PKCS #8 encoding of an Ed25519 key is this prefix followed by the seed.
const PKCS8_PREFIX: [u8; 16] = [
    0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20,
];

/// The secret from which the stream keys are derived. The cluster key cannot be recovered from it.
#[derive(Clone)]
pub(crate) struct StreamSecret(Zeroizing<[u8; SECRET_LEN]>);

impl StreamSecret {
    pub(crate) fn new(key: &[u8]) -> StreamSecret {
        let salt = hmac::Key::new(hmac::HMAC_SHA256, b"raft streams v1");
        let mut secret = Zeroizing::new([0; SECRET_LEN]);
        // HKDF-Extract.
        secret.copy_from_slice(hmac::sign(&salt, key).as_ref());
        StreamSecret(secret)
    }

    /// The secret for nodes without a key file. It is publicly known, so it gives no protection.
    pub(crate) fn public() -> StreamSecret {
        StreamSecret::new(b"")
    }

    fn derive(&self, purpose: &[u8], node: NodeId, cluster: &[u8]) -> Zeroizing<[u8; SECRET_LEN]> {
        let secret = hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, &*self.0);
        let mut derived = Zeroizing::new([0; SECRET_LEN]);
        let node = node.0.to_le_bytes();
        let info: [&[u8]; 3] = [purpose, &node, cluster];
        // This fails only if the requested output is too long for HKDF.
        let _ = secret
            .expand(&info, hkdf::HKDF_SHA256)
            .and_then(|key| key.fill(&mut *derived));
        derived
    }
}

/// All keys of a node for streams.
pub(crate) struct StreamKeys {
    pub(super) me: NodeId,
    cluster: Vec<u8>,
    /// One secret per cluster key. This node uses the first, and accepts any of them from peers.
    secrets: Vec<StreamSecret>,
    provider: Arc<CryptoProvider>,
    /// The HMAC keys that authenticate the connection id of an Initial packet.
    pub(super) gate: Vec<hmac::Key>,
}

impl StreamKeys {
    pub(crate) fn derive(me: NodeId, cluster: &str, keys: Option<&Keyring>) -> StreamKeys {
        let secrets = match keys {
            Some(keys) => keys
                .iter()
                .map(|key| StreamSecret::new(&*key.bytes))
                .collect(),
            None => vec![StreamSecret::public()],
        };
        let length = (cluster.len() as u64).to_le_bytes();
        StreamKeys::new(me, &[&length, cluster.as_bytes()].concat(), secrets)
    }

    pub(crate) fn new(me: NodeId, cluster: &[u8], secrets: Vec<StreamSecret>) -> StreamKeys {
        let gate = |secret: &StreamSecret| {
            let key = secret.derive(b"gate", NodeId(0), cluster);
            hmac::Key::new(hmac::HMAC_SHA256, &*key)
        };
        StreamKeys {
            me,
            cluster: cluster.to_vec(),
            gate: secrets.iter().map(gate).collect(),
            secrets,
            provider: Arc::new(provider()),
        }
    }

    pub(super) fn has_same_secrets(&self, other: &StreamKeys) -> bool {
        let bytes = |secret: &StreamSecret| *secret.0;
        self.secrets
            .iter()
            .map(bytes)
            .eq(other.secrets.iter().map(bytes))
    }

    /// The key for stateless resets, and the key for generating connection ids. Both survive a
    /// restart, so a restarted node can tell its peers immediately that their connections are gone.
    pub(super) fn reset(&self) -> (hmac::Key, u64) {
        let derive = |purpose| {
            let secret = self.secrets.first();
            secret.map_or_else(Default::default, |secret| {
                secret.derive(purpose, self.me, &self.cluster)
            })
        };
        let [a, b, c, d, e, f, g, h, ..] = *derive(b"ids");
        let ids = u64::from_le_bytes([a, b, c, d, e, f, g, h]);
        (hmac::Key::new(hmac::HMAC_SHA256, &*derive(b"reset")), ids)
    }

    /// A TLS client that accepts only `peer` as the server.
    pub(super) fn client(&self, peer: NodeId) -> Result<QuicClientConfig, Error> {
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self.verifier_for(peer)?))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                self.identity()?,
            )));
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        QuicClientConfig::try_from(config).map_err(|error| Error::General(error.to_string()))
    }

    /// A TLS server that accepts only `peer` as the client. It issues no session tickets, so there
    /// is no early data that could be replayed.
    pub(super) fn server(&self, peer: NodeId) -> Result<QuicServerConfig, Error> {
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(self.verifier_for(peer)?))
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(
                self.identity()?,
            )));
        config.send_tls13_tickets = 0;
        QuicServerConfig::try_from(config).map_err(|error| Error::General(error.to_string()))
    }

    fn identity(&self) -> Result<Arc<CertifiedKey>, Error> {
        let secret = self.secrets.first();
        let secret = secret.ok_or_else(|| Error::General("no key".to_owned()))?;
        let key = self.signing_key(secret, self.me)?;
        let public = public_key(&*key)?;
        Ok(Arc::new(CertifiedKey::new(vec![public], key)))
    }

    fn verifier_for(&self, peer: NodeId) -> Result<PeerVerifier, Error> {
        let keys = self.secrets.iter().map(|secret| {
            let key = self.signing_key(secret, peer)?;
            public_key(&*key)
        });
        Ok(PeerVerifier {
            keys: keys.collect::<Result<_, _>>()?,
            provider: Arc::clone(&self.provider),
        })
    }

    fn signing_key(
        &self,
        secret: &StreamSecret,
        node: NodeId,
    ) -> Result<Arc<dyn SigningKey>, Error> {
        let seed = secret.derive(b"identity", node, &self.cluster);
        let der = Zeroizing::new([PKCS8_PREFIX.as_slice(), &*seed].concat());
        any_eddsa_type(&PrivatePkcs8KeyDer::from(der.as_slice()))
    }
}

impl fmt::Debug for StreamKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamKeys").finish_non_exhaustive()
    }
}

/// Offers only X25519. Other key exchange groups are slower, and an attacker would choose them to
/// waste CPU time.
#[allow(
    deprecated,
    reason = "ring has no key exchange against quantum computers; another provider needs more than a C compiler"
)]
fn provider() -> CryptoProvider {
    CryptoProvider {
        kx_groups: vec![kx_group::X25519],
        ..rustls::crypto::ring::default_provider()
    }
}

/// The raw public key (RFC 7250), which takes the place of a certificate.
fn public_key(key: &dyn SigningKey) -> Result<CertificateDer<'static>, Error> {
    let public = key.public_key();
    let public = public.ok_or_else(|| Error::General("no public key".to_owned()))?;
    Ok(CertificateDer::from(public.to_vec()))
}

/// A verifier that accepts exactly one peer, which must prove that it owns one of the keys derived
/// for its node id.
#[derive(Debug)]
struct PeerVerifier {
    keys: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl PeerVerifier {
    fn check(&self, key: &CertificateDer<'_>) -> Result<(), Error> {
        if self.keys.iter().any(|known| known == key) {
            Ok(())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }

    fn check_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(
            message,
            &SubjectPublicKeyInfoDer::from(key.as_ref()),
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }
}

/// The methods that the client and server verifiers have in common.
macro_rules! verifies_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("TLS 1.2 is off".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.check_signature(message, key, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(key).map(|()| ServerCertVerified::assertion())
    }

    verifies_signatures!();
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(key).map(|()| ClientCertVerified::assertion())
    }

    verifies_signatures!();
}
