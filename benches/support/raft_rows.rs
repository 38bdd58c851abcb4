//! The workloads on which both Raft implementations are measured.

/// Commits between two compactions of the log.
pub const COMPACT_EVERY: u64 = 65_536;

/// Returns the name, the commands per batch and the bytes per command of each row.
pub fn all() -> impl Iterator<Item = (String, usize, usize)> {
    [("16B", 16), ("1KiB", 1024)].into_iter().flat_map(|(size, payload)| {
        [1, 64, 1024].map(|batch| (format!("raft/{batch}/{size}"), batch, payload))
    })
}
