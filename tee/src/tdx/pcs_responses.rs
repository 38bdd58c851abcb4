//! Builds collateral from the HTTP responses of Intel's Provisioning Certification Service (PCS).

use dcap_qvl::QuoteCollateralV3;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Collateral, CollateralError};

/// The HTTP headers that carry the certificate chain of a response's signer.
const SIGNERS: [&str; 4] = [
    "tcb-info-issuer-chain",
    "sgx-tcb-info-issuer-chain",
    "sgx-enclave-identity-issuer-chain",
    "sgx-pck-crl-issuer-chain",
];

/// A signed JSON response. The signature covers the exact text of the other field.
#[derive(Deserialize)]
struct Signed<'a> {
    #[serde(borrow, rename = "tcbInfo")]
    levels: Option<&'a RawValue>,
    #[serde(borrow, rename = "enclaveIdentity")]
    enclave: Option<&'a RawValue>,
    signature: &'a str,
}

impl Collateral {
    /// Builds collateral from the four HTTP responses of Intel's PCS or of a caching service
    /// (PCCS).
    ///
    /// Each response must include its headers, as `curl --include` saves them. The order does not
    /// matter. CRLs can be DER or hex. The signatures are not [verified](Self::verify).
    /// `mosaik tdx collateral` also takes the four files. For one FMSPC, the URLs are:
    ///
    /// ```text
    /// https://api.trustedservices.intel.com/tdx/certification/v4/tcb?fmspc=00806f050000
    /// https://api.trustedservices.intel.com/tdx/certification/v4/qe/identity
    /// https://api.trustedservices.intel.com/sgx/certification/v4/pckcrl?ca=platform&encoding=der
    /// https://certificates.trustedservices.intel.com/IntelSGXRootCA.der
    /// ```
    ///
    /// # Errors
    /// Returns [`CollateralError`] if a response is missing or malformed.
    #[doc(alias = "from_responses")]
    #[doc(hidden)]
    pub fn from_answers<T: AsRef<[u8]>>(
        answers: impl IntoIterator<Item = T>,
    ) -> Result<Self, CollateralError> {
        let mut parts = QuoteCollateralV3 {
            pck_crl_issuer_chain: String::new(),
            root_ca_crl: Vec::new(),
            pck_crl: Vec::new(),
            tcb_info_issuer_chain: String::new(),
            tcb_info: String::new(),
            tcb_info_signature: Vec::new(),
            qe_identity_issuer_chain: String::new(),
            qe_identity: String::new(),
            qe_identity_signature: Vec::new(),
            pck_certificate_chain: None,
        };
        for answer in answers {
            let (signers, body) = split(answer.as_ref());
            // A PCCS returns CRLs in hex, where Intel's service returns DER.
            let decoded = const_hex::decode(body.trim_ascii());
            let body = decoded.as_deref().unwrap_or(body);
            if let Ok(Signed { levels, enclave, signature }) = serde_json::from_slice(body) {
                let malformed =
                    |_| CollateralError::Malformed("a signature is not valid hex".into());
                let signature = const_hex::decode(signature).map_err(malformed)?;
                if signers.is_empty() {
                    let why =
                        "a response has no issuer chain header; save it with `curl --include`";
                    return Err(CollateralError::Malformed(why.into()));
                }
                let statement = levels.or(enclave).map_or("", RawValue::get).to_owned();
                if levels.is_some() {
                    parts.tcb_info_issuer_chain = signers;
                    (parts.tcb_info, parts.tcb_info_signature) = (statement, signature);
                } else {
                    parts.qe_identity_issuer_chain = signers;
                    (parts.qe_identity, parts.qe_identity_signature) = (statement, signature);
                }
            } else if body.first() != Some(&0x30) {
                let begin = String::from_utf8_lossy(&body[..body.len().min(60)]).into_owned();
                return Err(CollateralError::Malformed(format!(
                    "unexpected response body {begin:?}"
                )));
            } else if signers.is_empty() {
                parts.root_ca_crl = body.to_vec();
            } else {
                parts.pck_crl_issuer_chain = signers;
                parts.pck_crl = body.to_vec();
            }
        }
        for (what, missing) in [
            ("the TCB info (tcb)", parts.tcb_info.is_empty()),
            ("the QE identity (qe/identity)", parts.qe_identity.is_empty()),
            ("the PCK CRL (pckcrl)", parts.pck_crl.is_empty()),
            ("the root CA CRL", parts.root_ca_crl.is_empty()),
        ] {
            if missing {
                return Err(CollateralError::Malformed(format!("{what} is missing")));
            }
        }
        Self::read(parts)
    }
}

/// Splits an HTTP response into its issuer chain, which is empty if absent, and its body.
fn split(answer: &[u8]) -> (String, &[u8]) {
    let (mut signers, mut body) = (String::new(), answer);
    // A proxy's response to `CONNECT` may come first.
    while body.starts_with(b"HTTP/") {
        let end = body.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap_or(body.len());
        let headers = String::from_utf8_lossy(&body[..end]);
        for (name, value) in headers.lines().filter_map(|line| line.split_once(':')) {
            if SIGNERS.iter().any(|known| name.eq_ignore_ascii_case(known)) {
                signers = unescape(value.trim());
            }
        }
        body = body.get(end + 4..).unwrap_or_default();
    }
    (signers, body)
}

/// Decodes a percent-encoded header value.
fn unescape(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let code = part.get(..2).and_then(|code| u8::from_str_radix(code, 16).ok());
        match code {
            Some(code) => {
                bytes.push(code);
                bytes.extend(&part.as_bytes()[2..]);
            }
            None => {
                bytes.push(b'%');
                bytes.extend(part.as_bytes());
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
