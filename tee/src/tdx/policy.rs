//! The policy that decides which TCB statuses and platform features are accepted.

use std::time::Duration;

use dcap_qvl::{PckCertFlag, QuoteClaims, TcbStatus as QvlStatus};

use super::{Collateral, QuoteError, collateral::seconds};

/// The grace period of [`Policy::lenient`]. Intel's standard collateral lists a new TCB level about
/// twelve months after its date, so this leaves about six months to update.
const LENIENT_GRACE: Duration = Duration::from_secs(548 * 24 * 3600);

/// The minimum security requirements for the platform that generated a quote.
///
/// A policy covers the trusted computing base (TCB) below the trust domain: microcode, firmware and
/// the TDX module. Start from one of three presets, and adjust it with the other methods.
///
/// | accepts | [`strict`](Self::strict) | [`standard`](Self::standard) (default) | [`lenient`](Self::lenient) |
/// |---|---|---|---|
/// | an up-to-date TCB | yes | yes | yes |
/// | a host that needs software hardening or configuration | no | no | yes |
/// | an outdated TCB | no | no | for 18 months after its level was superseded |
/// | hyperthreading, dynamic platform, cached keys (all clouds) | no | yes | yes |
///
/// No policy accepts a revoked platform, or a trust domain that is in debug mode, migratable or
/// bound to a service TD.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Policy {
    statuses: Vec<TcbStatus>,
    out_of_date_for: Duration,
    least_evaluation: u32,
    advisories: Vec<String>,
    dynamic_platform: bool,
    cached_keys: bool,
    smt: bool,
}

impl Default for Policy {
    fn default() -> Self {
        Self::standard()
    }
}

impl Policy {
    /// Requires an up-to-date TCB, and rejects hyperthreading, dynamic platforms and cached keys.
    /// The machines of the major clouds do not pass.
    pub const fn strict() -> Self {
        Self {
            statuses: Vec::new(),
            out_of_date_for: Duration::ZERO,
            least_evaluation: 0,
            advisories: Vec::new(),
            dynamic_platform: false,
            cached_keys: false,
            smt: false,
        }
    }

    /// Requires an up-to-date TCB, and accepts the platform features that clouds use.
    pub const fn standard() -> Self {
        Self::strict().allow_dynamic_platform(true).allow_cached_keys(true).allow_smt(true)
    }

    /// Also accepts platforms that need hardening, configuration or a relaunch, or whose TCB level
    /// was superseded at most 18 months ago. Use it in tests, or while a cloud rolls out updates.
    pub fn lenient() -> Self {
        let statuses = [
            TcbStatus::SwHardeningNeeded,
            TcbStatus::ConfigurationNeeded,
            TcbStatus::ConfigurationAndSwHardeningNeeded,
            TcbStatus::RelaunchAdvised,
            TcbStatus::RelaunchAdvisedConfigurationNeeded,
            TcbStatus::OutOfDate,
            TcbStatus::OutOfDateConfigurationNeeded,
        ];
        statuses
            .into_iter()
            .fold(Self::standard(), Self::allow_status)
            .out_of_date_for(LENIENT_GRACE)
    }

    /// Also accepts platforms with this TCB status.
    pub fn allow_status(mut self, status: TcbStatus) -> Self {
        self.statuses.push(status);
        self
    }

    /// Sets the grace period: an outdated TCB level is accepted for `age` after it was superseded,
    /// which is the date of the next newer level. This has no effect unless the status is also
    /// allowed with [`allow_status`](Self::allow_status).
    ///
    /// Intel's standard collateral lists a level about twelve months after its date, so a shorter
    /// period is useful only with early collateral.
    pub const fn out_of_date_for(mut self, age: Duration) -> Self {
        self.out_of_date_for = age;
        self
    }

    /// Rejects collateral whose `tcbEvaluationDataNumber` is below `least`. Intel increments the
    /// number with each new set of TCB levels. Older collateral stays valid for weeks, but does not
    /// cover the latest vulnerabilities.
    pub const fn min_evaluation_number(mut self, least: u32) -> Self {
        self.least_evaluation = least;
        self
    }

    /// Refuses platforms to which this advisory applies, such as `INTEL-SA-01313`.
    pub fn reject_advisory(mut self, id: impl Into<String>) -> Self {
        self.advisories.push(id.into());
        self
    }

    /// Sets whether to accept a dynamic platform, to which CPU packages can be added.
    pub const fn allow_dynamic_platform(mut self, allow: bool) -> Self {
        self.dynamic_platform = allow;
        self
    }

    /// Sets whether to accept a platform whose root keys are cached by Intel's registration
    /// service.
    pub const fn allow_cached_keys(mut self, allow: bool) -> Self {
        self.cached_keys = allow;
        self
    }

    /// Sets whether to accept a platform with hyperthreading (SMT) enabled.
    pub const fn allow_smt(mut self, allow: bool) -> Self {
        self.smt = allow;
        self
    }

