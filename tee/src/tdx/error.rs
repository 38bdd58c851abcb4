//! The errors of quote verification.

use mosaik_proto::{internal::Hex, tickets::Refusal};

use super::{TcbStatus, quote::QUOTE_BYTES};

/// The reason why a quote was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QuoteError {
    /// The quote exceeds the size limit of 16 KiB.
    #[error(
        "the quote has {bytes} bytes, more than the limit of {QUOTE_BYTES}; if it is a vTPM's \
         evidence, note that Azure is not supported"
    )]
    TooLarge {
        /// The size of the input in bytes.
        bytes: usize,
    },
    /// The bytes are not a quote.
    #[error("malformed quote: {0}")]
    Malformed(&'static str),
    /// The quote is of another kind of enclave, such as SGX.
    #[error("the quote is not a TDX quote")]
    NotTdx,
    /// The quote does not contain its processor's PCK certificate chain.
    #[error("the quote contains no PCK certificate chain")]
    NoCertificate,
    /// The verifier has no collateral for the platform that made the quote.
    #[error("no collateral for platform {}: fetch it and give it to the verifier", Hex(fmspc))]
    NoCollateral {
        /// The FMSPC, Intel's identifier of the platform type.
        fmspc: [u8; 6],
    },
    /// The collateral, or a certificate, is not valid any more.
    #[error("the collateral or a certificate has expired: renew the collateral")]
    Expired,
    /// The collateral, or a certificate, is not valid yet. A clock may be wrong.
    #[error("the collateral or a certificate is not yet valid; check the system clock")]
    NotYetValid,
    /// The collateral is damaged or forged.
    #[error("the collateral is damaged or forged: {0}")]
    Collateral(String),
    /// The collateral is older than the policy allows.
    #[error(
        "the collateral has evaluation number {found}, but the policy requires at least {least}"
    )]
    OldCollateral {
        /// The evaluation number of the collateral.
        found: u32,
        /// The minimum evaluation number that the policy accepts.
        least: u32,
    },
    /// The certificates do not lead to the root that the verifier trusts.
    #[error("the certificate chain does not lead to the trusted root: {0}")]
    Untrusted(String),
    /// The processor's certificate or the platform's TCB level was revoked.
    #[error("the platform was revoked")]
    Revoked,
    /// A signature or hash in the quote is invalid, so the quote was modified or forged.
    #[error("the quote was modified or forged: {0}")]
    Forged(String),
    /// The enclave that signed the quote is not Intel's current one.
    #[error("the quoting enclave is not accepted: {0}")]
    QuotingEnclave(String),
    /// The platform or its TDX module is older than every level that Intel lists.
    #[error("the platform is below every TCB level that Intel lists: {0}")]
    BelowAllLevels(String),
    /// The TDX module is not the one that Intel signed.
    #[error("the TDX module is not accepted: {0}")]
    Module(String),
    /// The policy does not accept the platform's security status.
    #[error("the platform's TCB status is {status}, which the policy does not accept")]
    Status {
        /// The platform's TCB status.
        status: TcbStatus,
        /// Intel's advisories that apply.
        advisories: Vec<String>,
    },
    /// The platform's TCB level has been out of date for longer than the policy allows.
    #[error("the platform's TCB level has been out of date for longer than the policy allows")]
    OutOfDate,
    /// An advisory applies that the policy refuses.
    #[error("advisory {0} applies to the platform, and the policy refuses it")]
    Advisory(String),
    /// The platform has a feature that the policy does not allow, such as hyperthreading.
    #[error("the policy does not accept a platform with {0}")]
    Platform(&'static str),
    /// The trust domain runs in debug or profiling mode, so its host can read it.
    #[error("the trust domain runs in debug or profiling mode, so its host can read it")]
    Debug,
    /// The trust domain can be migrated to another host.
    #[error("the trust domain can be migrated to another host")]
    Migratable,
    /// The trust domain is bound to a service TD, which is not verified.
    #[error("the trust domain is bound to a service TD, which is not verified")]
    ServiceTd,
    /// The trust domain's attributes have a reserved bit set, or lack a required bit.
    #[error("the trust domain's attributes are not accepted: {0}")]
    Attributes(String),
    /// Any other failure, with the message from the `dcap-qvl` library.
    #[error("the quote was refused: {0}")]
    Other(String),
}

