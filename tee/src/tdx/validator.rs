//! The validator for TDX tickets.

use std::{
    fmt,
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use mosaik_proto::{
    PeerId, UniqueId,
    discovery::PeerEntry,
    ids::{Digest, TicketClass},
    internal::{Recent, expiring::ExpiringInput},
    tickets::{Expiration, InvalidTicket, Refusal, TicketValidator, Weakness},
    time::UnixMillis,
};

use super::{
    Attestation, Collaterals, IntoMeasurement, Measurements, MeasurementsCriteria, Policy,
    ProviderError, Quote, TICKET_CLASS, Verifier, binding, criteria::rtmr_methods,
    ticket::Validity,
};

/// The default limit on a ticket's lifetime, from its start to its expiry.
const DEFAULT_MAX_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// The capacity of the cache of verified quotes. Each takes about 5 kB.
const CACHE_CAPACITY: usize = 2_048;

fn cache() -> Arc<Mutex<Recent<Arc<Verified>>>> {
    Arc::new(Mutex::new(Recent::new(CACHE_CAPACITY)))
}

/// A ticket validator that accepts peers running an approved image in an Intel TDX trust domain.
///
/// ```
/// # mod mosaik { pub use mosaik_tee::tdx; }
/// use mosaik::tdx::{Collateral, Collaterals, MeasurementsCriteria, Policy, Tdx};
///
/// # fn example(collateral: &str) -> Result<Tdx, Box<dyn std::error::Error>> {
/// let image = MeasurementsCriteria::default().require_mrtd([1; 48]).require_rtmr2([2; 48]);
/// let collaterals = Collaterals::from(Collateral::parse(collateral)?);
/// let attested = Tdx::baseline(image).with_collaterals(collaterals);
/// # Ok(attested)
/// # }
/// ```
///
/// A ticket is valid if the [`Verifier`] accepts its quote, if it is bound to the peer, the network
/// and the current time, and if its registers match the baseline and, when there are variants, one
/// of them.
///
/// Every ticket is rejected until two things are configured: at least one required register (MRTD
/// or an RTMR), because otherwise anyone who rents a TDX machine would be admitted, and Intel's
/// collateral, which expires after 30 days.
///
/// Verification takes ten signature checks and up to a millisecond, and a repeated ticket less than
/// a microsecond. Each peer is limited to 8 verifications a second, with bursts of 64. Connected
/// peers are checked again every second.
#[derive(Clone)]
#[must_use]
pub struct Tdx {
    verifier: Verifier,
    baseline: MeasurementsCriteria,
    variants: Vec<MeasurementsCriteria>,
    any_image: bool,
    max_age: Option<Duration>,
    not_before: Option<UnixMillis>,
    max_lifetime: Duration,
    cache: Arc<Mutex<Recent<Arc<Verified>>>>,
    /// The Unix time in milliseconds before which no further configuration error is logged.
    quiet_until: Arc<AtomicU64>,
    has_warned: Arc<AtomicBool>,
}

impl Default for Tdx {
    fn default() -> Self {
        Self::new()
    }
}

impl Tdx {
    /// Creates a validator with no required measurements and no collateral.
    pub fn new() -> Self {
        Self {
            verifier: Verifier::new(Policy::standard(), Collaterals::new()),
            baseline: MeasurementsCriteria::new(),
            variants: Vec::new(),
            any_image: false,
            max_age: None,
            not_before: None,
            max_lifetime: DEFAULT_MAX_LIFETIME,
            cache: cache(),
            quiet_until: Arc::default(),
            has_warned: Arc::default(),
        }
    }

    /// Creates a validator that requires the measurements in `criteria`.
    pub fn baseline(criteria: MeasurementsCriteria) -> Self {
        Self { baseline: criteria, ..Self::new() }
    }

    /// Creates a validator that requires all five registers to equal this machine's, so peers must
    /// run the same image and configuration. Blocks; see [`QuoteProvider`](super::QuoteProvider).
    ///
    /// # Errors
    /// Returns [`ProviderError`] if this machine is not a TDX guest.
    pub fn from_local() -> Result<Self, ProviderError> {
        Ok(Self::baseline(Measurements::local()?.into()))
    }

    /// Sets the collateral. Keep a clone of the [`Collaterals`] to renew it later.
    pub fn with_collaterals(self, collaterals: impl Into<Collaterals>) -> Self {
        let verifier = self.verifier.clone().using(collaterals.into());
        self.with_verifier(verifier)
    }

    /// Sets the platform policy. The default is [`Policy::standard`].
    pub fn with_policy(mut self, policy: Policy) -> Self {
        self.verifier.policy = policy;
        Self { cache: cache(), ..self }
    }

    /// Sets the verifier, which replaces the policy and the collateral.
    pub fn with_verifier(self, verifier: Verifier) -> Self {
        Self { verifier, cache: cache(), ..self }
    }

    /// Requires MRTD, which measures the firmware, to equal `measurement`.
    pub fn require_mrtd(mut self, measurement: impl IntoMeasurement) -> Self {
        self.baseline = self.baseline.require_mrtd(measurement);
        self
    }

    rtmr_methods!();

    /// Requires [MRCONFIGID](MeasurementsCriteria::require_mrconfigid), which identifies the
    /// application on dstack, to equal `measurement`. [`MeasurementsCriteria`] has the other fields.
    pub fn require_mrconfigid(mut self, measurement: impl IntoMeasurement) -> Self {
        self.baseline = self.baseline.require_mrconfigid(measurement);
        self
    }

    /// Requires MRTD to equal this machine's. Blocks, like [`from_local`](Self::from_local).
    ///
    /// # Errors
    /// Returns [`ProviderError`] if this machine is not a TDX guest.
    pub fn require_own_mrtd(self) -> Result<Self, ProviderError> {
        Ok(self.require_mrtd(Measurements::local()?.mrtd()))
    }

    /// Requires RTMR0 to equal this machine's. Blocks, like [`from_local`](Self::from_local).
    ///
    /// # Errors
    /// Returns [`ProviderError`] if this machine is not a TDX guest.
    pub fn require_own_rtmr0(self) -> Result<Self, ProviderError> {
        Ok(self.require_rtmr0(Measurements::local()?.rtmr0()))
    }

    /// Requires RTMR1 to equal this machine's. Blocks, like [`from_local`](Self::from_local).
    ///
    /// # Errors
    /// Returns [`ProviderError`] if this machine is not a TDX guest.
    pub fn require_own_rtmr1(self) -> Result<Self, ProviderError> {
        Ok(self.require_rtmr1(Measurements::local()?.rtmr1()))
    }

    /// Requires RTMR2 to equal this machine's. Blocks, like [`from_local`](Self::from_local).
    ///
    /// # Errors
    /// Returns [`ProviderError`] if this machine is not a TDX guest.
    pub fn require_own_rtmr2(self) -> Result<Self, ProviderError> {
        Ok(self.require_rtmr2(Measurements::local()?.rtmr2()))
    }

    /// Requires RTMR3 to equal this machine's. Blocks, like [`from_local`](Self::from_local).
    ///
    /// # Errors
    /// Returns [`ProviderError`] if this machine is not a TDX guest.
    pub fn require_own_rtmr3(self) -> Result<Self, ProviderError> {
        Ok(self.require_rtmr3(Measurements::local()?.rtmr3()))
    }

    /// Requires MRCONFIGID to equal this machine's. Blocks, like [`from_local`](Self::from_local).
    ///
    /// # Errors
    /// Returns [`ProviderError`] if this machine is not a TDX guest.
    pub fn require_own_mrconfigid(self) -> Result<Self, ProviderError> {
        Ok(self.require_mrconfigid(Measurements::local()?.mrconfigid()))
    }

    fn require_rtmr(mut self, index: usize, measurement: impl IntoMeasurement) -> Self {
        self.baseline = self.baseline.require_rtmr(index, measurement);
        self
    }

    /// Adds an accepted variant of the image. A peer must match the baseline and at least one
    /// variant.
    pub fn allow_variant(mut self, criteria: MeasurementsCriteria) -> Self {
        self.variants.push(criteria);
        self
    }

    /// Accepts any image if no measurement is required. A ticket then proves only that the hardware
    /// is genuine.
    pub const fn allow_any_image(mut self) -> Self {
        self.any_image = true;
        self
    }

    /// Rejects tickets whose start time is more than `age` ago, even if they have not expired.
    pub const fn max_age(mut self, age: Duration) -> Self {
        self.max_age = Some(age);
        self
    }

    /// Rejects tickets whose start time is before `moment`, such as when a vulnerability was found.
    pub const fn not_before(mut self, moment: UnixMillis) -> Self {
        self.not_before = Some(moment);
        self
    }

    /// Rejects tickets that are valid for longer than `lifetime`. The default is seven days.
    pub const fn max_lifetime(mut self, lifetime: Duration) -> Self {
        self.max_lifetime = lifetime;
        self
    }

    /// Checks a ticket's validity period at `now`, and returns when the ticket stops being
    /// accepted.
    fn check_times(&self, times: Validity, now: UnixMillis) -> Result<UnixMillis, Refusal> {
        const FOREVER: UnixMillis = UnixMillis(u64::MAX);
        let Validity { from, until } = times;
        let after = |time: Duration| {
            let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
            UnixMillis(from.0.saturating_add(ms))
        };
        let end = until.unwrap_or(FOREVER);
        let oldest = self.max_age.map_or(FOREVER, after);
        match () {
            () if from > now => Err(Refusal::Early),
            () if end <= now => Err(Refusal::Expired),
            () if oldest <= now => Err(Refusal::TooOld),
            () if self.not_before.is_some_and(|least| from < least) => Err(Refusal::TooOld),
            () if end == FOREVER && after(self.max_lifetime) < end => Err(Refusal::Endless),
            () if end > after(self.max_lifetime) => Err(Refusal::TooLong),
            () => Ok(end.min(oldest)),
        }
    }

    /// Checks the measurements against the baseline and the variants.
    fn check_image(&self, found: &Measurements, now: UnixMillis) -> Result<(), Refusal> {
        let variants = &self.variants;
        let named = self.baseline.names_image()
            || !variants.is_empty() && variants.iter().all(MeasurementsCriteria::names_image);
        if !named && !self.any_image {
            self.log_config_error(
                &"no measurement register is required; call `require_mrtd` or `allow_any_image`",
                now,
            );
            return Err(Refusal::Measurement);
        }
        let variant = variants.is_empty() || variants.iter().any(|one| one.matches(found));
        if variant && self.baseline.matches(found) { Ok(()) } else { Err(Refusal::Measurement) }
    }

    /// Verifies a ticket's quote, or returns the cached result. `data` is the required report data.
    /// It also serves as the cache key, because no other peer can have a valid quote that contains
    /// it.
    fn verify_cached(
        &self,
        quote: &[u8],
        data: [u8; 64],
        peer: &PeerId,
        now: UnixMillis,
    ) -> Result<Arc<Verified>, Refusal> {
        let version = self.verifier.collaterals().version();
        let (name, _) = data.split_first_chunk().expect("64 bytes");
        let name = Digest::from_bytes(*name);
        let cache = || self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let known = cache().get(&name).filter(|known| {
            let current = known.version == version && now < known.until;
            current && known.at <= now && *known.quote == *quote
        });
        if let Some(known) = known {
            return Ok(known);
        }
        let parsed = Quote::parse(quote).map_err(|error| error.refusal())?;
        (parsed.as_bytes().len() == quote.len()).ok_or(Refusal::Malformed)?;
        // Run the cheap checks on the unverified quote first, to avoid needless signature checks.
        (parsed.report_data() == data).ok_or(Refusal::OtherPeer)?;
        self.check_image(&parsed.measurements(), now)?;
        cache().may_check(peer, now).ok_or(Refusal::TooMany)?;
        let attestation = self.verifier.verify_parsed(&parsed, now).map_err(|error| {
            tracing::debug!(%peer, %error, "rejected a TDX ticket");
            if error.refusal() == Refusal::Collateral {
                self.log_config_error(&error, now);
            }
            error.refusal()
        })?;
        self.warn_of_unchecked_application(attestation.measurements());
        let renewal = self.verifier.collaterals().next_start(now);
        let until = renewal.into_iter().fold(attestation.until(), UnixMillis::min);
        let verified =
            Arc::new(Verified { quote: quote.into(), version, at: now, until, attestation });
        cache().insert(name, Arc::clone(&verified));
        Ok(verified)
    }

    /// Warns once if an accepted peer names an application that the criteria do not ask for.
    fn warn_of_unchecked_application(&self, found: &Measurements) {
        let mut met = self.variants.iter().filter(|one| one.matches(found)).chain([&self.baseline]);
        let is_checked = self.any_image || met.any(MeasurementsCriteria::names_application);
        let mrconfigid = found.mrconfigid();
        if !is_checked && !mrconfigid.is_zero() && !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                %mrconfigid,
                "a Tdx validator has accepted a quote without checking its MRCONFIGID; on dstack, \
                 that admits every application. Call `require_mrconfigid`"
            );
        }
    }

    /// Logs a configuration error, at most once a minute.
    fn log_config_error(&self, what: &dyn fmt::Display, now: UnixMillis) {
        if self.quiet_until.load(Ordering::Relaxed) <= now.0 {
            self.quiet_until.store(now.0.saturating_add(60_000), Ordering::Relaxed);
            tracing::error!(
                "a Tdx validator is rejecting tickets because of its configuration: {what}"
            );
        }
    }
}

