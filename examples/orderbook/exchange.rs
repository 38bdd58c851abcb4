//! The state machine and the three roles. `docs/guides/failover.md` explains them, and has a copy.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use mosaik::{
    Datum,
    discovery::Error,
    driver::Network,
    futures::future,
    groups::{ApplyContext, Image, SnapshotMachine, SnapshotSync, StateMachine},
    prelude::*,
    streams::{Replay, producer},
};
use serde::{Deserialize, Serialize};

use crate::book::{Book, Fill, Order};

/// The orders of one trader that the leader takes before it confirms any.
pub const WINDOW: u64 = 256;
/// The orders that are committed together.
const BATCH_MAX: usize = 4_096;
/// The longest name of a trader. It bounds the size of an order, a batch and a fill.
pub const NAME_BYTES_MAX: usize = 1_024;
/// The ranges of order numbers that are kept for each trader.
pub const RANGES_MAX: usize = 10_000;
/// The fills before the cursor that are kept, for subscribers that return.
pub const FILLS_KEPT: u64 = 10_000;
/// The fills after the cursor at which the leader stops taking orders.
pub const BACKLOG_MAX: u64 = 1_000_000;
/// The leader's replay buffer. A subscriber may fall behind by half of it before others wait.
const REPLAY_BYTES: u64 = 128 << 20;
/// How long a leader may confirm none of its orders before they go to the next one.
const LEADER_SILENCE: Duration = Duration::from_millis(500);
const CURSOR_INTERVAL: Duration = Duration::from_millis(100);

/// The replicated state.
#[derive(Default, Serialize, Deserialize)]
pub struct Exchange {
    pub book: Book,
    /// The numbers that each trader has used.
    pub placed: BTreeMap<String, Numbers>,
    /// The number of orders that have taken effect.
    pub orders: usize,
    /// The cursor: the last fill that has been flushed to the subscribers.
    pub published: u64,
}

impl Exchange {
    pub fn last_fill(&self) -> u64 {
        self.book.fills.last().map_or(0, |fill| fill.number)
    }

    fn fill_after(&self, number: u64) -> Option<Fill> {
        let fills = &self.book.fills;
        fills.get(fills.partition_point(|fill| fill.number <= number)).cloned()
    }
}

/// A set of order numbers, as the first and last of each range.
#[derive(Default, Serialize, Deserialize)]
pub struct Numbers(pub BTreeMap<u64, u64>);

