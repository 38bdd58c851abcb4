//! A producer's send queue: encoded items that wait for the event loop.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use event_listener::{Event, EventListener};
use mosaik_proto::{limits, streams::item};

use super::{inbox::Queued, primitives::Mutex, send_memory::SendMemory, watch::lock};

const BATCH_BYTES: usize = limits::BATCH_BYTES as usize;
/// The bytes that a queue accepts even if memory is short.
const MIN_BYTES: usize = limits::WINDOW_BYTES_MIN as usize;
/// The size of a batch's first buffer. A producer that sends an item now and then needs no more.
const SMALL_BUFFER_BYTES: usize = 512;
/// Extra capacity of a batch's buffer, for items that are larger than those before.
const SLACK_BYTES: usize = 2 * 1024;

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
    /// The capacity of their buffers.
    full_capacity: usize,
    /// The batch that is being filled.
    open: Batch,
    memory: SendMemory,
    /// The size of the last item. The next one is probably similar, and gets its length prefix and
    /// its buffer accordingly.
    last_payload: usize,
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
}

impl SendQueue {
    /// Creates a queue for `capacity` items.
    pub(crate) fn new(capacity: usize, memory: SendMemory) -> Self {
        let state = Mutex::new(State { memory, ..State::default() });
        Self { state, room: Event::new(), queued: Queued::default(), capacity }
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
        if waits || state.is_shut() {
            return Dequeued::Nothing;
        }
        // Closing the batch here sends a lone item at once and forms larger batches under load.
        let Batch { items, payload, data } = state.pop_batch();
        state.load.items -= items as usize;
        state.load.bytes -= data.len();
        state.taken.0 += u64::from(items);
        state.taken.1 += payload;
        let pool = Arc::clone(&state.memory.pool);
        drop(state);
        self.room.notify(usize::MAX);
        Dequeued::Batch { items, payload, data: pool.freeze(data) }
    }

    /// Sets the flow-control window: the cumulative number of items and bytes that the core
    /// accepts.
    pub(crate) fn open_window(&self, items: u64, bytes: u64) {
        let mut state = lock(&self.state);
        let may_have_refused = state.is_shut() && state.load.items == 0;
        state.window = (items, bytes);
        drop(state);
        if may_have_refused {
            self.room.notify(usize::MAX);
        }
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
            (0..=state.full.len()).map(|_| state.pop_batch().data).collect()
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
        // No other queue needs to wake the senders: the next batch of this one does, or its window.
        let Load { items, bytes, reserved } = state.load;
        items + reserved < self.capacity
            && (bytes < limits::LANE_BYTES.min(state.memory.free())
                // An item that cannot move on yet must fit into the minimum.
                || bytes + if state.is_shut() { state.last_payload } else { 0 } < MIN_BYTES)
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
            is_online().ok_or(Refused::Offline)?;
            self.has_capacity(&state).ok_or(Refused::Full)?;
        }
        let first = state.load.items == 0;
        let long = state.last_payload >= item::LONG_FROM;
        if state.open.data.capacity() - state.open.data.len() < state.last_payload + item::LONG {
            state.reserve_buffer();
        }
        let payload = write(&mut state.open.data, long).map_err(|error| {
            state.discard_spare_capacity();
            Refused::EncodeFailed(error)
        })?;
        state.load.items += 1;
        state.open.items += 1;
        state.open.payload += payload as u64;
        state.last_payload = payload;
        let form = if long || payload >= item::LONG_FROM { item::LONG } else { item::SHORT };
        state.load.bytes += payload + form;
        if state.open.data.len() >= BATCH_BYTES {
            state.close_batch();
        }
        state.account();
        Ok(first)
    }
}

impl State {
    /// Returns true if the core accepts no batch.
    const fn is_shut(&self) -> bool {
        self.taken.0 >= self.window.0 || self.taken.1 >= self.window.1
    }

    /// Removes the oldest batch, which is the open one if none is full.
    fn pop_batch(&mut self) -> Batch {
        let full = self.full.pop_front();
        self.full_capacity -= full.as_ref().map_or(0, |batch| batch.data.capacity());
        let batch = full.unwrap_or_else(|| std::mem::take(&mut self.open));
        self.account();
        batch
    }

    fn close_batch(&mut self) {
        self.full_capacity += self.open.data.capacity();
        self.full.push_back(std::mem::take(&mut self.open));
    }

    /// Gives the open batch a buffer that items like the last one will fill.
    fn reserve_buffer(&mut self) {
        let data = &mut self.open.data;
        let needed = data.len() + self.last_payload + item::LONG;
        let batch = if self.memory.free() < BATCH_BYTES { MIN_BYTES } else { BATCH_BYTES };
        let capacity = match needed {
            ..=SMALL_BUFFER_BYTES => SMALL_BUFFER_BYTES,
            _ => batch.next_multiple_of(self.last_payload + item::SHORT) + SLACK_BYTES,
        };
        if data.capacity() < BATCH_BYTES && needed <= capacity {
            self.memory.pool.grow(data, capacity);
        }
    }

