//! Mutual TLS 1.3 with raw ed25519 public keys (RFC 7250) instead of certificates.
//!
//! Each side presents a SubjectPublicKeyInfo, which is a fixed prefix and the 32-byte key, and
//! signs the handshake with that key. The dialler passes the expected key to its verifier as the
//! TLS server name, so one configuration serves all dials. The name is never sent. The listener
//! accepts any authenticated key, and the protocol core decides on admission later.
//!
//! Session resumption is disabled, so every link authenticates both keys.

use std::{any::Any, sync::Arc};

use ed25519_dalek::VerifyingKey;
use mosaik_proto::{PeerId, crypto::SecretKey, internal::Hex};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    PeerIncompatible, ServerConfig, SignatureScheme,
    client::{
        AlwaysResolvesClientRawPublicKeys, Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{
        CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
    },
    server::{
        AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::CertifiedKey,
    version::TLS13,
};

/// The ALPN protocol identifier that both sides use in the TLS handshake.
pub const ALPN: &[u8] = b"mosaik/1";

/// The label of the TLS exporter whose output binds proofs to a connection (RFC 9266, section 2).
pub(super) const EXPORTER: &[u8] = b"EXPORTER-Channel-Binding";
/// The DER prefix of an ed25519 public key: SEQUENCE { SEQUENCE { OID 1.3.101.112 }, BIT STRING }.
const SPKI_PREFIX: [u8; 12] =
    [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

/// The DER prefix of an ed25519 private key in PKCS#8 version 1.
const PKCS8_PREFIX: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

/// Builds the TLS configuration for outgoing connections.
pub(super) fn client(
    key: &SecretKey,
    provider: Arc<CryptoProvider>,
) -> Result<ClientConfig, Error> {
    let verifier = Arc::new(Verifier::new(&provider));
    let certified = certified(key, &provider)?;
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(certified)));
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    config.enable_sni = false;
    Ok(config)
}

/// Builds the TLS configuration for incoming connections.
pub(super) fn server(
    key: &SecretKey,
    provider: Arc<CryptoProvider>,
) -> Result<ServerConfig, Error> {
    let verifier = Arc::new(Verifier::new(&provider));
    let certified = certified(key, &provider)?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(certified)));
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}

/// The TLS server name for a dial that accepts any peer. It has one label fewer than the name of a
/// key, so the two cannot collide.
pub(super) const ANY_PEER: &str = "anybody.peer";

/// Encodes a peer's key as a TLS server name. The `.peer` suffix is needed because a name must not
/// end in an all-numeric label, which half of a hex key could be.
pub(super) fn server_name(peer: &PeerId) -> String {
    let (left, right) = peer.as_bytes().split_at(16);
    format!("{}.{}.peer", Hex(left), Hex(right))
}

/// Extracts the authenticated peer id from quinn's peer identity.
pub(super) fn authenticated_peer(identity: Option<Box<dyn Any>>) -> Option<PeerId> {
    let identity = identity?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    match identity.as_slice() {
        [spki] => peer_of(spki).ok(),
        _ => None,
    }
}

fn certified(key: &SecretKey, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, Error> {
    let pkcs8 = [PKCS8_PREFIX.as_slice(), &key.to_bytes()].concat();
    let signer = provider.key_provider.load_private_key(PrivatePkcs8KeyDer::from(pkcs8).into())?;
    let spki = [SPKI_PREFIX.as_slice(), key.public().as_bytes()].concat();
    Ok(Arc::new(CertifiedKey::new(vec![CertificateDer::from(spki)], signer)))
}

/// Parses the key in a SubjectPublicKeyInfo. Rejects other algorithms and encodings, and weak keys,
/// whose signatures can be forged.
fn peer_of(spki: &CertificateDer<'_>) -> Result<PeerId, Error> {
    let bad = || Error::InvalidCertificate(CertificateError::BadEncoding);
    let key = spki.strip_prefix(&SPKI_PREFIX).ok_or_else(bad)?;
    let key: [u8; 32] = key.try_into().map_err(|_| bad())?;
    match VerifyingKey::from_bytes(&key) {
        Ok(point) if !point.is_weak() => Ok(PeerId::from_bytes(key)),
        _ => Err(bad()),
    }
}

/// Verifies raw public keys and handshake signatures, for both clients and servers.
#[derive(Debug)]
struct Verifier {
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn new(provider: &CryptoProvider) -> Self {
        Self { algorithms: provider.signature_verification_algorithms }
    }

    /// Returns the key that the peer presented. Fails if it comes with intermediate certificates.
    fn presented(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<PeerId, Error> {
        intermediates.is_empty().ok_or(Error::InvalidCertificate(CertificateError::BadEncoding))?;
        peer_of(end_entity)
    }

    fn verify(
        &self,
        message: &[u8],
        spki: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if signature.scheme != SignatureScheme::ED25519 {
            return Err(Error::InvalidCertificate(CertificateError::BadSignature));
        }
        let spki = SubjectPublicKeyInfoDer::from(spki.as_ref());
        verify_tls13_signature_with_raw_key(message, &spki, signature, &self.algorithms)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        expected: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let peer = self.presented(end_entity, intermediates)?;
        let expected = expected.to_str();
        if expected == server_name(&peer) || expected == ANY_PEER {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(Error::InvalidCertificate(CertificateError::NotValidForName))
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(PeerIncompatible::Tls13RequiredForQuic))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.presented(end_entity, intermediates)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(PeerIncompatible::Tls13RequiredForQuic))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A DNS name cannot end in an all-numeric label, and the second half of about one key in three
    /// million is all digits in hex.
    #[test]
    fn every_key_has_a_server_name() {
        for byte in [0x00, 0x11, 0x99, 0xab, 0xff] {
            let name = server_name(&PeerId::from_bytes([byte; 32]));
            assert!(ServerName::try_from(name.as_str()).is_ok(), "{name}");
        }
    }

    #[test]
    fn only_strong_ed25519_keys_are_peers() {
        let key = SecretKey::from_bytes(&[7; 32]).public();
        let spki = |prefix: &[u8], key: &[u8]| CertificateDer::from([prefix, key].concat());
        assert_eq!(peer_of(&spki(&SPKI_PREFIX, key.as_bytes())), Ok(key));
        let mut x25519 = SPKI_PREFIX;
        x25519[8] = 0x6e;
        assert!(peer_of(&spki(&x25519, key.as_bytes())).is_err());
        assert!(peer_of(&spki(&SPKI_PREFIX, &key.as_bytes()[1..])).is_err());
        assert!(peer_of(&spki(&SPKI_PREFIX, &[key.as_bytes().as_slice(), &[0]].concat())).is_err());
        let mut identity = [0; 32];
        identity[0] = 1;
        for weak in [[0; 32], identity] {
            assert!(peer_of(&spki(&SPKI_PREFIX, &weak)).is_err());
        }
        let no_point = (0..=255u8)
            .map(|byte| [byte; 32])
            .find(|bytes| VerifyingKey::from_bytes(bytes).is_err());
        assert!(
            peer_of(&spki(
                &SPKI_PREFIX,
                &no_point.expect("some byte pattern is not a curve point")
            ))
            .is_err()
        );
    }
}
