//! A replica without its channels: the state, and everything that records its changes.

use alloc::vec::Vec;

use super::{
    context::Cx,
    delta::{DeltaError, Fact, Part},
    effects::{Effects, Feed, Recorder, Touched},
    events::{Config, Report},
    state::{Author, State, Write, WriteError, Written},
    store::Store,
    tail::{Batch, Tail},
    vector::{Dot, ReplicaId},
};
use crate::{fmt::Short, limits};

/// Applies local writes and remote deltas, and hands their effects to the tail, the storage and
/// the watchers.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) state: State,
    pub(super) tail: Tail,
    pub(super) store: Option<Store>,
    pub(super) feed: Option<Feed>,
    /// The id for local writes, and how far the wall clock was ahead of the monotonic one at the
    /// latest. Drawn at the first write.
    writer: Option<(ReplicaId, i128)>,
    /// The effects of the current step.
    effects: Effects,
    warned: bool,
}

/// A delta of several parts that is being received (EVT-03).
///
/// Each part is merged into a clone of the state when it arrives, so no step does more work than its
/// input takes. The clone also gets all that the original gets meanwhile, and replaces it at the end.
#[derive(Debug)]
pub(super) struct Transfer {
    state: State,
    effects: Effects,
    touched: Touched,
    /// An estimate of the memory that the parts take.
    pub(super) cost: u64,
}

impl Replica {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            state: State::default(),
            tail: Tail::default(),
            store: config.durable.then(|| Store::new(config.snapshot_after)),
            feed: None,
            writer: None,
            effects: Effects::default(),
            warned: false,
        }
    }

    pub(super) fn load(&mut self, state: State, log_bytes: u64) {
        self.tail = Tail::new(state.content().seen().clone());
        self.state = state;
        self.store.iter_mut().for_each(|store| store.on_loaded(log_bytes));
        self.feed.iter_mut().for_each(|feed| feed.reset = !self.state.content().is_empty());
    }

    pub(super) fn write(
        &mut self,
        writes: Vec<Write>,
        max_bytes: u64,
        cx: &mut Cx<'_>,
    ) -> Vec<Result<Written, WriteError>> {
        let author = Author { replica: self.writer(cx), wall: cx.env.now.wall, max_bytes };
        let unsynced = self.store.as_ref().map(Store::unsynced);
        let write = |write| {
            let backlog = unsynced.map_or(0, |bytes| bytes + self.effects.encoder.len());
            if backlog > limits::STORE_BACKLOG_BYTES {
                return Err(WriteError::Backlog);
            }
            let touched = self.feed.as_mut().map(|feed| &mut feed.touched);
            let recorder = &mut Recorder { effects: Some(&mut self.effects), touched };
            let written = self.state.write_as(author, write, recorder);
            self.end_delta();
            written
        };
        writes.into_iter().map(write).collect()
    }

    /// EVT-04: returns the id for local writes. A suspended machine may have been cloned, so it gets
    /// a new one. The clocks are mixed in for hosts that repeat their seed.
    fn writer(&mut self, cx: &mut Cx<'_>) -> ReplicaId {
        let now = cx.env.now;
        let lead = i128::from(now.wall.0) - i128::from(now.mono.as_millis());
        let awake = |(_, before): &(_, i128)| lead - before < limits::SLEEP_MIN.as_millis() as i128;
        let id = self.writer.filter(awake).map(|(id, _)| id).unwrap_or_else(|| {
            let mut hasher = blake3::Hasher::new_keyed(&cx.shared.rng.bytes());
            hasher.update(cx.shared.me.as_bytes()).update(&now.wall.0.to_le_bytes());
            hasher.update(&now.mono.as_nanos().to_le_bytes());
            let mut id = [0; 16];
            hasher.finalize_xof().fill(&mut id);
            ReplicaId::from_bytes(id)
        });
        self.writer = Some((id, lead));
        id
    }

    /// Merges the next part of a channel, whose unfinished delta is `transfer` and may cost `room`.
    /// Calls `row` with the last dot of each replica in the part.
    pub(super) fn merge(
        &mut self,
        part: Part<'_>,
        transfer: &mut Option<Transfer>,
        room: u64,
        row: impl FnMut(Dot),
    ) -> Result<(), DeltaError> {
        if part.last && transfer.is_none() {
            self.state.check(part, row)?;
            let touched = self.feed.as_mut().map(|feed| &mut feed.touched);
            self.state.apply(part, &mut Recorder { effects: Some(&mut self.effects), touched });
            self.end_delta();
            return Ok(());
        }
        let Transfer { state, effects, touched, cost } = transfer.get_or_insert_with(|| Transfer {
            state: self.state.clone(),
            effects: Effects::default(),
            touched: Touched::default(),
            cost: 0,
        });
        *cost += part.ops.len() as u64 + state.check(part, row)? * limits::EVENTUAL_ENTRY_COST;
        if *cost > room {
            return Err(DeltaError::TooLarge { size: *cost, limit: room });
        }
        state.apply(part, &mut Recorder { effects: Some(effects), touched: Some(touched) });
        if let Some(complete) = transfer.take_if(|_| part.last) {
            self.adopt(complete);
        }
        Ok(())
    }

    fn adopt(&mut self, Transfer { state, effects, mut touched, .. }: Transfer) {
        if let Some(feed) = &mut self.feed {
            touched.rebase(self.state.content());
            feed.touched = touched;
        }
        self.state = state;
        self.effects.encoder.append(effects.encoder);
        self.effects.raised.extend(effects.raised);
        self.end_delta();
    }

    fn end_delta(&mut self) {
        self.effects.encoder.end_delta();
        self.feed.iter_mut().for_each(|feed| feed.end_delta(self.state.content()));
    }

    /// Reports the effects of the step to the storage and the watchers, and returns them.
    pub(super) fn end_step(&mut self, local: bool, cx: &mut Cx<'_>) -> Option<Batch> {
        if let Some(feed) = &mut self.feed {
            let changes = core::mem::take(&mut feed.changes);
            cx.report((!changes.is_empty()).then_some(Report::Changes(changes)));
            cx.report(core::mem::take(&mut feed.reset).then_some(Report::Reset));
        }
        if self.effects.encoder.len() == 0 {
            return None;
        }
        let Effects { encoder, raised } = core::mem::take(&mut self.effects);
        // Only a clone of this process can have written with its id.
        self.writer.take_if(|(id, _)| !local && raised.contains_key(id));
        let replicas = self.state.content().seen().len();
        if replicas >= limits::EVENTUAL_REPLICAS_WARN && !core::mem::replace(&mut self.warned, true)
        {
            let (collection, limit) = (Short(cx.id), limits::EVENTUAL_REPLICAS);
            tracing::warn!(%collection, replicas, limit, "many processes have written to this collection; at the limit, new ones cannot write");
        }
        let bytes = encoder.into_bytes();
        cx.report(self.store.as_mut().and_then(|store| store.append(&bytes, local)));
        Some(Batch { bytes, raised: raised.into_iter().map(|(id, top)| id.dot(top)).collect() })
    }
}

impl Transfer {
    /// Applies effects that the original state has had since the transfer started.
    pub(super) fn absorb(&mut self, mut batch: &[u8]) {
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
    }
}
