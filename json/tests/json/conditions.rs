//! Conditions on values and on versions.

use std::collections::{HashMap, HashSet};

use mosaik::{
    CollectionConfig,
    collections::{Map, Store, eventual},
    json::{Audience, Document},
};
use serde::{Deserialize, Serialize};

use crate::support::{script, simulate};

#[derive(Clone, Serialize, Deserialize)]
struct Labelled {
    labels: HashMap<String, u8>,
    zones: HashSet<u8>,
    path: Vec<u8>,
}

fn labelled(path: [u8; 2]) -> Labelled {
    let labels = (0..8).map(|number| (format!("label {number}"), number)).collect();
    Labelled { labels, zones: (0..8).collect(), path: path.into() }
}

#[test]
fn json_21_a_condition_compares_values_whatever_the_order_of_their_maps_and_sets() {
    simulate(|[first, second, tool]| async move {
        for node in [&first, &second] {
            let config = CollectionConfig::default().with_founders(2);
            let store = <Store>::writer_with_config(&node.network, "shop", config);
            let api = node.api().with("map", store.map::<u8, Labelled>("map"));
            node.serve(api.with("cell", store.cell::<Labelled>("cell")));
        }
        let clients = [&first, &second].map(|node| tool.client().with_node(node.host.peer_id()));
        let value = labelled([1, 2]);
        clients[0].map::<u8, _>("map").put(&1, &value).await.unwrap();
        clients[0].cell("cell").put(&value).await.unwrap();
        for client in clients.iter().cycle().take(6) {
            let map = client.map::<u8, Labelled>("map");
            for (expected, holds) in [(labelled([2, 1]), false), (labelled([1, 2]), true)] {
                let expected = Some(&expected);
                assert_eq!(map.put_if(&1, expected, &value).await.unwrap(), holds);
                assert_eq!(client.cell("cell").put_if(expected, &value).await.unwrap(), holds);
                let transaction = client.transact().when(&map, &1, expected).put(&map, &1, &value);
                assert_eq!(transaction.commit().await.unwrap(), holds);
            }
        }
        // Each of these changes the bytes that the others have found.
        let maps = clients.each_ref().map(|client| client.map::<u8, Labelled>("map"));
        let writes = maps.iter().cycle().take(6).map(|map| map.put_if(&1, Some(&value), &value));
        assert_eq!(futures::future::try_join_all(writes).await.unwrap(), [true; 6]);
    });
}

#[test]
fn json_21_a_condition_on_any_json_ignores_only_its_spelling() {
    simulate(|[service, tool]| async move {
        service.serve(service.api().with("map", Map::<u8, Document>::new(&service.network, "m")));
        let steps = r#"
            map put {"key":1,"value":{"a":[1.50,"é"],"b":18446744073709551616,"c":{}}} => {"version":_}
            map touch {"key":1,"if":{"c":{},"b":18446744073709551616,"a":[15e-1,"\u00e9"]}} => {"version":_}
            map touch {"key":1,"if":{"a":[1.50,"é"],"b":18446744073709551617,"c":{}}} => Conflict
            map touch {"key":1,"if":{"a":[15,"é"],"b":18446744073709551616,"c":{}}} => Conflict
            map touch {"key":1,"if":{"a":["é",1.50],"b":18446744073709551616,"c":{}}} => Conflict
            map touch {"key":1,"if":{"a":[1.50,"é"],"b":18446744073709551616,"c":[]}} => Conflict
            map touch {"key":1,"if":null} => Conflict"#;
        script(&tool.client(), steps).await;
    });
}

#[test]
fn json_22_an_exposed_map_gets_versions_and_keeps_its_entries() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let [read, written] = ["read", "written"].map(|name| store.map::<u8, u8>(name));
        store.when().online().await;
        read.insert(1, 1).await.unwrap();
        service.serve(service.api().with("read", read).with("written", written));
        let client = tool.client();
        script(&client, r#"read get {"key":1,"stale":true} => {"value":1}"#).await;
        let (value, read) = client.map::<u8, u8>("read").get_versioned(&1).await.unwrap().unwrap();
        assert_eq!(value, 1);
        let put = client.request_one("written", "put", r#"{"key":1,"value":1}"#).await.unwrap();
        let written = crate::support::parse(&put)["version"].as_u64();
        for (name, version) in [("read", read.unwrap()), ("written", written.unwrap())] {
            let put = format!(r#"{name} put {{"key":1,"value":1,"if_version":{version}}}"#);
            script(&client, &format!("{put} => {{\"version\":_}}\n{put} => Conflict")).await;
        }
    });
}

#[test]
fn json_22_the_plain_get_of_a_reader_writes_nothing() {
    simulate(|[service, reader, writer]| async move {
        let map = Map::<u8, u8>::new(&service.network, "map");
        map.when().online().await;
        let before = map.insert(1, 1).await.unwrap();
        let api = service.api().writers(Audience::only(writer.host.peer_id()));
        service.serve(api.with("map", map.clone()));
        let get = r#"map get {"key":1} => {"value":1}"#;
        script(&reader.client(), get).await;
        assert_eq!(map.sync().await.unwrap(), before);
        assert!(map.get_versioned(&1).is_err());

        let [read, written] = [&reader, &writer].map(|node| node.client().map::<u8, u8>("map"));
        let (_, version) = written.get_versioned(&1).await.unwrap().unwrap();
        assert_eq!(read.get_versioned(&1).await.unwrap(), Some((1, version)));
        let put = format!(r#"map put {{"key":1,"value":2,"if_version":{}}}"#, version.unwrap());
        script(&writer.client(), &format!("{put} => {{\"version\":_}}\n{put} => Conflict")).await;
    });
}

#[test]
fn json_22_a_reader_that_asks_for_a_version_gets_one() {
    simulate(|[service, reader]| async move {
        let [typed, raw] = ["typed", "raw"].map(|name| Map::<u8, u8>::new(&service.network, name));
        for map in [&typed, &raw] {
            map.when().online().await;
            map.insert(1, 1).await.unwrap();
        }
        let loose = eventual::Map::<u8, u8>::new(&service.network, "loose");
        loose.insert(1, 1).await.unwrap();
        let api = service.api().writers(Audience::nobody());
        service.serve(api.with("typed", typed.clone()).with("raw", raw).with("loose", loose));

        let client = reader.client();
        let version =
            async |name| client.map::<u8, u8>(name).get_versioned(&1).await.unwrap().unwrap().1;
        let first = version("typed").await.unwrap();
        typed.insert(2, 2).await.unwrap();
        assert_eq!(version("typed").await, Some(first));
        typed.insert(1, 2).await.unwrap();
        assert!(version("typed").await > Some(first));
        assert_eq!(version("loose").await, None);
        let steps = r#"raw get {"key":1,"with_version":true,"stale":true} => {"value":1}
            raw get {"key":1,"with_version":true} => {"value":1,"version":_}
            raw put {"key":1,"value":2} => NotPermitted"#;
        script(&client, steps).await;
    });
}
