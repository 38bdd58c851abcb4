//! Measures the memory of a node, and tells its groups and collections how much is left (ADR 0060).

mod cgroup;
mod charge;
mod limit;
mod machine;
mod native;
mod probe;
mod requests;
mod state_mark;
mod trim;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use metrics::Gauge;
use mosaik_os::internal::{allocator, watch::lock};
use mosaik_proto::{
    ids::PeerId,
    internal::admission::{self, ChargeId, Footprint, NodeRoom, Usage},
    time::Instant,
};

pub use self::{
    charge::{Charge, Evict},
    probe::Probe,
    requests::Estimate,
    state_mark::{Replaced, StateMark},
};
use crate::blocking::Background;

/// The room with which large writes are already refused.
pub const NEARLY_FULL_BYTES: u64 = 1024 * 1024;
/// The room from which the log warns again of its end.
const RECOVERED_BYTES: u64 = 16 * 1024 * 1024;
/// The least time between two warnings of refused writes.
const REFUSAL_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Owns the [`admission::Memory`] of a node.
#[derive(derive_more::Debug)]
#[debug("Memory {{ .. }}")]
pub struct Memory {
    /// Held from a measurement until its result is delivered, so that results arrive in order.
    probe: Mutex<Probe>,
    /// The bytes of data that may be written or removed until the next measurement.
    countdown: AtomicI64,
    /// True if there is an [`interval`](Self::interval), which the event loop asks before each sleep.
    is_timed: AtomicBool,
    /// Locked before the account of a holder.
    state: Mutex<State>,
    estimator: Mutex<Option<Weak<dyn Estimate>>>,
    clock: Background,
    limit_gauge: Gauge,
    room_gauge: Gauge,
}

#[derive(Default)]
struct State {
    memory: admission::Memory,
    last_id: u64,
    holders: BTreeMap<u64, (Footprint, Weak<dyn Holder>)>,
    /// The holders that have stopped receiving for lack of memory.
    behind: BTreeSet<u64>,
    evictable: BTreeMap<ChargeId, Weak<dyn Evict>>,
    has_warned: bool,
    next_refusal_warning: Instant,
}

/// A group or collection, whose writes the memory limits.
pub(crate) trait Holder: Send + Sync {
    fn on_memory(&self, room: Option<NodeRoom>);
}

/// One holder's part of the memory of its node, until it is closed or dropped.
pub(crate) struct Share {
    memory: Arc<Memory>,
    id: u64,
}

/// A snapshot that is being written to memory, until this is dropped.
#[derive(Debug)]
pub struct StagedSnapshot<'a> {
    memory: &'a Memory,
    bytes: u64,
}

impl Memory {
    /// Creates an account without limits, which exports its limit and its room to these gauges.
    pub fn new(clock: Background, limit_gauge: Gauge, room_gauge: Gauge) -> Self {
        Self {
            probe: Mutex::default(),
            countdown: AtomicI64::new(0),
            is_timed: AtomicBool::new(false),
            state: Mutex::default(),
            estimator: Mutex::default(),
            clock,
            limit_gauge,
            room_gauge,
        }
    }

    /// Starts to follow these limits.
    pub fn set_probe(&self, probe: Probe) {
        *lock(&self.probe) = probe;
        self.measure();
    }

    /// Adds a holder, and tells it the room.
    pub(crate) fn share(self: &Arc<Self>, holder: &Arc<impl Holder + 'static>) -> Share {
        let state = &mut *lock(&self.state);
        state.last_id += 1;
        let weak = Arc::downgrade(holder);
        state.holders.insert(state.last_id, (Footprint::default(), weak));
        holder.on_memory(state.memory.room());
        Share { memory: Arc::clone(self), id: state.last_id }
    }

    /// Returns the time after which [`measure`](Self::measure) has to be called.
    pub fn interval(&self) -> Option<Duration> {
        self.is_timed.load(Relaxed).then(|| lock(&self.state).memory.interval())?
    }

    /// Returns the room as of the last measurement, or `None` without a limit.
    pub fn room(&self) -> Option<NodeRoom> {
        lock(&self.state).memory.room()
    }

    /// Measures, unless another thread is doing so. It reads a few files of the kernel, and no disk.
    pub fn measure(&self) {
        self.update_estimates();
        self.update_room();
        self.evict();
    }

