//! Recognizes Azure's evidence, so that errors can name the cause.
//!
//! On Azure, a paravisor requests the quote. Its report data is the SHA-256 of a document, and the
//! guest's boot is measured in a vTPM, whose evidence this crate does not verify.

use super::Quote;

/// The bytes that are searched for a report. Azure's evidence has about 30 kB.
const SEARCHED_BYTES: usize = 64 * 1024;

pub(super) const EVIDENCE: &str = "it is the evidence of Azure's vTPM; Azure is not supported";
pub(super) const QUOTE: &str = "the quote has other report data than was requested and no run-time \
     measurements, as on Azure, where only a vTPM attests both; Azure is not supported";

/// Returns true for the paravisor's report, or for a document that has it in base64.
pub(super) fn is_evidence(bytes: &[u8]) -> bool {
    bytes.starts_with(b"HCLA") || bytes.windows(6).take(SEARCHED_BYTES).any(|it| it == b"SENMQQ")
}

/// Returns true if a quote looks like a paravisor's.
pub(super) fn is_quote(quote: &Quote) -> bool {
    let found = quote.measurements();
    (0..4).all(|index| found.rtmr(index).is_zero()) && quote.report_data()[32..] == [0; 32]
}
