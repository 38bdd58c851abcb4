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
//! traders ── Order ──► the leading matcher ──► execute_many ──► the book, the same on all three
//!    ▲                         │
//!    └───────── Fill ──────────┘
//! ```

use std::{
    error::Error,
    io::{self, BufRead},
    sync::Arc,
    time::Duration,
};

use mosaik::{Inspection, discovery::Config, futures, groups::QueryError, prelude::*};
use orderbook::{
    book::{Depth, Fill, Order, Side},
    exchange::{self, Exchange, Subscriber},
    orders,
};
use tokio::task::JoinHandle;

const MATCHERS: usize = 3;

type Failure = Box<dyn Error + Send + Sync>;

/// A node that receives orders, replicates the order book and publishes trades.
struct Matcher {
    network: Network,
    group: Arc<Group<Exchange>>,
    task: JoinHandle<()>,
}

impl Matcher {
    async fn start(number: usize) -> Result<Self, Failure> {
        let network = node("matcher", number).await?;
        let group = Arc::new(exchange::join(&network));
        let task = tokio::spawn({
            let network = network.clone();
            let group = Arc::clone(&group);
            async move {
                if let Err(error) = exchange::serve(&network, &group).await {
                    eprintln!("matcher {number} has failed: {error}");
                }
            }
        });
        Ok(Self { network, group, task })
    }

    /// Reads this matcher's replica once it has every committed order.
    async fn summary(&self) -> Result<Summary, Failure> {
        while let Err(error) = self.group.query((), Consistency::Strong).await {
            // `Offline` means that no leader answered in time, for example during an election.
            if !matches!(error, QueryError::Offline(())) {
                return Err(error.into());
            }
        }
        Ok(self.group.read(|exchange| Summary {
            depth: exchange.book.depth(),
            orders: exchange.orders,
            trades: exchange.last_fill(),
        }))
    }

    /// Stops this matcher without time to finish its work.
    async fn kill(self) {
        self.task.abort();
        self.network.shutdown_within(Duration::ZERO).await;
    }
}

#[derive(PartialEq)]
struct Summary {
    depth: Depth,
    orders: usize,
    trades: u64,
}

/// Starts a node with local discovery enabled, so that it finds the others immediately.
async fn node(role: &str, number: usize) -> Result<Network, Failure> {
    let at_once = Config::builder().with_local_discovery(true);
    let name = format!("{role}-{number}");
    let inspection = Inspection::from_env().named(name);
    Ok(Network::builder("orderbook")
        .with_discovery(at_once)
        .with_tags(role)
        .with_inspection(inspection)
        .build()
        .await?)
}

/// Prints the trades up to the one with this number.
async fn print_fills(fills: &mut Subscriber, until: u64) {
    while fills.last < until
        && let Some(Fill { number, buyer, seller, quantity, price }) = fills.next().await
    {
        let price = orders::price(price);
        println!("trade {number}: {buyer} buys {quantity} from {seller} at {price}");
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

    let mut matchers = Vec::new();
    for number in 1..=MATCHERS {
        matchers.push(Matcher::start(number).await?);
    }
    let traders = [node("trader", 1).await?, node("trader", 2).await?];
    let books = [exchange::trade(&traders[0])?, exchange::trade(&traders[1])?];
    let mut fills = Subscriber::new(&traders[0]);
    for matcher in &matchers {
        matcher.group.when().online().await;
    }

    for (at, order) in orders.into_iter().enumerate() {
        if at == dies_at {
            let leads = matchers.iter().position(|matcher| matcher.group.is_leader()).unwrap_or(0);
            println!("killing the leading matcher");
            matchers.remove(leads).kill().await;
        }
        // Traders take turns, and the next order waits until the market has this one.
        books[at % 2].send(order).await?;
        books[at % 2].flush().await?;
        let trades = matchers[0].group.read(Exchange::last_fill);
        print_fills(&mut fills, trades).await;
    }

    let mut seen = Vec::new();
    for matcher in &matchers {
        seen.push(matcher.summary().await?);
    }
    let Summary { depth: Depth { bids, asks }, orders, trades } = &seen[0];
    print_fills(&mut fills, *trades).await;
    if fills.missed > 0 {
        println!("missed {} trades", fills.missed);
    }
    let level = |(price, quantity): &(u64, u64)| format!("{quantity} @ {}", orders::price(*price));
    println!("bids: {}", bids.iter().map(level).collect::<Vec<_>>().join(", "));
    println!("asks: {}", asks.iter().map(level).collect::<Vec<_>>().join(", "));
    assert!(seen.iter().all(|book| *book == seen[0]), "the books differ");
    println!("{orders} orders, {trades} trades, the same on {} matchers", matchers.len());

    if args.iter().any(|arg| arg == "--live") {
        tokio::select! {
            result = keep_trading(&books) => result?,
            () = print_fills(&mut fills, u64::MAX) => {}
            result = mosaik::stop_signal() => result?,
        }
    } else {
        eprintln!("Pass --live to keep trading, and watch it with `mosaik top`.");
    }
    let nodes = traders.iter().chain(matchers.iter().map(|matcher| &matcher.network));
    futures::future::join_all(nodes.map(|node| node.shutdown_within(Duration::ZERO))).await;
    Ok(())
}

/// Sends ten orders per second, in pairs that match each other.
async fn keep_trading(books: &[Producer<Order>; 2]) -> Result<(), Failure> {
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
