//! The measurement values that identify an accepted software image.

use mosaik_proto::{UniqueId, ids::Digest};

use super::{IntoMeasurement, Measurement, Measurements};

/// The register values that a trust domain must have. Other registers may hold any value.
///
/// ```
/// # mod mosaik { pub use mosaik_tee::tdx; }
/// use mosaik::tdx::{Measurement, MeasurementsCriteria};
///
/// const FIRMWARE: Measurement = Measurement::new([7; 48]);
/// let image = MeasurementsCriteria::default()
///     .require_mrtd(FIRMWARE)
///     .require_rtmr1([1; 48])
///     .require_rtmr2([2; 48]);
/// assert!(!image.is_empty());
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[must_use]
pub struct MeasurementsCriteria {
    mrtd: Option<Measurement>,
    rtmr: [Option<Measurement>; 4],
}

impl MeasurementsCriteria {
    /// Creates criteria with no requirements.
    pub const fn new() -> Self {
        Self { mrtd: None, rtmr: [None; 4] }
    }

    /// Requires MRTD, which measures the firmware, to equal `measurement`.
    pub fn require_mrtd(mut self, measurement: impl IntoMeasurement) -> Self {
        require(&mut self.mrtd, measurement.into_measurement());
        self
    }

    /// Requires RTMR0, which measures the firmware configuration, to equal `measurement`.
    pub fn require_rtmr0(self, measurement: impl IntoMeasurement) -> Self {
        self.require_rtmr(0, measurement)
    }

    /// Requires RTMR1, which measures the boot loader or kernel, to equal `measurement`.
    pub fn require_rtmr1(self, measurement: impl IntoMeasurement) -> Self {
        self.require_rtmr(1, measurement)
    }

    /// Requires RTMR2, which measures the kernel command line and initrd, to equal `measurement`.
    pub fn require_rtmr2(self, measurement: impl IntoMeasurement) -> Self {
        self.require_rtmr(2, measurement)
    }

    /// Requires RTMR3, which the guest extends at run time, to equal `measurement`.
    pub fn require_rtmr3(self, measurement: impl IntoMeasurement) -> Self {
        self.require_rtmr(3, measurement)
    }

    /// Requires the run-time register `index` to equal `measurement`.
    ///
    /// # Panics
    /// Panics if `index` is greater than 3.
    pub fn require_rtmr(mut self, index: usize, measurement: impl IntoMeasurement) -> Self {
        require(&mut self.rtmr[index], measurement.into_measurement());
        self
    }

    /// Returns true if no register is required, so that every image matches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::new()
    }

    /// Returns true if every required register has the expected value.
    #[must_use]
    pub fn matches(&self, measurements: &Measurements) -> bool {
        self.mismatch(measurements).is_none()
    }

    /// Returns the name of the first register that does not have the expected value.
    #[must_use]
    pub fn mismatch(&self, found: &Measurements) -> Option<&'static str> {
        const NAMES: [&str; 4] = ["RTMR0", "RTMR1", "RTMR2", "RTMR3"];
        if self.mrtd.is_some_and(|wanted| wanted != found.mrtd()) {
            return Some("MRTD");
        }
        let wrong = |at: &usize| self.rtmr[*at].is_some_and(|wanted| wanted != found.rtmr(*at));
        (0..4).find(wrong).map(|at| NAMES[at])
    }

    /// Returns a hash of the criteria. Equal criteria have equal hashes.
    #[must_use]
    pub fn signature(&self) -> UniqueId {
        let mut bytes = b"mosaik.tee.tdx.criteria".to_vec();
        for register in [self.mrtd].iter().chain(&self.rtmr) {
            bytes.push(u8::from(register.is_some()));
            bytes.extend(register.unwrap_or(Measurement::new([0; 48])).as_bytes());
        }
        Digest::hash(&bytes)
    }
}

/// Sets the required value of a register, and warns if that discards another.
fn require(register: &mut Option<Measurement>, measurement: Measurement) {
    if let Some(earlier) = register.replace(measurement).filter(|earlier| *earlier != measurement) {
        tracing::warn!(
            ?earlier,
            "a required measurement replaces an earlier one, which has no effect; to accept \
             several images, use `allow_variant`"
        );
    }
}

/// Creates criteria that require all five registers to have these values.
impl From<Measurements> for MeasurementsCriteria {
    fn from(found: Measurements) -> Self {
        let rtmr = [0, 1, 2, 3].map(|index| Some(found.rtmr(index)));
        Self { mrtd: Some(found.mrtd()), rtmr }
    }
}
