//! The fields of a quote that identify a trust domain besides its five registers.

/// A field of the TD report. The order is part of the signature of criteria (TDX-05).
#[derive(Clone, Copy, Debug)]
pub(super) enum Field {
    ConfigId,
    Owner,
    OwnerConfig,
    Seam,
    SignerSeam,
    ServiceTd,
    Attributes,
    Xfam,
}

impl Field {
    pub(super) const COUNT: usize = 8;
    pub(super) const ALL: [Self; Self::COUNT] = [
        Self::ConfigId,
        Self::Owner,
        Self::OwnerConfig,
        Self::Seam,
        Self::SignerSeam,
        Self::ServiceTd,
        Self::Attributes,
        Self::Xfam,
    ];

    /// Returns Intel's name of the field.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::ConfigId => "MRCONFIGID",
            Self::Owner => "MROWNER",
            Self::OwnerConfig => "MROWNERCONFIG",
            Self::Seam => "MRSEAM",
            Self::SignerSeam => "MRSIGNERSEAM",
            Self::ServiceTd => "MRSERVICETD",
            Self::Attributes => "TDATTRIBUTES",
            Self::Xfam => "XFAM",
        }
    }

    /// Reads the field from a TD report, padded with zeros. A report of TDX 1.0 ends before
    /// MRSERVICETD, which then is zero as for any trust domain without a service TD.
    pub(super) fn read(self, report: &[u8]) -> [u8; 48] {
        let range = match self {
            Self::Seam => 16..64,
            Self::SignerSeam => 64..112,
            Self::Attributes => 120..128,
            Self::Xfam => 128..136,
            Self::ConfigId => 184..232,
            Self::Owner => 232..280,
            Self::OwnerConfig => 280..328,
            Self::ServiceTd => 600..648,
        };
        padded(report.get(range).unwrap_or_default())
    }
}

/// Gives a bit field of 8 bytes the size of the other fields.
pub(super) fn padded(bytes: &[u8]) -> [u8; 48] {
    let mut value = [0; 48];
    value[..bytes.len()].copy_from_slice(bytes);
    value
}
