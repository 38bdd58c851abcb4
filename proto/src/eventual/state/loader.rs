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
    catch_up: Option<Unfinished>,
}

impl Loader {
    /// Merges the next bytes. Chunks may have any size.
    ///
    /// # Errors
    /// Fails if the bytes are damaged or some are missing. The loader must not be used afterwards.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<(), DeltaError> {
        self.reader.read(chunk, |part| {
            let recorder = &mut Recorder::default();
            match (part.checkpoint, &mut self.catch_up) {
                (None, catch_up) => {
                    self.is_truncated = !part.last;
                    self.state.merge_part(part, recorder)?;
                    catch_up.iter_mut().for_each(|it| it.state.apply(part, recorder));
                    Ok(())
                }
                (Some(Checkpoint::Begin), catch_up) => {
                    let (state, needed) = (self.state.clone(), Vector::default());
                    *catch_up = Some(Unfinished { state, needed });
                    Ok(())
                }
                (Some(Checkpoint::Needs), Some(catch_up)) => part.facts(|fact| {
                    catch_up.needed.raise(fact.span().1);
                    Ok(())
                }),
                (Some(Checkpoint::Entries), Some(catch_up)) => {
                    catch_up.state.merge_part(Part { checkpoint: None, ..part }, recorder)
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
        self.state.unfinished = self.catch_up.map(Arc::new);
        if self.is_truncated || !self.reader.is_empty() {
            return Err(DeltaError::Truncated);
        }
        Ok(self.state)
    }
}