    fn update_room(&self) {
        let Ok(probe) = self.probe.try_lock() else { return };
        let (usage, now) = (probe.read(), self.clock.now());
        if lock(&self.state).lacks_room() {
            trim::if_due(&self.clock);
        }
        let mut state = lock(&self.state);
        let has_changed = state.memory.on_measured(usage, now);
        self.countdown.store(state.memory.step().cast_signed(), Relaxed);
        self.is_timed.store(state.memory.interval().is_some(), Relaxed);
        let room = state.memory.room();
        self.limit_gauge.set(usage.map_or(f64::INFINITY, |usage| usage.limit as f64));
        self.room_gauge.set(room.map_or(f64::INFINITY, |own| own.room.growth as f64));
        if !has_changed {
            return;
        }
        if let Some((usage, own)) = usage.zip(room) {
            state.warn_if_full(usage, own);
        }
        let holders = Vec::from_iter(state.holders.values().filter_map(|(_, it)| it.upgrade()));
        // Dropping a holder locks the state.
        drop(state);
        if let Some(own) = room.filter(|own| own.is_measured) {
            allocator::set_room(own.room.growth);
        }
        for holder in holders {
            holder.on_memory(room);
        }
    }

    /// MEM-34: logs the member that lacks the memory for a write.
    pub(crate) fn warn_of_refusal(&self, member: PeerId) {
        let now = self.clock.now();
        {
            let next = &mut lock(&self.state).next_refusal_warning;
            if now < *next {
                return;
            }
            *next = now + REFUSAL_WARNING_INTERVAL;
        }
        tracing::warn!(
            "a write was refused, because member {member} has no memory left for it; remove entries \
             or raise that member's limit"
        );
    }

    /// Counts data that was written or removed, and measures if that is due.
    #[inline]
    fn on_turnover(&self, bytes: u64) {
        let bytes = bytes.cast_signed();
        if self.countdown.fetch_sub(bytes, Relaxed) <= bytes {
            self.measure();
        }
    }
}

impl State {
    /// MEM-37: a holder may be behind with much room, because a whole content has to fit.
    fn lacks_room(&self) -> bool {
        self.memory.room().is_some_and(|own| {
            own.is_measured
                && (trim::is_short(own.room.growth, own.limit) || !self.behind.is_empty())
        })
    }

    fn warn_if_full(&mut self, usage: Usage, own: NodeRoom) {
        self.has_warned &= own.room.growth < RECOVERED_BYTES;
        if own.room.growth < NEARLY_FULL_BYTES && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                limit = usage.limit,
                used = usage.used,
                "this node is close to its memory limit, so writes that add data are refused; remove \
                 entries or raise the limit"
            );
        }
    }
}

impl Share {
    pub(crate) const fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// Records what the holder has in memory.
    pub(crate) fn set_footprint(&self, footprint: Footprint) {
        let changed = {
            let State { memory, holders, .. } = &mut *lock(&self.memory.state);
            let Some((held, _)) = holders.get_mut(&self.id) else { return };
            memory.set_footprint(std::mem::replace(held, footprint), footprint)
        };
        self.on_turnover(changed);
    }

    /// Counts data that was queued or applied, and measures if that is due.
    #[inline]
    pub(crate) fn on_turnover(&self, bytes: u64) {
        self.memory.on_turnover(bytes);
    }

    pub(crate) fn set_behind(&self, is_behind: bool) {
        let state = &mut *lock(&self.memory.state);
        if is_behind && state.holders.contains_key(&self.id) {
            state.behind.insert(self.id);
        } else {
            state.behind.remove(&self.id);
        }
    }

    pub(crate) fn stage_snapshot(&self) -> StagedSnapshot<'_> {
        StagedSnapshot { memory: &self.memory, bytes: 0 }
    }

    /// Measures now, and returns the room of the node.
    pub(crate) fn measure(&self) -> Option<NodeRoom> {
        self.memory.measure();
        lock(&self.memory.state).memory.room()
    }

    /// Removes the holder, because it is closed. Its handles may still exist.
    pub(crate) fn close(&self) {
        let freed = {
            let State { memory, holders, behind, .. } = &mut *lock(&self.memory.state);
            behind.remove(&self.id);
            let Some((held, _)) = holders.remove(&self.id) else { return };
            memory.set_footprint(held, Footprint::default())
        };
        self.on_turnover(freed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.close();
    }
}

impl StagedSnapshot<'_> {
    /// Counts further bytes of the snapshot.
    pub fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        lock(&self.memory.state).memory.on_staged(bytes);
    }
}

impl Drop for StagedSnapshot<'_> {
    fn drop(&mut self) {
        let now = self.memory.clock.now();
        lock(&self.memory.state).memory.end_snapshot(self.bytes, now);
        allocator::record_turnover(self.bytes);
    }
}
