//! A JSON client that loses access while it holds a lock and watches a prefix.

use std::time::Duration;

use futures::StreamExt as _;
use mosaik::collections::Store;
use mosaik_json::{Api, Audience, Client};

use super::nodes::{Loss, Node, Rule, Trust};
use crate::common::simulated_nodes::modelled;

const SETTLE: Duration = Duration::from_secs(15);

#[test]
fn a_client_that_loses_access_loses_its_lock_and_its_watch_and_changes_nothing() {
    for loss in [Loss::Revocation, Loss::RemovedKey, Loss::Zone, Loss::Denied] {
        let mut cluster = modelled(1);
        let service = Node::start(&mut cluster, 0, Trust::new(), |builder| builder);
        let seed = service.network.local().addr();
        let tool = Node::start(&mut cluster, 1, Trust::new(), move |builder| {
            builder.with_bootstrap(seed.clone())
        });
        let store = <Store>::new(&service.network, "shop");
        let own_map = store.map::<String, u8>("map");
        let own_lock = store.lock("lock");
        let mut api = Api::new(&service.network);
        let mut client = Client::new(&tool.network).with_timeout(Duration::from_secs(3));
        let audience = match [&service, &tool].map(|node| node.trust.rule(loss, tool.peer())) {
            [Rule::Ticket(validator), _] => Audience::with_ticket(validator),
            [Rule::Zone(served), Rule::Zone(used)] => {
                api = api.in_zone(&served);
                client = client.in_zone(&used);
                Audience::anybody()
            }
            _ => Audience::anybody(),
        };
        let api = api.readers(audience.clone()).writers(audience);
        let api = api.with("map", own_map.clone()).with("lock", own_lock.clone());
        service.host.spawn(api.serve().expect("the names are valid"));
        cluster.run_for(SETTLE).expect("no violation");

        let test = async move {
            let map = client.map::<String, u8>("map");
            let lease = client.lock("lock").acquire().await.expect("locked");
            let put = |key| client.transact().when_held(&lease).put(&map, key, &1).commit();
            assert!(put("a").await.expect("committed"), "{loss:?}");
            let mut watch =
                client.request("map", "watch", r#"{"prefix":"a"}"#).await.expect("open");

            service.take_access(loss, &tool);
            lease.keep().await;
            assert!(own_lock.is_locked() && !lease.remaining().is_zero(), "{loss:?}");
            assert!(put("b").await.is_err() && map.touch_if("a", &1).await.is_err(), "{loss:?}");
            assert!(map.del_prefix("a").await.is_err() && map.clear().await.is_err(), "{loss:?}");
            assert!(map.ttl("a").await.is_err() && map.list_prefix("a").await.is_err(), "{loss:?}");
            let guard = own_lock.lock().await.expect("the claim has expired");
            assert!(guard.token() > lease.token() && own_map.keys().eq(["a"]), "{loss:?}");
            own_map.insert("ab".into(), 2).await.expect("inserted");
            assert!(watch.next().await.is_some_and(|line| line.is_err()), "{loss:?}");
        };
        cluster.within(20 * SETTLE, test).expect("the test ends");
    }
}
