//! Parses the binary format of a TDX quote, without verifying it.

use std::{fmt, ops::Range};

use dcap_qvl::{config::PckCa, intel, quote::Quote as Parsed};

use super::{Measurement, Measurements, QuoteError, azure, collateral_store::Platform};

/// The size limit for a quote. Real quotes have 5 to 8 kB.
pub(super) const QUOTE_BYTES: usize = 16 * 1024;

const HEADER: usize = 48;
const TDX: u32 = 0x81;

/// A parsed but unverified TDX quote. Use a [`Verifier`](super::Verifier) to verify it.
///
/// Parts of a quote are not signed, so the same quote has many encodings. Do not use its bytes or
/// their hash as an identifier.
#[derive(Clone, PartialEq, Eq)]
pub struct Quote {
    bytes: Vec<u8>,
    /// The place of the TD report in `bytes`.
    report: Range<usize>,
}

impl Quote {
    /// Parses a quote of version 4 or 5. Trailing zero padding, which some platforms add, is
    /// removed.
    ///
    /// # Errors
    /// Returns [`QuoteError::TooLarge`], [`QuoteError::Malformed`] or [`QuoteError::NotTdx`].
    pub fn parse(bytes: &[u8]) -> Result<Self, QuoteError> {
        Self::parse_frame(bytes).map_err(|error| match error {
            QuoteError::Malformed(_) if azure::is_evidence(bytes) => {
                QuoteError::Malformed(azure::EVIDENCE)
            }
            error => error,
        })
    }

    fn parse_frame(bytes: &[u8]) -> Result<Self, QuoteError> {
        (bytes.len() <= QUOTE_BYTES).ok_or(QuoteError::TooLarge { bytes: bytes.len() })?;
        let version = u16::from_le_bytes(array(bytes, 0).ok_or(QuoteError::TRUNCATED)?);
        let tee = u32::from_le_bytes(array(bytes, 4).ok_or(QuoteError::TRUNCATED)?);
        if version == 3 || matches!(version, 4 | 5) && tee != TDX {
            return Err(QuoteError::NotTdx);
        }
        let (report, length) = match version {
            4 => (HEADER, 584),
            5 => {
                let kind = u16::from_le_bytes(array(bytes, HEADER).ok_or(QuoteError::TRUNCATED)?);
                let length = match kind {
                    1 => return Err(QuoteError::NotTdx),
                    2 => 584,
                    3 => 648,
                    4 => 885,
                    _ => return Err(QuoteError::Malformed("unknown report type")),
                };
                (HEADER + 6, length)
            }
            _ => return Err(QuoteError::Malformed("unknown version; expected 4 or 5")),
        };
        let signatures = report + length;
        let length = u32::from_le_bytes(array(bytes, signatures).ok_or(QuoteError::TRUNCATED)?);
        let end = (signatures + 4).saturating_add(length as usize);
        let (quote, rest) = bytes.split_at_checked(end).ok_or(QuoteError::TRUNCATED)?;
        if rest.iter().any(|byte| *byte != 0) {
            return Err(QuoteError::Malformed("unexpected trailing bytes"));
        }
        if !is_framed(quote, signatures + 4, length) {
            return Err(QuoteError::Malformed("unsupported certification data"));
        }
        Ok(Self { bytes: quote.to_vec(), report: report..signatures })
    }

    /// Returns the bytes of the quote, without trailing padding.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The measurement registers, and the other fields that identify the trust domain.
    #[must_use]
    pub fn measurements(&self) -> Measurements {
        let rtmr = [328, 376, 424, 472].map(|at| self.register(at));
        Measurements::new(self.register(136), rtmr).with_identity(&self.bytes[self.report.clone()])
    }

    /// Returns the 64 bytes of report data that the trust domain put into the quote.
    #[must_use]
    pub fn report_data(&self) -> [u8; 64] {
        self.field(520)
    }

    /// Returns the `TDATTRIBUTES` bit field, which includes the debug and migration flags.
    #[must_use]
    pub fn attributes(&self) -> u64 {
        self.measurements().attributes()
    }

    /// The measurement of the TDX module, MRSEAM.
    #[must_use]
    pub fn module(&self) -> Measurement {
        self.measurements().mrseam()
    }

    /// Returns the FMSPC, Intel's identifier of the platform type, from the quote's certificate.
    ///
    /// # Errors
    /// Returns [`QuoteError::NoCertificate`] if the quote has no PCK certificate.
    pub fn fmspc(&self) -> Result<[u8; 6], QuoteError> {
        Ok(self.platform()?.fmspc)
    }

    /// Returns the CA that issued the quote's certificate, by its name in Intel's API: `platform` or
    /// `processor`.
    ///
    /// # Errors
    /// Returns [`QuoteError::NoCertificate`] if the quote has no PCK certificate.
    #[doc(hidden)]
    pub fn pck_ca(&self) -> Result<&'static str, QuoteError> {
        Ok(if self.platform()?.processor { "processor" } else { "platform" })
    }

    /// The platform whose collateral the quote needs.
    pub(super) fn platform(&self) -> Result<Platform, QuoteError> {
        let parsed = Parsed::parse(&self.bytes)
            .map_err(|_| QuoteError::Malformed("cannot parse the signature data"))?;
        (parsed.inner_cert_type() == 5).ok_or(QuoteError::NoCertificate)?;
        let chain = intel::extract_cert_chain(&parsed).map_err(|_| QuoteError::NoCertificate)?;
        let leaf = chain.first().ok_or(QuoteError::NoCertificate)?;
        let named = intel::parse_pck_extension(leaf).map_err(|_| QuoteError::NoCertificate)?;
        let issuer = intel::pck_ca(leaf).map_err(|_| QuoteError::NoCertificate)?;
        Ok(Platform { fmspc: named.fmspc, processor: issuer == PckCa::Processor })
    }

    fn register(&self, at: usize) -> Measurement {
        Measurement::new(self.field(at))
    }

    /// A field of the report. `parse` has made sure that the report is there.
    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        array(&self.bytes, self.report.start + at).expect("`parse` checked the report's length")
    }
}

impl fmt::Debug for Quote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quote")
            .field("bytes", &self.bytes.len())
            .field("measurements", &self.measurements())
            .finish_non_exhaustive()
    }
}

/// Checks the layout of the signature data: a 64-byte signature, a 64-byte key, and certification
/// data of type 6 with the QE report, its signature, 32 bytes of authentication data and
/// certificates.
fn is_framed(quote: &[u8], signatures: usize, length: u32) -> bool {
    let number = |at| array(quote, signatures + at).map(u32::from_le_bytes);
    let kind: Option<[u8; 2]> = array(quote, signatures + 128);
    let own: Option<[u8; 2]> = array(quote, signatures + 582);
    kind == Some([6, 0])
        && own == Some([32, 0])
        && number(130) == length.checked_sub(134)
        && number(618) == length.checked_sub(622)
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}
