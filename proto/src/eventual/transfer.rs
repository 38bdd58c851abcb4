//! A delta of several parts that is being received (EVT-03).

use super::{
    delta::{DeltaError, Fact, Part},
    effects::{Effects, Recorder, Touched},
    state::{Size, State},
    vector::Dot,
};
use crate::limits;

/// Each part is merged into a clone of the state when it arrives, so no step does more work than its
/// input takes. The clone also gets all that the original gets meanwhile, and replaces it at the end.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    pub(super) state: State,
    /// `None` if they are too large to keep beside the state, or were made by an earlier process.
    pub(super) effects: Option<Effects>,
    /// The keys alone, because their previous values may be removed meanwhile.
    pub(super) touched: Touched,
    /// The replica's epoch when the clone was taken. It misses changes of a later one.
    pub(super) epoch: u64,
    /// An estimate of the memory that the parts take.
    pub(super) cost: u64,
    /// The cost of the parts that had no new write.
    pub(super) redundant: u64,
    /// The cost of the other parts.
    pub(super) added: u64,
    /// The bytes of the keys and values that only the clone has, or more if it has dropped some again.
    pub(super) new_bytes: u64,
}

/// The reason why a part was not merged. Its delta has to be dropped.
#[derive(Debug, derive_more::From)]
pub(super) enum MergeError {
    #[from]
    Invalid(DeltaError),
    /// The delta does not fit in memory (MEM-14).
    NoMemory,
}

impl Transfer {
    pub(super) fn new(state: State, effects: Option<Effects>, epoch: u64) -> Self {
        Self { state, effects, epoch, ..Self::default() }
    }

    /// Returns what the clone holds beyond `shown`, and beyond the reserved copy of its tree (MEM-02).
    pub(super) fn size_beside(&self, shown: &State) -> Size {
        let Size { bytes, entries } = self.state.size();
        Size {
            bytes: bytes.min(self.new_bytes),
            entries: entries.saturating_sub(shown.size().entries),
        }
    }

    /// Merges the next part, unless the delta would cost more than `room`, take more than `memory`,
    /// or only repeats itself. Calls `row` with the last dot of each replica in the part.
    pub(super) fn merge(
        &mut self,
        part: Part<'_>,
        shown: &State,
        room: u64,
        memory: u64,
        row: impl FnMut(Dot),
    ) -> Result<(), MergeError> {
        let (count, new) = self.state.check(part, row)?;
        let peak = memory.max(limits::EVENTUAL_RECEIVE_LEAST);
        if new.entries > 0 && self.size_beside(shown).memory() + new.bytes > peak {
            return Err(MergeError::NoMemory);
        }
        self.new_bytes += new.bytes;
        // The effects are a further copy of the entries, which a snapshot can replace (EVT-12).
        let left = peak.saturating_sub(self.new_bytes).max(limits::EVENTUAL_RECEIVE_LEAST);
        self.effects.take_if(|effects| effects.encoder.len() as u64 / 2 > left);
        self.apply(part, count, shown, room)?;
        let growth = self.state.size().memory().saturating_sub(shown.size().memory());
        if part.last && growth > memory { Err(MergeError::NoMemory) } else { Ok(()) }
    }

    /// Applies a checked part with `count` entries and rows, within the limits of EVT-18.
    fn apply(
        &mut self,
        part: Part<'_>,
        count: u64,
        shown: &State,
        room: u64,
    ) -> Result<(), DeltaError> {
        let cost = part.ops.len() as u64 + count * limits::EVENTUAL_ENTRY_COST;
        self.cost += cost;
        (self.cost <= room).ok_or(DeltaError::TooLarge { size: self.cost, limit: room })?;
        let before = self.state.content().seen().fingerprint();
        let known_keys = self.touched.len();
        let recorder =
            &mut Recorder { effects: self.effects.as_mut(), touched: Some(&mut self.touched) };
        self.state.apply(part, recorder);
        self.touched.release_values(known_keys);
        self.effects.take_if(|effects| effects.encoder.len() > limits::EVENTUAL_EFFECTS_BYTES);
        let content = self.state.content();
        if content.seen().fingerprint() != before {
            self.added += cost;
            return Ok(());
        }
        // A correct delta lists the gaps between all entries, and may repeat what is shown.
        let gaps = (content.len() + content.seen().len()) as u64 * limits::EVENTUAL_ENTRY_COST;
        let limit = limits::EVENTUAL_UNFINISHED_MIN + gaps + shown.content().bytes();
        self.redundant += cost;
        (self.redundant <= limit).ok_or(DeltaError::TooLarge { size: self.redundant, limit })?;
        Ok(())
    }

    /// Applies effects that the original state has had since the transfer started.
    pub(super) fn absorb(&mut self, mut batch: &[u8]) {
        let known_keys = self.touched.len();
        let recorder = &mut Recorder { effects: None, touched: Some(&mut self.touched) };
        while let Ok(part) = Part::split(&mut batch) {
            self.state.apply(part, recorder);
            // The clone ignores an entry that the transfer has declared dead, but the original shows it.
            let _ = part.facts(|fact| {
                if let Fact::Live { key, .. } = fact {
                    recorder.touch(&key.into(), None);
                }
                Ok(())
            });
        }
        self.touched.release_values(known_keys);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        collections::Blob,
        eventual::{ReplicaId, Write},
        time::UnixMillis,
    };

    #[test]
    fn mem_12_a_transfer_keeps_no_value_that_it_has_removed() {
        let value = Blob::from(&[7; 100][..]);
        let write = |state: &mut State, write| {
            state.write(ReplicaId::from_bytes([1; 16]), UnixMillis(1), write).unwrap().1.0
        };
        let mut state = State::default();
        write(&mut state, Write::Insert("key".into(), value.clone()));
        let mut transfer = Transfer::new(state.clone(), None, 0);
        let removal = write(&mut state, Write::Remove("key".into()));
        assert!(value.is_shared());
        let part = Part::split(&mut &removal[..]).unwrap();
        transfer.merge(part, &state, u64::MAX, u64::MAX, |_| ()).unwrap();
        assert!(!value.is_shared());
    }
}