    /// Checks the platform claims of a verified quote against this policy.
    pub(super) fn appraise(
        &self,
        claims: &QuoteClaims,
        collateral: &Collateral,
        now: u64,
    ) -> Result<(), QuoteError> {
        let found = claims.tcb.eval_data_number;
        if found < self.least_evaluation {
            return Err(QuoteError::OldCollateral { found, least: self.least_evaluation });
        }
        let status = TcbStatus::from(claims.tcb.status);
        if status != TcbStatus::UpToDate && !self.statuses.contains(&status) {
            let advisories = claims.tcb.advisory_ids.clone();
            return Err(QuoteError::Status { status, advisories });
        }
        let grace = self.out_of_date_for.as_secs();
        if outdated_since(claims, collateral).is_some_and(|since| since.saturating_add(grace) < now)
        {
            return Err(QuoteError::OutOfDate);
        }
        let platform = &claims.platform;
        let current = platform.current_tcb_level.iter().flat_map(|level| &level.advisory_ids);
        let mut told = platform.tcb_level.advisory_ids.iter().chain(current);
        let refused = |id: &&String| self.advisories.iter().any(|no| no.eq_ignore_ascii_case(id));
        if let Some(id) =
            told.find(refused).or_else(|| claims.qe.tcb_level.advisory_ids.iter().find(refused))
        {
            return Err(QuoteError::Advisory(id.clone()));
        }
        let is = |flag| flag == PckCertFlag::True;
        let pck = &platform.pck;
        match () {
            () if !self.dynamic_platform && is(pck.dynamic_platform) => {
                Err(QuoteError::Platform("the dynamic platform flag"))
            }
            () if !self.cached_keys && is(pck.cached_keys) => {
                Err(QuoteError::Platform("cached keys"))
            }
            () if !self.smt && is(pck.smt_enabled) => Err(QuoteError::Platform("hyperthreading")),
            () => Ok(()),
        }
    }
}

/// Returns the earliest Unix second at which a TCB level of the quote was superseded: the quoting
/// enclave's, and the platform's and TDX module's unless the trust domain only needs a relaunch.
fn outdated_since(claims: &QuoteClaims, collateral: &Collateral) -> Option<u64> {
    let enclave = &claims.qe.tcb_level;
    let dates = collateral.enclave.tcb_levels.iter().map(|level| &level.tcb_date);
    let enclave = superseded(enclave.tcb_status, &enclave.tcb_date, dates);
    if matches!(
        claims.tcb.status,
        QvlStatus::TDRelaunchAdvised | QvlStatus::TDRelaunchAdvisedConfigurationNeeded
    ) {
        return enclave;
    }
    // The claims merge the platform's level with the module's, so look both up again.
    let levels = &collateral.levels.tcb_levels;
    let platform = levels.iter().find(|level| level.tcb == claims.platform.tcb_level.tcb);
    let platform = platform.and_then(|own| {
        superseded(own.tcb_status, &own.tcb_date, levels.iter().map(|level| &level.tcb_date))
    });
    let module = claims.report.as_td10().and_then(|report| {
        let levels = &collateral.levels.tdx_module_identity(&report.tee_tcb_svn).ok()??.tcb_levels;
        let own = levels.iter().find(|level| level.shortfall(&report.tee_tcb_svn).is_none())?;
        superseded(own.tcb_status, &own.tcb_date, levels.iter().map(|level| &level.tcb_date))
    });
    [enclave, platform, module].into_iter().flatten().min()
}

/// Returns the first of `dates` after an outdated level's own `date`, or else that date. Returns
/// `None` if the level is not outdated.
fn superseded<'a>(
    status: QvlStatus,
    date: &str,
    dates: impl Iterator<Item = &'a String>,
) -> Option<u64> {
    let own = seconds(date).unwrap_or_default();
    let next = dates.filter_map(|date| seconds(date)).filter(|date| *date > own).min();
    let outdated = matches!(status, QvlStatus::OutOfDate | QvlStatus::OutOfDateConfigurationNeeded);
    outdated.then(|| next.unwrap_or(own))
}

/// The status of a platform's trusted computing base (TCB), according to Intel's collateral.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, derive_more::Display)]
#[non_exhaustive]
pub enum TcbStatus {
    /// All updates are installed.
    UpToDate,
    /// Software must mitigate a known vulnerability.
    #[display("SWHardeningNeeded")]
    SwHardeningNeeded,
    /// The host's configuration must be changed.
    ConfigurationNeeded,
    /// Both software mitigations and configuration changes are needed.
    #[display("ConfigurationAndSWHardeningNeeded")]
    ConfigurationAndSwHardeningNeeded,
    /// Security updates are missing.
    OutOfDate,
    /// Security updates are missing, and the host's configuration must be changed.
    OutOfDateConfigurationNeeded,
    /// The updates are installed, but the trust domain was started before them.
    #[display("TDRelaunchAdvised")]
    RelaunchAdvised,
    /// The trust domain was started before the updates, and the host's configuration must be
    /// changed.
    #[display("TDRelaunchAdvisedConfigurationNeeded")]
    RelaunchAdvisedConfigurationNeeded,
    /// The keys of the platform are not trusted any more.
    Revoked,
}

impl From<QvlStatus> for TcbStatus {
    fn from(told: QvlStatus) -> Self {
        match told {
            QvlStatus::UpToDate => Self::UpToDate,
            QvlStatus::SWHardeningNeeded => Self::SwHardeningNeeded,
            QvlStatus::ConfigurationNeeded => Self::ConfigurationNeeded,
            QvlStatus::ConfigurationAndSWHardeningNeeded => Self::ConfigurationAndSwHardeningNeeded,
            QvlStatus::OutOfDate => Self::OutOfDate,
            QvlStatus::OutOfDateConfigurationNeeded => Self::OutOfDateConfigurationNeeded,
            QvlStatus::TDRelaunchAdvised => Self::RelaunchAdvised,
            QvlStatus::TDRelaunchAdvisedConfigurationNeeded => {
                Self::RelaunchAdvisedConfigurationNeeded
            }
            QvlStatus::Revoked => Self::Revoked,
        }
    }
}