impl Numbers {
    /// Adds a number, and returns true if it is new.
    pub fn insert(&mut self, number: u64) -> bool {
        let first = match self.0.range(..=number).next_back() {
            Some((_, &last)) if number <= last => return false,
            Some((&first, &last)) if number == last + 1 => first,
            _ => number,
        };
        let last = number.checked_add(1).and_then(|next| self.0.remove(&next));
        self.0.insert(first, last.unwrap_or(number));
        if self.0.len() > RANGES_MAX {
            // Forgetting a range would let a retry take effect twice, so close the oldest gap.
            let oldest = self.0.pop_first().zip(self.0.pop_first());
            self.0.extend(oldest.map(|((first, _), (_, last))| (first, last)));
        }
        true
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Command {
    Place(Order),
    Published(u64),
}

impl StateMachine for Exchange {
    type Command = Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = SnapshotSync<Self>;

    fn apply(&mut self, command: Command, _: &dyn ApplyContext) {
        match command {
            Command::Place(order) => {
                if self.placed.entry(order.trader.clone()).or_default().insert(order.number) {
                    self.orders += 1;
                    self.book.place(order);
                }
            }
            Command::Published(number) => {
                self.published = self.published.max(number);
                let is_old = |fill: &Fill| fill.number + FILLS_KEPT <= self.published;
                let old = self.book.fills.partition_point(is_old);
                self.book.fills.drain(..old);
            }
        }
    }

    fn signature(&self) -> UniqueId {
        id!("mosaik.example.orderbook.v3")
    }

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> Self::StateSync {
        SnapshotSync::default()
    }

    fn fresh(&self) -> Option<Self> {
        Some(Self::default())
    }
}

impl SnapshotMachine for Exchange {
    fn freeze(&self) -> Image {
        Image::new(self.encode().expect("the state has only plain data").into())
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        Ok(Self::decode(bytes)?)
    }
}

/// Opens a trader's stream, which keeps each order until a matcher confirms it, however late.
pub fn trade(network: &Network) -> Result<Producer<Order>, producer::BuilderError<Order>> {
    let orders = network.streams().producer().with_stream_id("orders");
    let orders = orders.require(|peer| peer.has_tag("matcher"));
    orders.disconnect_lagging(false).with_repeatable_jobs(LEADER_SILENCE).build()
}

/// Joins the matchers. Two founders are a majority of three.
pub fn join(network: &Network) -> Group<Exchange> {
    let members = network.groups().with_key(GroupKey::from_secret("the matchers"));
    members.with_state_machine(Exchange::default()).with_founders(2).join()
}

/// Runs a matcher until its node shuts down.
pub async fn serve(network: &Network, group: &Group<Exchange>) -> Result<(), Error> {
    loop {
        tokio::select! {
            biased;
            () = group.when().closed() => return Ok(()),
            () = group.when().is_leader() => network.discovery().add_tags("leader")?,
        }
        tokio::select! {
            biased;
            () = group.when().closed() => return Ok(()),
            () = group.when().is_follower() => network.discovery().remove_tags("leader")?,
            _ = future::join(take_orders(network, group), publish(network, group)) => return Ok(()),
        }
    }
}

/// Commits the orders that have arrived as one batch, and then confirms them.
async fn take_orders(network: &Network, group: &Group<Exchange>) {
    let orders = network.streams().consumer::<Order>().with_stream_id("orders");
    let orders = orders.require(|peer| peer.has_tag("trader"));
    let mut orders = orders.with_window(WINDOW, 1 << 20).shared("matchers").build();
    let is_full = |it: &Exchange| it.last_fill() >= it.published + BACKLOG_MAX;
    while let Some(first) = orders.next().await {
        while group.read(is_full) && network.local().sleep(CURSOR_INTERVAL).await {}
        let mut batch = Vec::new();
        let arrived = std::iter::from_fn(|| orders.try_next().ok());
        for order in std::iter::once(first).chain(arrived).take(BATCH_MAX) {
            if order.trader.len() <= NAME_BYTES_MAX {
                batch.push(order);
            } else {
                // An order that can never be committed would fail every batch that it is in.
                eprintln!("dropped order {}: the trader's name is too long", order.number);
                order.confirm();
            }
        }
        // After an error, any part of the batch may be committed. All of it is delivered again.
        let commands = batch.iter().map(|order| Command::Place(Order::clone(order)));
        if group.execute_many(commands).await.is_ok() {
            for order in batch {
                order.confirm();
            }
        }
    }
}

/// Sends fills and moves the cursor. These are two loops, because a flush waits for dead peers.
async fn publish(network: &Network, group: &Group<Exchange>) {
    let fills = network.streams().producer().with_stream_id("fills");
    let fills = match fills.with_tail(2 * BACKLOG_MAX, REPLAY_BYTES).build() {
        Ok(fills) | Err(producer::BuilderError::AlreadyExists(fills)) => fills,
        Err(error) => panic!("{error}"),
    };
    let sent = AtomicU64::new(0);
    let send = async {
        loop {
            let advanced = group.when().committed().advanced();
            while let Some(fill) = group.read(|it| it.fill_after(sent.load(Relaxed))) {
                let number = fill.number;
                let Ok(()) = fills.send(fill).await else { return }; // The node shuts down.
                sent.store(number, Relaxed);
            }
            advanced.await;
        }
    };
    let move_cursor = async {
        while network.local().sleep(CURSOR_INTERVAL).await {
            // Read this first: the flush does not cover fills that are sent while it waits.
            let number = sent.load(Relaxed);
            if number > group.read(|it| it.published) && fills.flush().await.is_ok() {
                // If this fails, the next round tries again.
                _ = group.execute(Command::Published(number)).await;
            }
        }
    };
    future::join(send, move_cursor).await;
}

/// Follows the leader, and returns fills in order and without repeats.
pub struct Subscriber {
    fills: Consumer<Fill>,
    /// The last fill that was returned. To resume after a restart, store it and set it again.
    pub last: u64,
    /// The number of fills before `last` that this subscriber did not get.
    pub missed: u64,
}

impl Subscriber {
    pub fn new(network: &Network) -> Self {
        let fills = network.streams().consumer().with_stream_id("fills");
        let fills = fills.require(|peer| peer.has_tag("leader"));
        Self { fills: fills.with_replay(Replay::Tail).build(), last: 0, missed: 0 }
    }

    pub async fn next(&mut self) -> Option<Fill> {
        loop {
            let fill = self.fills.next().await?;
            if fill.number > self.last {
                self.missed += fill.number - self.last - 1;
                self.last = fill.number;
                return Some(fill);
            }
        }
    }
}
