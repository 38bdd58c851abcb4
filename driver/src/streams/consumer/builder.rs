//! The builder that configures a consumer.

use std::{marker::PhantomData, sync::Arc};

use mosaik_proto::{
    discovery::PeerInfo,
    functions::Ranking,
    ids::{StreamId, Tag},
    limits,
    streams::{Backoff, ConsumerConfig, Criteria, Replay},
    tickets::{TicketValidator, Zone},
};

use super::{Consumer, shared_state::ConsumerState};
use crate::{
    datum::Datum,
    shared::{
        one_or_many::OneOrMany,
        rankings,
        requirements::{Requirements, Resolved},
    },
    streams::{
        item_type::ItemType, job_queue::WorkerConfig, registry::Registry,
        wait_conditions::ChannelConditions,
    },
};

type OnOpen = Box<dyn FnOnce(&Arc<ConsumerState>) + Send + Sync>;

/// Configures a consumer; [`build`](Self::build) creates it.
#[must_use = "the consumer is not created until `build()` is called"]
#[derive(derive_more::Debug)]
#[debug("ConsumerBuilder {{ config: {:?}, .. }}", settings.config)]
pub struct ConsumerBuilder<'a, D: Datum> {
    settings: Settings<'a>,
    /// False if the id is derived from the item type.
    pub(in crate::streams) is_named: bool,
    datum: PhantomData<fn() -> D>,
}

/// The part of a builder that does not depend on the type of the items.
struct Settings<'a> {
    registry: &'a Arc<Registry>,
    config: ConsumerConfig,
    requirements: Requirements<'a>,
    name: Option<String>,
    on_open: Option<OnOpen>,
}

impl<'a, D: Datum> ConsumerBuilder<'a, D> {
    pub(in crate::streams) fn new(
        registry: &'a Arc<Registry>,
        stream: StreamId,
        is_named: bool,
    ) -> Self {
        Self { settings: Settings::new(registry, stream), is_named, datum: PhantomData }
    }

