//! The result of verifying a quote.

use mosaik_proto::time::UnixMillis;

use super::{Measurements, TcbStatus};

/// The contents of a quote that a [`Verifier`](super::Verifier) has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attestation {
    pub(super) measurements: Measurements,
    pub(super) report_data: [u8; 64],
    pub(super) status: TcbStatus,
    pub(super) advisories: Vec<String>,
    pub(super) fmspc: [u8; 6],
    pub(super) evaluation_number: u32,
    pub(super) until: UnixMillis,
}

impl Attestation {
    /// The measurement registers of the machine.
    #[must_use]
    pub const fn measurements(&self) -> &Measurements {
        &self.measurements
    }

    /// Returns the 64 bytes of report data that the trust domain put into the quote.
    #[must_use]
    pub const fn report_data(&self) -> &[u8; 64] {
        &self.report_data
    }

    /// Returns the platform's TCB status.
    #[must_use]
    pub const fn status(&self) -> TcbStatus {
        self.status
    }

    /// Intel's advisories that apply to the platform.
    #[must_use]
    pub fn advisories(&self) -> &[String] {
        &self.advisories
    }

    /// Returns the FMSPC, Intel's identifier of the platform type.
    #[must_use]
    pub const fn fmspc(&self) -> [u8; 6] {
        self.fmspc
    }

    /// Returns the TCB evaluation data number of the collateral that was used.
    #[must_use]
    pub const fn evaluation_number(&self) -> u32 {
        self.evaluation_number
    }

    /// Returns the earliest expiry time of the certificates and the collateral. After it, the quote
    /// must be verified again.
    #[must_use]
    pub const fn until(&self) -> UnixMillis {
        self.until
    }
}
