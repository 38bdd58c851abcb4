//! A market in five nodes: three matchers keep one order book as a group, two traders send orders
//! and get fills by typed streams. Any matcher may die at any moment.
//!
//! ```text
//! cargo run --example orderbook                          # the orders of orders.txt
//! cargo run --example orderbook -- --kill                # the same, and the leading matcher dies halfway
//! cargo run --example orderbook -- --live                # trading goes on until Ctrl-C, for `mosaik top`
//! echo 'carol buy 5 @ 1.00' | cargo run --example orderbook -- -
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
    fs,
    io::{self, BufRead},
    time::Duration,
};

use mosaik::{discovery::Config, *};
use tokio::task::JoinHandle;

use self::book::{Answer, Book, Fill, Order, Question, Side};

const MATCHERS: usize = 3;

type Failure = Box<dyn Error + Send + Sync>;

/// A matcher: takes orders, keeps the book, publishes trades.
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
                    // Each matcher executes every order, so that no order depends on one matcher:
                    // the book takes each once. An executed order is in force for ever, whoever
                    // dies.
                    if let Err(error) = group.execute(order).await {
                        eprintln!("an order was not taken: {error}");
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
                    if let Ok(answer) = group.query(Question::FillsFrom(next), Weak).await
                        && let Answer::Fills(new) = answer.result()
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

    /// The content of this matcher's book, as of the latest command of the whole group.
    async fn depth(&self) -> Result<Answer, Failure> {
        Ok(self.group.query(Question::Depth, Strong).await?.result().clone())
    }

    /// Shuts this matcher's node down without leaving the group first.
    async fn die(self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        self.network.shutdown().await;
    }
}

/// A node of this market that looks for the others at once.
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
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/orderbook/orders.txt"))?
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
            println!("the leading matcher dies");
            matchers.remove(leads).die().await;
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
        seen.push(matcher.depth().await?);
    }
    let Answer::Depth { bids, asks, orders, fills: trades } = &seen[0] else { unreachable!() };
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
        eprintln!("With --live trading goes on, and `mosaik top` shows it.");
    }
    let nodes = traders.iter().chain(matchers.iter().map(|matcher| &matcher.network));
    futures::future::join_all(nodes.map(|node| node.shutdown_within(Duration::ZERO))).await;
    Ok(())
}

/// Sends ten orders a second, of which each second one takes the one before.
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

/// True if the market has taken an order.
async fn has(matcher: &Matcher, order: &Order) -> Result<bool, Failure> {
    let question = Question::Taken(order.trader.clone(), order.number);
    Ok(*matcher.group.query(question, Strong).await?.result() == Answer::Taken(true))
}
