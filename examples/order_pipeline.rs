//! An order pipeline that ships every acknowledged order exactly once, without a broker.
//!
//! Without arguments, it runs all roles in one process and stops a worker in the middle of a job.
//! To run the roles in several terminals, and kill any of them:
//!
//! ```text
//! cargo run --example order-pipeline -- serve data/a    # also with data/b and data/c
//! cargo run --example order-pipeline -- work
//! cargo run --example order-pipeline -- bill
//! cargo run --example order-pipeline -- order 0 100
//! ```
//!
//! One `Store` holds the orders, a `Queue` of shipments and a `Log` of events. A server writes an
//! order together with its job. A worker confirms the job together with its effects. Billing reads the
//! log, and moves its cursor together with the revenue.

use std::{ops::Range, path::PathBuf, time::Duration};

use clap::Parser;
use futures::future::try_join_all;
use mosaik::{
    NetworkId,
    collections::{Condition, Error, Step},
    discovery::Config,
    prelude::*,
};
use serde::{Deserialize, Serialize};

/// Runs one role of the pipeline, or all of them.
#[derive(Parser)]
struct Args {
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(clap::Subcommand)]
enum Role {
    /// Store the shop's data in this directory, and accept orders; two servers are a quorum
    Serve { dir: PathBuf },
    /// Ship orders until stopped
    Work,
    /// Add up the revenue of shipped orders until stopped
    Bill,
    /// Place the orders with these ids; repeating an id has no effect
    Order { from: u64, to: u64 },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Order {
    id: u64,
    cents: i64,
    shipped: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Event {
    Placed { order: u64 },
    Shipped { order: u64, cents: i64 },
}

/// How long the log keeps an event, and so how long billing may be down.
const RETENTION: Duration = Duration::from_hours(7 * 24);

function!(Place = Order -> Result<(), String>, "shop.place", idempotent: true);

#[derive(Clone)]
struct Shop {
    store: Store,
    orders: Map<u64, Order>,
    shipments: Queue<Order>,
    events: Log<Event>,
    cursors: Map<String, u64>,
    revenue: Counter,
}

impl Shop {
    /// Only servers vote, so that other roles can come and go without affecting the quorum.
    async fn open(network: &Network, votes: bool) -> anyhow::Result<Self> {
        let config = CollectionConfig::default().with_founders(2);
        let config = if votes { config } else { config.non_voting() };
        let store = <Store>::writer_with_config(network, "shop", config);
        store.when().online().await;
        let events = store.log::<Event>("events").await?;
        if votes {
            events.set_max_age(RETENTION).await?;
        }
        Ok(Self {
            orders: store.map("orders"),
            shipments: store.queue("shipments").await?,
            events,
            cursors: store.map("cursors"),
            revenue: store.counter("revenue"),
            store,
        })
    }

    /// Accepts orders until the handler is dropped. The condition makes it safe to repeat a call.
    fn serve(self, network: &Network) -> anyhow::Result<HandlerOf<Place>> {
        Ok(Place::handler(network, move |order: Order, _| {
            let placed = (self.store.transact())
                .when(&self.orders, Condition::Absent(order.id))
                .then(&self.orders, Step::Insert(order.id, order.clone()))
                .then(&self.events, Event::Placed { order: order.id })
                .then(&self.shipments, order.into());
            async move { placed.await.map(drop).map_err(|error| error.to_string()) }
        })?)
    }

    async fn work(&self) -> anyhow::Result<()> {
        let mut worker = self.shipments.worker(1).with_ack_timeout(Duration::from_secs(30));
        while let Some(job) = worker.next().await {
            // This stands for the real work. It can be repeated, unlike the transaction below.
            tokio::time::sleep(Duration::from_millis(20)).await;
            let order = Order { shipped: true, ..(*job).clone() };
            let Order { id, cents, .. } = order;
            let shipped = (self.store.transact())
                .then(&self.orders, Step::Insert(id, order))
                .then(&self.events, Event::Shipped { order: id, cents })
                .confirming(&job);
            match shipped.await {
                Ok(_) => println!("shipped order {id} in delivery {}", job.deliveries()),
                // The job is delivered again, unless the transaction was committed after all.
                Err(error) => eprintln!("order {id}: {error}"),
            }
        }
        Ok(())
    }

    async fn bill(&self) -> anyhow::Result<()> {
        let name = String::from("billing");
        'resume: loop {
            self.store.when().online().await;
            let mut seen = self.cursors.get(&name);
            let mut entries = self.events.read_after(seen);
            while let Some(entry) = entries.next().await {
                // An error means that events were missed, which needs an operator.
                let (offset, event) = entry?;
                let unmoved = match seen {
                    Some(seen) => Condition::Is(name.clone(), seen),
                    None => Condition::Absent(name.clone()),
                };
                let cents = if let Event::Shipped { cents, .. } = event { cents } else { 0 };
                let billed = (self.store.transact())
                    .when(&self.cursors, unmoved)
                    .then(&self.cursors, Step::Insert(name.clone(), offset))
                    .then(&self.revenue, cents);
                match billed.await {
                    Ok(billed) if billed.matched() => seen = Some(offset),
                    // Another instance is ahead, or the quorum was lost: the stored cursor decides.
                    Ok(_) | Err(Error::Offline(_) | Error::Unknown(_) | Error::Unheard(_)) => {
                        continue 'resume;
                    }
                    Err(error) => return Err(error.into()),
                }
                if cents > 0 {
                    println!("revenue: {} cents", self.revenue.get());
                }
            }
            return Ok(());
        }
    }
}

async fn order(network: &Network, ids: Range<u64>) -> anyhow::Result<()> {
    let place = Place::caller(network);
    for id in ids {
        place.call(Order { id, cents: 250, shipped: false }).await?;
        println!("placed order {id}");
    }
    Ok(())
}

async fn run(network: &Network, role: Role) -> anyhow::Result<()> {
    match role {
        Role::Serve { .. } => {
            let _handler = Shop::open(network, true).await?.serve(network)?;
            std::future::pending().await
        }
        Role::Work => Shop::open(network, false).await?.work().await,
        Role::Bill => Shop::open(network, false).await?.bill().await,
        Role::Order { from, to } => order(network, from..to).await,
    }
}

async fn demo() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let nodes = try_join_all([(); 3].map(|()| Network::new(id))).await?;
    for node in &nodes[1..] {
        node.discovery().sync_with(nodes[0].local().addr()).await?;
    }
    let shops = try_join_all(nodes.iter().map(|node| Shop::open(node, true))).await?;
    let _handler = shops[0].clone().serve(&nodes[0])?;
    order(&nodes[1], 0..20).await?;
    order(&nodes[2], 0..5).await?;

