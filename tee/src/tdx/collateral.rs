//! Parses collateral: the signed data that Intel publishes for verifying quotes of one platform
//! type.

use std::fmt;

use dcap_qvl::{QeIdentity, QuoteCollateralV3, TcbInfo};
use mosaik_proto::{internal::Hex, time::UnixMillis};
use x509_cert::{certificate::Rfc5280, crl::CertificateList, der::Decode};

use super::{QuoteError, collateral_signatures::RootKey, collateral_store::Platform, yaml};

/// The size limit for a collateral file. Intel's are about 20 kB, but CRLs grow.
const COLLATERAL_BYTES: usize = 4 * 1024 * 1024;

/// The error returned when collateral cannot be parsed, verified or stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CollateralError {
    /// The input exceeds the size limit of 4 MiB.
    #[error("collateral of {0} bytes exceeds the limit of {COLLATERAL_BYTES} bytes")]
    TooLarge(usize),
    /// The input is not JSON or YAML, or a required field is missing or invalid.
    #[error("invalid collateral: {0}")]
    Malformed(String),
    /// The collateral is for SGX machines.
    #[error("this collateral is not for TDX machines")]
    NotTdx,
    /// The store already has collateral for the maximum number of platforms.
    #[error("the collateral store is full; clear it and insert only the platforms in use")]
    Full,
    /// The signature of the named field is invalid, or its signer is not certified.
    #[error("the collateral was edited or damaged: `{0}` has no valid signature; fetch it again")]
    Forged(&'static str),
    /// The collateral is signed by a root CA that is not trusted.
    #[error("the collateral is not signed by the trusted root CA, which is Intel's by default")]
    Untrusted,
}

/// The data needed to verify quotes of one platform type: TCB info, the quoting enclave's identity,
/// and certificate revocation lists.
///
/// Each part is signed by Intel and valid for 30 days. The signatures are checked by
/// [`verify`](Self::verify), by [`Collaterals::insert`](super::Collaterals::insert), and with every
/// quote.
#[derive(Clone, PartialEq, Eq)]
pub struct Collateral {
    signed: QuoteCollateralV3,
    platform: Platform,
    pub(super) levels: TcbInfo,
    pub(super) enclave: QeIdentity,
    evaluation_number: u32,
    /// The earliest issue time of the parts that are renewed together: all but the root CA's CRL.
    first_issued: u64,
    root_crl_issued: u64,
    from: u64,
    /// The Unix second at which the first part expires.
    until: u64,
}

impl Collateral {
    /// Parses JSON or YAML with the fields of Intel's `sgx_ql_qve_collateral_t`. Binary fields must
    /// be in hex.
    ///
    /// A PCK certificate chain, which some tools add, is ignored because quotes contain their own.
    ///
    /// # Errors
    /// Returns [`CollateralError`] if the text is not valid TDX collateral.
    pub fn parse(text: &str) -> Result<Self, CollateralError> {
        (text.len() <= COLLATERAL_BYTES).ok_or(CollateralError::TooLarge(text.len()))?;
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.is_empty() {
            return Err(CollateralError::Malformed("the input is empty".into()));
        }
        let malformed = |error: serde_json::Error| CollateralError::Malformed(error.to_string());
        let mut signed: QuoteCollateralV3 = if text.starts_with('{') {
            serde_json::from_str(text).map_err(malformed)?
        } else {
            serde_json::from_value(yaml::parse(text)?).map_err(malformed)?
        };
        signed.pck_certificate_chain = None;
        Self::read(signed)
    }

    pub(super) fn read(signed: QuoteCollateralV3) -> Result<Self, CollateralError> {
        let malformed = |what: &str| CollateralError::Malformed(format!("cannot parse {what}"));
        let inner = |what| {
            move |error: serde_json::Error| CollateralError::Malformed(format!("{what}: {error}"))
        };
        let levels: TcbInfo = serde_json::from_str(&signed.tcb_info).map_err(inner("tcb_info"))?;
        let enclave: QeIdentity =
            serde_json::from_str(&signed.qe_identity).map_err(inner("qe_identity"))?;
        if levels.id != "TDX" || enclave.id != "TD_QE" {
            return Err(CollateralError::NotTdx);
        }
        let mut fmspc = [0; 6];
        const_hex::decode_to_slice(&levels.fmspc, &mut fmspc).map_err(|_| malformed("fmspc"))?;
        let (mut issue_times, mut until) = (Vec::new(), u64::MAX);
        for (issued, next) in
            [(&levels.issue_date, &levels.next_update), (&enclave.issue_date, &enclave.next_update)]
        {
            issue_times.push(seconds(issued).ok_or_else(|| malformed("issueDate"))?);
            // Unlike CRLs, these two are still valid during their `nextUpdate` second.
            until = until.min(seconds(next).ok_or_else(|| malformed("nextUpdate"))? + 1);
        }
        let mut processor = false;
        for (name, list) in [("root_ca_crl", &signed.root_ca_crl), ("pck_crl", &signed.pck_crl)] {
            let list = CertificateList::<Rfc5280>::from_der(list).map_err(|_| malformed(name))?;
            let list = list.tbs_cert_list;
            issue_times.push(list.this_update.to_unix_duration().as_secs());
            let next = list.next_update.map(|time| time.to_unix_duration().as_secs());
            until = until.min(next.unwrap_or(u64::MAX));
            processor = list.issuer.to_string().contains("Processor");
        }
        let evaluation_number =
            levels.tcb_evaluation_data_number.min(enclave.tcb_evaluation_data_number);
        let platform = Platform { fmspc, processor };
        let from = issue_times.iter().copied().fold(0, u64::max);
        let root_crl_issued = issue_times.remove(2);
        let first_issued = issue_times.into_iter().fold(from, u64::min);
        Ok(Self {
            signed,
            platform,
            levels,
            enclave,
            evaluation_number,
            first_issued,
            root_crl_issued,
            from,
            until,
        })
    }

