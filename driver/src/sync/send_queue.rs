//! A producer's send queue: encoded items that wait for the event loop.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use event_listener::{Event, EventListener};
use mosaik_proto::{limits, streams::item};

use super::{buffer_pool::BufferPool, inbox::Queued, primitives::Mutex, watch::lock};

/// The open batch gets a new buffer when it has fewer free bytes than this.
const MIN_FREE_BYTES: usize = 512;
/// Size of a batch's buffer in bytes.
const BUFFER: usize = limits::BATCH_BYTES as usize + MIN_FREE_BYTES;

/// Encoded items that are sent together.
#[derive(Debug, Default)]
struct Batch {
    items: u32,
    /// The size of the items without their length prefixes.
    payload: u64,
    data: BytesMut,
}

/// The number of items and bytes in the queue.
#[derive(Debug, Default)]
struct Load {
    items: usize,
    bytes: usize,
    /// Slots that sinks have reserved between `poll_ready` and `start_send`.
    reserved: usize,
}

#[derive(Debug, Default)]
struct State {
    /// Full batches, oldest first. There are few, because the queue is bounded in bytes.
    full: VecDeque<Batch>,
    /// Memory of earlier batches, reused once the core has dropped them.
    spare: BufferPool,
    /// The batch that is being filled.
    open: Batch,
    /// True if the last item was large. The next one probably is too, so it starts with a long
    /// length prefix.
    long: bool,
    load: Load,
    /// Cumulative items and bytes: the flow-control window that the core allows, and those taken so
    /// far.
    window: (u64, u64),
    taken: (u64, u64),
    open_reported: bool,
    handles: usize,
    /// True once no more items are accepted. Queued items are still sent, unless `ended` is set.
    closing: bool,
    ended: bool,
}

/// The result of polling a producer's send queue.
#[derive(Debug)]
pub(crate) enum Dequeued {
    Open,
    Batch { items: u32, payload: u64, data: Bytes },
    Close,
    Nothing,
}

/// The reason why an item was not accepted.
#[derive(Debug)]
pub(crate) enum Refused<E> {
    Ended,
    Offline,
    Full,
    /// The item could not be encoded.
    EncodeFailed(E),
}

/// The bounded send queue between a producer's handles and the event loop.
#[derive(Debug)]
pub(crate) struct SendQueue {
    state: Mutex<State>,
    /// Fires when the queue has room again or the producer closes.
    room: Event,
    queued: Queued,
    /// The maximum number of queued items.
    capacity: usize,
    /// The number of buffers kept for reuse: enough for the core's replay buffer and this queue.
    spares: usize,
}

impl Batch {
    /// Removes and returns the batch, leaving an empty one with the rest of the buffer.
    fn split(&mut self) -> Self {
        let (items, payload) = (std::mem::take(&mut self.items), std::mem::take(&mut self.payload));
        Self { items, payload, data: self.data.split() }
    }
}

impl SendQueue {
    /// Creates a queue for `capacity` items, for a producer whose replay buffer has `replay_bytes`.
    pub(crate) fn new(capacity: usize, replay_bytes: u64) -> Self {
        let held = replay_bytes.saturating_add(limits::LANE_BYTES as u64);
        let spares = (held / u64::from(limits::BATCH_BYTES)) as usize + 2;
        let state = Mutex::new(State::default());
        Self { state, room: Event::new(), queued: Queued::default(), capacity, spares }
    }

    /// Returns the total number of items and payload bytes accepted, whether sent or still queued.
    pub(crate) fn accepted(&self) -> (u64, u64) {
        let state = lock(&self.state);
        let full: u64 = state.full.iter().map(|batch| batch.payload).sum();
        (state.taken.0 + state.load.items as u64, state.taken.1 + full + state.open.payload)
    }

    /// Returns the total number of items accepted, once no more can be.
    pub(crate) fn final_count(&self) -> Option<u64> {
        let state = lock(&self.state);
        let closed = state.closing || state.handles == 0 && state.open_reported;
        closed.then(|| state.taken.0 + state.load.items as u64)
    }

    // --- called by the event loop ----------------------------------------------------------

    /// Takes the next entry for the core; call until [`Dequeued::Nothing`].
    pub(crate) fn take(&self, is_online: impl FnOnce() -> bool) -> Dequeued {
        self.queued.clear();
        let mut state = lock(&self.state);
        if !state.open_reported {
            state.open_reported = true;
            return Dequeued::Open;
        }
        if state.load.items == 0 {
            if (state.handles == 0 || state.closing) && !state.ended {
                state.closing = true;
                state.ended = true;
                return Dequeued::Close;
            }
            return Dequeued::Nothing;
        }
        // Keep accepted items until a consumer connects, instead of sending them with no receiver.
        let waits = !is_online() && state.handles > 0;
        if waits || state.taken.0 >= state.window.0 || state.taken.1 >= state.window.1 {
            return Dequeued::Nothing;
        }
        // Closing the batch here sends a lone item at once and forms larger batches under load.
        let next = state.full.pop_front().unwrap_or_else(|| state.open.split());
        let Batch { items, payload, data } = next;
        state.load.items -= items as usize;
        state.load.bytes -= data.len();
        state.taken.0 += u64::from(items);
        state.taken.1 += payload;
        drop(state);
        self.room.notify(usize::MAX);
        Dequeued::Batch { items, payload, data: data.freeze() }
    }

    /// Sets the flow-control window: the cumulative number of items and bytes that the core
    /// accepts.
    pub(crate) fn open_window(&self, items: u64, bytes: u64) {
        lock(&self.state).window = (items, bytes);
    }

