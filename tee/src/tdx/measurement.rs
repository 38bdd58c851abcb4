//! The value of one TDX measurement register.

use std::str::FromStr;

use mosaik_proto::internal::Hex;

/// The content of a measurement register: a SHA-384 hash.
#[derive(
    Clone, Copy, derive_more::Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
#[debug("Measurement({self})")]
#[display("{}", Hex(&self.0))]
#[derive(derive_more::From)]
pub struct Measurement([u8; 48]);

impl Measurement {
    /// Creates a measurement from its 48 bytes.
    #[must_use]
    pub const fn new(bytes: [u8; 48]) -> Self {
        Self(bytes)
    }

    /// Parses a measurement from hex in a `const` context.
    ///
    /// # Panics
    /// Panics if `text` is not 96 hex digits. [`FromStr`] returns an error instead.
    #[must_use]
    pub const fn hex(text: &str) -> Self {
        match Self::parse(text.as_bytes()) {
            Some(measurement) => measurement,
            None => panic!("a measurement is 96 hexadecimal digits"),
        }
    }

    /// The bytes of the register.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 48] {
        &self.0
    }

    /// Returns true if the register is all zeros, which means that it was never extended.
    #[must_use]
    pub fn is_zero(&self) -> bool {
        self.0 == [0; 48]
    }

    const fn parse(text: &[u8]) -> Option<Self> {
        match const_hex::const_decode_to_array(text) {
            // The library also accepts a prefix.
            Ok(bytes) if text.len() == 96 => Some(Self(bytes)),
            _ => None,
        }
    }
}

/// The error returned when a string is not 96 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a measurement is 96 hexadecimal digits")]
pub struct ParseMeasurementError;

impl FromStr for Measurement {
    type Err = ParseMeasurementError;

    fn from_str(text: &str) -> Result<Self, ParseMeasurementError> {
        Self::parse(text.trim().as_bytes()).ok_or(ParseMeasurementError)
    }
}

/// A value that converts to a [`Measurement`]: the measurement itself, its bytes, or a hex string.
pub trait IntoMeasurement {
    /// Converts the value to a measurement.
    ///
    /// # Panics
    /// Panics if a string is not 96 hex digits. Use [`Measurement::from_str`] for untrusted input.
    fn into_measurement(self) -> Measurement;
}

impl IntoMeasurement for Measurement {
    fn into_measurement(self) -> Measurement {
        self
    }
}

impl IntoMeasurement for [u8; 48] {
    fn into_measurement(self) -> Measurement {
        Measurement(self)
    }
}

impl IntoMeasurement for &str {
    fn into_measurement(self) -> Measurement {
        Measurement::hex(self.trim())
    }
}
