//! Runs the exchange in the simulator, and removes its leader and subscribers while orders and fills are in flight.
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
use mosaik_sim::{Cluster, Fault, HostId, Role, level2::World};
use mosaik_testkit::seeds;
use orderbook::{
    book::{Book, Depth, Fill, Order, Side},
    exchange::{
        self, BACKLOG_MAX, Command, Exchange, FILLS_KEPT, NAME_BYTES_MAX, Numbers, RANGES_MAX,
        Subscriber, WINDOW,
    },
    orders,
};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// The pairs of orders that are sent at once. They exceed the leader's window.
const BURST: u64 = WINDOW + 50;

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
    /// The length of the traders' names, which decides the size of orders and fills.
    name_bytes: usize,
    cluster: Cluster,
}

impl Market {
    fn new(seed: u64) -> Self {
        Self::on(Cluster::empty(seed))
    }

    /// Uses the modelled transport, which is faster than QUIC.
    fn modelled(seed: u64) -> Self {
        Self::on(Cluster::with_world(World::new(seed)))
    }

    fn on(mut cluster: Cluster) -> Self {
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
        let mut market =
            Self { traders, subscribers, matchers, replicas, pairs: 0, name_bytes: 4, cluster };
        // The matchers become voters with the first command.
        market.send_burst();
        market.flush();
        market.read(0);
        market.read(1);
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

    fn state<T>(&self, read: impl FnOnce(&Exchange) -> T) -> T {
        self.replica(self.leader()).read(read)
    }

    fn run_for(&mut self, time: Duration) {
        self.cluster.run_for(time).expect("no broken promise");
    }

    fn send_burst(&mut self) {
        self.send(BURST);
    }

    fn send(&mut self, pairs: u64) {
        for number in self.pairs..self.pairs + pairs {
            for (producer, side) in self.traders.iter().zip([Side::Buy, Side::Sell]) {
                let trader = format!("{:1$}", format!("{side:?}"), self.name_bytes);
                let order = Order { trader, number, side, quantity: 1, price: 100 };
                self.cluster.wait(producer.send(order)).expect("accepted");
            }
        }
        self.pairs += pairs;
    }

    fn flush(&mut self) {
        for trader in &self.traders {
            self.cluster.wait(trader.flush()).expect("confirmed");
        }
    }

    /// Reads a subscriber up to the last fill, and returns how long that took.
    fn read(&mut self, subscriber: usize) -> Duration {
        let start = self.cluster.now();
        let (_, subscriber) = &mut self.subscribers[subscriber];
        let pairs = self.pairs;
        self.cluster.wait(async {
            while subscriber.last < pairs {
                subscriber.next().await.expect("a fill");
            }
        });
        self.cluster.now().since(start)
    }

    /// Starts a subscriber's host again, which resumes after the last fill that it has read.
    fn restart_subscriber(&mut self, subscriber: usize) {
        let (host, old) = &mut self.subscribers[subscriber];
        let mut new = Subscriber::new(&self.cluster.start(*host));
        (new.last, new.missed) = (old.last, old.missed);
        *old = new;
    }

    /// Sends a burst, and returns the leader once it has committed a random part of it.
    fn interrupt_burst(&mut self, seed: u64) -> HostId {
        let leader = self.leader();
        let replica = self.replica(leader);
        let orders = (2 * self.pairs + 1 + seeds::rng(seed).below(BURST / 2)) as usize;
        self.send_burst();
        self.cluster.wait_until(move || replica.read(|it| it.orders >= orders));
        assert!(self.state(|it| it.orders as u64) < 2 * self.pairs, "no order is in flight");
        leader
    }

    /// Checks that each order took effect once, and that the subscribers got or counted each fill.
    /// Returns the counts.
    fn verify(mut self) -> [u64; 2] {
        let pairs = self.pairs;
        let books = self.matchers.map(|host| {
            let replica = self.replica(host);
            self.cluster.wait(replica.query((), Consistency::Strong)).expect("a quorum");
            replica.read(|exchange| {
                let book = &exchange.book;
                assert_eq!(exchange.orders as u64, 2 * pairs);
                // An order that was applied twice would rest, or make another fill.
                assert_eq!(book.depth(), Depth { bids: vec![], asks: vec![] });
                assert_eq!(exchange.last_fill(), pairs);
                book.fills.clone()
            })
        });
        self.subscribers.map(|(_, mut subscriber)| {
            let earlier = subscriber.last - subscriber.missed;
            let next =
                || (subscriber.last < pairs).then(|| self.cluster.wait(subscriber.next()))?;
            let fills = Vec::from_iter(iter::from_fn(next));
            assert!(fills.is_sorted_by(|a, b| a.number < b.number));
            for book in &books {
                let kept =
                    |fill: &Fill| book.get(fill.number.checked_sub(book[0].number)? as usize);
                assert!(fills.iter().all(|fill| kept(fill).is_none_or(|kept| kept == fill)));
            }
            assert_eq!(earlier + fills.len() as u64 + subscriber.missed, pairs);
            subscriber.missed
        })
    }
}

fn start_matcher(cluster: &mut Cluster, replicas: Replicas) -> HostId {
    let host = cluster.add_host(Role::Server, move |host, builder| {
        let replicas = Arc::clone(&replicas);
        async move {
            let network = builder.with_tags("matcher").build().await?;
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
        let mut market = Market::new(seed);
        // With long names a batch takes several messages, so that a part of it can be committed.
        for name_bytes in [4, 200] {
            market.name_bytes = name_bytes;
            let leader = market.interrupt_burst(seed);
            outage(&mut market, leader);
            market.wait_until_redundant();
        }
        assert_eq!(market.verify(), [0, 0], "a connected subscriber has missed fills");
    }
}

#[test]
fn the_leader_crashes_and_its_orders_are_confirmed_within_a_second_and_a_half() {
    fail_over(|market, leader| {
        let start = market.cluster.now();
        market.cluster.crash(leader);
        market.send_burst();
        market.flush();
        let time = market.cluster.now().since(start);
        println!("all orders are confirmed after {time:?}");
        assert!(time < 1_500 * MS, "{time:?}");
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
    market.run_for(100 * MS);
    market.cluster.crash(leader);
    for follower in followers {
        market.cluster.start(follower);
    }
    market.flush();
    market.cluster.start(leader);
    market.wait_until_redundant();
    assert_eq!(market.verify(), [0, 0]);
}

fn on_several_seeds(test: fn(Market, u64)) {
    for seed in seeds::sweep(0..3, 20) {
        test(Market::modelled(seed), seed);
    }
}

#[test]
fn a_batch_that_is_interrupted_by_a_loss_of_quorum_takes_effect_once() {
    on_several_seeds(|mut market, seed| {
        market.name_bytes = NAME_BYTES_MAX;
        let leader = market.interrupt_burst(seed);
        // The traders still reach the leader. The outage is longer than a command's timeout.
        let followers = market.matchers.into_iter().filter(|host| *host != leader);
        let paths = Vec::from_iter(followers.map(|follower| (follower, leader)));
        market.cluster.world().inject(Fault::Cut(paths.clone()));
        market.run_for(40 * SECOND);
        market.cluster.world().inject(Fault::Mend(paths));
        market.flush();
        assert_eq!(market.verify(), [0, 0]);
    });
}

#[test]
fn a_refused_batch_is_delivered_again() {
    on_several_seeds(|mut market, _| {
        market.run_for(SECOND);
        // A failed write that nobody awaits makes the handle refuse its next one.
        let trader = "x".repeat(mosaik::proto::limits::COMMAND_BYTES);
        let order = Order { trader, number: 0, side: Side::Buy, quantity: 1, price: 100 };
        drop(market.replica(market.leader()).execute(Command::Place(order)));
        market.send_burst();
        market.flush();
        assert_eq!(market.verify(), [0, 0]);
    });
}

#[test]
fn orders_are_committed_in_batches() {
    let mut market = Market::new(1);
    let leader = market.leader();
    for follower in market.matchers.into_iter().filter(|host| *host != leader) {
        market.cluster.world().set_latency(leader, follower, 5 * MS);
    }
    market.send_burst();
    assert!(market.read(0) < 20 * 10 * MS, "the burst took more than twenty round trips");
}

#[test]
fn an_order_that_is_too_large_for_a_command_blocks_no_other() {
    on_several_seeds(|mut market, _| {
        // With its other fields, this is the largest item that a stream accepts.
        let trader = "x".repeat(mosaik::proto::limits::ITEM_BYTES - 8);
        let order = Order { trader, number: 0, side: Side::Buy, quantity: 1, price: 100 };
        market.send(10);
        market.cluster.wait(market.traders[0].send(order)).expect("accepted");
        market.send(10);
        market.flush();
        assert_eq!(market.verify(), [0, 0]);
    });
}

#[test]
fn after_a_crash_no_order_waits_for_the_timeout_of_the_link() {
    for seed in seeds::sweep(0..3, 20) {
        let mut market = Market::new(seed);
        market.cluster.crash(market.leader());
        market.send(10);
        let crashed = market.cluster.now();
        let replicas = market.matchers.map(|host| market.replica(host));
        let has = |orders| replicas.iter().any(|it| it.read(|it| it.orders as u64) > orders);
        while !has(2 * BURST) {
            market.send(1);
            market.run_for(50 * MS);
        }
        let resumed = market.cluster.now().since(crashed);
        market.flush();
        let slowest = market.cluster.now().since(crashed);
        println!("new orders resumed after {resumed:?}, and the slowest took {slowest:?}");
        assert!(resumed < SECOND && slowest < 1_500 * MS);
    }
}

#[test]
fn a_killed_subscriber_delays_only_the_cursor() {
    on_several_seeds(|mut market, _| {
        market.run_for(SECOND);
        market.cluster.crash(market.subscribers[1].0);
        let crashed = market.cluster.now();
        // These fills exceed a window and a replay buffer of the default sizes.
        market.name_bytes = NAME_BYTES_MAX;
        for _ in 0..10 {
            market.send_burst();
            assert!(market.read(0) < 300 * MS);
        }
        market.run_for(SECOND);
        assert_eq!(market.state(|it| it.published), BURST, "the flush has not ended");
        let replica = market.replica(market.leader());
        market.cluster.wait_until(move || replica.read(|it| it.published == it.last_fill()));
        let waited = market.cluster.now().since(crashed);
        println!("the cursor waited for {waited:?}");
        assert!(waited < 16 * SECOND);
        market.restart_subscriber(1);
        assert_eq!(market.verify(), [0, 0]);
    });
}

#[test]
fn a_subscriber_that_does_not_read_delays_no_other_and_catches_up() {
    on_several_seeds(|mut market, _| {
        market.name_bytes = NAME_BYTES_MAX;
        for _ in 0..10 {
            market.send_burst();
            assert!(market.read(0) < 300 * MS);
            market.run_for(SECOND);
        }
        assert_eq!(market.verify(), [0, 0]);
    });
}

#[test]
fn fills_wait_for_a_subscriber_through_a_failover() {
    on_several_seeds(|mut market, seed| {
        market.run_for(SECOND);
        for (host, _) in &market.subscribers {
            market.cluster.stop(*host);
        }
        let leader = market.interrupt_burst(seed);
        market.cluster.crash(leader);
        market.flush();
        market.cluster.start(leader);
        market.run_for(30 * SECOND);
        assert_eq!(market.state(|it| it.published), BURST);
        market.restart_subscriber(0);
        market.read(0);
        market.restart_subscriber(1);
        assert_eq!(market.verify(), [0, 0]);
    });
}

#[test]
fn leaders_and_subscribers_fail_together() {
    on_several_seeds(|mut market, seed| {
        market.name_bytes = 200;
        for round in 0..3 {
            let subscriber = (seed + round) as usize % 2;
            market.cluster.crash(market.subscribers[subscriber].0);
            let leader = market.interrupt_burst(seed + round);
            let heal = (round == 0).then(|| market.cluster.isolate(leader));
            match round {
                0 => {}
                1 => market.cluster.crash(leader),
                _ => market.cluster.stop(leader),
            }
            market.send_burst();
            market.read(1 - subscriber);
            market.restart_subscriber(subscriber);
            match heal {
                Some(heal) => market.cluster.world().inject(heal),
                None => drop(market.cluster.start(leader)),
            }
            market.flush();
            market.wait_until_redundant();
        }
        assert_eq!(market.verify(), [0, 0]);
    });
}

#[test]
fn old_fills_are_removed_and_counted_and_ids_outlast_a_snapshot() {
    let mut market = Market::modelled(1);
    market.cluster.stop(market.subscribers[1].0);
    market.send(FILLS_KEPT + 7);
    market.read(0);
    market.run_for(SECOND);
    market.state(|it| {
        assert_eq!(it.book.fills.len() as u64, FILLS_KEPT);
        assert!(it.placed.values().all(|numbers| numbers.0.len() == 1));
    });
    market.cluster.wait(market.replica(market.leader()).compact()).expect("a snapshot");
    for host in market.matchers {
        market.cluster.crash(host);
    }
    for host in market.matchers {
        market.cluster.start(host);
    }
    market.restart_subscriber(1);
    let pairs = std::mem::take(&mut market.pairs);
    market.send_burst();
    market.flush();
    market.pairs = pairs;
    assert_eq!(market.verify(), [0, 7]);
}

#[test]
fn orders_wait_while_the_backlog_of_fills_is_full() {
    let mut cluster = Cluster::empty(1);
    let host = cluster.add_host(Role::Server, |_, builder| async move {
        let network = builder.with_tags("matcher").build().await?;
        let mut state = Exchange::default();
        let (buyer, seller) = (String::new(), String::new());
        state.book.fills.push(Fill { number: BACKLOG_MAX, buyer, seller, quantity: 1, price: 1 });
        let members = network.groups().with_key(GroupKey::from_secret("one matcher"));
        let group = members.with_state_machine(state).with_founders(1).join();
        exchange::serve(&network, &group).await?;
        Ok::<_, Box<dyn Error + Send + Sync>>(())
    });
    cluster.start(host);
    let host = cluster.add_node(Role::Client, |node| node.with_tags("trader"));
    let network = cluster.start(host);
    let trader = exchange::trade(&network).expect("the first producer");
    let order = orders::parse("a buy 1 @ 1", 1).expect("valid").expect("an order");
    cluster.wait(trader.send(order)).expect("accepted");
    assert!(cluster.within(60 * SECOND, trader.flush()).is_none());
    let _subscriber = Subscriber::new(&network);
    cluster.wait(trader.flush()).expect("confirmed");
}

#[test]
fn numbers_are_accepted_once_in_any_order() {
    let mut numbers = Numbers::default();
    for number in [3, 1, u64::MAX, 0, 5, 2, 4] {
        assert!(numbers.insert(number));
        assert!(!numbers.insert(number));
    }
    assert_eq!(numbers.0, BTreeMap::from([(0, 5), (u64::MAX, u64::MAX)]));
}

#[test]
fn beyond_the_limit_the_oldest_gap_counts_as_used() {
    let mut numbers = Numbers::default();
    let even = || (0..=RANGES_MAX as u64).map(|half| 2 * half);
    assert!(even().all(|number| numbers.insert(number)));
    assert_eq!(numbers.0.len(), RANGES_MAX);
    assert!(!even().any(|number| numbers.insert(number)));
    assert!(!numbers.insert(1));
    assert!(numbers.insert(3));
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
