//! Invariant checkers, one per file. They observe only the events and actions of nodes.
//!
//! | checker | when | invariant |
//! |---|---|---|
//! | [`versions`] | every step | peer entries are authentic, versions never decrease, and leave messages are final |
//! | [`order`] | every step | items arrive in order, without duplicates or unreported gaps |
//! | [`credit`] | every step | no consumer receives more than its flow-control credit |
//! | [`ends`] | every step | both ends report the same gaps; no consumer is disconnected or loses items without cause |
//! | [`stream_signals`] | level 2 | the conditions and counters of stream handles are true |
//! | [`presence`] | every step | no node removes a peer that it is connected to |
//! | [`bounds`] | every step | send queues, producer windows and actions per step are bounded |
//! | [`signals`] | when a signal of a group fires | its definition holds |
//! | [`catalog`] | after faults end | every catalog lists exactly the running peers |
//! | [`links`] | after faults end | each pair of hosts has at most one connection |
//! | [`determinism`] | two runs | the same seed produces the same trace |

pub mod bounds;
pub mod catalog;
pub mod credit;
pub mod determinism;
pub mod ends;
pub mod eventual;
pub mod groups;
pub mod links;
pub mod order;
pub mod presence;
pub mod signals;
pub mod stream_signals;
pub mod versions;

use mosaik_proto::{
    PeerId,
    discovery::{Change as CatalogChange, Tombstone},
    groups::{Counter as GroupCounter, Output},
    ids::{ConsumerId, SubscriptionId},
    internal::sorted::{SortedMap, SortedSet},
    links::Counter as LinkCounter,
    node::{Action, Event},
    streams::{Change, Counter as StreamCounter, Delivery, Owner, State},
    time::Instant,
    wire::CloseCode,
};

use crate::net::Process;

/// One subscription of one consumer of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The process in which the consumer runs.
    pub process: Process,
    /// The consumer.
    pub consumer: ConsumerId,
    /// The subscription of that consumer.
    pub subscription: SubscriptionId,
}

/// The checkers that look at every step.
#[derive(Debug, Default)]
pub struct Checkers {
    /// Checks peer entries and leave messages.
    pub versions: versions::Versions,
    /// Checks the order and completeness of items.
    pub order: order::Order,
    /// Checks that senders keep to their credit.
    pub credit: credit::Credit,
    /// Compares both ends of subscriptions.
    pub ends: ends::Ends,
    /// Checks that no connected peer is removed from a catalog.
    pub presence: presence::Presence,
    /// Checks logs, lineages and clients of groups.
    pub groups: groups::Groups,
    /// Checks the bounds of queues.
    pub bounds: bounds::Bounds,
    /// Leave messages that take effect once their process has left all of its groups.
    farewells: SortedMap<Process, Tombstone>,
    /// The processes with an open eventual collection, which also delays their leave message.
    pub(crate) replicas: SortedSet<Process>,
    refused: u64,
    /// Subscriptions to a hostile host, whose items are not checked for order.
    strange: SortedSet<Place>,
    /// True if some hosts break the protocol on purpose: nodes may then report them for it.
    pub hostile: bool,
}

impl Checkers {
    /// Checks an event that a process is about to handle.
    ///
    /// # Errors
    /// Returns a description of the violated invariant.
    pub fn event(&mut self, process: Process, event: &Event) -> Result<(), String> {
        self.versions.event(process, event);
        match event {
            Event::LocalEntry(entry) => {
                self.versions.signed(entry);
                self.ends.signed(process, entry);
            }
            Event::OpenConsumer { consumer, config } => {
                self.credit.opened((process, *consumer), config.window_items, config.window_bytes);
                self.ends.consumer(process, *consumer, config.stream);
            }
            Event::LinkUp { rtt, .. } | Event::LinkRtt { rtt, .. } => {
                self.credit.measured(process, *rtt)
            }
            Event::OpenProducer { producer, config } => {
                self.ends.producer(process, *producer, config);
            }
            Event::Offer { producer, data, .. } => self.ends.offered(process, *producer, data),
            Event::Consumed { consumer, subscription, items, bytes } => {
                let place = Place { process, consumer: *consumer, subscription: *subscription };
                self.credit.consumed(place, *items, *bytes);
            }
            Event::Shutdown(tombstone) => self.shutdown(process, tombstone),
            _ => {}
        }
        self.groups.event(process, event);
        self.bounds.event(process, event)
    }

    /// Records the start of a graceful shutdown. The leave message takes effect only after the
    /// process has left its groups (NODE-02); until then, peers that removed it may add it again.
    pub(crate) fn shutdown(&mut self, process: Process, tombstone: &Tombstone) {
        self.farewells.insert(process, tombstone.clone());
        self.say_farewell(process);
    }

    pub(crate) fn replica_closed(&mut self, process: Process) {
        self.replicas.remove(&process);
        self.say_farewell(process);
    }

    fn say_farewell(&mut self, process: Process) {
        if self.groups.has_part(process) || self.replicas.contains(&process) {
            return;
        }
        if let Some(tombstone) = self.farewells.remove(&process) {
            self.versions.departed(tombstone.peer(), tombstone.version());
        }
    }

