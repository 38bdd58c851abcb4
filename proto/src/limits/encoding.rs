//! Limits of the encoding of values.

/// The maximum levels of a value that is encoded or decoded.
///
/// Each `Some`, sequence, map and variant with data is a level. Inside a `Cbor`, so is each struct
/// and tuple. This is twice the limit of `serde_json`, so that a document fits a type whose
/// variants hold lists.
pub const NESTING: usize = 256;
/// The maximum bytes of stack that the levels of a value may take: half of a spawned thread's.
///
/// Only a type with kilobytes of inline data per level reaches it before [`NESTING`].
pub const NESTING_STACK_BYTES: usize = 1024 * 1024;