/// A cached result of verifying a quote.
#[derive(Debug)]
struct Verified {
    quote: Box<[u8]>,
    /// The version of the collateral store at the time of verification.
    version: u64,
    /// The time of verification. The result does not apply to earlier times.
    at: UnixMillis,
    /// The time at which the collateral expires, or newer collateral becomes valid.
    until: UnixMillis,
    attestation: Attestation,
}

impl TicketValidator for Tdx {
    fn class(&self) -> TicketClass {
        TICKET_CLASS
    }

    /// Hashes the required measurements and time limits. The policy and the collateral are
    /// excluded, because the members of a group update them at different times.
    fn signature(&self) -> UniqueId {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut parts = vec![TICKET_CLASS, self.baseline.signature()];
        parts.extend(self.variants.iter().map(MeasurementsCriteria::signature));
        let times = [
            u64::from(self.any_image),
            self.max_age.map_or(u64::MAX, ms),
            self.not_before.map_or(0, |moment| moment.0),
            ms(self.max_lifetime),
        ];
        parts.push(Digest::hash(&times.map(u64::to_le_bytes).concat()));
        Digest::from_parts(&parts)
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let now = UnixMillis(u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
        Ok(self.judge(ticket, peer, now)?)
    }

    fn judge(
        &self,
        ticket: &[u8],
        peer: &PeerEntry,
        now: UnixMillis,
    ) -> Result<Expiration, Refusal> {
        self.verifier.collaterals().report_expiry(now);
        let (times, quote) = Validity::split(ticket).map_err(|error| error.refusal())?;
        let until = self.check_times(times, now)?;
        let whose = peer.id();
        let data = binding::report_data(&whose, peer.network_id(), times.from, times.until);
        let verified = self.verify_cached(quote, data, &whose, now)?;
        self.check_image(verified.attestation.measurements(), now)?;
        Ok(Expiration::at(until.min(verified.attestation.until())))
    }

    /// New collateral can revoke a platform at any time.
    fn revocable(&self) -> bool {
        true
    }

    fn weakness(&self) -> Option<Weakness> {
        let text = "two different values are required of one TDX measurement; to accept several images, use `allow_variant`";
        let mut criteria = self.variants.iter().chain([&self.baseline]);
        criteria.any(|it| it.is_contradictory).then(|| Weakness::Open(text.into()))
    }

    fn local_rules(&self) -> Vec<UniqueId> {
        vec![Digest::hash(format!("{:?}", self.verifier.policy).as_bytes())]
    }

    fn expiring_input(&self) -> Option<Weak<dyn ExpiringInput>> {
        Some(self.verifier.collaterals().as_input())
    }
}

impl fmt::Debug for Tdx {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tdx")
            .field("verifier", &self.verifier)
            .field("baseline", &self.baseline)
            .field("variants", &self.variants)
            .finish_non_exhaustive()
    }
}