    /// Returns true if items are queued.
    pub(crate) fn has_queued(&self) -> bool {
        self.waiting() > 0
    }

    /// Returns the number of queued items.
    pub(crate) fn waiting(&self) -> usize {
        lock(&self.state).load.items
    }

    /// Stops accepting items. [`Dequeued::Close`] follows the queued ones.
    pub(crate) fn close(&self) {
        lock(&self.state).closing = true;
        self.room.notify(usize::MAX);
    }

    /// Closes the queue immediately, and returns the batches that were not sent.
    pub(crate) fn end(&self) -> Vec<BytesMut> {
        let left = {
            let mut state = lock(&self.state);
            state.closing = true;
            state.ended = true;
            state.load.items = 0;
            state.load.bytes = 0;
            let mut left: Vec<_> = state.full.drain(..).map(|batch| batch.data).collect();
            left.push(state.open.data.split());
            left
        };
        self.room.notify(usize::MAX);
        left
    }

    /// Marks the producer as ready. Returns true if the caller must add it to the event loop's
    /// inbox.
    pub(crate) fn mark_ready(&self) -> bool {
        self.queued.set()
    }

    pub(crate) fn has_ended(&self) -> bool {
        let state = lock(&self.state);
        state.closing || state.handles == 0
    }

    // --- called by handles -----------------------------------------------------------------

    /// Counts a newly opened handle. Returns false if the producer is already closing.
    pub(crate) fn try_add_handle(&self) -> bool {
        let mut state = lock(&self.state);
        let alive = !state.closing && (state.handles > 0 || !state.open_reported);
        state.handles += usize::from(alive);
        alive
    }

    /// Counts a clone of a live handle.
    pub(crate) fn join(&self) {
        lock(&self.state).handles += 1;
    }

    /// Counts a dropped handle. Returns true if it was the last.
    pub(crate) fn leave(&self) -> bool {
        let mut state = lock(&self.state);
        state.handles -= 1;
        state.handles == 0
    }

    #[inline]
    fn has_capacity(&self, state: &State) -> bool {
        state.load.items + state.load.reserved < self.capacity
            && state.load.bytes < limits::LANE_BYTES
    }

    /// Polls for room in the queue, and reserves a slot if `reserve` is set. Returns `false` if the
    /// queue is closed. `listener` keeps the registration between polls.
    pub(crate) fn poll_capacity(
        &self,
        listener: &mut Option<EventListener>,
        reserve: bool,
        cx: &mut Context<'_>,
    ) -> Poll<bool> {
        loop {
            {
                let mut state = lock(&self.state);
                let closed = state.closing;
                if closed || self.has_capacity(&state) {
                    state.load.reserved += usize::from(reserve && !closed);
                    return Poll::Ready(!closed);
                }
            }
            // Register the listener and check again before sleeping, so that no change is missed.
            match listener {
                None => *listener = Some(self.room.listen()),
                Some(waiting) => match Pin::new(waiting).poll(cx) {
                    Poll::Ready(()) => *listener = None,
                    Poll::Pending => return Poll::Pending,
                },
            }
        }
    }

    /// Releases a reserved slot.
    pub(crate) fn release(&self) {
        lock(&self.state).load.reserved -= 1;
        self.room.notify(usize::MAX);
    }

    /// Queues an item, and returns true if the queue was empty. If `reserved`, this uses up a
    /// reserved slot even on failure.
    ///
    /// `write` appends the length-prefixed item to the batch, with a long prefix if its flag is
    /// set, and returns the payload's length.
    #[inline]
    pub(crate) fn push<E>(
        &self,
        reserved: bool,
        is_online: impl FnOnce() -> bool,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<bool, Refused<E>> {
        let mut state = lock(&self.state);
        if reserved {
            state.load.reserved -= 1;
        }
        if state.closing {
            return Err(Refused::Ended);
        }
        if !reserved {
            if !is_online() {
                return Err(Refused::Offline);
            }
            if !self.has_capacity(&state) {
                return Err(Refused::Full);
            }
        }
        let first = state.load.items == 0;
        let long = state.long;
        if state.open.data.capacity() - state.open.data.len() < MIN_FREE_BYTES {
            self.reserve_buffer(&mut state);
        }
        let payload = write(&mut state.open.data, long).map_err(Refused::EncodeFailed)?;
        state.load.items += 1;
        state.open.items += 1;
        state.open.payload += payload as u64;
        state.long = payload >= item::LONG_FROM;
        let form = if state.long || long { item::LONG } else { item::SHORT };
        state.load.bytes += payload + form;
        if state.open.data.len() >= limits::BATCH_BYTES as usize {
            self.close_batch(&mut state);
        }
        Ok(first)
    }

    fn close_batch(&self, state: &mut State) {
        // Do not keep a buffer that grew far beyond the size of a batch.
        let keep = state.open.data.capacity() <= 2 * BUFFER;
        let batch = state.open.split();
        state.full.push_back(batch);
        let rest = std::mem::take(&mut state.open.data);
        if keep {
            state.spare.put(rest, self.spares);
        }
    }

    /// Makes room for at least a small item. One buffer serves many small batches.
    fn reserve_buffer(&self, state: &mut State) {
        if state.open.data.is_empty() {
            let next = state.spare.take(BUFFER);
            let rest = std::mem::replace(&mut state.open.data, next);
            state.spare.put(rest, self.spares);
        } else {
            state.open.data.reserve(BUFFER);
        }
    }
}
