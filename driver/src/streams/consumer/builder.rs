//! The configuration of a consumer.

use std::{fmt, marker::PhantomData, sync::Arc};

use mosaik_proto::{
    discovery::PeerInfo,
    ids::StreamId,
    limits,
    streams::{Backoff, ConsumerConfig, Criteria, Replay},
    tickets::{TicketValidator, Zone},
};

use super::Consumer;
use crate::{
    datum::{Datum, type_of},
    guard::{Guarded, guarded, guarded_zone},
    streams::{registry::Registry, tray::WorkerConfig, when::ChannelConditions},
};

/// Configures a consumer; [`build`](Self::build) opens it.
#[must_use = "a consumer is opened by build()"]
pub struct ConsumerBuilder<'a, D: Datum> {
    registry: &'a Arc<Registry>,
    config: ConsumerConfig,
    own: bool,
    /// True once the application chose a window.
    windowed: bool,
    zone: Option<Zone>,
    datum: PhantomData<fn() -> D>,
}

impl<'a, D: Datum> ConsumerBuilder<'a, D> {
    pub(in crate::streams) fn new(registry: &'a Arc<Registry>, stream: StreamId) -> Self {
        let config = ConsumerConfig::new(stream);
        Self { registry, config, own: false, windowed: false, zone: None, datum: PhantomData }
    }

    /// Follows only producers that also pass this test, which is called again whenever their entry
    /// changes. It runs inside the event loop, so it must be quick and must not block; a panic
    /// refuses.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        let test = guarded(&self.registry.shared, test);
        self.config.require = self.config.require.and(test);
        self
    }

    /// Follows only producers with a ticket that this validator accepts; all must pass.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        let guarded = Guarded::new(validator, &self.registry.shared);
        self.config.validators.push(Arc::new(guarded));
        self
    }

    /// Has the stream in a zone: only producers with its tickets are followed, and only members learn that the stream
    /// exists. In a zone it is another stream than the one of the same id outside. A later call takes the
    /// place of an earlier one.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.zone = Some(guarded_zone(zone, &self.registry.shared));
        self
    }

    /// Online while this condition over its producers is met. Default: always.
    pub fn online_when(
        mut self,
        condition: impl FnOnce(ChannelConditions) -> ChannelConditions,
    ) -> Self {
        self.config.online_when = ChannelConditions::evaluate(condition);
        self
    }

    /// The part of the stream to see. Reserved: everything.
    pub const fn with_criteria(mut self, criteria: Criteria) -> Self {
        self.config.criteria = criteria;
        self
    }

    /// Where to begin with a producer of which nothing was received yet, also when it has started
    /// anew. Default: [`Replay::Live`]. [`ChannelInfo::first`](crate::streams::ChannelInfo::first)
    /// tells where it really began.
    ///
    /// Replayed items share the window with all others of that producer. The producer does not wait
    /// for this consumer until it has nearly caught up: items that leave the tail meanwhile are
    /// reported as a gap.
    pub const fn with_replay(mut self, replay: Replay) -> Self {
        self.config.replay = replay;
        self
    }

    /// Adds the items that this node itself produces. Default: only those of other nodes.
    ///
    /// The node's own producer is like any other: its predicate and tickets count, it waits for
    /// this consumer, and is online with it. Its items do not leave the process.
    pub const fn with_own(mut self, yes: bool) -> Self {
        self.own = yes;
        self
    }

    /// How soon a producer that refused is tried again.
    pub const fn with_backoff(mut self, backoff: Backoff) -> Self {
        self.config.backoff = backoff;
        self
    }

    /// Items and payload bytes that each producer may send ahead of what was taken, from 1 up to
    /// [`limits::GRANT_ITEMS`] and [`limits::GRANT_BYTES`]. Defaults: [`limits::WINDOW_ITEMS`],
    /// [`limits::WINDOW_BYTES`].
    pub fn with_window(mut self, items: u64, bytes: u64) -> Self {
        self.config.window_items = items.clamp(1, limits::GRANT_ITEMS);
        self.config.window_bytes = bytes.clamp(1, limits::GRANT_BYTES);
        self.windowed = true;
        self
    }

    /// Bounds the window to what a worker may take ahead.
    pub(in crate::streams) fn with_worker_window(mut self) -> Self {
        let most = if self.windowed { limits::WORKER_JOBS_MAX } else { limits::WORKER_JOBS };
        self.config.window_items = self.config.window_items.min(most);
        self
    }

    /// The id of the stream.
    pub fn with_stream_id(mut self, id: impl Into<StreamId>) -> Self {
        self.config.stream = crate::inspect::names::declare(id);
        self
    }

    /// Opens the consumer.
    ///
    /// # Panics
    /// If this node has [`limits::STREAMS`] consumers.
    #[must_use]
    pub fn build(self) -> Consumer<D> {
        self.open(None)
    }

    /// Opens the consumer; with `worker` it is one of several workers.
    pub(in crate::streams) fn open(mut self, worker: Option<WorkerConfig>) -> Consumer<D> {
        let mut of = type_of::<D>(&self.config.stream);
        if let Some(zone) = &self.zone {
            self.config.stream = zone.id_of(&self.config.stream);
            self.config.validators.extend_from_slice(zone.validators());
            // Streams outside that are named by the same type are none of ours.
            of = None;
        }
        let cell =
            self.registry.consumer::<D>(self.config, of, self.own, worker, self.zone.as_ref());
        Consumer::of(cell, Arc::clone(self.registry))
    }
}

impl<D: Datum> fmt::Debug for ConsumerBuilder<'_, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerBuilder").field("config", &self.config).finish_non_exhaustive()
    }
}
