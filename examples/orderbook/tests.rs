//! Runs the exchange in the simulator, and removes its leader while orders and fills are in flight.
//! The last tests check the order book alone.

use std::{
    collections::BTreeMap,
    error::Error,
    iter,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt as _, future::join};
use mosaik::prelude::*;
use mosaik_sim::{Cluster, HostId, Role};
use mosaik_testkit::seeds;
use orderbook::{
    book::{Book, Depth, Order, Side},
    exchange::{self, Exchange, Subscriber},
    orders,
};

const MS: Duration = Duration::from_millis(1);
/// The pairs of orders that are sent at once. They exceed the leader's prefetch.
const BURST: u64 = 20;

/// The replica of each matcher's latest process.
type Replicas = Arc<Mutex<BTreeMap<HostId, Arc<Group<Exchange>>>>>;

/// Three matchers, a buyer, a seller, and two subscribers at different distances.
struct Market {
    traders: [Producer<Order>; 2],
    subscribers: [(HostId, Subscriber); 2],
    matchers: [HostId; 3],
    replicas: Replicas,
    /// The pairs of orders that have been sent. Each makes one fill.
    pairs: u64,
    cluster: Cluster,
}

impl Market {
    fn new(seed: u64) -> Self {
        let mut cluster = Cluster::empty(seed);
        let replicas = Replicas::default();
        let matchers = [(); 3].map(|()| start_matcher(&mut cluster, Arc::clone(&replicas)));
        let traders = [(); 2].map(|()| {
            let host = cluster.add_node(Role::Client, |node| node.with_tags("trader"));
            exchange::trade(&cluster.start(host)).expect("the first producer")
        });
        let subscribers = [MS, 20 * MS].map(|latency| {
            let host = cluster.add_node(Role::Client, |node| node);
            for matcher in matchers {
                cluster.world().set_latency(matcher, host, latency);
            }
            (host, Subscriber::new(&cluster.start(host)))
        });
        let mut market = Self { traders, subscribers, matchers, replicas, pairs: 0, cluster };
        // The matchers become voters with the first command.
        market.send_burst();
        market.flush();
        for (_, subscriber) in &mut market.subscribers {
            while subscriber.last < BURST {
                market.cluster.wait(subscriber.next()).expect("a fill");
            }
        }
        market.wait_until_redundant();
        market
    }

    fn replica(&self, host: HostId) -> Arc<Group<Exchange>> {
        Arc::clone(&self.replicas.lock().expect("not poisoned")[&host])
    }

    fn wait_until_redundant(&mut self) {
        for host in self.matchers {
            self.cluster.wait(self.replica(host).when().redundant());
        }
    }

    fn leader(&self) -> HostId {
        self.matchers.into_iter().find(|host| self.replica(*host).is_leader()).expect("a leader")
    }

    fn send_burst(&mut self) {
        for number in self.pairs..self.pairs + BURST {
            for (producer, side) in self.traders.iter().zip([Side::Buy, Side::Sell]) {
                let trader = format!("{side:?}");
                let order = Order { trader, number, side, quantity: 1, price: 100 };
                self.cluster.wait(producer.send(order)).expect("accepted");
            }
        }
        self.pairs += BURST;
    }

    fn flush(&mut self) {
        for trader in &self.traders {
            self.cluster.wait(trader.flush()).expect("confirmed");
        }
    }

    /// Checks that each order took effect once, and that the subscribers got or counted each fill.
    /// Returns the counts.
    fn verify(mut self) -> [u64; 2] {
        let pairs = self.pairs;
        let books = self.matchers.map(|host| {
            let replica = self.replica(host);
            self.cluster.wait(replica.query((), Consistency::Strong)).expect("a quorum");
            replica.read(|Exchange { book, placed, .. }| {
                assert_eq!(placed.len() as u64, 2 * pairs);
                // An order that was applied twice would rest, or make another fill.
                assert_eq!(book.depth(), Depth { bids: vec![], asks: vec![] });
                assert_eq!(book.fills.len() as u64, pairs);
                book.fills.clone()
            })
        });
        self.subscribers.map(|(_, mut subscriber)| {
            let earlier = subscriber.last - subscriber.missed;
            let next =
                || (subscriber.last < pairs).then(|| self.cluster.wait(subscriber.next()))?;
            let fills = Vec::from_iter(iter::from_fn(next));
            assert!(fills.is_sorted_by(|a, b| a.number < b.number));
            assert!(books.iter().all(|book| fills.iter().all(|fill| book.contains(fill))));
            assert_eq!(earlier + fills.len() as u64 + subscriber.missed, pairs);
            subscriber.missed
        })
    }
}

fn start_matcher(cluster: &mut Cluster, replicas: Replicas) -> HostId {
    let host = cluster.add_host(Role::Server, move |host, builder| {
        let replicas = Arc::clone(&replicas);
        async move {
            let network = builder.with_tags("matcher").with_autopilot().build().await?;
            let group = Arc::new(exchange::join(&network));
            replicas.lock().expect("not poisoned").insert(host.id(), Arc::clone(&group));
            let stop = host.stopping().then(|()| network.shutdown());
            join(exchange::serve(&network, &group), stop).await.0?;
            Ok::<_, Box<dyn Error + Send + Sync>>(())
        }
    });
    cluster.start(host);
    host
}

