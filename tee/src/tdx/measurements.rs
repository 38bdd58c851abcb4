//! The measurement registers of one trust domain.

use super::{Measurement, ProviderError, QuoteProvider, provider};

/// The five measurement registers that identify the software in a trust domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Measurements {
    mrtd: Measurement,
    rtmr: [Measurement; 4],
}

impl Measurements {
    /// Creates a set of measurements from MRTD and the four run-time registers.
    #[must_use]
    pub const fn new(mrtd: Measurement, rtmr: [Measurement; 4]) -> Self {
        Self { mrtd, rtmr }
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
}
