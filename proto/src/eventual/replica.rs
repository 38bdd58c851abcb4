//! A replica without its channels: the state, and everything that records its changes.

use alloc::{sync::Arc, vec::Vec};

use bytes::Bytes;

use super::{
    context::Cx,
    delta::{DeltaError, Part},
    effects::{Effects, Feed, Recorder},
    events::{Config, Report},
    staged::Staged,
    state::{Author, Size, State, Unfinished, Write, WriteError, Written},
    store::Store,
    tail::{Batch, Tail},
    transfer::{MergeError, Transfer},
    vector::{Dot, ReplicaId, Vector},
};
use crate::{ids::PeerId, limits, support::title::Title, time::Instant};

/// Applies local writes and remote deltas, and hands their effects to the tail, the storage and
/// the watchers.
#[derive(Debug, Default)]
pub(super) struct Replica {
    pub(super) state: State,
    pub(super) tail: Tail,
    pub(super) store: Option<Store>,
    pub(super) feed: Option<Feed>,
    pub(super) staged: Option<Staged>,
    /// How often the state has changed without effects.
    pub(super) epoch: u64,
    /// MEM-14: the memory that the state and the unfinished deltas may take, if the node has a limit.
    pub(super) ceiling: Option<u64>,
    /// The record that cancels the checkpoints of a discarded catch-up, until it is appended.
    cancellation: Option<Bytes>,
    /// The id for local writes, and how far the wall clock was ahead of the monotonic one at the
    /// latest. Drawn at the first write.
    writer: Option<(ReplicaId, i128)>,
    /// The effects of the current step.
    effects: Effects,
    warned: bool,
}

impl Replica {
    pub(super) fn new(config: &Config) -> Self {
        Self { store: config.durable.then(|| Store::new(config.snapshot_after)), ..Self::default() }
    }