    /// Subscribes only to producers that satisfy this predicate and all earlier ones.
    ///
    /// The predicate runs in the event loop whenever a producer's entry changes and once a second,
    /// so it must be fast and must not block. If it panics, the producer is refused.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        self.settings.requirements.require(test);
        self
    }

    /// Subscribes only to producers with a ticket that this validator accepts. If called
    /// repeatedly, every validator must accept.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.settings.requirements.require_ticket(validator);
        self
    }

    /// Places the stream in a zone: the consumer subscribes only to producers with the zone's
    /// tickets, and only zone members learn that the stream exists. It is distinct from a stream
    /// with the same id outside the zone. After several calls, it is in the last zone, and the
    /// tickets of all are required.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.settings.requirements.in_zone(zone);
        self
    }

    /// Subscribes only to the producer with the lowest rank, or to the best
    /// [few](Self::with_max_producers). The next one takes over when it ranks better, or when a
    /// producer refuses, closes or is lost. Each switch is reported as
    /// [`StreamEvent::Switched`](crate::streams::StreamEvent::Switched). A later preference replaces
    /// this one.
    ///
    /// A crash is noticed after 5 to 7 s. A producer that returns starts with its next item, or
    /// where it left off if the consumer has [`with_replay`](Self::with_replay).
    ///
    /// `rank` is called again when a producer's entry changes and once a second, so it may depend on
    /// the application's state. If it depends on [`rtt`](PeerInfo::rtt), producers are measured as
    /// for [`prefer_lowest_rtt`](Self::prefer_lowest_rtt). To find that out and to apply the margin,
    /// it is also called with other round-trip times. It must not block. If it panics, the producer
    /// ranks last.
    ///
    /// # Examples
    /// ```no_run
    /// # fn example(network: mosaik::Network, primary: mosaik::PeerId) {
    /// let prices = network.streams().consumer::<u64>().with_stream_id("prices");
    /// let prices = prices.prefer(move |peer| u32::from(peer.id() != primary)).build();
    /// # }
    /// ```
    pub fn prefer(self, rank: impl Fn(&PeerInfo) -> u32 + Send + Sync + 'static) -> Self {
        self.with_ranking(rankings::by_function(rank))
    }

    /// [Prefers](Self::prefer) producers that have all these tags, such as those in the same rack.
    pub fn prefer_tags<V>(self, tags: impl OneOrMany<Tag, V>) -> Self {
        self.with_ranking(rankings::by_tags(tags.into_items().collect()))
    }

    /// [Prefers](Self::prefer) the producer with the lowest round-trip time. The best few are
    /// measured once a second, and the others in turn. Another one takes over when it has been
    /// faster by a fifth and 2 ms for some seconds.
    ///
    /// That is about 4 s after another producer has become faster, or 9 s after the current one has
    /// become slower. The consumer waits longer after a switch that it had to undo.
    pub fn prefer_lowest_rtt(self) -> Self {
        self.with_ranking(Ranking::by_rtt())
    }

    /// [Prefers](Self::prefer) the producer whose
    /// [location](crate::discovery::Discovery::set_location) is nearest to this node's. Those
    /// without one come last. If this node has none, all rank alike.
    pub fn prefer_nearest(self) -> Self {
        self.with_ranking(Ranking::by_distance())
    }

    /// Subscribes to this many producers (at least 1), and replaces one that fails. They are the best
    /// by the [preference](Self::prefer), or any if there is none. Default: one with a preference,
    /// and otherwise all.
    pub fn with_max_producers(mut self, producers: usize) -> Self {
        self.settings.config.preference.get_or_insert_default().producers = producers;
        self
    }

    fn with_ranking(mut self, ranking: Ranking) -> Self {
        self.settings.config.preference.get_or_insert_default().ranking = ranking;
        self
    }

    /// Sets the condition on the connected producers under which the consumer counts as online.
    /// Default: always online.
    pub fn online_when(
        mut self,
        condition: impl FnOnce(ChannelConditions) -> ChannelConditions,
    ) -> Self {
        self.settings.config.online_when = ChannelConditions::evaluate(condition);
        self
    }

    /// Reserved for selecting a subset of the stream. Currently every item is selected.
    pub const fn with_criteria(mut self, criteria: Criteria) -> Self {
        self.settings.config.criteria = criteria;
        self
    }

    /// Sets where to start reading from a new or restarted producer. Default: [`Replay::Live`].
    /// [`ChannelInfo::first`](crate::streams::ChannelInfo::first) returns the actual starting
    /// point.
    ///
    /// Replayed items use the same window as live ones. The producer does not wait for this
    /// consumer until it has nearly caught up; items that are evicted from the replay buffer
    /// meanwhile are reported as a gap.
    pub const fn with_replay(mut self, replay: Replay) -> Self {
        self.settings.config.replay = replay;
        self
    }

    /// Sets whether the consumer also receives items produced on this node. Default: only items
    /// from other nodes.
    ///
    /// The local producer behaves like any other: its predicates and tickets are checked, this
    /// consumer applies backpressure to it, and counts towards its online condition. Its items do
    /// not leave the process.
    pub const fn with_own(mut self, yes: bool) -> Self {
        self.settings.config.own = yes;
        self
    }

    /// Sets the backoff for retrying a producer that refused the subscription.
    pub const fn with_backoff(mut self, backoff: Backoff) -> Self {
        self.settings.config.backoff = backoff;
        self
    }

    /// Sets the flow-control window: the number of items and payload bytes that each producer may
    /// send ahead of what the application has read, from 1 up to [`limits::GRANT_ITEMS`] and
    /// [`limits::GRANT_BYTES`]. A window that is set here keeps its size and does not count against
    /// the node's memory budget.
    ///
    /// By default the window is [`limits::WINDOW_ITEMS`] and [`limits::WINDOW_BYTES`]. It grows on
    /// paths with a large bandwidth-delay product, and shrinks when the memory budget is short.
    pub fn with_window(mut self, items: u64, bytes: u64) -> Self {
        self.settings.config.window_items = items.clamp(1, limits::GRANT_ITEMS);
        self.settings.config.window_bytes = bytes.clamp(1, limits::GRANT_BYTES);
        self.settings.config.fixed_window = true;
        self
    }

    /// Limits the window to the number of jobs that a worker may prefetch.
    pub(in crate::streams) fn with_worker_window(mut self) -> Self {
        let most = if self.settings.config.fixed_window {
            limits::WORKER_JOBS_MAX
        } else {
            limits::WORKER_JOBS
        };
        self.settings.config.window_items = self.settings.config.window_items.min(most);
        self
    }

    /// Sets the name for logs, if the id is not derived from it alone.
    pub(in crate::streams) fn with_name(mut self, name: &str) -> Self {
        self.settings.name = Some(name.into());
        self
    }

    /// Sets the stream id. Default: an id derived from the item type.
    pub fn with_stream_id(mut self, id: impl Into<StreamId>) -> Self {
        self.settings.config.stream = crate::telemetry::id_names::declare(id);
        self.is_named = true;
        self
    }

    /// Sets a function that is called when the consumer is created.
    pub(in crate::streams) fn on_open(
        mut self,
        act: impl FnOnce(&Arc<ConsumerState>) + Send + Sync + 'static,
    ) -> Self {
        self.settings.on_open = Some(Box::new(act));
        self
    }

    /// Creates the consumer, which subscribes to producers in the background as it discovers them.
    ///
    /// # Panics
    /// If this node already has [`limits::STREAMS`] consumers.
    #[must_use]
    pub fn build(self) -> Consumer<D> {
        self.open(None)
    }

    /// Creates the consumer. If `worker` is set, it joins that consumer group.
    pub(in crate::streams) fn open(self, worker: Option<WorkerConfig>) -> Consumer<D> {
        let registry = self.settings.registry;
        let state = self.settings.open(const { ItemType::of::<D>() }, worker);
        Consumer::of(state, Arc::clone(registry))
    }
}

impl<'a> Settings<'a> {
    fn new(registry: &'a Arc<Registry>, stream: StreamId) -> Self {
        let config =
            ConsumerConfig { backoff: registry.shared.backoff, ..ConsumerConfig::new(stream) };
        Self {
            registry,
            config,
            requirements: Requirements::new(&registry.shared),
            name: None,
            on_open: None,
        }
    }

    fn open(mut self, item: ItemType, worker: Option<WorkerConfig>) -> Arc<ConsumerState> {
        self.config.layouts = Some(item.layouts(&self.config.stream, self.name));
        let Resolved { id, demands, zone, .. } = self.requirements.resolve(self.config.stream);
        // A stream in a zone must not match streams outside it by their type name.
        self.config.item_type =
            item.of_stream(&self.config.stream).filter(|_| zone.is_none()).map(Box::new);
        let is_typed_in_zone = zone.is_some() && self.config.stream == (item.derived_stream_id)();
        self.config.stream = id;
        self.config.require = demands.require;
        self.config.validators = demands.validators;
        self.config.consumer_group = worker.as_ref().map(|worker| worker.group.as_str().into());
        let state = self.registry.consumer(self.config, item, worker, zone.as_ref());
        if is_typed_in_zone {
            state.subscriptions.set_type_alias((item.path)());
        }
        if let Some(on_open) = self.on_open {
            on_open(&state);
        }
        state
    }
}
