//! The invariants of the write-ahead log. The check reads no file, so it cannot change a run.

use mosaik_proto::internal::invariants::{Check, Invariants};

use super::Wal;
use crate::active_segment::{Active, Open};

impl Invariants for Wal {
    fn check_invariants(&self, check: &Check) {
        // A store that has failed keeps nothing that it does not read again.
        let Some(open) = &self.open else { return };
        open.state.check_invariants(check);
        check_active(&open.active);
        check_segments(open, check);
        if let Some(reader) = &open.reader {
            reader.check_invariants(check);
        }

        assert!(!self.spent || self.staged.is_some(), "the log refers to no staged snapshot");
        assert!(open.writing.is_none() || self.staged.is_none(), "two snapshots are staged");
        let unused = self.staged.as_ref().filter(|_| !self.spent).map(|staged| &staged.file);
        for file in open.state.file.iter().chain(unused) {
            let name = file.name();
            assert!(file.number < open.next_snapshot, "a later snapshot would overwrite {name}");
            assert!(
                !open.stale.contains(&name),
                "STORE-11: {name} is needed, but would be deleted"
            );
        }
    }
}

fn check_active(active: &Active) {
    let Active { mark, buffer_at, length, .. } = *active;
    assert!(
        mark.at <= buffer_at && buffer_at <= length,
        "a segment of {length} bytes is written to {buffer_at} and synced to {}",
        mark.at
    );
    // A sync of a clean segment does nothing, and still acknowledges every record.
    if !active.dirty {
        assert_eq!(mark.at, active.end(), "STORE-04: the sync mark of a clean segment");
        assert_eq!(mark.chain, active.chain.0, "STORE-04: the hash chain at the sync mark");
    }
}

fn check_segments(open: &Open, check: &Check) {
    let Open { state, active, sealed, .. } = open;
    assert_eq!(active.header.storage_id, state.storage_id, "the replica id of the active segment");
    let mut next = active.header.number;
    let mut highest = active.highest.max(state.base.last.index);
    for (number, last) in check.each(sealed.iter().rev()) {
        assert_eq!(number + 1, next, "segments are consecutive");
        next = *number;
        highest = highest.max(*last);
    }
    // A segment is deleted once a snapshot covers its highest index.
    let last = state.last().index;
    assert!(last <= highest, "STORE-11: the log ends at {last:?}, its segments at {highest:?}");
}

#[cfg(test)]
mod tests {
    use mosaik_proto::raft::ReplicaId;

    use super::*;
    use crate::LogStore;

    fn check_after(corrupt: impl FnOnce(&mut Open)) {
        let dir = mosaik_testkit::TempDir::new();
        let mut wal = Wal::new(dir.join("log"));
        let id = wal.load().unwrap().storage_id;
        let peer = mosaik_proto::PeerId::from_bytes([1; 32]);
        wal.remember_boot(ReplicaId { peer, id }, 1).unwrap();
        wal.check_invariants(&Check::default());
        corrupt(wal.open.as_mut().unwrap());
        wal.check_invariants(&Check::default());
    }

    #[test]
    #[should_panic(expected = "the sync mark of a clean segment")]
    fn a_record_that_no_sync_would_write_is_detected() {
        check_after(|open| open.active.dirty = false);
    }

    #[test]
    #[should_panic(expected = "its segments at")]
    fn an_entry_that_no_segment_holds_is_detected() {
        check_after(|open| {
            let last = open.state.last();
            open.state.append(last.term, last.index.next(), 1).unwrap();
        });
    }
}