    /// Checks an action of a process.
    ///
    /// # Errors
    /// Returns a description of the violated invariant.
    pub fn action(
        &mut self,
        now: Instant,
        process: Process,
        action: &Action,
    ) -> Result<(), String> {
        match action {
            Action::Catalog(CatalogChange::Entry { entry, .. }) => {
                self.versions.seen(process, entry)?;
            }
            Action::Catalog(CatalogChange::Gone { peer, .. }) => {
                let departed = self.versions.has_departed(process, peer) || !self.is_honest(*peer);
                self.presence.gone(process, *peer, departed)?;
                self.versions.gone(process, *peer);
            }
            Action::Path { peer, rtt } => self.presence.path(process, *peer, rtt.is_some()),
            Action::Deliver(delivery) => self.delivered(process, delivery)?,
            Action::Streams(change) => self.stream(process, change)?,
            Action::Write { channel, head, .. } => {
                self.ends.wrote(now, process, *channel, head.as_slice());
            }
            Action::CountStreams(StreamCounter::Rejected(..)) => self.refused += 1,
            Action::CloseChannel { channel, code: CloseCode::STREAM_TOO_SLOW } => {
                self.ends.too_slow(now, process, *channel)?;
            }
            Action::CountStreams(StreamCounter::Violation(_))
            | Action::CountLinks(LinkCounter::Violation)
                if !self.hostile =>
            {
                return Err(format!("{process:?} reported a protocol violation by an honest peer"));
            }
            Action::CountGroups(GroupCounter::Violation(_)) if !self.hostile => {
                return Err(format!(
                    "{process:?} reported a protocol violation by an honest group member"
                ));
            }
            Action::Group { output, .. } => {
                self.groups.action(now, process, action)?;
                if matches!(output, Output::Closed) {
                    self.say_farewell(process);
                }
            }
            _ => {}
        }
        self.bounds.action(process, action)
    }

    fn delivered(&mut self, process: Process, delivery: &Delivery) -> Result<(), String> {
        let Delivery { consumer, subscription, first, items: count, data } = delivery;
        let place = Place { process, consumer: *consumer, subscription: *subscription };
        let items =
            if self.strange.contains(&place) { order::sizes(data)? } else { order::read(data)? };
        if items.len() != *count as usize {
            return Err(format!(
                "{place:?}: batch contains {} items but declares {count}",
                items.len()
            ));
        }
        self.credit.delivered(place, &items)?;
        if self.strange.contains(&place) {
            return Ok(());
        }
        self.order.delivered(place, *first, &items)?;
        self.ends.delivered(place, &items)
    }

    fn is_honest(&self, peer: PeerId) -> bool {
        !self.hostile || self.ends.knows(peer)
    }

    /// The number of times that a producer refused a consumer.
    #[must_use]
    pub const fn refused(&self) -> u64 {
        self.refused
    }

    /// Discards the state of a process that has exited.
    pub fn ended(&mut self, process: Process) {
        self.bounds.ended(process);
        self.presence.ended(process);
        self.groups.ended(process);
        self.farewells.remove(&process);
        self.replicas.remove(&process);
    }

    fn stream(&mut self, process: Process, change: &Change) -> Result<(), String> {
        let place = |owner: &Owner, subscription: &SubscriptionId| match owner {
            Owner::Consumer(consumer) => {
                Some(Place { process, consumer: *consumer, subscription: *subscription })
            }
            Owner::Producer(_) => None,
        };
        match change {
            Change::Channel { owner: Owner::Producer(producer), subscription, peer, .. } => {
                self.ends.serves(process, *producer, *subscription, peer.id());
            }
            Change::Channel { owner, subscription, peer, state, .. } => {
                if let Some(place) = place(owner, subscription) {
                    if !self.is_honest(peer.id()) {
                        self.strange.insert(place);
                        return Ok(());
                    }
                    self.order.subscribed(place, peer.id());
                    if *state == State::Connected {
                        self.ends.connected(place, peer.id())?;
                    }
                }
            }
            Change::Gap { owner: Owner::Producer(producer), subscription, first, last } => {
                self.ends.dropped(process, *producer, *subscription, (*first, *last))?;
            }
            Change::Gap { owner, subscription, first, last } => {
                let place = place(owner, subscription);
                if let Some(place) = place.filter(|place| !self.strange.contains(place)) {
                    self.order.gap(place, *first, *last)?;
                    self.ends.missed(place, *first, *last)?;
                }
            }
            Change::Restarted { owner, subscription } => {
                if let Some(place) = place(owner, subscription) {
                    self.order.restarted(place);
                    self.ends.restarted(place);
                }
            }
            Change::ChannelGone { .. } | Change::Online { .. } | Change::Progress { .. } => {}
        }
        Ok(())
    }
}

/// Returns the first eight bytes of a peer id, which identify the producer in item stamps.
#[must_use]
pub fn short(peer: &PeerId) -> u64 {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&peer.as_bytes()[..8]);
    u64::from_be_bytes(bytes)
}
