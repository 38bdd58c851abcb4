//! The fields of a quote that identify a trust domain besides its five registers.

use std::ops::Range;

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

/// Intel's name of each [`Field`] and its place in a TD report, in the order of the variants.
pub(super) const FIELDS: [(&str, Range<usize>); 8] = [
    ("MRCONFIGID", 184..232),
    ("MROWNER", 232..280),
    ("MROWNERCONFIG", 280..328),
    ("MRSEAM", 16..64),
    ("MRSIGNERSEAM", 64..112),
    ("MRSERVICETD", 600..648),
    ("TDATTRIBUTES", 120..128),
    ("XFAM", 128..136),
];

/// Gives a bit field of 8 bytes the size of the other fields.
pub(super) fn padded(bytes: &[u8]) -> [u8; 48] {
    let mut value = [0; 48];
    value[..bytes.len()].copy_from_slice(bytes);
    value
}