/// Applies `outage` to two leaders in turn, each at a random point of a burst.
fn fail_over(outage: fn(&mut Market, HostId)) {
    for seed in seeds::sweep(0..3, 100) {
        let mut rng = seeds::rng(seed);
        let mut market = Market::new(seed);
        for _ in 0..2 {
            let leader = market.leader();
            let replica = market.replica(leader);
            let fills = (market.pairs + 1 + rng.below(BURST / 2)) as usize;
            market.send_burst();
            market.cluster.wait_until(move || replica.read(|it| it.book.fills.len() >= fills));
            let placed = market.replica(leader).read(|it| it.placed.len() as u64);
            assert!(placed < 2 * market.pairs, "no order is in flight");
            outage(&mut market, leader);
            market.wait_until_redundant();
        }
        assert_eq!(market.verify(), [0, 0], "a connected subscriber has missed fills");
    }
}

#[test]
fn the_leader_crashes() {
    fail_over(|market, leader| {
        market.cluster.crash(leader);
        market.send_burst();
        market.flush();
        market.cluster.start(leader);
    });
}

#[test]
fn the_leader_stops() {
    fail_over(|market, leader| {
        market.cluster.stop(leader);
        market.send_burst();
        market.flush();
        market.cluster.start(leader);
    });
}

#[test]
fn the_leader_is_cut_off() {
    fail_over(|market, leader| {
        let heal = market.cluster.isolate(leader);
        market.send_burst();
        market.flush();
        market.cluster.world().inject(heal);
    });
}

#[test]
fn a_leader_confirms_no_order_that_it_cannot_commit() {
    let mut market = Market::new(1);
    let leader = market.leader();
    let followers = Vec::from_iter(market.matchers.into_iter().filter(|host| *host != leader));
    for follower in &followers {
        market.cluster.crash(*follower);
    }
    market.send_burst();
    market.cluster.run_for(100 * MS).expect("no broken promise");
    market.cluster.crash(leader);
    for follower in followers {
        market.cluster.start(follower);
    }
    market.flush();
    market.cluster.start(leader);
    market.wait_until_redundant();
    assert_eq!(market.verify(), [0, 0]);
}

#[test]
fn a_subscriber_counts_the_fills_of_a_leader_that_it_could_not_reach() {
    let mut market = Market::new(1);
    let heal = market.cluster.isolate(market.subscribers[1].0);
    market.send_burst();
    // The leader stops waiting for the subscriber, and moves the cursor.
    market.cluster.run_for(Duration::from_secs(30)).expect("no broken promise");
    let leader = market.leader();
    market.cluster.crash(leader);
    market.cluster.start(leader);
    market.cluster.world().inject(heal);
    market.cluster.run_for(Duration::from_secs(30)).expect("no broken promise");
    market.send_burst();
    market.flush();
    assert_eq!(market.verify(), [0, BURST]);
}

#[test]
fn a_duplicate_order_counts_once() {
    let mut market = Market::new(1);
    market.pairs = 0;
    market.send_burst();
    market.flush();
    market.verify();
}

#[test]
fn the_guide_has_the_code_of_the_example() {
    let (_, code) = include_str!("exchange.rs").split_once("Order};").expect("the last import");
    let guide = include_str!("../../docs/guides/failover.md");
    assert!(guide.contains(&code.replace("pub ", "")));
}

/// Places the orders, and returns the book and each trade's quantity, price and seller.
fn trades(lines: &[&str]) -> (Book, Vec<(u64, u64, String)>) {
    let mut book = Book::default();
    for (line, number) in lines.iter().zip(1..) {
        book.place(orders::parse(line, number).expect("valid").expect("an order"));
    }
    let trades = book.fills.iter();
    let trades = trades.map(|fill| (fill.quantity, fill.price, fill.seller.clone())).collect();
    (book, trades)
}

#[test]
fn orders_match_by_price_and_then_by_time() {
    let lines = ["a sell 5 @ 10.1", "b sell 5 @ 10.1", "c sell 5 @ 10.0", "d buy 12 @ 11"];
    let (book, trades) = trades(&lines);
    let expected = [(5, 1000, "c"), (5, 1010, "a"), (2, 1010, "b")];
    assert_eq!(trades, expected.map(|(quantity, price, who)| (quantity, price, who.into())));
    let (bids, asks) = (vec![], vec![(1010, 3)]);
    assert_eq!(book.depth(), Depth { bids, asks });
}

#[test]
fn limit_prices_hold_and_the_remainder_rests() {
    let (book, trades) = trades(&["a buy 5 @ 9.99", "b sell 7 @ 10", "c buy 9 @ 10.00"]);
    assert_eq!(trades, [(7, 1000, "b".into())]);
    let bids = vec![(1000, 2), (999, 5)];
    assert_eq!(book.depth(), Depth { bids, asks: vec![] });
}

#[test]
fn malformed_orders_are_rejected() {
    assert_eq!(orders::parse("  # nothing", 1), Ok(None));
    for line in ["a buy 5", "a take 5 @ 1", "a buy x @ 1", "a buy 5 @ 1.234"] {
        assert!(orders::parse(line, 1).is_err(), "{line}");
    }
}
