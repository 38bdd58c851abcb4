//! Verifies TDX quotes with the `dcap-qvl` library.

use std::{fmt, sync::Arc};

use dcap_qvl::{QuotePolicy, verify::QuoteVerifier};
use mosaik_proto::time::UnixMillis;

use super::{Attestation, Collaterals, Policy, Quote, QuoteError};

/// Verifies a quote's signature chain up to Intel's root, and checks the platform against a
/// [`Policy`].
///
/// The result depends only on the quote, the collateral, the policy and the given time. The
/// verifier does no I/O and reads no clock. Verification checks ten signatures and takes up to a
/// millisecond.
///
/// ```
/// # mod mosaik { pub use {mosaik_proto as proto, mosaik_tee::tdx}; }
/// use mosaik::proto::time::UnixMillis;
/// use mosaik::tdx::{Collateral, Collaterals, Policy, Verifier};
///
/// # fn example(collateral: &str, quote: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
/// let collaterals = Collaterals::from(Collateral::parse(collateral)?);
/// let verifier = Verifier::new(Policy::standard(), collaterals);
/// let attestation = verifier.verify(quote, UnixMillis(1_751_624_190_000))?;
/// println!("{}", attestation.measurements().mrtd());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Verifier {
    /// A custom root certificate in DER, or `None` to trust Intel's.
    root: Option<Arc<[u8]>>,
    pub(super) policy: Policy,
    collaterals: Collaterals,
}

impl Verifier {
    /// A verifier that trusts Intel's root.
    #[must_use]
    pub const fn new(policy: Policy, collaterals: Collaterals) -> Self {
        Self { root: None, policy, collaterals }
    }

    /// Trusts this DER certificate **instead of** Intel's root, for tests or pre-release hardware.
    /// Anyone who holds its private key can forge any quote.
    #[must_use]
    pub fn trusting_root(mut self, certificate: &[u8]) -> Self {
        tracing::warn!(
            "TDX quotes are verified against a custom root certificate instead of Intel's"
        );
        self.collaterals.trust_root(certificate);
        self.root = Some(certificate.into());
        self
    }

    pub(super) fn using(self, collaterals: Collaterals) -> Self {
        self.root.iter().for_each(|root| collaterals.trust_root(root));
        Self { collaterals, ..self }
    }

    /// Returns the collateral store that this verifier reads.
    #[must_use]
    pub const fn collaterals(&self) -> &Collaterals {
        &self.collaterals
    }

    /// Verifies `quote` as of `now`.
    ///
    /// This proves only that the quote's contents are authentic. The caller must still check the
    /// report data and the measurements, as [`Tdx`](super::Tdx) does.
    ///
    /// # Errors
    /// Returns the reason why the quote was rejected.
    pub fn verify(&self, quote: &[u8], now: UnixMillis) -> Result<Attestation, QuoteError> {
        self.verify_parsed(&Quote::parse(quote)?, now)
    }

    pub(super) fn verify_parsed(
        &self,
        quote: &Quote,
        now: UnixMillis,
    ) -> Result<Attestation, QuoteError> {
        let platform = quote.platform()?;
        let unknown = QuoteError::NoCollateral { fmspc: platform.fmspc };
        let collateral = self.collaterals.select(&platform, now).ok_or(unknown)?;
        let now = now.0 / 1_000;
        collateral.check_validity(now)?;
        let verifier = self
            .root
            .as_ref()
            .map_or_else(QuoteVerifier::new_prod, |root| QuoteVerifier::new(root.to_vec()));
        // The library's policy checks return only strings, so our own policy is applied below
        // instead.
        let none = QuotePolicy::claims_only(now);
        let claims = verifier
            .verify_with_policy(quote.as_bytes(), collateral.signed(), now, &none)
            .map_err(|error| QuoteError::from_qvl_message(format!("{error:#}")))?;
        self.policy.appraise(&claims, &collateral, now)?;
        Ok(Attestation {
            measurements: quote.measurements(),
            report_data: quote.report_data(),
            status: claims.tcb.status.into(),
            advisories: claims.tcb.advisory_ids,
            fmspc: claims.platform.pck.fmspc,
            evaluation_number: claims.tcb.eval_data_number,
            until: UnixMillis(claims.earliest_expiration_date.saturating_mul(1_000)),
        })
    }
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier")
            .field("root", &if self.root.is_some() { "not Intel's" } else { "Intel's" })
            .field("policy", &self.policy)
            .field("collaterals", &self.collaterals)
            .finish()
    }
}
