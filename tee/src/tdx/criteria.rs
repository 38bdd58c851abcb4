//! The measurement values that identify an accepted software image.

use mosaik_proto::{UniqueId, ids::Digest};

use super::{
    IntoMeasurement, Measurement, Measurements,
    identity::{FIELDS, Field, padded},
};

/// Generates `require_rtmr0` to `require_rtmr3` for a type that has `require_rtmr`.
macro_rules! rtmr_methods {
    () => {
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
    };
}

pub(super) use rtmr_methods;

/// The values that a trust domain's registers and other identity fields must have. The rest may hold
/// any value. Criteria that require two different values of one field match nothing, and a node refuses
/// their validator.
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
    identity: [Option<Measurement>; FIELDS.len()],
    /// True if a field was required to have two different values.
    pub(super) is_contradictory: bool,
}

impl MeasurementsCriteria {
    /// Creates criteria with no requirements.
    pub const fn new() -> Self {
        Self {
            mrtd: None,
            rtmr: [None; 4],
            identity: [None; FIELDS.len()],
            is_contradictory: false,
        }
    }

    /// Requires MRTD, which measures the firmware, to equal `measurement`.
    pub fn require_mrtd(mut self, measurement: impl IntoMeasurement) -> Self {
        self.is_contradictory |= conflicts(&mut self.mrtd, measurement.into_measurement());
        self
    }

    rtmr_methods!();

    /// Requires the run-time register `index` to equal `measurement`.
    ///
    /// # Panics
    /// Panics if `index` is greater than 3.
    pub fn require_rtmr(mut self, index: usize, measurement: impl IntoMeasurement) -> Self {
        self.is_contradictory |= conflicts(&mut self.rtmr[index], measurement.into_measurement());
        self
    }

    /// Requires MRCONFIGID, the id of the configuration that the host has set at launch, to equal
    /// `measurement`.
    ///
    /// On dstack, it identifies the application. A host can set any value, so also require the
    /// registers of an operating system that checks it.
    pub fn require_mrconfigid(self, measurement: impl IntoMeasurement) -> Self {
        self.require_field(Field::ConfigId, measurement.into_measurement())
    }

    /// Requires MROWNER, the id of the owner that the host has set at launch, to equal `measurement`.
    pub fn require_mrowner(self, measurement: impl IntoMeasurement) -> Self {
        self.require_field(Field::Owner, measurement.into_measurement())
    }

    /// Requires MROWNERCONFIG, the owner's configuration that the host has set at launch, to equal
    /// `measurement`.
    pub fn require_mrownerconfig(self, measurement: impl IntoMeasurement) -> Self {
        self.require_field(Field::OwnerConfig, measurement.into_measurement())
    }

    /// Requires MRSEAM, which measures the TDX module, to equal `measurement`.
    pub fn require_mrseam(self, measurement: impl IntoMeasurement) -> Self {
        self.require_field(Field::Seam, measurement.into_measurement())
    }

    /// Requires MRSIGNERSEAM, which names the TDX module's signer and is zero for Intel, to equal
    /// `measurement`.
    pub fn require_mrsignerseam(self, measurement: impl IntoMeasurement) -> Self {
        self.require_field(Field::SignerSeam, measurement.into_measurement())
    }

    /// Requires MRSERVICETD, which is zero unless a service TD is bound, to equal `measurement`.
    pub fn require_mrservicetd(self, measurement: impl IntoMeasurement) -> Self {
        self.require_field(Field::ServiceTd, measurement.into_measurement())
    }

    /// Requires TDATTRIBUTES, the bit field with the debug and migration flags, to equal `bits`.
    pub fn require_attributes(self, bits: u64) -> Self {
        self.require_field(Field::Attributes, padded(&bits.to_le_bytes()).into())
    }

    /// Requires XFAM, the bit field of the enabled CPU features, to equal `bits`.
    pub fn require_xfam(self, bits: u64) -> Self {
        self.require_field(Field::Xfam, padded(&bits.to_le_bytes()).into())
    }

    /// Returns true if nothing is required, so that every image matches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::new()
    }

    /// Returns true if every required field has the expected value.
    #[must_use]
    pub fn matches(&self, measurements: &Measurements) -> bool {
        self.mismatch(measurements).is_none()
    }

    /// Returns the name of the first field that does not have the expected value.
    #[must_use]
    pub fn mismatch(&self, found: &Measurements) -> Option<&'static str> {
        const NAMES: [&str; 4] = ["RTMR0", "RTMR1", "RTMR2", "RTMR3"];
        if self.is_contradictory {
            return Some("a field with two required values");
        }
        if self.mrtd.is_some_and(|wanted| wanted != found.mrtd()) {
            return Some("MRTD");
        }
        let wrong = |at: &usize| self.rtmr[*at].is_some_and(|wanted| wanted != found.rtmr(*at));
        let differs = |at: &usize| self.identity[*at].is_some_and(|it| it != found.identity[*at]);
        let register = (0..4).find(wrong).map(|at| NAMES[at]);
        register.or_else(|| (0..FIELDS.len()).find(differs).map(|at| FIELDS[at].0))
    }

    /// Returns a hash of the criteria. Equal criteria have equal hashes.
    #[must_use]
    pub fn signature(&self) -> UniqueId {
        let mut bytes = b"mosaik.tee.tdx.criteria".to_vec();
        for register in [self.mrtd].iter().chain(&self.rtmr) {
            bytes.push(u8::from(register.is_some()));
            bytes.extend(register.unwrap_or(Measurement::new([0; 48])).as_bytes());
        }
        // TDX-05: criteria without these fields do not hash them, so the ids derived from them stay
        // the same.
        for (number, value) in (0..).zip(&self.identity) {
            if let Some(value) = value {
                bytes.push(number);
                bytes.extend(value.as_bytes());
            }
        }
        bytes.extend(self.is_contradictory.then_some(u8::MAX));
        Digest::hash(&bytes)
    }

    /// Returns true if a register is required. The other fields alone say nothing about the software.
    pub(super) fn names_image(&self) -> bool {
        self.mrtd.is_some() || self.rtmr.iter().any(Option::is_some)
    }

    /// Returns true if a field is required in which dstack records the application.
    pub(super) const fn names_application(&self) -> bool {
        self.identity[Field::ConfigId as usize].is_some() || self.rtmr[3].is_some()
    }

    fn require_field(mut self, field: Field, value: Measurement) -> Self {
        self.is_contradictory |= conflicts(&mut self.identity[field as usize], value);
        self
    }
}

/// Sets the required value of a register, and returns true if it had another.
fn conflicts(register: &mut Option<Measurement>, measurement: Measurement) -> bool {
    register.replace(measurement).is_some_and(|earlier| earlier != measurement)
}

/// Creates criteria that require all five registers to have these values, and no other field.
impl From<Measurements> for MeasurementsCriteria {
    fn from(found: Measurements) -> Self {
        let rtmr = [0, 1, 2, 3].map(|index| Some(found.rtmr(index)));
        Self { mrtd: Some(found.mrtd()), rtmr, ..Self::new() }
    }
}
