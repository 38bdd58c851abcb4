//! An exchange with five nodes. Three matchers replicate an order book with Raft, and two traders
//! send orders and receive fills over typed streams. Any one matcher may fail at any time.
//!
//! ```text
//! cargo run -p orderbook                          # the orders of orders.txt
//! cargo run -p orderbook -- --kill                # the same, and the leader is killed halfway
//! cargo run -p orderbook -- --live                # trades until Ctrl-C, for `mosaik top`
//! echo 'carol buy 5 @ 1.00' | cargo run -p orderbook -- -
//! ```
//!
//! ```text
//! traders ── Order ──► every matcher ──► execute ──► the book, the same on all three
//!    ▲                                                        │
//!    └──────────────────────── Fill ◄─────────────────────────┘
//! ```

mod book;
mod orders;

use std::{
    collections::BTreeMap,
    error::Error,
    io::{self, BufRead},
    time::Duration,
};

use mosaik::{
    discovery::Config,
    groups::{CommandError, QueryError},
    *,
};
use tokio::task::JoinHandle;

use self::book::{Book, BookQuery, BookResponse, Fill, Order, Side};

const MATCHERS: usize = 3;

type Failure = Box<dyn Error + Send + Sync>;

/// A node that receives orders, replicates the order book and publishes trades.
struct Matcher {
    network: Network,
    group: std::sync::Arc<Group<Book>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Matcher {
    async fn start(key: GroupKey, number: usize) -> Result<Self, Failure> {
        let network = node(&format!("matcher-{number}")).await?;
        let group = network.groups().with_key(key).with_state_machine(Book::default()).join();
        let group = std::sync::Arc::new(group);
        let mut orders = network.streams().consume::<Order>();
        let taking = tokio::spawn({
            let group = group.clone();
            async move {
                while let Some(order) = orders.next().await {
                    // Every matcher submits every order, so no order depends on one matcher, and
                    // the book drops duplicates. A committed order survives the loss of any
                    // matcher.
                    while let Err(error) = group.execute(order.clone()).await {
                        eprintln!("failed to submit an order: {error}");
                        if !matches!(error, CommandError::Offline(_) | CommandError::Unknown(_)) {
                            break;
                        }
                    }
                }
            }
        });
        let fills = network.streams().produce::<Fill>();
        let publishing = tokio::spawn({
            let group = group.clone();
            async move {
                let mut next = 1;
                fills.when().subscribed().minimum_of(1).await;
                loop {
                    let advanced = group.when().committed().advanced();
                    if let Ok(answer) = group.query(BookQuery::FillsFrom(next), Weak).await
                        && let BookResponse::Fills(new) = answer.result()
                    {
                        next += new.len() as u64;
                        for fill in new {
                            if fills.send(fill.clone()).await.is_err() {
                                return;
                            }
                        }
                    }
                    advanced.await;
                }
            }
        });
        Ok(Self { network, group, tasks: vec![taking, publishing] })
    }

    /// Reads the order book at this matcher with a linearizable query.
    async fn read(&self, query: BookQuery) -> Result<BookResponse, Failure> {
        loop {
            match self.group.query(query.clone(), Strong).await {
                // No leader answered in time, for example during an election.
                Err(QueryError::Offline(_)) => self.group.when().online().await,
                answer => return Ok(answer?.result().clone()),
            }
        }
    }

    /// Shuts this matcher's node down without leaving the group first.
    async fn kill(self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        self.network.shutdown().await;
    }
}

/// Starts a node with local discovery enabled, so that it finds the others immediately.
async fn node(name: &str) -> Result<Network, Failure> {
    let at_once = Config::builder().with_local_discovery(true);
    let inspection = Inspection::anybody().named(name).with_labels(["orderbook"]);
    Ok(Network::builder("orderbook")
        .with_discovery(at_once)
        .with_inspection(inspection)
        .build()
        .await?)
}

/// Prints each trade once, in order, whichever matcher reports it first.
async fn print_fills(fills: &mut streams::Consumer<Fill>, first: u64, until: u64) {
    let (mut next, mut early) = (first, BTreeMap::new());
    while next <= until
        && let Some(fill) = fills.next().await
    {
        early.insert(fill.number, fill);
        while let Some(Fill { number, buyer, seller, quantity, price }) = early.remove(&next) {
            let price = orders::price(price);
            println!("trade {number}: {buyer} buys {quantity} from {seller} at {price}");
            next += 1;
        }
        early.retain(|number, _| *number >= next);
    }
}

fn read_orders(from_stdin: bool) -> Result<Vec<Order>, Failure> {
    let text = if from_stdin {
        io::stdin().lock().lines().collect::<Result<Vec<_>, _>>()?.join("\n")
    } else {
        include_str!("orders.txt").to_owned()
    };
    let orders = text.lines().zip(1..).map(|(line, number)| orders::parse(line, number));
    Ok(orders.filter_map(Result::transpose).collect::<Result<_, _>>()?)
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let orders = read_orders(args.iter().any(|arg| arg == "-"))?;
    let dies_at =
        if args.iter().any(|arg| arg == "--kill") { orders.len() / 2 } else { usize::MAX };

    let key = GroupKey::from_secret("the market of the example");
    let mut matchers = Vec::new();
    for number in 1..=MATCHERS {
        matchers.push(Matcher::start(key, number).await?);
    }
    let traders = [node("trader-1").await?, node("trader-2").await?];
    let books = traders.each_ref().map(|trader| trader.streams().produce::<Order>());
    let mut fills = traders[0].streams().consume::<Fill>();
    for book in &books {
        book.when().subscribed().minimum_of(MATCHERS).await;
    }

    for (at, order) in orders.into_iter().enumerate() {
        if at == dies_at {
            let leads = matchers.iter().position(|matcher| matcher.group.is_leader()).unwrap_or(0);
            println!("killing the leading matcher");
            matchers.remove(leads).kill().await;
        }
        // Traders take turns, and the next order waits until the market has this one.
        let taken = order.clone();
        books[at % 2].send(order).await?;
        while !has(&matchers[0], &taken).await? {
            tokio::task::yield_now().await;
        }
    }

    let mut seen = Vec::new();
    for matcher in &matchers {
        seen.push(matcher.read(BookQuery::Depth).await?);
    }
    let BookResponse::Depth { bids, asks, orders, fills: trades } = &seen[0] else {
        unreachable!()
    };
    print_fills(&mut fills, 1, *trades).await;
    let level = |(price, quantity): &(u64, u64)| format!("{quantity} @ {}", orders::price(*price));
    println!("bids: {}", bids.iter().map(level).collect::<Vec<_>>().join(", "));
    println!("asks: {}", asks.iter().map(level).collect::<Vec<_>>().join(", "));
    assert!(seen.iter().all(|book| *book == seen[0]), "the books differ");
    println!("{orders} orders, {trades} trades, the same on {} matchers", matchers.len());

    if args.iter().any(|arg| arg == "--live") {
        tokio::select! {
            result = keep_trading(&books) => result?,
            () = print_fills(&mut fills, trades + 1, u64::MAX) => {}
            result = tokio::signal::ctrl_c() => result?,
        }
    } else {
        eprintln!("Pass --live to keep trading, and watch it with `mosaik top`.");
    }
    let nodes = traders.iter().chain(matchers.iter().map(|matcher| &matcher.network));
    futures::future::join_all(nodes.map(|node| node.shutdown_within(Duration::ZERO))).await;
    Ok(())
}

/// Sends ten orders per second, in pairs that match each other.
async fn keep_trading(books: &[streams::Producer<Order>; 2]) -> Result<(), Failure> {
    let mut pace = tokio::time::interval(Duration::from_millis(100));
    for number in 1.. {
        let (quantity, price) = (1 + number * 7 % 50, 1_000 + number * 3 % 10);
        for (book, (trader, side)) in
            books.iter().zip([("bid-bot", Side::Buy), ("ask-bot", Side::Sell)])
        {
            pace.tick().await;
            book.send(Order { trader: trader.into(), number, side, quantity, price }).await?;
        }
    }
    Ok(())
}

/// Returns true if the order book has accepted the order.
async fn has(matcher: &Matcher, order: &Order) -> Result<bool, Failure> {
    let question = BookQuery::Taken(order.trader.clone(), order.number);
    Ok(matcher.read(question).await? == BookResponse::Taken(true))
}