    pub(super) fn load(&mut self, mut state: State, log_bytes: u64) {
        self.staged = state.unfinished.take().map(|unfinished| {
            let Unfinished { state: staged, needed } = Arc::unwrap_or_clone(unfinished);
            let new_bytes = staged.size_above(state.content().seen()).bytes;
            let transfer = Transfer { new_bytes, ..Transfer::new(staged, None, self.epoch) };
            let generation = self.store.as_ref().and_then(|it| it.generation_with_room(usize::MAX));
            Staged::loaded(transfer, needed, generation.unwrap_or(0))
        });
        self.tail = Tail::new(state.content().seen().clone());
        self.state = state;
        self.store.iter_mut().for_each(|store| store.on_loaded(&self.state, log_bytes));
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
            (backlog <= limits::STORE_BACKLOG_BYTES).ok_or(WriteError::Backlog)?;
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

    /// Returns the memory that a delta may take beside the state and these unfinished deltas.
    pub(super) fn room(&self, unfinished: Size) -> u64 {
        let left =
            |ceiling: u64| ceiling.saturating_sub(self.state.size().plus(unfinished).memory());
        self.ceiling.map_or(u64::MAX, left)
    }

    pub(super) fn staged_size(&self) -> Size {
        self.staged.as_ref().map(|it| it.transfer.size_beside(&self.state)).unwrap_or_default()
    }

    /// Merges the next part of a channel, whose unfinished delta is `transfer` and may cost `room`.
    /// Those of other channels hold `others`. Calls `row` with the last dot of each replica in the part.
    pub(super) fn merge(
        &mut self,
        part: Part<'_>,
        transfer: &mut Option<Transfer>,
        room: u64,
        others: Size,
        mut row: impl FnMut(Dot),
    ) -> Result<(), MergeError> {
        let memory = self.ceiling.map_or(u64::MAX, |_| self.room(others.plus(self.staged_size())));
        let is_whole = part.last && transfer.is_none();
        // A delta that fits only if it also removes entries is tried on a clone.
        if is_whole && self.state.check(part, &mut row)?.1.memory() <= memory {
            let touched = self.feed.as_mut().map(|feed| &mut feed.touched);
            self.state.apply(part, &mut Recorder { effects: Some(&mut self.effects), touched });
            self.end_delta();
            return Ok(());
        }
        let unfinished = transfer.get_or_insert_with(|| self.new_transfer());
        unfinished.merge(part, &self.state, room, memory, row)?;
        if let Some(complete) = transfer.take_if(|_| part.last) {
            self.adopt(complete);
        }
        Ok(())
    }

    /// Like [`merge`](Self::merge), for the next part of the staged catch-up.
    pub(super) fn merge_staged(
        &mut self,
        part: Part<'_>,
        others: Size,
        row: impl FnMut(Dot),
    ) -> Result<(), MergeError> {
        let memory = self.room(others);
        let staged = self.staged.as_mut().ok_or(DeltaError::Malformed)?;
        staged.transfer.merge(part, &self.state, u64::MAX, memory, row)?;
        if let Some(complete) = self.staged.take_if(|_| part.last) {
            self.adopt(complete.transfer);
        }
        Ok(())
    }

    /// EVT-19: prepares for a catch-up from `peer`, which `has` these writes. Returns true if it is
    /// staged: it continues the staged one, or replaces one that is paused.
    pub(super) fn stage(
        &mut self,
        peer: PeerId,
        has: &Vector,
        resumed: bool,
        now: Instant,
    ) -> bool {
        if !resumed && let Some(staged) = self.restage(now) {
            staged.assign(peer);
        }
        let Some(staged) = self.staged.as_mut().filter(|it| it.source() == Some(peer)) else {
            return false;
        };
        // The catch-up may end in this step, before the step's earlier effects are passed on.
        staged.transfer.absorb(self.effects.encoder.as_bytes());
        staged.begin(has);
        true
    }

    /// Stages an empty catch-up, unless one is arriving.
    pub(super) fn restage(&mut self, now: Instant) -> Option<&mut Staged> {
        self.discard_paused_catch_up();
        if self.staged.is_some() {
            return None;
        }
        let transfer = self.new_transfer();
        Some(self.staged.insert(Staged::new(transfer, now)))
    }

    /// MEM-09: drops an unfinished delta, and keeps the leaves that it has copied for the next one.
    pub(super) fn discard(&mut self, transfer: Transfer) {
        if self.ceiling.is_some() {
            self.state.recycle(transfer.state);
        }
    }

    pub(super) fn discard_paused_catch_up(&mut self) {
        if let Some(paused) = self.staged.take_if(|staged| staged.source().is_none()) {
            // MEM-07: a start would load it again, although its memory has been given to others.
            if self.ceiling.is_some()
                && !self.state.content().seen().covers(paused.seen())
                && let Some(record) = paused.cancellation()
            {
                self.cancellation = Some(record);
            }
            self.discard(paused.transfer);
        }
    }

    fn new_transfer(&mut self) -> Transfer {
        Transfer::new(self.state.successor(), Some(Effects::default()), self.epoch)
    }

    fn adopt(&mut self, Transfer { state, effects, mut touched, new_bytes, .. }: Transfer) {
        let Some(effects) = effects else {
            self.tail.turnover += new_bytes;
            return self.replace_state(state);
        };
        if let Some(feed) = &mut self.feed {
            touched.rebase(self.state.content());
            feed.touched = touched;
        }
        self.state = state;
        self.effects.encoder.append(effects.encoder);
        self.effects.raised.extend(effects.raised);
        self.end_delta();
    }

    /// MEM-35: forgets all writes, as a restart without storage does.
    pub(super) fn reset(&mut self) {
        self.writer = None;
        self.replace_state(State::default());
    }

    /// Adopts a later state whose effects are unknown. Nothing that depends on effects can follow.
    fn replace_state(&mut self, state: State) {
        let (before, seen) = (self.state.content().seen(), state.content().seen());
        self.writer.take_if(|(id, _)| seen.get(*id) > before.get(*id));
        self.tail.skip_to(seen.clone());
        self.store.iter_mut().for_each(Store::skip);
        self.feed.iter_mut().for_each(|feed| feed.reset = true);
        (self.state, self.effects, self.staged) = (state, Effects::default(), None);
        self.epoch += 1;
    }

    /// Asks the storage for the checkpoints and the snapshot that are due.
    pub(super) fn persist(&mut self, closing: bool, cx: &mut Cx<'_>) {
        let Some(store) = &mut self.store else { return };
        cx.report(self.cancellation.take().and_then(|record| store.append(&record, false)));
        let staged =
            self.staged.as_ref().map_or(0, |it| it.transfer.state.content().encoded_bytes());
        cx.report(store.snapshot(&self.state, staged, closing, cx.now()));
        let Some(staged) = &mut self.staged else { return };
        let room = limits::EVENTUAL_CHECKPOINT_QUEUE * if closing { 4 } else { 1 };
        while let Some(generation) = store.generation_with_room(room)
            && let Some(record) =
                staged.next_record(self.state.content().seen(), generation, closing, cx.now())
        {
            cx.report(store.append(&record, false));
        }
    }

    /// Drops a paused catch-up that has nothing new.
    pub(super) fn drop_obsolete_catch_up(&mut self) {
        let seen = self.state.content().seen();
        if self.staged.as_ref().is_some_and(|it| it.source().is_none() && seen.covers(it.seen())) {
            self.discard_paused_catch_up();
        }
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
            let (collection, limit) = (Title(cx.id), limits::EVENTUAL_REPLICAS);
            tracing::warn!(%collection, replicas, limit, "many processes have written to this collection; at the limit, new ones cannot write");
        }
        let bytes = encoder.into_bytes();
        cx.report(self.store.as_mut().and_then(|store| store.append(&bytes, local)));
        self.staged.iter_mut().for_each(|staged| staged.transfer.absorb(&bytes));
        Some(Batch { bytes, raised: raised.into_iter().map(|(id, top)| id.dot(top)).collect() })
    }
}
