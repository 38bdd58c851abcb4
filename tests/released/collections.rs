//! Data directories with every kind of collection, standalone and in a `Store`.
//!
//! ```text
//! collections write          built at the released commit: writes them into this directory
//! collections check FILE     built now: unpacks them here, checks their content and writes more
//! ```

mod timeout;

use std::{
    error::Error,
    net::SocketAddr,
    process::Command,
    time::{Duration, Instant},
};

use futures::future::{join_all, try_join_all};
use mosaik::{
    collections::{
        self, BoundedPriorityQueue, Cell, Condition, Counter, Map, Once, PriorityQueue, Set, Step,
        Store,
    },
    discovery::Config,
    *,
};
use tokio::time::sleep;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Each cluster's directory and number of members.
const CASES: [(&str, u8); 3] = [("snapshots", 1), ("two", 2), ("killed", 3)];
/// TTL of the entry that must expire after the restart.
const SHORT: Duration = Duration::from_secs(8);
const LONG: Duration = Duration::from_secs(100 * 365 * 86_400);
/// Padding writes and their size: together enough for a snapshot.
const PADS: usize = 36;
const PAD_BYTES: usize = 256 * 1024;

/// One collection of each kind.
struct Kinds {
    map: Map<u8, String>,
    set: Set<String>,
    vec: collections::Vec<String>,
    queue: PriorityQueue<i64, u8, String>,
    cell: Cell<String>,
    once: Once<String>,
    counter: Counter,
}

impl Kinds {
    fn standalone(network: &Network) -> Self {
        Self {
            map: Map::new(network, "map"),
            set: Set::new(network, "set"),
            vec: collections::Vec::new(network, "vec"),
            queue: PriorityQueue::new(network, "queue"),
            cell: Cell::new(network, "cell"),
            once: Once::new(network, "once"),
            counter: Counter::new(network, "counter"),
        }
    }

    fn in_store(store: &Store) -> Self {
        Self {
            map: store.map("map"),
            set: store.set("set"),
            vec: store.vec("vec"),
            queue: store.priority_queue("queue"),
            cell: store.cell("cell"),
            once: store.once("once"),
            counter: store.counter("counter"),
        }
    }

    async fn online(&self) {
        let Self { map, set, vec, queue, cell, once, counter } = self;
        let all = [
            map.when(),
            set.when(),
            vec.when(),
            queue.when(),
            cell.when(),
            once.when(),
            counter.when(),
        ];
        join_all(all.map(|when| when.online())).await;
    }

    async fn fill(&self) -> Result {
        self.map.extend([(1, "a".into()), (2, "b".into())]).await?;
        self.map.insert_for(3, "long".into(), LONG).await?;
        self.map.insert_for(4, "short".into(), SHORT).await?;
        self.set.extend(["a", "b"].map(String::from)).await?;
        self.set.insert_for("long".into(), LONG).await?;
        self.set.insert_ephemeral("ephemeral".into()).await?;
        self.vec.extend(["a", "b", "c"].map(String::from)).await?;
        self.queue.extend([(5, 1, "a".into()), (-5, 2, "b".into())]).await?;
        self.cell.write("a".into()).await?;
        self.once.write("a".into()).await?;
        self.counter.add(50).await?;
        Ok(())
    }

    /// Grows the logs without changing the content. A counter has no large commands: its snapshot
    /// is part of the store's.
    async fn pad(&self, pad: &str) -> Result {
        self.map.compare_exchange(1, None, Some(pad.into())).await?;
        self.set.remove_many(vec![pad[..512].to_owned(); pad.len() / 512]).await?;
        self.vec.push_back(pad.into()).await?;
        self.vec.truncate(3).await?;
        self.queue.insert(9, 9, pad.into()).await?;
        self.queue.remove_range(9..).await?;
        self.cell.compare_exchange(None, Some(pad.into())).await?;
        self.once.write(pad.into()).await?;
        Ok(())
    }

    /// Writes that follow the snapshots and depend on their content.
    async fn amend(&self) -> Result {
        self.map.remove(&2).await?;
        self.set.remove(&String::from("b")).await?;
        self.vec.swap(0, 2).await?;
        self.queue.update_priority(&1, -9).await?;
        self.cell.compare_exchange(Some("a".into()), Some("b".into())).await?;
        self.counter.add(-8).await?;
        Ok(())
    }

