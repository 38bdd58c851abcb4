//! The cryptography behind TLS: *ring*, unless the application supplies another provider.

use std::sync::Arc;

use mosaik_proto::internal::sorted::sort_by_key;
use rustls::{
    CipherSuite, Error,
    crypto::{CryptoProvider, ring},
    quic::Suite,
};

/// Returns the provider for our connections. The process-wide default belongs to the application.
///
/// # Errors
/// Fails if `custom` lacks the cipher suite with which every QUIC connection starts.
pub(super) fn provider(custom: Option<&CryptoProvider>) -> Result<Arc<CryptoProvider>, Error> {
    const REQUIRED: CipherSuite = CipherSuite::TLS13_AES_128_GCM_SHA256;
    let mut provider = custom.cloned().unwrap_or_else(default);
    provider.cipher_suites.retain(|suite| suite.tls13().is_some_and(|it| it.quic.is_some()));
    // AES-128 comes first because it is the fastest cipher where the hardware supports it.
    sort_by_key(&mut provider.cipher_suites, |suite| suite.suite() != REQUIRED);
    if provider.cipher_suites.first().is_none_or(|suite| suite.suite() != REQUIRED) {
        return Err(Error::General(format!("the crypto provider lacks {REQUIRED:?} for QUIC")));
    }
    Ok(Arc::new(provider))
}

/// Returns the cipher suite for bulk data over TCP: AES-128, which every usable provider has.
pub(super) fn record_suite(custom: Option<&CryptoProvider>) -> Result<Suite, Error> {
    let suite = provider(custom)?.cipher_suites[0].tls13().and_then(|suite| suite.quic_suite());
    suite.ok_or_else(|| Error::General("the crypto provider does not support QUIC".into()))
}

fn default() -> CryptoProvider {
    // rustls deprecates this only because *ring* has no post-quantum key exchange. It remains our
    // default because it builds in a fraction of the time of AWS-LC (ADR 0020).
    #[allow(deprecated)]
    let all = ring::default_provider();
    CryptoProvider {
        cipher_suites: vec![
            ring::cipher_suite::TLS13_AES_128_GCM_SHA256,
            ring::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
        ],
        kx_groups: vec![ring::kx_group::X25519],
        ..all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_custom_provider_is_used_if_it_can_start_a_quic_connection() {
        let mut custom = CryptoProvider { kx_groups: vec![ring::kx_group::SECP256R1], ..default() };
        custom.cipher_suites.reverse();
        let used = provider(Some(&custom)).expect("it has AES-128");
        assert_eq!(used.kx_groups[0].name(), rustls::NamedGroup::secp256r1);
        assert_eq!(used.cipher_suites, default().cipher_suites);
        custom.cipher_suites.pop();
        let error = provider(Some(&custom)).expect_err("it has only ChaCha20").to_string();
        assert!(error.contains("lacks TLS13_AES_128_GCM_SHA256"), "{error}");
    }
}
