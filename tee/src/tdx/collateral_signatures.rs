//! Verifies the signatures of collateral by itself. `dcap-qvl` checks them only with a quote.

use dcap_qvl::QuoteCollateralV3;
use ring::signature::{ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use x509_cert::{
    Certificate,
    certificate::Rfc5280,
    crl::CertificateList,
    der::{Decode, DecodeOwned, Encode, asn1::BitString},
};

use super::{Collateral, CollateralError};

/// The public key of the Intel SGX Root CA. Its certificate has been reissued with the same key.
const INTEL_KEY: &str = "040ba9c4c0c0c86193a3fe23d6b02cda10a8bbd4e88e48b4458561a36e705525f5\
                         67918e2edc88e40d860bd0cc4ee26aacc988e505a953558c453f6b0904ae7394";

/// The public key of a root CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RootKey(Vec<u8>);

impl RootKey {
    pub(super) fn intel() -> Self {
        Self(const_hex::decode(INTEL_KEY).expect("the constant is hex"))
    }

    /// Returns the key of a DER certificate, or `None` if it cannot be parsed.
    pub(super) fn of(certificate: &[u8]) -> Option<Self> {
        Certificate::from_der(certificate).ok().map(|root| Self(public_key(&root).to_vec()))
    }

    /// Verifies every part of `collateral`, and returns the root that they all lead to: Intel's, or
    /// else the one in its own certificate chain. The caller decides whether to trust that root.
    pub(super) fn that_signed(collateral: &Collateral) -> Result<Self, CollateralError> {
        let QuoteCollateralV3 { root_ca_crl, pck_crl, tcb_info, qe_identity, .. } =
            collateral.signed();
        let parts = collateral.signed();
        let revoked: CertificateList<Rfc5280> =
            decode(root_ca_crl).ok_or(CollateralError::Forged("root_ca_crl"))?;
        let own = chain(&parts.tcb_info_issuer_chain).pop().and_then(|root| Self::of(&root));
        let mut roots = [Self::intel()].into_iter().chain(own);
        let root = roots.find(|root| signed_list(&root.0, &revoked));
        let root = root.ok_or(CollateralError::Forged("root_ca_crl"))?;

        let issued = |name, pem: &str| {
            let first = chain(pem).first().and_then(|der| decode::<Certificate>(der));
            let first = first.filter(|first| root.issued(first, collateral));
            first.ok_or(CollateralError::Forged(name))
        };
        let levels = issued("tcb_info_issuer_chain", &parts.tcb_info_issuer_chain)?;
        let enclave = issued("qe_identity_issuer_chain", &parts.qe_identity_issuer_chain)?;
        for (name, signer, text, signature) in [
            ("tcb_info", levels, tcb_info, &parts.tcb_info_signature),
            ("qe_identity", enclave, qe_identity, &parts.qe_identity_signature),
        ] {
            let serial = signer.tbs_certificate().serial_number();
            let mut entries = revoked.tbs_cert_list.revoked_certificates.iter().flatten();
            let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, public_key(&signer));
            if entries.any(|entry| entry.serial_number == *serial)
                || key.verify(text.as_bytes(), signature).is_err()
            {
                return Err(CollateralError::Forged(name));
            }
        }
        // A revoked PCK CA is not an error: such collateral must take effect to reject its quotes.
        let authority = issued("pck_crl_issuer_chain", &parts.pck_crl_issuer_chain)?;
        if !decode(pck_crl).is_some_and(|list| signed_list(public_key(&authority), &list)) {
            return Err(CollateralError::Forged("pck_crl"));
        }
        Ok(root)
    }

    /// Returns true if this root issued `certificate` to another key, and it is valid at some time
    /// while the collateral is.
    fn issued(&self, certificate: &Certificate, collateral: &Collateral) -> bool {
        let body = certificate.tbs_certificate();
        let [from, until] = [body.validity().not_before, body.validity().not_after]
            .map(|time| time.to_unix_duration().as_secs().saturating_mul(1_000));
        public_key(certificate) != self.0
            && from < collateral.valid_until().0
            && until > collateral.valid_from().0
            && body.signature() == certificate.signature_algorithm()
            && signed(&self.0, body, certificate.signature())
    }
}

/// Returns the DER certificates of a PEM chain, or none if it is damaged.
fn chain(pem: &str) -> Vec<Vec<u8>> {
    pem::parse_many(pem).unwrap_or_default().into_iter().map(pem::Pem::into_contents).collect()
}

/// Decodes DER that encodes back to the same bytes, so that a signature over the decoded value also
/// covers the input.
fn decode<T: DecodeOwned + Encode>(der: &[u8]) -> Option<T> {
    T::from_der(der).ok().filter(|value| value.to_der().is_ok_and(|again| again == der))
}

fn public_key(certificate: &Certificate) -> &[u8] {
    certificate.tbs_certificate().subject_public_key_info().subject_public_key.raw_bytes()
}

fn signed_list(key: &[u8], list: &CertificateList<Rfc5280>) -> bool {
    list.tbs_cert_list.signature == list.signature_algorithm
        && signed(key, &list.tbs_cert_list, &list.signature)
}

fn signed(key: &[u8], body: &impl Encode, signature: &BitString) -> bool {
    let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key);
    let parts = body.to_der().ok().zip(signature.as_bytes());
    parts.is_some_and(|(body, signature)| key.verify(&body, signature).is_ok())
}