    /// Each read follows a write, after which the local replica is up to date.
    async fn check(&self) -> Result {
        self.map.insert(0, "new".into()).await?;
        self.set.insert("new".into()).await?;
        let deadline = Instant::now() + *timeout::TIMEOUT;
        while (self.map.contains_key(&4) || self.set.contains("ephemeral"))
            && Instant::now() < deadline
        {
            sleep(Duration::from_millis(20)).await;
        }
        let entries = [(0, "new".into()), (1, "a".into()), (3, "long".into())];
        assert_eq!(Vec::from_iter(self.map.iter()), entries);
        assert_eq!(Vec::from_iter(self.set.iter()), ["a", "long", "new"]);
        self.vec.truncate(9).await?;
        assert_eq!(Vec::from_iter(self.vec.iter()), ["c", "b", "a"]);
        self.queue.remove_range(9..).await?;
        assert_eq!(Vec::from_iter(self.queue.iter()), [(-9, 1, "a".into()), (-5, 2, "b".into())]);
        assert!(self.cell.compare_exchange(Some("b".into()), Some("b".into())).await?.matched());
        self.once.write("new".into()).await?;
        assert_eq!(self.once.get().as_deref(), Some("a"));
        assert_eq!(self.counter.add(0).await?.1, 42);
        Ok(())
    }
}

struct Member {
    network: Network,
    store: Store,
    /// Standalone, and in the store.
    kinds: [Kinds; 2],
    bounded: BoundedPriorityQueue<u8, u8, String, 2>,
}

impl Member {
    async fn open(network: Network) -> Self {
        let store = <Store>::new(&network, "store");
        let kinds = [Kinds::standalone(&network), Kinds::in_store(&store)];
        let bounded = BoundedPriorityQueue::new(&network, "bounded");
        let member = Self { network, store, kinds, bounded };
        member.bounded.when().online().await;
        join_all(member.kinds.iter().map(Kinds::online)).await;
        member
    }

    async fn write(&self, snapshots: bool) -> Result {
        let Self { store, kinds, bounded, .. } = self;
        try_join_all(kinds.iter().map(Kinds::fill)).await?;
        bounded.extend([1, 3, 2].map(|n| (n, n, String::new()))).await?;
        let pad = "x".repeat(PAD_BYTES);
        for _ in 0..if snapshots { PADS } else { 0 } {
            kinds[0].pad(&pad).await?;
            kinds[1].cell.compare_exchange(None, Some(pad.clone())).await?;
            bounded.insert(0, 0, pad.clone()).await?;
            self.renew().await?;
        }
        try_join_all(kinds.iter().map(Kinds::amend)).await?;
        let (stock, sold) = (store.map::<u8, u8>("stock"), store.counter("sold"));
        let sale = store.transact().when(&stock, Condition::Absent(1));
        sale.then(&stock, Step::Insert(1, 2)).then(&sold, 3).await?;
        self.renew().await
    }

    /// Keeps the entries with the short TTL alive until the member stops.
    async fn renew(&self) -> Result {
        for kinds in &self.kinds {
            assert!(kinds.map.touch(&4).await?.matched(), "expired before it was recorded");
        }
        Ok(())
    }

    async fn check(&self) -> Result {
        try_join_all(self.kinds.iter().map(Kinds::check)).await?;
        self.bounded.insert(0, 0, String::new()).await?;
        assert_eq!(Vec::from_iter(self.bounded.iter().map(|(_, key, _)| key)), [2, 3]);
        assert_eq!(self.store.map::<u8, u8>("stock").get(&1), Some(2));
        assert_eq!(self.store.counter("sold").get(), 3);
        Ok(())
    }
}

async fn start(name: &str, members: u8) -> Result<Vec<Member>> {
    let nodes = (0..members).map(|number| {
        Network::builder(name)
            .with_data_dir(format!("{name}/{number}"))
            .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
            .with_discovery(Config::builder().no_auto_bootstrap())
            .build()
    });
    let nodes = try_join_all(nodes).await?;
    for node in &nodes[1..] {
        node.discovery().dial(nodes[0].local().addr()).await;
    }
    Ok(join_all(nodes.into_iter().map(Member::open)).await)
}

async fn write() -> Result {
    for (name, members) in CASES {
        let members = start(name, members).await?;
        members[0].write(name == "snapshots").await?;
        if name == "killed" {
            std::process::exit(0);
        }
        for member in members {
            member.network.shutdown().await;
        }
    }
    Ok(())
}

async fn check((name, members): (&str, u8)) -> Result {
    try_join_all(start(name, members).await?.iter().map(Member::check)).await?;
    println!("{name}: ok");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            try_join_all(CASES.map(check)).await?;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: collections write | collections check FILE".into()),
    }
}
