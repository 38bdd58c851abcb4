//! Rebuilds a state from what a replica has stored (EVT-20).

use alloc::sync::Arc;

use super::{State, Unfinished};
use crate::eventual::{
    delta::{Checkpoint, DeltaError, Part, PartReader},
    effects::Recorder,
    vector::Vector,
};

/// Rebuilds a [`State`] from a snapshot and the deltas that followed it.
#[derive(Debug, Default)]
pub struct Loader {
    state: State,
    reader: PartReader,
    /// True if the last part did not end its delta.
    is_truncated: bool,
    /// The writes that the latest catch-up needs, once one has begun.
    needed: Option<Vector>,
    /// The state of that catch-up, while it has writes that `state` lacks. It gets its own copy of
    /// each later value, so it must not outlive them.
    staged: Option<State>,
}

impl Loader {
    /// Merges the next bytes. Chunks may have any size.
    ///
    /// # Errors
    /// Fails if the bytes are damaged or some are missing. The loader must not be used afterwards.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<(), DeltaError> {
        self.reader.read(chunk, |part| {
            let recorder = &mut Recorder::default();
            match (part.checkpoint, &mut self.needed) {
                (None, _) => {
                    self.is_truncated = !part.last;
                    self.state.merge_part(part, recorder)?;
                    let seen = self.state.content.seen();
                    self.staged.take_if(|staged| seen.covers(staged.content.seen()));
                    if let Some(staged) = &mut self.staged {
                        staged.apply(part, recorder);
                    }
                    Ok(())
                }
                (Some(Checkpoint::Begin), needed) => {
                    *needed = Some(Vector::default());
                    self.staged = None;
                    Ok(())
                }
                (Some(Checkpoint::Needs), Some(needed)) => part.facts(|fact| {
                    needed.raise(fact.span().1);
                    Ok(())
                }),
                (Some(Checkpoint::Entries), Some(_)) => {
                    let staged = self.staged.get_or_insert_with(|| self.state.clone());
                    staged.merge_part(Part { checkpoint: None, ..part }, recorder)
                }
                (Some(_), None) => Err(DeltaError::Malformed),
            }
        })
    }

    /// Returns the state.
    ///
    /// # Errors
    /// Fails if the bytes ended in the middle of a delta.
    pub fn finish(mut self) -> Result<State, DeltaError> {
        let catch_up = self.staged.zip(self.needed);
        self.state.unfinished =
            catch_up.map(|(state, needed)| Arc::new(Unfinished { state, needed }));
        if self.is_truncated || !self.reader.is_empty() {
            return Err(DeltaError::Truncated);
        }
        Ok(self.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        eventual::{ReplicaId, Write, delta::Encoder},
        time::UnixMillis,
    };

    #[test]
    fn mem_07_a_catch_up_ends_when_the_records_overtake_it() {
        let mut source = State::default();
        let [first, second] = ["first", "second"].map(|key| {
            let write = Write::Insert(key.into(), "value".into());
            source.write(ReplicaId::from_bytes([1; 16]), UnixMillis(1), write).unwrap().1.0
        });
        let mut begin = Encoder::default();
        begin.end_part(true);
        let mut loader = Loader::default();
        loader.feed(&Checkpoint::Begin.mark(&begin.into_bytes())).unwrap();
        loader.feed(&Checkpoint::Entries.mark(&first)).unwrap();
        assert!(loader.staged.is_some());
        loader.feed(&first).unwrap();
        assert!(loader.staged.is_none());

        // A catch-up that has a source continues without a new beginning.
        loader.feed(&Checkpoint::Entries.mark(&second)).unwrap();
        let loaded = loader.finish().unwrap();
        assert_eq!(loaded.content().len(), 1);
        assert_eq!(loaded.unfinished.unwrap().state.content(), source.content());
    }
}
