//! The roles of the example `orderbook`, which is the program of the failover guide.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use mosaik::{Network, prelude::*};
use orderbook::{
    book::{Fill, Order, Side},
    exchange::{self, Exchange, Subscriber},
};

use super::{node, node_on_port, seeds};
use crate::{
    end::{End, spawn},
    systems::{Matcher, Traders},
};

pub(crate) struct MosaikMatcher(Arc<Group<Exchange>>);

impl Matcher for MosaikMatcher {
    async fn start(end: &End) -> Result<Self> {
        let node = node_on_port(end)
            .with_data_dir(format!("{}.mosaik", end.role))
            .with_tags("matcher")
            .with_bootstrap(seeds(end))
            .build()
            .await?;
        let group = Arc::new(exchange::join(&node));
        let served = Arc::clone(&group);
        spawn(async move { Ok(exchange::serve(&node, &served).await?) });
        group.when().online().await;
        Ok(Self(group))
    }

    async fn settle(&self) -> Result<()> {
        self.0.when().redundant().await;
        Ok(())
    }

    fn orders(&self) -> usize {
        self.0.read(|exchange| exchange.orders)
    }
}

/// Each client has a node of its own.
pub(crate) struct MosaikTraders {
    buyer: Producer<Order>,
    seller: Producer<Order>,
    _nodes: [Network; 3],
}

impl Traders for MosaikTraders {
    async fn connect(
        end: &End,
        on_fill: impl Fn(Fill) -> Result<()> + Send + Sync + 'static,
    ) -> Result<Self> {
        let client = || node(end).with_bootstrap(seeds(end));
        let buyer = client().with_tags("trader").build().await?;
        let seller = client().with_tags("trader").build().await?;
        let subscriber = client().build().await?;
        let mut fills = Subscriber::new(&subscriber);
        spawn(async move {
            loop {
                on_fill(fills.next().await.context("the stream ended")?)?;
            }
        });
        Ok(Self {
            buyer: exchange::trade(&buyer)?,
            seller: exchange::trade(&seller)?,
            _nodes: [buyer, seller, subscriber],
        })
    }

    async fn send(&self, order: Order) -> Result<()> {
        let trader = if order.side == Side::Buy { &self.buyer } else { &self.seller };
        Ok(trader.send(order).await?)
    }
}
