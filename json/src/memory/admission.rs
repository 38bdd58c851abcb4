//! Charges a request before each step that enlarges it (MEM-31).

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::lock::Mutex;
use mosaik_driver::internal::memory::Charge;
use mosaik_proto::limits::FLOW_WINDOW;

use super::Buffers;
use crate::{
    error::{Error, ErrorKind, Result},
    wait::before,
};

/// A step that needs no more than this is not charged.
const UNCHARGED_BYTES: u64 = 16 << 10;
/// A step that needs no more than this waits for no larger one, and fits on any node.
const SMALL_BYTES: u64 = 2 << 20;
/// How many times the requests under way count against the next. Their later steps need room too.
const WEIGHT: u64 = 4;
/// How often the first request that waits looks for room.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The steps of a request in their order. Each waits only for the same step of other requests, so
/// no two wait for each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// The HTTP server reads the body, and passes it on.
    Body,
    Upload,
    Execution,
    /// A `take` converts its job. It waits, but is never too large.
    Delivery,
}

/// The small and the large requests of each [`Step`].
#[derive(Default)]
pub(super) struct Lanes([[Lane; 2]; 4]);

#[derive(Default)]
struct Lane {
    reserved: Arc<AtomicU64>,
    /// The bytes that peers have sent ahead for the requests that wait.
    queued: Arc<AtomicU64>,
    /// Locked by the first request that waits.
    turn: Mutex<()>,
}

/// Memory that a request may allocate until this is dropped.
#[derive(derive_more::Debug, Default)]
#[debug("Reservation {{ .. }}")]
pub struct Reservation {
    /// The bytes that were admitted.
    bytes: u64,
    /// Its part of its lane, and what it has yet to allocate.
    held: Option<(Counted, Charge)>,
}

/// A part of a sum, until it is dropped.
struct Counted {
    sum: Arc<AtomicU64>,
    bytes: u64,
}

impl Buffers {
    /// Reserves memory for a step, and waits up to `patience` for other requests to release it.
    pub(crate) async fn admit(
        &self,
        step: Step,
        bytes: u64,
        patience: Duration,
    ) -> Result<Reservation> {
        if bytes <= UNCHARGED_BYTES || !self.memory.is_limited() {
            return Ok(Reservation::default());
        }
        if step != Step::Delivery {
            self.check_ceiling(bytes)?;
        }
        let reserved = Box::pin(before(self.node.sleep(patience), self.reserve(step, bytes)));
        reserved.await.flatten().ok_or_else(|| {
            self.full(&format!(
                "for this request, which needs about {} MiB; nothing changed. Send less at once, \
                 remove entries, or raise the memory limit",
                bytes.div_ceil(1 << 20)
            ))
        })
    }

    /// Fails for good if a request that needs this much would not fit even an empty node.
    pub(crate) fn check_ceiling(&self, bytes: u64) -> Result<()> {
        let ceiling = self.memory.headroom().map_or(u64::MAX, |it| it.ceiling.max(SMALL_BYTES));
        if bytes <= ceiling {
            return Ok(());
        }
        let why = format_args!(
            "this request needs about {} MiB of memory, and the limit of node {} allows {} MiB for \
             one; nothing changed. Send less at once, or raise the memory limit",
            bytes.div_ceil(1 << 20),
            self.node.id(),
            ceiling >> 20
        );
        Err(Error::new(ErrorKind::TooLarge, why))
    }

    async fn reserve(&self, step: Step, bytes: u64) -> Option<Reservation> {
        let is_large = bytes > SMALL_BYTES;
        let lane = &self.lanes.0[step as usize][usize::from(is_large)];
        // Each step counts the same data, and so does the write.
        self.memory.on_allocated(bytes / WEIGHT);
        let is_next = lane.turn.try_lock().is_some();
        let entered = is_next.then(|| lane.enter(step, bytes, self.unreserved_bytes()));
        let counted = match entered.flatten() {
            Some(counted) => counted,
            None => self.wait(lane, step, bytes).await?,
        };
        let is_close = is_large && bytes > self.unreserved_bytes() / 2;
        let charge = self.evict_for(bytes);
        if is_close {
            self.trim().await;
        }
        Some(Reservation { bytes, held: Some((counted, charge)) })
    }