impl QuoteError {
    /// The error for a truncated quote.
    pub(super) const TRUNCATED: Self = Self::Malformed("it is truncated");

    /// Returns the reason that is reported to both peers when a ticket is rejected for this error.
    #[must_use]
    pub const fn refusal(&self) -> Refusal {
        match self {
            Self::TooLarge { .. } => Refusal::TooLarge,
            Self::Malformed(_) => Refusal::Malformed,
            Self::NotTdx | Self::NoCertificate => Refusal::Unsupported,
            Self::NoCollateral { .. }
            | Self::Expired
            | Self::NotYetValid
            | Self::Collateral(_)
            | Self::OldCollateral { .. } => Refusal::Collateral,
            Self::Untrusted(_) | Self::Forged(_) => Refusal::Forged,
            Self::Debug | Self::Migratable | Self::ServiceTd | Self::Attributes(_) => {
                Refusal::Exposed
            }
            Self::Revoked
            | Self::QuotingEnclave(_)
            | Self::BelowAllLevels(_)
            | Self::Module(_)
            | Self::Status { .. }
            | Self::OutOfDate
            | Self::Advisory(_)
            | Self::Platform(_) => Refusal::Platform,
            Self::Other(_) => Refusal::Unnamed,
        }
    }

    /// Classifies an error message from `dcap-qvl`, which has no typed errors. An unknown message
    /// becomes [`Other`](Self::Other), so the quote is still rejected.
    pub(super) fn from_qvl_message(text: String) -> Self {
        let says = |words: &[&str]| words.iter().any(|word| text.contains(word));
        match () {
            () if says(&["QE report validation", "QE Identity", "QE MRSIGNER", "QE ISV"])
                || says(&["QE MISCSELECT", "QE ATTRIBUTES"]) =>
            {
                Self::of_identity(text)
            }
            () if says(&["CertRevoked", "invalid: Revoked"]) => Self::Revoked,
            () if says(&["CrlExpired", "CertExpired", "TCBInfo expired"]) => Self::Expired,
            () if says(&["CertNotValidYet", "is in the future"]) => Self::NotYetValid,
            () if says(&["in quote_collateral", " CRL", "TcbInfo", "TCB Info"]) => {
                Self::Collateral(text)
            }
            () if says(&["certificate chain", "Certificate chain", "PCK certificate"]) => {
                Self::Untrusted(text)
            }
            () if says(&["signature is invalid", "Signature is invalid", "hash mismatch"]) => {
                Self::Forged(text)
            }
            () if says(&["No matching TCB level", "below minimum required", "TEE_TCB_SVN2"]) => {
                Self::BelowAllLevels(text)
            }
            () if says(&["TDX module"]) => Self::Module(text),
            () if says(&["Debug mode", "TD profiling"]) => Self::Debug,
            () if says(&["TD migration"]) => Self::Migratable,
            () if says(&["SERVTD_EXT", "service TD"]) => Self::ServiceTd,
            () if says(&["TD attributes", "SEPT_VE_DISABLE"]) => Self::Attributes(text),
            () => Self::Other(text),
        }
    }

    /// Classifies an error about the quoting enclave's identity: bad collateral, or a bad enclave.
    fn of_identity(text: String) -> Self {
        match () {
            () if text.contains("expired") => Self::Expired,
            () if text.contains("in the future") => Self::NotYetValid,
            () if text.contains("decode") || text.contains("signer") => Self::Collateral(text),
            () => Self::QuotingEnclave(text),
        }
    }
}
