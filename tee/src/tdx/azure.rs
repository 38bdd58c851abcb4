//! Recognizes Azure's evidence, so that an error can name the cause.
//!
//! On Azure, a paravisor requests the quote. Its report data is the SHA-256 of a document, and the
//! guest's boot is measured in a vTPM, whose evidence this crate does not verify.

pub(super) const EVIDENCE: &str = "it is the evidence of Azure's vTPM; Azure is not supported";

/// Returns true for the paravisor's report, or for a document that has it in base64.
pub(super) fn is_evidence(bytes: &[u8]) -> bool {
    bytes.starts_with(b"HCLA") || bytes.windows(6).any(|it| it == b"SENMQQ")
}