    async fn wait(&self, lane: &Lane, step: Step, bytes: u64) -> Option<Counted> {
        let sent_ahead = if step == Step::Upload { bytes.min(FLOW_WINDOW) } else { 0 };
        let _queued = Counted::add(&lane.queued, sent_ahead, self.free_bytes())?;
        let _turn = lane.turn.lock().await;
        let mut has_made_room = false;
        loop {
            let others = lane.reserved.load(Relaxed);
            self.memory.measure();
            if let Some(counted) = lane.enter(step, bytes, self.unreserved_bytes()) {
                return Some(counted);
            }
            if step == Step::Delivery || self.may_fit_later(bytes, others) {
                self.node.sleep(POLL_INTERVAL).await.then_some(())?;
            } else if std::mem::replace(&mut has_made_room, true) {
                return None;
            } else {
                self.make_room(bytes).await;
            }
        }
    }

    /// Returns true if the end of other requests may make room. One that waits in vain blocks its lane.
    fn may_fit_later(&self, bytes: u64, others: u64) -> bool {
        self.memory.headroom().is_none_or(|room| {
            let freed = if others > 0 { others * WEIGHT + room.of_readers } else { 0 };
            bytes <= (room.free + freed).max(SMALL_BYTES)
        })
    }

    async fn make_room(&self, bytes: u64) {
        // A request that can never fit ends no reader.
        let would_fit = self.memory.headroom().is_some_and(|it| bytes <= it.free + it.of_readers);
        let _charge = would_fit.then(|| self.evict_for(bytes));
        self.node.sleep(POLL_INTERVAL).await;
        self.trim().await;
    }

    fn evict_for(&self, bytes: u64) -> Charge {
        let charge = self.memory.charge(None);
        charge.set_reserved(bytes);
        self.memory.evict();
        charge
    }

    /// Large blocks do not reuse what evictions and earlier requests have freed.
    async fn trim(&self) {
        let memory = Arc::clone(&self.memory);
        self.node.node_blocking(move || memory.trim()).await;
    }
}

impl Reservation {
    /// Records that the request has arrived, so that measurements include it.
    pub fn on_received(&mut self) {
        self.shrink(self.bytes, 0);
    }

    /// Records that a write lacks only its copies in the log and the content.
    pub(crate) fn on_converted(&mut self) {
        self.shrink(self.bytes / WEIGHT, self.bytes / 2);
    }

    /// Records that the request stores nothing, and may now wait long for a handler or a consumer.
    pub fn on_passed_on(&mut self) {
        self.shrink(self.bytes / WEIGHT / 2, 0);
    }

    fn shrink(&mut self, in_lane: u64, unallocated: u64) {
        let Some((counted, charge)) = &mut self.held else { return };
        let released = counted.bytes.saturating_sub(in_lane);
        counted.bytes -= released;
        counted.sum.fetch_sub(released, Relaxed);
        charge.set_reserved(unallocated);
    }
}

impl Lane {
    fn enter(&self, step: Step, bytes: u64, free: u64) -> Option<Counted> {
        let free = if step == Step::Delivery { free.max(bytes) } else { free };
        Counted::add(&self.reserved, bytes, free)
    }
}

impl Counted {
    /// One request can have all the free memory, and several about a quarter of it.
    fn add(sum: &Arc<AtomicU64>, bytes: u64, free: u64) -> Option<Self> {
        let fits = |others: u64| others * WEIGHT + bytes <= free.max(SMALL_BYTES);
        sum.try_update(Relaxed, Relaxed, |others| fits(others).then_some(others + bytes)).ok()?;
        Some(Self { sum: Arc::clone(sum), bytes })
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.sum.fetch_sub(self.bytes, Relaxed);
    }
}
