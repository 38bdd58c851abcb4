//! Limits of network secrets.

use core::time::Duration;

/// The maximum secrets of one node. A rotation needs two.
pub const SECRETS: usize = 4;
/// The minimum length of a secret in characters, which is that of 128 bits in Base64.
pub(crate) const SECRET_CHARS_LEAST: usize = 22;
/// The minimum characters of a secret that are not part of a repetition or sequence.
pub(crate) const SECRET_UNPREDICTABLE_LEAST: usize = 12;
/// How long a connection stays open after its ends have ceased to share a secret.
pub const SECRET_GRACE: Duration = Duration::from_secs(5);
/// How long a private node waits for its own secrets or the peer's to be read again.
pub const SECRET_REREAD: Duration = Duration::from_secs(1);
/// The maximum peers for which a mismatch is logged in one [`SECRET_WARNING_INTERVAL`].
pub(crate) const SECRET_WARNINGS: usize = 16;
/// The interval in which a mismatch with one peer is logged at most once.
pub const SECRET_WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum size of a file of secrets, in bytes.
pub const SECRET_FILE_BYTES: u64 = 16 * 1024;
