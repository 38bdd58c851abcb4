//! Writes that fail before they are submitted.

use crate::key::EncodeError;

/// The result of preparing a command.
pub(crate) type Prepared<T = ()> = Result<T, Refusal>;

/// The reason why a write failed before it was submitted.
#[derive(derive_more::From)]
pub(crate) enum Refusal {
    #[from]
    Encoding(EncodeError),
    Mismatch(String),
    TooLarge(usize),
    Deleted,
    Overflow,
    /// The write has a gated form, so it is held until the members were checked (QUE-21).
    Unchecked,
}
