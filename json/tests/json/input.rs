//! Conversion: what round-trips, what is refused, and what cannot be shown.

use std::{collections::BTreeMap, fmt::Debug, net::IpAddr, num::NonZeroU8};

use mosaik::{
    Cbor, PeerId,
    collections::{Cell, Map, Value},
    json::{ErrorKind, internal::MAX_REQUEST_BYTES},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::support::{Node, next, script, simulate};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    #[serde(alias = "price")]
    cents: u32,
    parts: Vec<Part>,
    labels: BTreeMap<String, u8>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Part {
    weight: Option<f32>,
    count: NonZeroU8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Tree {
    Empty,
    Leaf(u128, i128),
    Node { children: Vec<Self> },
}

async fn round_trip<T>(service: &Node, tool: &Node, name: &str, value: T)
where
    T: Value + Serialize + DeserializeOwned + PartialEq + Debug,
{
    let cell = Cell::<T>::new(&service.network, name);
    service.serve(service.api().with(name, cell.clone()));
    let line = format!(r#"{{"value":{}}}"#, serde_json::to_string(&value).unwrap());
    let client = tool.client();
    client.request_one(name, "put", &line).await.unwrap();
    assert_eq!(cell.get().as_ref(), Some(&value));
    assert_eq!(client.request_one(name, "get", "").await.unwrap(), line);
    assert_eq!(client.cell::<T>(name).get().await.unwrap(), Some(value));
}

#[test]
fn values_round_trip_as_serde_json_has_them() {
    simulate(|[service, tool]| async move {
        let tree = Tree::Node { children: vec![Tree::Empty, Tree::Leaf(u128::MAX, i128::MIN)] };
        round_trip(&service, &tool, "tree", tree).await;
        round_trip(&service, &tool, "numbers", (u64::MAX, i64::MIN, 0.1 + 0.2, 5e-324, f64::MAX))
            .await;
        round_trip(&service, &tool, "options", (Some(1), None::<u8>, ())).await;
        round_trip(&service, &tool, "map", BTreeMap::from([(1, 'é'), (2, '🦀')])).await;
        let part = Part { weight: Some(1.1), count: NonZeroU8::MIN };
        round_trip(&service, &tool, "cbor", Cbor(part)).await;
        let ids: (PeerId, IpAddr) = (tool.host.peer_id(), [10, 0, 0, 1].into());
        round_trip(&service, &tool, "ids", ids).await;
        round_trip(&service, &tool, "long", "é🦀".repeat(20_000)).await;
    });
}

const REFUSED: &str = r#"
    items put {"key":"a","value":{"cents":"1","parts":[],"labels":{}}} => Invalid value.cents
    items put {"key":"a","value":{"cents":4294967296,"parts":[],"labels":{}}} => Invalid value.cents
    items put {"key":"a","value":{"cents":1.5,"parts":[],"labels":{}}} => Invalid value.cents
    items put {"key":"a","value":{"parts":[],"labels":{}}} => Invalid value.cents
    items put {"key":"a","value":{"cnets":1,"parts":[],"labels":{}}} => Invalid value.cnets
    items put {"key":"a","value":{"cents":1,"cents":2,"parts":[],"labels":{}}} => Invalid value.cents
    items put {"key":"a","value":{"cents":1,"parts":[],"labels":{"x":1,"\u0078":2}}} => Invalid value.labels.x
    items put {"key":"a","value":{"cents":1,"parts":[{"count":1,"wieght":2}],"labels":{}}} => Invalid value.parts[0].wieght
    items put {"key":"a","value":{"cents":1,"parts":[{"count":0}],"labels":{}}} => Invalid value.parts[0].count
    items put {"key":"a","value":{"cents":1,"parts":[{"count":1,"weight":1e39}],"labels":{}}} => Invalid value.parts[0].weight
    items put {"key":1,"value":GOOD} => Invalid key
    items put {"key":"\ud800","value":GOOD} => Invalid key
    items put {"value":GOOD} => Invalid key
    items put {"key":"a"} => Invalid value
    items put {"key":"a","key":"b","value":GOOD} => Invalid key
    items put {"key":"a","key_text":"b","value":GOOD} => Invalid key_text
    items put {"key":"a","value":GOOD,"if_absnet":true} => Invalid if_absnet
    items put {"key":"a","value":GOOD,"if_version":null} => Invalid if_version
    items put {"key":"a","value":GOOD,"ttl_ms":0} => Invalid ttl_ms
    items put {"key":"a","value":GOOD,"ttl_ms":-1} => Invalid ttl_ms
    items put {"key":"a","value":GOOD} {} => Invalid arguments
    items put {"key":"a","value":GOOD => Invalid arguments
    items put [] => Invalid arguments
    items put {"entries":[{"key":"a","value":GOOD},{"key":"b","value":{}}]} => Invalid entries[1].value.cents
    items put {"entries":[{"key":"a","value":GOOD,"if_absent":true}]} => Invalid entries[0].if_absent
    items put {"entries":[{"key":"a","value":GOOD}],"if_absent":true} => Invalid if_absent
    items put {"entries":[{"key":"a","value":GOOD},7]} => Invalid entries[1]
    items put {"entries":[ {"key":"a","value":GOOD} , [] , {}]} => Invalid entries[1]
    items put {"entries":[{"k\u0065y":"a","key":"b","value":GOOD}]} => Invalid entries[0].key
    items put {"entries":{}} => Invalid entries
    items purge => Invalid
    it/ems get => Invalid
"#;

#[test]
fn json_02_bad_input_names_its_field_and_changes_nothing() {
    simulate(|[service, tool]| async move {
        let items = Map::<String, Item>::new(&service.network, "items");
        items.when().online().await;
        let version = items.sync().await.unwrap();
        service.serve(service.api().with("items", items.clone()));
        let client = tool.client();
        script(&client, &REFUSED.replace("GOOD", r#"{"cents":1,"parts":[],"labels":{}}"#)).await;
        assert_eq!(items.sync().await.unwrap(), version);

        let edited = "\u{feff}\r\n{\r\n\t\"key\": \"a\",\r\n \"value\": {\"price\": 5, \"parts\": [\r\n], \"labels\": {}}\r\n}\r\n\r\n";
        client.request_one("items", "put", edited).await.unwrap();
        assert_eq!(items.get("a").unwrap().cents, 5);
    });
}

#[test]
fn json_03_size_and_nesting_have_limits() {
    simulate(|[service, tool]| async move {
        let trees = Cell::<Tree>::open(&service.network, "trees").await.unwrap();
        service.serve(service.api().with("trees", trees.clone()));
        let client = tool.client();
        let nested = |open: &str, close: &str, depth| {
            format!(r#"{{"value":{}"Empty"{}}}"#, open.repeat(depth), close.repeat(depth))
        };
        for deep in [nested(r#"{"Node":{"children":["#, "]}}", 10_000), nested("[", "]", 100_000)] {
            let error = client.request_one("trees", "put", &deep).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Invalid);
            assert!(error.message().len() < 2_000 && !error.message().contains("…;"), "{error}");
        }
        let large = client.request_one("trees", "put", &" ".repeat(MAX_REQUEST_BYTES + 1)).await;
        assert_eq!(large.unwrap_err().kind(), ErrorKind::TooLarge);
        assert_eq!(trees.get(), None);
        let deep = nested(r#"{"Node":{"children":["#, "]}}", 20);
        client.request_one("trees", "put", &deep).await.unwrap();
    });
}

#[test]
fn json_04_a_key_as_text_is_a_string_first() {
    simulate(|[service, tool]| async move {
        let network = &service.network;
        let api = service
            .api()
            .with("texts", Map::<String, u8>::new(network, "texts"))
            .with("numbers", Map::<u64, u8>::new(network, "numbers"))
            .with("pairs", Map::<(String, u8), u8>::new(network, "pairs"));
        service.serve(api);
        let steps = r#"
            texts put {"key_text":"42","value":1} => {"version":_}
            texts list => {"key":"42","value":1}
            numbers put {"key_text":"42","value":1} => {"version":_}
            numbers list {"from_text":"42"} => {"key":42,"value":1}
            numbers get {"key_text":"42 43"} => Invalid key
            pairs put {"key_text":"[\"a\", 1]","value":1} => {"version":_}
            pairs get {"key":["a",1]} => {"value":1,"version":_}
            pairs get {"key_text":"[\"a\", 256]"} => Invalid key[1]"#;
        script(&tool.client(), steps).await;
    });
}

#[test]
fn json_09_an_entry_without_a_json_form_is_an_error_among_the_others() {
    simulate(|[service, tool]| async move {
        let map = Map::<u8, Option<f64>>::new(&service.network, "map");
        let grid = Cell::<BTreeMap<(u8, u8), u8>>::new(&service.network, "grid");
        service.serve(service.api().with("map", map.clone()).with("grid", grid.clone()));
        let client = tool.client();
        let mut watch = client.request("map", "watch", "").await.unwrap();
        map.extend([(1, None), (2, Some(f64::NAN)), (3, Some(0.5))]).await.unwrap();
        grid.when().online().await;
        grid.write(BTreeMap::from([((1, 2), 3)])).await.unwrap();
        let steps = r#"
            map list => {"key":1,"value":null} Unconvertible 2 {"key":3,"value":0.5}
            map get {"key":2} => Unconvertible
            grid get => Unconvertible"#;
        script(&client, steps).await;
        let expected = r#"Unconvertible 2 {"version":_,"changes":[{"type":"inserted","key":1,"value":null},{"type":"inserted","key":3,"value":0.5}]}"#;
        assert_eq!(next(&mut watch, 2).await, expected);
    });
}

#[test]
fn json_13_lines_and_errors_have_no_control_characters() {
    simulate(|[service, tool]| async move {
        let cell = Cell::<String>::new(&service.network, "cell");
        cell.when().online().await;
        cell.write("\u{1b}[2J\u{7f}\u{9b}\u{202e}é".into()).await.unwrap();
        service.serve(service.api().with("cell", cell));
        let client = tool.client();
        script(&client, r#"cell get => {"value":"\u001b[2J\u007f\u009b\u202eé"}"#).await;
        let error = client.request_one("cell", "get", r#"{"\u001b\u009b":1}"#).await.unwrap_err();
        assert_eq!(error.field(), Some(r"\u001b\u009b"));
        assert!(!error.to_json().contains(char::is_control), "{error:?}");
    });
}
