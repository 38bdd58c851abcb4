//! The lane of a producer: encoded items on their way from its handles to the loop.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use event_listener::{Event, EventListener};
use mosaik_proto::{limits, streams::item};

use super::{cell::lock, inbox::Queued, prim::Mutex};
use crate::buffers::Ring;

/// Least room in a buffer; with less, a batch gets another one.
const ROOM: usize = 512;
/// Size of a batch's buffer in bytes.
const BUFFER: usize = limits::BATCH_BYTES as usize + ROOM;

/// Items that travel together.
#[derive(Debug, Default)]
struct Batch {
    items: u32,
    /// Bytes of the items without their lengths.
    payload: u64,
    data: BytesMut,
}

/// How full the lane is.
#[derive(Debug, Default)]
struct Load {
    items: usize,
    bytes: usize,
    /// Places that sinks hold between `poll_ready` and `start_send`.
    reserved: usize,
}

#[derive(Debug, Default)]
struct State {
    /// Full batches, oldest first; few, because the lane is bounded in bytes.
    full: VecDeque<Batch>,
    /// Memory of earlier batches, reused once the core has dropped them.
    spare: Ring,
    /// The batch that is being filled.
    open: Batch,
    /// True if the last item was large: the next one mostly is too, so its length begins in the
    /// long form.
    long: bool,
    load: Load,
    /// Items and bytes that the core allows in all, and those that were taken so far.
    window: (u64, u64),
    taken: (u64, u64),
    announced: bool,
    handles: usize,
    /// True once no item is accepted any more. Accepted ones are still sent, unless the lane has
    /// `ended`.
    closing: bool,
    ended: bool,
}

/// An entry that the loop takes from a producer's lane.
#[derive(Debug)]
pub(crate) enum Taken {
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
    /// The item could not be written.
    Unwritten(E),
}

/// The lane between the handles of a producer and the loop.
#[derive(Debug)]
pub(crate) struct Lane {
    state: Mutex<State>,
    /// Fires when the lane gets room, or the producer ends.
    room: Event,
    queued: Queued,
    /// Most items that may wait.
    most: usize,
    /// Buffers that are kept for reuse: as many as the core's log and the lane hold.
    spares: usize,
}

impl Batch {
    /// Takes the batch out. An empty one with the rest of the buffer stays.
    fn split(&mut self) -> Self {
        let (items, payload) = (std::mem::take(&mut self.items), std::mem::take(&mut self.payload));
        Self { items, payload, data: self.data.split() }
    }
}

impl Lane {
    /// A lane for `most` items, in front of a log of `tail_bytes`.
    pub(crate) fn new(most: usize, tail_bytes: u64) -> Self {
        let held = tail_bytes.saturating_add(limits::LANE_BYTES as u64);
        let spares = (held / u64::from(limits::BATCH_BYTES)) as usize + 2;
        let state = Mutex::new(State::default());
        Self { state, room: Event::new(), queued: Queued::default(), most, spares }
    }

    /// Items and payload bytes that were accepted: those that were taken, and those that still
    /// wait.
    pub(crate) fn accepted(&self) -> (u64, u64) {
        let lane = lock(&self.state);
        let full: u64 = lane.full.iter().map(|batch| batch.payload).sum();
        (lane.taken.0 + lane.load.items as u64, lane.taken.1 + full + lane.open.payload)
    }

    // --- the loop's side -------------------------------------------------------------------

    /// Takes the next entry for the core; call until [`Taken::Nothing`].
    pub(crate) fn take(&self, is_online: impl FnOnce() -> bool) -> Taken {
        self.queued.lower();
        let mut lane = lock(&self.state);
        if !lane.announced {
            lane.announced = true;
            return Taken::Open;
        }
        if lane.load.items == 0 {
            if (lane.handles == 0 || lane.closing) && !lane.ended {
                lane.closing = true;
                lane.ended = true;
                return Taken::Close;
            }
            return Taken::Nothing;
        }
        // Items accepted while online wait for the next consumer, rather than be sent to nobody.
        let waits = !is_online() && lane.handles > 0;
        if waits || lane.taken.0 >= lane.window.0 || lane.taken.1 >= lane.window.1 {
            return Taken::Nothing;
        }
        // Taking closes the batch: a lone item leaves at once, and load makes larger batches.
        let next = lane.full.pop_front().unwrap_or_else(|| lane.open.split());
        let Batch { items, payload, data } = next;
        lane.load.items -= items as usize;
        lane.load.bytes -= data.len();
        lane.taken.0 += u64::from(items);
        lane.taken.1 += payload;
        drop(lane);
        self.room.notify(usize::MAX);
        Taken::Batch { items, payload, data: data.freeze() }
    }

    /// Sets how many items and bytes the core allows in all.
    pub(crate) fn open_window(&self, items: u64, bytes: u64) {
        lock(&self.state).window = (items, bytes);
    }

    /// True if items wait.
    pub(crate) fn has_waiting(&self) -> bool {
        self.waiting() > 0
    }

    /// The number of items that wait.
    pub(crate) fn waiting(&self) -> usize {
        lock(&self.state).load.items
    }

