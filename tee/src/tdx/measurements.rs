//! The measurement registers and the other identity fields of one trust domain.

use std::hash::{Hash, Hasher};

use super::{
    Measurement, ProviderError, QuoteProvider,
    identity::{FIELDS, Field, padded},
    provider,
};

/// What identifies the software in a trust domain: five measurement registers, and fields that its
/// host or the TDX module has set.
///
/// `==` compares only the five registers. To compare other fields, use
/// [`MeasurementsCriteria`](super::MeasurementsCriteria).
#[derive(Clone, Copy, Debug)]
pub struct Measurements {
    mrtd: Measurement,
    rtmr: [Measurement; 4],
    pub(super) identity: [Measurement; FIELDS.len()],
}

impl Measurements {
    /// Creates a set of measurements from MRTD and the four run-time registers. The other fields
    /// are zero.
    #[must_use]
    pub const fn new(mrtd: Measurement, rtmr: [Measurement; 4]) -> Self {
        Self { mrtd, rtmr, identity: [Measurement::new([0; 48]); FIELDS.len()] }
    }

    /// Takes the other fields from a TD report. A report of TDX 1.0 ends before MRSERVICETD, which then
    /// is zero as for any trust domain without a service TD.
    pub(super) fn with_identity(self, report: &[u8]) -> Self {
        let fields = FIELDS.map(|(_, place)| padded(report.get(place).unwrap_or_default()).into());
        Self { identity: fields, ..self }
    }

    /// Reads this machine's registers by generating a quote. Blocks; see [`QuoteProvider`].
    ///
    /// # Errors
    /// Returns [`ProviderError`] if this machine is not a TDX guest.
    pub fn local() -> Result<Self, ProviderError> {
        provider::local()?.measurements()
    }

    /// Returns MRTD, which measures the trust domain's initial memory: its firmware.
    #[must_use]
    pub const fn mrtd(&self) -> Measurement {
        self.mrtd
    }

    /// Returns the run-time register `index`.
    ///
    /// # Panics
    /// Panics if `index` is greater than 3.
    #[must_use]
    pub const fn rtmr(&self, index: usize) -> Measurement {
        self.rtmr[index]
    }

    /// Returns RTMR0, which by convention measures the firmware configuration.
    #[must_use]
    pub const fn rtmr0(&self) -> Measurement {
        self.rtmr[0]
    }

    /// Returns RTMR1, which by convention measures the boot loader or kernel.
    #[must_use]
    pub const fn rtmr1(&self) -> Measurement {
        self.rtmr[1]
    }

    /// Returns RTMR2, which by convention measures the kernel command line and initrd.
    #[must_use]
    pub const fn rtmr2(&self) -> Measurement {
        self.rtmr[2]
    }

    /// Returns RTMR3, which applications can extend at run time.
    #[must_use]
    pub const fn rtmr3(&self) -> Measurement {
        self.rtmr[3]
    }

    /// Returns MRCONFIGID, the id of the configuration that the host has set at launch.
    #[must_use]
    pub const fn mrconfigid(&self) -> Measurement {
        self.field(Field::ConfigId)
    }

    /// Returns MROWNER, the id of the owner that the host has set at launch.
    #[must_use]
    pub const fn mrowner(&self) -> Measurement {
        self.field(Field::Owner)
    }

    /// Returns MROWNERCONFIG, the owner's configuration that the host has set at launch.
    #[must_use]
    pub const fn mrownerconfig(&self) -> Measurement {
        self.field(Field::OwnerConfig)
    }

    /// Returns MRSEAM, which measures the TDX module.
    #[must_use]
    pub const fn mrseam(&self) -> Measurement {
        self.field(Field::Seam)
    }

    /// Returns MRSIGNERSEAM, which names the TDX module's signer and is zero for Intel.
    #[must_use]
    pub const fn mrsignerseam(&self) -> Measurement {
        self.field(Field::SignerSeam)
    }

    /// Returns MRSERVICETD, which is zero unless a service TD is bound.
    #[must_use]
    pub const fn mrservicetd(&self) -> Measurement {
        self.field(Field::ServiceTd)
    }

    /// Returns TDATTRIBUTES, the bit field with the debug and migration flags.
    #[must_use]
    pub const fn attributes(&self) -> u64 {
        self.bits(Field::Attributes)
    }

    /// Returns XFAM, the bit field of the enabled CPU features.
    #[must_use]
    pub const fn xfam(&self) -> u64 {
        self.bits(Field::Xfam)
    }

    const fn field(&self, field: Field) -> Measurement {
        self.identity[field as usize]
    }

    const fn bits(&self, field: Field) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = *self.field(field).as_bytes();
        u64::from_le_bytes([a, b, c, d, e, f, g, h])
    }
}

// Programs compare a quote's measurements with those from `new`, which has only the registers.
impl PartialEq for Measurements {
    fn eq(&self, other: &Self) -> bool {
        self.mrtd == other.mrtd && self.rtmr == other.rtmr
    }
}

impl Eq for Measurements {}

impl Hash for Measurements {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.mrtd.hash(state);
        self.rtmr.hash(state);
    }
}