    /// Frees what an item that was refused, possibly for its size, has added to the open buffer.
    #[cold]
    fn discard_spare_capacity(&mut self) {
        self.open.data = BytesMut::from(&self.open.data[..]);
        self.account();
    }

    #[inline]
    fn account(&mut self) {
        self.memory.hold(self.full_capacity + self.open.data.capacity());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::buffer_pool::BufferPool;

    fn node_memory(budget: u64) -> SendMemory {
        SendMemory::new(Arc::new(BufferPool::new(budget)), budget)
    }

    fn open(memory: &SendMemory) -> SendQueue {
        let queue = SendQueue::new(usize::MAX, memory.for_queue());
        assert!(queue.try_add_handle());
        assert!(matches!(queue.take(|| true), Dequeued::Open));
        queue.open_window(u64::MAX, u64::MAX);
        queue
    }

    fn push(queue: &SendQueue, size: usize, is_valid: bool) -> bool {
        let write = |batch: &mut BytesMut, long: bool| {
            let start = batch.len();
            let prefix = if long || size >= item::LONG_FROM { item::LONG } else { item::SHORT };
            batch.resize(start + prefix + size, 7);
            is_valid.then_some(size).ok_or_else(|| batch.truncate(start))
        };
        queue.push(false, || true, write).is_ok()
    }

    /// Pushes items until the queue is full, and returns their bytes with the prefixes.
    fn fill(queue: &SendQueue, size: usize) -> usize {
        while push(queue, size, true) {}
        lock(&queue.state).load.bytes
    }

    fn held(queue: &SendQueue) -> usize {
        let state = lock(&queue.state);
        state.full.iter().chain([&state.open]).map(|batch| batch.data.capacity()).sum()
    }

    #[test]
    fn win_15_full_queues_share_a_part_of_the_budget() {
        for size in [8, 1_000, 5_000, 40_000, 100_000] {
            let memory = node_memory(limits::MEMORY_BUDGET);
            let share = memory.free();
            let queues = Vec::from_iter((0..100).map(|_| open(&memory)));
            let filled = Vec::from_iter(queues.iter().map(|queue| fill(queue, size)));
            assert!(filled[0] >= limits::LANE_BYTES, "items of {size}: {filled:?}");
            let least = MIN_BYTES..=MIN_BYTES + size + item::LONG;
            assert!(least.contains(&filled[99]), "items of {size}: {filled:?}");
            let total: usize = queues.iter().map(held).sum();
            assert!(total <= share + 100 * 2 * least.end(), "items of {size}: {total}");

            drop(queues);
            assert_eq!(memory.free(), share);
        }
    }

    #[test]
    fn win_15_an_empty_queue_holds_nothing() {
        let memory = node_memory(limits::MEMORY_BUDGET);
        let share = memory.free();
        let queue = open(&memory);
        for size in [1_000, 300_000, 8] {
            fill(&queue, size);
            while matches!(queue.take(|| true), Dequeued::Batch { .. }) {}
            assert_eq!((held(&queue), memory.free()), (0, share), "items of {size}");
        }

        assert!(!push(&queue, 1_000_000, false));
        assert_eq!((held(&queue), memory.free()), (0, share), "after a refused item");

        fill(&queue, 1_000);
        assert!(!queue.end().is_empty());
        assert_eq!(memory.free(), share, "after the end");
    }

    #[test]
    fn win_15_a_large_item_waits_with_its_sender_if_memory_is_short_and_the_window_shut() {
        let memory = node_memory(limits::MEMORY_BUDGET_MIN);
        let (full, queue) = (open(&memory), open(&memory));
        fill(&full, memory.free());
        queue.open_window(1, 1);
        assert!(push(&queue, 300_000, true));
        assert!(matches!(queue.take(|| true), Dequeued::Batch { .. }));

        let (mut listener, cx) = (None, &mut Context::from_waker(std::task::Waker::noop()));
        assert!(queue.poll_capacity(&mut listener, false, cx).is_pending());
        queue.open_window(u64::MAX, u64::MAX);
        assert!(Pin::new(&mut listener.expect("it listens")).poll(cx).is_ready());
        assert!(push(&queue, 300_000, true));
    }

    #[test]
    fn a_batch_of_equal_items_fits_its_buffer() {
        let memory = node_memory(limits::MEMORY_BUDGET);
        for size in [0, 32, 1_024, 3_000, 16_384, 32_767, 40_000, 65_536, 200_000] {
            let queue = open(&memory);
            fill(&queue, size);
            for batch in lock(&queue.state).full.iter().skip(1) {
                let (used, capacity) = (batch.data.len(), batch.data.capacity());
                assert!(used > capacity / 8 * 7, "items of {size} fill {used} of {capacity} bytes");
            }
        }
    }
}
