//! The state machine and the three roles. `docs/guides/failover.md` explains them, and has a copy.

use std::collections::BTreeSet;

use mosaik::{
    discovery::{Error, PeerInfo},
    driver::Network,
    futures::future,
    groups::{ApplyContext, LogReplaySync, StateMachine},
    prelude::*,
    streams::producer,
};
use serde::{Deserialize, Serialize};

use crate::book::{Book, Fill, Order};

/// The replicated state.
#[derive(Default)]
pub struct Exchange {
    pub book: Book,
    /// The trader and number of each order in the book.
    pub placed: BTreeSet<(String, u64)>,
    /// The number of fills that the subscribers have received.
    published: usize,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Command {
    Place(Order),
    Published(usize),
}

impl StateMachine for Exchange {
    type Command = Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn apply(&mut self, command: Command, _: &dyn ApplyContext) {
        match command {
            Command::Place(order) => {
                if self.placed.insert((order.trader.clone(), order.number)) {
                    self.book.place(order);
                }
            }
            Command::Published(count) => self.published = self.published.max(count),
        }
    }

    fn signature(&self) -> UniqueId {
        id!("mosaik.example.orderbook.v2")
    }

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> Self::StateSync {
        LogReplaySync::default()
    }
}

fn has_tag(tag: &'static str) -> impl Fn(&PeerInfo) -> bool {
    move |peer| peer.tags().contains(&tag.into())
}

/// Opens a trader's stream, which keeps each order until a matcher confirms it, however late.
pub fn trade(network: &Network) -> Result<Producer<Order>, producer::BuilderError<Order>> {
    network.streams().producer().require(has_tag("matcher")).disconnect_lagging(false).build()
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

async fn take_orders(network: &Network, group: &Group<Exchange>) {
    let orders = network.streams().consumer::<Order>().require(has_tag("trader"));
    let mut orders = orders.shared("matchers").build();
    while let Some(order) = orders.next().await {
        // An order that is not confirmed is delivered again.
        if group.execute(Command::Place(order.clone())).await.is_ok() {
            order.confirm();
        }
    }
}

/// Publishes the fills after the cursor. It fails when the node shuts down.
async fn publish(network: &Network, group: &Group<Exchange>) -> Result<(), producer::Error<Fill>> {
    let fills = network.streams().produce::<Fill>();
    let mut next = group.read(|exchange| exchange.published);
    loop {
        let advanced = group.when().committed().advanced();
        let first = next;
        while let Some(fill) = group.read(|exchange| exchange.book.fills.get(next).cloned()) {
            fills.send(fill).await?;
            next += 1;
        }
        if next > first {
            fills.flush().await?;
            // If this fails, the next leader only repeats more fills.
            _ = group.execute(Command::Published(next)).await;
        }
        advanced.await;
    }
}

/// Follows the leader, and returns fills in order and without repeats.
pub struct Subscriber {
    fills: Consumer<Fill>,
    pub last: u64,
    /// The number of fills before `last` that this subscriber did not get.
    pub missed: u64,
}

impl Subscriber {
    pub fn new(network: &Network) -> Self {
        let fills = network.streams().consumer().require(has_tag("leader")).build();
        Self { fills, last: 0, missed: 0 }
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