    /// Accepts no more items; [`Taken::Close`] comes after the accepted ones.
    pub(crate) fn close(&self) {
        lock(&self.state).closing = true;
        self.room.notify(usize::MAX);
    }

    /// Ends the lane. Returns the accepted items that were not taken.
    pub(crate) fn end(&self) -> Vec<BytesMut> {
        let left = {
            let mut lane = lock(&self.state);
            lane.closing = true;
            lane.ended = true;
            lane.load.items = 0;
            lane.load.bytes = 0;
            let mut left: Vec<_> = lane.full.drain(..).map(|batch| batch.data).collect();
            left.push(lane.open.data.split());
            left
        };
        self.room.notify(usize::MAX);
        left
    }

    /// True if the caller has to put the producer into the loop's inbox.
    pub(crate) fn raise(&self) -> bool {
        self.queued.raise()
    }

    pub(crate) fn has_ended(&self) -> bool {
        let lane = lock(&self.state);
        lane.closing || lane.handles == 0
    }

    // --- the handles' side -----------------------------------------------------------------

    /// Counts one more handle, unless the last one is already gone.
    pub(crate) fn adopt(&self) -> bool {
        let mut lane = lock(&self.state);
        let alive = !lane.closing && (lane.handles > 0 || !lane.announced);
        lane.handles += usize::from(alive);
        alive
    }

    /// Counts one more handle, cloned from a live one.
    pub(crate) fn join(&self) {
        lock(&self.state).handles += 1;
    }

    /// Counts one handle less; true if it was the last.
    pub(crate) fn leave(&self) -> bool {
        let mut lane = lock(&self.state);
        lane.handles -= 1;
        lane.handles == 0
    }

    #[inline]
    fn has_room(&self, lane: &State) -> bool {
        lane.load.items + lane.load.reserved < self.most && lane.load.bytes < limits::LANE_BYTES
    }

    /// Ready with `true` when there is room, which is held for the caller if `reserve`; with `false`
    /// at the end. `listener` keeps the place in the queue between polls.
    pub(crate) fn poll_room(
        &self,
        listener: &mut Option<EventListener>,
        reserve: bool,
        cx: &mut Context<'_>,
    ) -> Poll<bool> {
        loop {
            {
                let mut lane = lock(&self.state);
                let over = lane.closing;
                if over || self.has_room(&lane) {
                    lane.load.reserved += usize::from(reserve && !over);
                    return Poll::Ready(!over);
                }
            }
            // Listen first, look again, and only then sleep, so that no change falls in between.
            match listener {
                None => *listener = Some(self.room.listen()),
                Some(waiting) => match Pin::new(waiting).poll(cx) {
                    Poll::Ready(()) => *listener = None,
                    Poll::Pending => return Poll::Pending,
                },
            }
        }
    }

    /// Gives a reserved place back.
    pub(crate) fn release(&self) {
        lock(&self.state).load.reserved -= 1;
        self.room.notify(usize::MAX);
    }

    /// Accepts an item; `reserved` if a place is held for it, which is used up in any case. `write`
    /// appends the item to the batch with its length in front, in the long form if told so, and
    /// returns its payload's length. True if nothing waited before the item.
    #[inline]
    pub(crate) fn push<E>(
        &self,
        reserved: bool,
        is_online: impl FnOnce() -> bool,
        write: impl FnOnce(&mut BytesMut, bool) -> Result<usize, E>,
    ) -> Result<bool, Refused<E>> {
        let mut lane = lock(&self.state);
        if reserved {
            lane.load.reserved -= 1;
        }
        if lane.closing {
            return Err(Refused::Ended);
        }
        if !reserved {
            if !is_online() {
                return Err(Refused::Offline);
            }
            if !self.has_room(&lane) {
                return Err(Refused::Full);
            }
        }
        let first = lane.load.items == 0;
        let long = lane.long;
        if lane.open.data.capacity() - lane.open.data.len() < ROOM {
            self.make_room(&mut lane);
        }
        let payload = write(&mut lane.open.data, long).map_err(Refused::Unwritten)?;
        lane.load.items += 1;
        lane.open.items += 1;
        lane.open.payload += payload as u64;
        lane.long = payload >= item::LONG_FROM;
        let form = if lane.long || long { item::LONG } else { item::SHORT };
        lane.load.bytes += payload + form;
        if lane.open.data.len() >= limits::BATCH_BYTES as usize {
            self.close_batch(&mut lane);
        }
        Ok(first)
    }

    fn close_batch(&self, lane: &mut State) {
        // The rest of a buffer that grew far beyond a batch is not worth keeping.
        let keep = lane.open.data.capacity() <= 2 * BUFFER;
        let batch = lane.open.split();
        lane.full.push_back(batch);
        let rest = std::mem::take(&mut lane.open.data);
        if keep {
            lane.spare.put(rest, self.spares);
        }
    }

    /// Makes room for at least a small item. One buffer serves many small batches.
    fn make_room(&self, lane: &mut State) {
        if lane.open.data.is_empty() {
            let next = lane.spare.take(BUFFER);
            let rest = std::mem::replace(&mut lane.open.data, next);
            lane.spare.put(rest, self.spares);
        } else {
            lane.open.data.reserve(BUFFER);
        }
    }
}