    // This worker takes a job and stops without confirming it.
    drop(shops[1].shipments.worker(1).next().await);

    let shop = &shops[0];
    let finished = async {
        loop {
            let changed = shop.store.when().updated();
            if shop.shipments.is_empty() && shop.cursors.get("billing") == shop.events.last_offset()
            {
                break;
            }
            changed.await;
        }
    };
    tokio::select! {
        stopped = try_join_all(shops.iter().map(Shop::work)) => drop(stopped?),
        stopped = try_join_all(shops.iter().map(Shop::bill)) => drop(stopped?),
        () = finished => {}
    }
    let shipped = shop.orders.iter().filter(|(_, order)| order.shipped).count();
    println!("{shipped} orders shipped for {} cents", shop.revenue.get());
    for node in nodes {
        node.shutdown().await;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Some(role) = Args::parse().role else { return demo().await };
    let discovery = Config::builder().with_local_discovery(true);
    let mut builder = Network::builder("order-pipeline").with_discovery(discovery);
    if let Role::Serve { dir } = &role {
        builder = builder.with_data_dir(dir);
    }
    let network = builder.build().await?;
    tokio::select! {
        result = run(&network, role) => result?,
        result = mosaik::stop_signal() => result?,
    }
    network.shutdown().await;
    Ok(())
}