    /// Verifies the signature of every part up to Intel's root CA, or up to `root`, a DER
    /// certificate. The validity period is not compared with any clock.
    ///
    /// # Errors
    /// Returns [`CollateralError::Forged`] or [`CollateralError::Untrusted`].
    pub fn verify(&self, root: Option<&[u8]>) -> Result<(), CollateralError> {
        let trusted = root.map_or_else(|| Some(RootKey::intel()), RootKey::of);
        let is_trusted = Some(RootKey::that_signed(self)?) == trusted;
        if is_trusted { Ok(()) } else { Err(CollateralError::Untrusted) }
    }

    /// Returns true if both are for the same platform type and CA.
    #[doc(hidden)]
    #[must_use]
    pub fn is_same_platform(&self, other: &Self) -> bool {
        self.platform == other.platform
    }

    /// Returns true if this collateral has a lower evaluation number than `other`, or the same
    /// number and an earlier issue date.
    #[doc(hidden)]
    #[must_use]
    pub fn is_older_than(&self, other: &Self) -> bool {
        self.rank() < other.rank()
    }

    pub(super) const fn rank(&self) -> (u32, [u64; 3]) {
        (self.evaluation_number, self.issued())
    }

    /// Returns the issue times, in the order in which they are compared. The earliest comes first,
    /// so that one old part, such as a CRL from before a revocation, makes the whole older.
    pub(super) const fn issued(&self) -> [u64; 3] {
        [self.first_issued, self.from, self.root_crl_issued]
    }

    /// The collateral as JSON, which [`parse`](Self::parse) reads.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(&self.signed).expect("texts and bytes are JSON")
    }

    /// Returns the FMSPC, Intel's identifier of the platform type that this collateral covers.
    #[must_use]
    pub const fn fmspc(&self) -> [u8; 6] {
        self.platform.fmspc
    }

    /// Returns the TCB evaluation data number, which Intel increments with each new set of TCB
    /// levels.
    #[must_use]
    pub const fn evaluation_number(&self) -> u32 {
        self.evaluation_number
    }

    /// Returns the time at which the collateral becomes valid.
    #[must_use]
    pub const fn valid_from(&self) -> UnixMillis {
        UnixMillis(self.from.saturating_mul(1_000))
    }

    /// Returns the time at which the collateral expires. Renew it before then.
    #[must_use]
    pub const fn valid_until(&self) -> UnixMillis {
        UnixMillis(self.until.saturating_mul(1_000))
    }

    pub(super) const fn platform(&self) -> Platform {
        self.platform
    }

    /// Returns the collateral in the form that `dcap-qvl` takes.
    pub(super) const fn signed(&self) -> &QuoteCollateralV3 {
        &self.signed
    }

    /// Checks that all parts are valid at `now`, in Unix seconds.
    pub(super) const fn check_validity(&self, now: u64) -> Result<(), QuoteError> {
        if now < self.from {
            Err(QuoteError::NotYetValid)
        } else if now >= self.until {
            Err(QuoteError::Expired)
        } else {
            Ok(())
        }
    }
}

impl fmt::Debug for Collateral {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collateral")
            .field("fmspc", &Hex(&self.platform.fmspc))
            .field("evaluation_number", &self.evaluation_number)
            .field("valid_from", &self.valid_from())
            .field("valid_until", &self.valid_until())
            .finish_non_exhaustive()
    }
}

pub(super) fn seconds(date: &str) -> Option<u64> {
    let date = chrono::DateTime::parse_from_rfc3339(date).ok()?;
    u64::try_from(date.timestamp()).ok()
}
