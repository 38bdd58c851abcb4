//! A consumer that takes only its best producers (`docs/reference/guarantees.md#preferences`).

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_driver::{
    discovery::Events,
    streams::{
        StreamEvent,
        consumer::{self, Consumer},
    },
};
use mosaik_proto::{
    PeerId,
    discovery::Location,
    internal::sorted::{SortedMap, SortedSet, sort},
    rng::Rng,
};

use super::{Item, Source};
use crate::{CheckError, HostId, Node, Rule, cluster::lock, product::processes::Processes};

/// Checks that every switch and every gap is reported, and that the best producers serve at the end.
#[derive(Debug)]
pub(super) struct Preferring {
    order: Order,
    places: usize,
    views: Processes<Mutex<View>>,
}

#[derive(Clone, Copy, Debug)]
enum Order {
    Rtt,
    Distance,
    PeerId,
}

/// What one consumer has received, and was told.
#[derive(Debug)]
struct View {
    peer: PeerId,
    events: Events<StreamEvent>,
    sources: SortedMap<PeerId, Source>,
    /// The producers that have connected and were not replaced, and whether an item came since.
    in_use: SortedMap<PeerId, bool>,
    /// The items at which a producer began to be in use.
    starts: SortedSet<(PeerId, u64)>,
    /// For each run of which an item has arrived, the number after the latest.
    next: SortedMap<usize, u64>,
}

impl Preferring {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let order = [Order::Rtt, Order::Distance, Order::PeerId][rng.below(3) as usize];
        Self { order, places: 1 + rng.below(2) as usize, views: Processes::new() }
    }

    pub(super) fn start(&self, node: &Node, builder: consumer::Builder<'_, Item>) {
        let builder = match self.order {
            Order::Rtt => builder.prefer_lowest_rtt(),
            Order::Distance => {
                let here = Location::new(0.0, f64::from(longitude(node.host().id())));
                if let Err(error) = node.network().discovery().set_location(here.ok()) {
                    node.note_error(error);
                }
                builder.prefer_nearest()
            }
            Order::PeerId => builder.prefer(|peer| rank_of_id(peer.id())),
        };
        let consumer = builder.with_max_producers(self.places).build();
        let view = self.views.add(node, Mutex::new(View::new(node, &consumer)));
        node.spawn(consume(node.clone(), consumer, view, self.places));
    }

    /// Waits until the consumer is subscribed to the best of the running producers, and no others.
    pub(super) async fn check(&self, node: &Node) -> Result<(), CheckError> {
        let view = self.views.of(node)?;
        let here = node.host().id();
        loop {
            let mut all = Vec::new();
            let mut taken = Vec::new();
            for (host, other) in self.views.all().into_iter().filter(|(host, _)| *host != here) {
                let peer = lock(&other).peer;
                let rank = match self.order {
                    Order::Rtt => 0,
                    Order::Distance => longitude(host).abs_diff(longitude(here)),
                    Order::PeerId => rank_of_id(peer),
                };
                all.push(rank);
                taken.extend(lock(&view).source(peer).is_connected.then_some(rank));
            }
            sort(&mut all);
            sort(&mut taken);
            if taken.iter().eq(all.iter().take(self.places)) {
                return Ok(());
            }
            node.note_error(format_args!("the consumer takes the ranks {taken:?} of {all:?}"));
            node.host().sleep(Duration::from_secs(1)).await;
        }
    }
}

impl View {
    fn new(node: &Node, consumer: &Consumer<Item>) -> Self {
        Self {
            peer: node.network().local().id(),
            events: consumer.events().with_history(),
            sources: SortedMap::new(),
            in_use: SortedMap::new(),
            starts: SortedSet::new(),
            next: SortedMap::new(),
        }
    }

    /// Returns all that the consumer has reported about a peer by now.
    fn source(&mut self, peer: PeerId) -> &mut Source {
        while let Ok(Some(event)) = self.events.try_recv() {
            match event {
                StreamEvent::Connected { peer, first } => {
                    if self.in_use.get(&peer) != Some(&true) {
                        self.in_use.insert(peer, false);
                        self.starts.insert((peer, first));
                    }
                    self.sources.entry(peer).or_default().on_event(event);
                }
                StreamEvent::Switched { from, .. } => _ = self.in_use.remove(&from),
                StreamEvent::Disconnected { peer, .. } | StreamEvent::Gap { peer, .. } => {
                    self.sources.entry(peer).or_default().on_event(event);
                }
                _ => {}
            }
        }
        self.sources.entry(peer).or_default()
    }

    fn on_item(&mut self, item: &Item, peer: PeerId, places: usize) -> Result<(), String> {
        let Item { run, number, .. } = *item;
        self.source(peer);
        let next = self.next.insert(run, number + 1).unwrap_or(number);
        let start = self.starts.range((peer, 0)..=(peer, number)).next_back();
        let expected = start.map_or(next, |(_, first)| next.max(*first));
        if let Some(has_delivered) = self.in_use.get_mut(&peer) {
            *has_delivered = true;
        }
        if number < next {
            Err(format!("follows item {}", next - 1))
        } else if self.in_use.values().filter(|has_delivered| **has_delivered).count() > places {
            Err(format!("arrives although no switch has freed one of the {places} places"))
        } else if let Some(skipped) = self.source(peer).first_unreported(expected..number) {
            Err(format!("arrives without item {skipped}, and without a gap or a switch"))
        } else {
            Ok(())
        }
    }
}

async fn consume(node: Node, mut consumer: Consumer<Item>, view: Arc<Mutex<View>>, places: usize) {
    while let Some((item, from)) = consumer.recv_from().await {
        if let Err(what) = lock(&view).on_item(&item, from.peer, places) {
            let which = format!("item {} of the preferred {}", item.number, from.peer);
            node.fail(Rule::NoSilentGap, format_args!("{which} {what}"));
        }
    }
}

const fn longitude(host: HostId) -> u32 {
    (host.0 % 180) as u32
}

fn rank_of_id(peer: PeerId) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|at| peer.as_bytes()[at]))
}
