//! Applies the Raft core's storage writes to an in-memory store.

use mosaik_proto::raft::{Log, Stored, Write};

/// Applies a write to the stored state, in the order of the fields of `write`.
pub fn apply(stored: &mut Stored, write: Write) {
    let Stored { hard, base, runs } = stored;
    if let Some(reset) = write.reset {
        *base = reset;
        runs.clear();
    }
    if let Some(cut) = write.truncate {
        let mut log = Log::behind(base.last, base.commands);
        runs.drain(..).for_each(|run| log.append(run));
        log.truncate(cut);
        runs.extend(log.runs().cloned());
    }
    runs.extend(write.runs);
    *hard = write.hard.unwrap_or(*hard);
}
