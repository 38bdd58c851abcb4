//! The programs of `streams.md` and `functions.md` that have no `main`.

use super::site::{SETTLE, Scenario, Site, WORK, printed, printed_by, sleep};
use crate::common::simulated_nodes::Nodes;

#[rustfmt::skip]
mod follower {
    use mosaik::{prelude::*, streams::StreamEvent};

    pub(super) async fn follow(network: &Network) {
        let prices = network.streams().consumer::<f64>().with_stream_id("prices");
        let mut prices = prices.prefer_lowest_rtt().with_max_producers(2).build();
        let mut events = prices.events();
        while let Some(price) = prices.next().await {
            while let Ok(Some(event)) = events.try_recv() {
                if let StreamEvent::Switched { from, to } = event {
                    println!("{to} has replaced {from}");
                }
            }
            println!("{price}");
        }
    }

    use mosaik::driver::Network;
}

#[test]
fn a_follower_reports_that_a_producer_was_replaced() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let mut producers = Vec::from(site.open(|server| {
            server
                .streams()
                .producer::<f64>()
                .with_stream_id("prices")
                .build()
                .expect("a new stream")
        }));
        site.start(|network| async move {
            follower::follow(&network).await;
            Ok(())
        });
        site.settle();
        site.interrupt(|| true);
        // The producers first have to notice an instance that was killed.
        site.cluster.pass(3 * SETTLE);
        let before = printed_by(site.instances[0], "").len();
        producers.retain(|producer| producer.consumers().count() == 0);
        assert_eq!(producers.len(), 1, "two of three are used");
        site.cluster.wait(producers[0].send(1.5)).expect("accepted");
        site.cluster.wait_until(|| printed_by(site.instances[0], "").len() > before);
        assert!(printed_by(site.instances[0], "")[before].contains("has replaced"));
    }
}

#[rustfmt::skip]
mod price {
    use mosaik::prelude::*;

    function!(pub Price = Vec<u32> -> Result<u64, String>, "price", idempotent: true);

    // The function is served until the handler is dropped.
    pub(super) fn serve(network: &Network) -> anyhow::Result<HandlerOf<Price>> {
        Ok(Price::handler(network, |items, _caller| async move {
            if items.is_empty() {
                return Err("the basket is empty".to_owned());
            }
            Ok(items.into_iter().map(u64::from).sum())
        })?)
    }

    pub(super) async fn call(other_node: &Network) -> anyhow::Result<()> {
        let price = Price::caller(other_node);
        assert_eq!(price.call(vec![3, 4]).await?, 7);
        Ok(())
    }

    use mosaik::driver::Network;
}

#[test]
fn no_call_fails_while_a_handler_is_interrupted() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        site.start(|network| async move {
            let _handler = price::serve(&network)?;
            network.closed().await;
            Ok(())
        });
        let caller = site.servers[0].clone();
        let calls = site.cluster.spawn(async move {
            for _ in 0..30 {
                price::call(&caller).await?;
                println!("priced");
                sleep(WORK / 10).await;
            }
            anyhow::Ok(())
        });
        site.interrupt(|| printed("priced").len() >= 5);
        site.cluster.wait(calls).expect("answered");
    }
}
