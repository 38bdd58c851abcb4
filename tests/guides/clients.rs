//! The server and the clients of `json-access.md` and `scripts.md`.

use mosaik::{
    collections::Store,
    json::{Api, Audience, Client},
    tickets::{Hs256, Jwt},
};
use serde_json::{Value, json};

use super::site::{Scenario, Site, assert_no_error, printed, printed_by};
use crate::common::simulated_nodes::Nodes;

/// Serves the names that the clients use on the first server, until the result is dropped.
fn serve(site: &mut Site, shop: &Store) -> impl Sized + use<> {
    let api = Api::new(&site.servers[0])
        .readers(Audience::anybody())
        .writers(Audience::anybody())
        .with("limits", shop.map::<String, u32>("limits"))
        .with("config", shop.map::<String, String>("config"))
        .with("deploy", shop.lock("deploy"));
    site.cluster.spawn(api.serve().expect("valid names"))
}

#[rustfmt::skip]
mod server {
    use mosaik::{json::{Api, Audience}, prelude::*, tickets::Jwt};
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Serialize, Deserialize)]
    pub(super) struct Item {
        cents: u32,
        count: u32,
    }

    pub(super) async fn expose(network: &Network, shop: &Store, operators: Jwt) -> anyhow::Result<()> {
        let streams = network.streams().clone();
        let price = network.functions().caller::<String, u32, String>().with_function_id("price");
        let api = Api::new(network)
            .readers(Audience::anybody())
            .writers(Audience::with_ticket(operators))
            .with("stock", shop.map::<String, Cbor<Item>>("stock"))
            .with("mails", shop.queue::<String>("mails").await?)
            .with("price", price.with_own(true).build())
            .with("readings", streams.producer::<f64>().with_stream_id("readings").build()?)
            .with_tail("readings", move || {
                streams.consumer::<f64>().with_stream_id("readings").with_own(true).build()
            });
        tokio::spawn(api.serve()?); // a future, so any runtime works
        Ok(())
    }

    use mosaik::driver::Network;

    pub(super) const fn item(count: u32) -> Cbor<Item> {
        Cbor(Item { cents: 90, count })
    }
}

#[test]
fn a_client_moves_to_the_instance_that_runs() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let [shop, ..] = &site.stores("shop");
        site.start(|network| async move {
            let operators = Jwt::with_key(Hs256::new([7; 32]));
            server::expose(&network, &Store::new(&network, "shop"), operators).await
        });
        let remote = Client::new(&site.servers[0]).map::<String, Value>("stock");
        let write_and_read = |site: &mut Site, count| {
            let stock = shop.map("stock");
            let write = stock.insert("pears".to_owned(), server::item(count));
            site.cluster.wait(write).expect("committed");
            let read = site.cluster.wait(remote.get("pears")).expect("served");
            assert_eq!(read, Some(json!({ "cents": 90, "count": count })));
        };
        write_and_read(&mut site, 1);
        site.interrupt(site.all_have_printed("returned"));
        write_and_read(&mut site, 2);
        assert_no_error();
    }
}

#[rustfmt::skip]
mod tool {
    use mosaik::{futures::StreamExt, json::{Client, remote::Event}, prelude::*};

    pub(super) async fn tool(network: &Network) -> anyhow::Result<()> {
        let client = Client::new(network);
        let limits = client.map::<String, u32>("limits");
        let current = limits.get("uploads").await?;
        if !limits.put_if("uploads", current.as_ref(), &100).await? {
            println!("somebody else has changed it");
        }

        let mut events = limits.watch(None).await?; // the content, and then its changes
        while let Some(event) = events.next().await {
            if let Event::Changed { changes, .. } = event? {
                println!("{changes:?}");
            }
        }
        Ok(())
    }

    use mosaik::driver::Network;
}

#[test]
fn a_tool_prints_the_changes_after_its_start_once() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let [shop, ..] = &site.stores("shop");
        let _api = serve(&mut site, shop);
        let limits = shop.map::<String, u32>("limits");
        site.start(|network| async move { tool::tool(&network).await });
        site.settle();
        site.cluster.wait(limits.insert("before".into(), 1)).expect("committed");
        site.interrupt(site.all_have_printed("["));
        site.settle();
        site.cluster.wait(limits.insert("after".into(), 2)).expect("committed");
        site.cluster.wait_until(|| printed("[").iter().any(|line| line.contains("after")));
        assert_eq!(printed_by(site.instances[0], "[").len(), 2);
        assert_eq!(limits.get("uploads"), Some(100));
    }
}

#[rustfmt::skip]
mod script {
    use mosaik::json::{Client, Error};

    pub(super) async fn rotate(client: &Client) -> Result<(), Error> {
        let config = client.map::<String, String>("config");
        let lease = client.lock("deploy").acquire().await?;
        let work = async {
            config.del_prefix("cache/").await?;
            client.transact().when_held(&lease).put(&config, "phase", &"done".to_owned()).commit().await
        };
        tokio::select! {
            committed = work => println!("committed: {}", committed?),
            lost = lease.keep() => return Err(lost), // renews the lease while it is polled
        }
        lease.release().await
    }
}

#[test]
fn a_rotation_completes_after_the_lease_of_an_interrupted_one() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let [shop, ..] = &site.stores("shop");
        let _api = serve(&mut site, shop);
        let config = shop.map::<String, String>("config");
        site.cluster.wait(config.insert("cache/a".into(), "old".into())).expect("committed");
        let lock = shop.lock("deploy");
        site.start(|network| async move { Ok(script::rotate(&Client::new(&network)).await?) });
        site.interrupt(|| lock.is_locked());
        site.cluster.wait_until(|| !printed_by(site.instances[0], "returned Ok").is_empty());
        assert!(printed("committed: ").iter().all(|committed| committed == "true"));
        assert!(config.keys().eq(["phase"]));
        site.cluster.wait_until(|| !lock.is_locked());
    }
}
