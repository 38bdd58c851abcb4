//! The program that each process runs. Its tags decide its role.
//!
//! Nodes talk to each other only through mosaik. Standard input and output connect each to the
//! parent process, which tells them nothing about each other.

use std::{
    collections::BTreeSet,
    future, io,
    net::SocketAddr,
    process, thread,
    time::{Duration, SystemTime},
};

use mosaik::{groups::SyncError, prelude::*};
use orderbook::{
    book::{Fill, Order, Side},
    exchange::{self, Exchange, Subscriber},
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{self, Receiver};

use crate::{Result, verdict::Replica};

pub(crate) const ORDER_INTERVAL: Duration = Duration::from_millis(40);
/// Slows a trader down if the matchers cannot keep up, for example on a slow disk.
const IN_FLIGHT_MAX: usize = 150;

pub(crate) async fn run() -> Result {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let requests = requests();
    let network = Network::builder("exchange")
        .with_addresses(([127, 0, 0, 1], 0))
        .with_env() // the secret, the seed, the tags and the directory
        .build()
        .await?;

    let me = network.discovery().me();
    let address = *me.address().addrs.first().ok_or("this node has no address")?;
    Report::Started { id: me.id(), address }.print();
    if me.has_tag("matcher") {
        matcher(&network, requests).await
    } else if me.has_tag("buyer") {
        trader(&network, Side::Buy, requests).await
    } else if me.has_tag("seller") {
        trader(&network, Side::Sell, requests).await
    } else if me.has_tag("subscriber") {
        subscriber(&network).await
    } else {
        // Any running node can be a seed.
        future::pending().await
    }
}

/// Keeps a replica of the order book. While it leads, it takes orders and publishes trades.
async fn matcher(network: &Network, requests: Receiver<Request>) -> Result {
    tokio::spawn(report_peers(network.clone(), "matcher"));
    let group = exchange::join(network);
    tokio::select! {
        result = exchange::serve(network, &group) => Ok(result?),
        result = answer(&group, requests) => result,
        result = report_leadership(&group, network.local().id()) => result,
    }
}

/// Sends orders for one unit at one price, until it is asked to stop.
///
/// It has no code for failures: the stream offers an unconfirmed order to the next leader.
async fn trader(network: &Network, side: Side, mut requests: Receiver<Request>) -> Result {
    tokio::spawn(report_peers(network.clone(), "matcher"));
    let orders = exchange::trade(network)?;
    let (in_flight, unacknowledged) = mpsc::channel(IN_FLIGHT_MAX);
    tokio::spawn(report_acknowledgements(orders.clone(), unacknowledged));
    let trader = if side == Side::Buy { "buyer" } else { "seller" };
    for number in 1.. {
        let order = Order { trader: trader.into(), number, side, quantity: 1, price: 100 };
        let sent = SystemTime::now();
        orders.send(order.clone()).await?;
        in_flight.send((order, sent)).await?;
        tokio::select! {
            () = tokio::time::sleep(ORDER_INTERVAL) => {}
            _ = requests.recv() => break,
        }
    }
    drop(in_flight);
    future::pending().await
}

/// Receives the trades from whichever matcher leads.
async fn subscriber(network: &Network) -> Result {
    tokio::spawn(report_peers(network.clone(), "leader"));
    let mut fills = Subscriber::new(network);
    while let Some(fill) = fills.next().await {
        Report::Received(fill).print();
    }
    Ok(())
}

// The rest of this file only lets the parent observe the node.

async fn report_peers(network: Network, tag: &'static str) {
    let me = network.local().id();
    let mut watch = network.discovery().catalog_watch();
    loop {
        let catalog = watch.borrow_and_update();
        let tagged = catalog.peers().filter(|peer| peer.has_tag(tag));
        Report::Found(tagged.map(|peer| peer.id()).filter(|id| *id != me).collect()).print();
        let Ok(()) = watch.changed().await else { return };
    }
}

async fn report_acknowledgements(orders: Producer<Order>, mut sent: Receiver<(Order, SystemTime)>) {
    let mut batch = Vec::new();
    while sent.recv_many(&mut batch, IN_FLIGHT_MAX).await > 0 {
        // This waits until a leader has confirmed all orders so far. It confirms an order once a
        // majority of the matchers has it on disk.
        orders.flush().await.expect("the node runs until the process ends");
        for (order, sent) in batch.drain(..) {
            let waited = sent.elapsed().unwrap_or_default();
            Report::Acknowledged(Receipt { order, sent, waited }).print();
        }
    }
    Report::Done.print();
}

async fn report_leadership(group: &Group<Exchange>, me: PeerId) -> Result {
    loop {
        let term =
            group.when().status_is(move |it| (it.leader == Some(me)).then_some(it.term)).await;
        Report::Leads { term: term.0 }.print();
        let mut next_term = group.when().status_is(move |it| (it.term != term).then_some(()));
        tokio::select! {
            () = &mut next_term => continue,
            result = await_new_order(group) => result?,
        }
        Report::CommittedNewOrder(SystemTime::now()).print();
        next_term.await;
    }
}

async fn await_new_order(group: &Group<Exchange>) -> Result {
    let orders = || group.read(|exchange| exchange.orders);
    // Orders that the last leader has left in the log do not show that writes work again.
    catch_up(group).await?;
    let inherited = orders();
    loop {
        let advanced = group.when().committed().advanced();
        if orders() > inherited {
            return Ok(());
        }
        advanced.await;
    }
}

async fn answer(group: &Group<Exchange>, mut requests: Receiver<Request>) -> Result {
    group.when().loaded().await;
    Report::Loaded { orders: group.read(|exchange| exchange.orders) }.print();
    while let Some(request) = requests.recv().await {
        match request {
            Request::AwaitRedundancy => group.when().redundant().await,
            Request::ShowReplica => {
                catch_up(group).await?;
                Report::Holds(group.read(|it| Replica::new(&order_ids(it), &it.book))).print();
            }
            Request::StopTrading => return Err("a matcher does not trade".into()),
        }
        Report::Done.print();
    }
    Ok(())
}

fn order_ids(exchange: &Exchange) -> BTreeSet<(String, u64)> {
    let mut ids = BTreeSet::new();
    for (trader, numbers) in &exchange.placed {
        let numbers = numbers.0.iter().flat_map(|(first, last)| *first..=*last);
        ids.extend(numbers.map(|number| (trader.clone(), number)));
    }
    ids
}

/// Waits until this node's own copy of the state has every committed command.
async fn catch_up(group: &Group<Exchange>) -> Result {
    while let Err(error) = group.admin().sync().await {
        // No leader answered in time, for example during an election.
        let SyncError::Unavailable(_) = error else { return Err(error.into()) };
    }
    Ok(())
}

/// Reads standard input. It closes however the parent ends, and this process then ends too.
fn requests() -> Receiver<Request> {
    let (sender, receiver) = mpsc::channel(1);
    thread::spawn(move || {
        let lines = io::stdin().lines().map_while(io::Result::ok);
        for request in lines.map_while(|line| serde_json::from_str(&line).ok()) {
            _ = sender.blocking_send(request);
        }
        process::exit(0);
    });
    receiver
}

/// A line on a node's standard input. The node answers with [`Report::Done`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    AwaitRedundancy,
    ShowReplica,
    StopTrading,
}

/// A line on a node's standard output.
#[derive(Serialize, Deserialize)]
pub(crate) enum Report {
    Started { id: PeerId, address: SocketAddr },
    Found(Vec<PeerId>),
    Loaded { orders: usize },
    Leads { term: u64 },
    CommittedNewOrder(SystemTime),
    Acknowledged(Receipt),
    Received(Fill),
    Holds(Replica),
    Done,
}

impl Report {
    fn print(&self) {
        println!("{}", serde_json::to_string(self).expect("a report is valid JSON"));
    }
}

/// An order that the exchange has acknowledged to its trader.
#[derive(Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) order: Order,
    pub(crate) sent: SystemTime,
    pub(crate) waited: Duration,
}
