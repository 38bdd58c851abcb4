//! The operations of each kind of collection, and exports.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use mosaik::{
    collections::{self, Cell, Counter, Lock, Log, Map, Once, PriorityQueue, Set, Store, eventual},
    json::{Client, internal::Verb},
};

use crate::support::{SECOND, next, parse, script, simulate};

const MAP: &str = r#"
    map get {"key":"a"} => NotFound
    map put {"key":"a","value":1} => {"version":_}
    map put {"key":"a","value":2,"if_absent":true} => Conflict
    map put {"key":"a","value":2,"if":7} => Conflict
    map put {"key":"a","value":2,"if":1} => {"version":_}
    map put {"key":"a","value":9,"dry_run":true} => {}
    map get {"key":"a"} => {"value":2,"version":_}
    map put {"entries":[{"key":"c","value":4},{"key":"b","value":3}]} => {"version":_,"count":2}
    map put {"entries":[]} => {"version":_,"count":0}
    map list {"from":"b","limit":1} => {"key":"b","value":3}
    map touch {"key":"z"} => NotFound
    map touch {"key":"a"} => {"version":_}
    map del {"key":"a","if":1} => Conflict
    map del {"key":"a","if_version":1} => Conflict
    map del {"key":"a","if":2} => {"version":_}
    map del {"key":"a"} => {"version":_}
    map list => {"key":"b","value":3} {"key":"c","value":4}
    map add => Invalid
"#;

#[test]
fn a_map_has_the_same_operations_standalone_and_in_a_store() {
    for in_store in [false, true] {
        simulate(move |[service, tool]| async move {
            let map: Map<String, u32> = if in_store {
                <Store>::new(&service.network, "shop").map("map")
            } else {
                Map::new(&service.network, "map")
            };
            service.serve(service.api().with("map", map));
            script(&tool.client(), MAP).await;
        });
    }
}

#[test]
fn if_version_detects_a_write_of_an_equal_value() {
    simulate(|[service, tool]| async move {
        let map = Map::<u8, u8>::new(&service.network, "map");
        map.when().online().await;
        map.enable_versions().await.unwrap();
        let first = map.insert(1, 1).await.unwrap();
        let second = map.insert(1, 1).await.unwrap();
        service.serve(service.api().with("map", map));
        let client = tool.client();
        let entry = client.request_one("map", "get", r#"{"key":1}"#).await.unwrap();
        assert_eq!(entry, format!(r#"{{"value":1,"version":{second}}}"#));
        let steps = format!(
            r#"map put {{"key":1,"value":2,"if_version":{first}}} => Conflict
            map put {{"key":1,"value":2,"if_version":{second}}} => {{"version":_}}"#
        );
        script(&client, &steps).await;
    });
}

const OTHERS: &str = r#"
    set put {"key":1} => {"version":_}
    set put {"key":1,"if_absent":true} => Conflict
    set put {"key":2,"value":2} => Invalid value
    set get {"key":1} => {"value":true}
    set get {"key":2} => NotFound
    set list => {"key":1}
    set del {"key":1} => {"version":_}
    set list =>
    vec push {"values":[2,3,4]} => {"version":_}
    vec push {"value":1,"front":true} => {"version":_}
    vec get {"key":1} => {"value":2}
    vec del {"key":1} => {"version":_}
    vec pop => {"version":_,"value":4}
    vec pop {"front":true} => {"version":_,"value":1}
    vec list => {"value":3}
    vec get {"key":1} => NotFound
    cell get => NotFound
    cell put {"value":null,"if_absent":true} => {"version":_}
    cell get => {"value":null}
    cell put {"value":1,"if_absent":true} => Conflict
    cell put {"value":1,"if":null} => {"version":_}
    cell put {"value":2,"if":null} => Conflict
    cell del {"if":2} => Conflict
    cell del => {"version":_}
    cell get => NotFound
    once put {"value":1} => {"version":_}
    once put {"value":2} => Conflict
    once get => {"value":1}
    counter add => {"version":_,"value":1}
    counter add {"value":-3} => {"version":_,"value":-2}
    counter get => {"value":-2}
    ranked pop => NotFound
    ranked put {"entries":[{"key":"a","priority":5,"value":1},{"key":"b","priority":2,"value":2}]} => {"version":_,"count":2}
    ranked put {"key":"c","priority":9,"value":3} => {"version":_}
    ranked get {"key":"a"} => {"priority":5,"value":1}
    ranked list {"limit":1} => {"key":"b","priority":2,"value":2}
    ranked pop => {"version":_,"key":"c","priority":9,"value":3}
    ranked pop {"min":true} => {"version":_,"key":"b","priority":2,"value":2}
    ranked del {"key":"a"} => {"version":_}
    ranked get {"key":"a"} => NotFound
    lock get => {"value":{"holder":null,"waiters":0}}
"#;

#[test]
fn the_other_raft_collections_have_their_operations() {
    simulate(|[service, tool]| async move {
        let network = &service.network;
        let set = Set::<u8>::new(network, "set");
        let api = service
            .api()
            .with("set", set.clone())
            .with("vec", collections::Vec::<u8>::new(network, "vec"))
            .with("cell", Cell::<Option<u8>>::new(network, "cell"))
            .with("once", Once::<u8>::new(network, "once"))
            .with("counter", Counter::new(network, "counter"))
            .with("ranked", PriorityQueue::<u8, String, u8>::new(network, "ranked"))
            .with("lock", Lock::new(network, "lock"));
        service.serve(api);
        script(&tool.client(), OTHERS).await;
        script(&tool.client(), r#"set put {"key":7} => {"version":_}"#).await;
        assert_eq!(set.iter().collect::<Vec<_>>(), [7]);
    });
}

const EVENTUAL: &str = r#"
    map put {"key":"a","value":1} => {}
    map put {"key":"a","value":1,"if_absent":true} => Invalid if_absent
    map put {"entries":[{"key":"b","value":2}],"ttl_ms":5} => Invalid ttl_ms
    map put {"entries":[{"key":"b","value":2}]} => {"count":1}
    map get {"key_text":"b"} => {"value":2}
    map list {"from":"b"} => {"key":"b","value":2}
    map del {"key":"b"} => {}
    map list => {"key":"a","value":1}
    map watch {"since":1} => Invalid since
    set put {"entries":[{"key":1},{"key":2}]} => {"count":2}
    set del {"key":1} => {}
    set get {"key":1} => NotFound
    set list => {"key":2}
    vec push {"values":[2,3]} => {}
    vec push {"value":1,"front":true} => {}
    vec del {"key":1} => {}
    vec get {"key":1} => {"value":3}
    vec list => {"value":1} {"value":3}
    cell put {"value":1} => {}
    cell get => {"value":1}
    cell del => {}
    cell get => NotFound
    counter add {"value":5} => {}
    counter get => {"value":5}
"#;

#[test]
fn the_eventual_collections_have_their_operations() {
    simulate(|[service, tool]| async move {
        let network = &service.network;
        let api = service
            .api()
            .with("map", eventual::Map::<String, u8>::new(network, "map"))
            .with("set", eventual::Set::<u8>::new(network, "set"))
            .with("vec", eventual::Vec::<u8>::new(network, "vec"))
            .with("cell", eventual::Cell::<u8>::new(network, "cell"))
            .with("counter", eventual::Counter::new(network, "counter"));
        service.serve(api);
        let client = tool.client();
        script(&client, EVENTUAL).await;
        let mut watch = client.request("vec", "watch", r#"{"reset":true}"#).await.unwrap();
        script(&client, r#"vec push {"value":4} => {}"#).await;
        let expected = r#"{"reset":"begin"} {"key":0,"value":1} {"key":1,"value":3} {"reset":"end"} {"changes":[{"type":"inserted","key":2,"value":4}]}"#;
        assert_eq!(next(&mut watch, 5).await, expected);
    });
}

#[test]
fn a_log_is_read_to_its_end_or_followed_and_reports_gaps() {
    simulate(|[service, tool]| async move {
        let log = Log::<u8>::new(&service.network, "log");
        service.serve(service.api().with("log", log.clone()));
        let client = tool.client();
        let steps = r#"
            log read =>
            log append {"values":[1,2,3]} => {"offset":_}
            log read {"limit":2} => {"offset":_,"value":1} {"offset":_,"value":2}
            log read {"limit":2,"follow":true} => Invalid limit"#;
        script(&client, steps).await;
        let last = log.last_offset().unwrap();
        log.trim(last - 1).await.unwrap();
        let steps = format!(
            r#"log read {{"after":{last}}} =>
            log read {{"after":{}}} => {{"trimmed":_}} {{"offset":_,"value":3}}
            log read {{"after":999}} => {{"reset":true}} {{"offset":_,"value":3}}"#,
            last - 2
        );
        script(&client, &steps).await;
        log.trim(last).await.unwrap();
        let steps = format!(
            r#"log read =>
            log read {{"after":{}}} => {{"trimmed":_}}
            log read {{"after":999}} => {{"reset":true}}"#,
            last - 2
        );
        script(&client, &steps).await;
        let mut follow = client.request("log", "read", r#"{"follow":true}"#).await.unwrap();
        let offset = client.request_one("log", "append", r#"{"value":4}"#).await.unwrap();
        assert_eq!(parse(&offset)["offset"], log.last_offset().unwrap());
        assert_eq!(next(&mut follow, 1).await, r#"{"offset":_,"value":4}"#);
    });
}

async fn export(client: &Client, name: &str) -> Vec<String> {
    client.request(name, "list", "").await.unwrap().try_collect().await.unwrap()
}

#[test]
fn json_07_an_export_imports_with_its_ttls_and_without_ephemeral_entries() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let from = store.map::<(String, u8), u8>("from");
        let to = store.map::<(String, u8), u8>("to");
        from.when().online().await;
        from.insert(("plain".into(), 1), 1).await.unwrap();
        from.insert_for(("lease".into(), 2), 2, 20 * SECOND).await.unwrap();
        from.insert_for(("long".into(), 3), 3, Duration::MAX).await.unwrap();
        from.insert_ephemeral(("owner".into(), 4), 4).await.unwrap();
        service.serve(service.api().with("from", from).with("to", to.clone()));
        let client = tool.client();
        let lines = export(&client, "from").await;
        assert_eq!(lines[0], r#"{"key":["lease",2],"value":2,"ttl_ms":20000}"#);
        let import =
            format!(r#"to put {{"entries":[{}]}} => {{"version":_,"count":3}}"#, lines.join(","));
        script(&client, &import).await;
        assert_eq!(to.values().collect::<Vec<_>>(), [2, 3, 1]);
        tool.host.sleep(25 * SECOND).await;
        assert_eq!(to.values().collect::<Vec<_>>(), [3, 1]);
    });
}

#[test]
fn json_07_an_export_is_one_snapshot_and_a_cut_is_an_error() {
    simulate(|[service, tool]| async move {
        let map = Map::<u32, String>::new(&service.network, "map");
        map.when().online().await;
        map.extend((0..3_000).map(|key| (key, "x".repeat(1_000)))).await.unwrap();
        let serving = service.api().with("map", map.clone()).serve().unwrap();
        let client = tool.client();
        let mut whole = client.request("map", "list", "").await.unwrap();
        let cut = client.request("map", "list", "").await.unwrap();
        whole.next().await.unwrap().unwrap();
        map.clear().await.unwrap();
        // A reader that pauses is not mistaken for a lost node.
        tool.host.sleep(60 * SECOND).await;
        assert_eq!(whole.try_collect::<Vec<_>>().await.unwrap().len(), 2_999);
        drop(serving);
        let mut lines: Vec<_> = cut.collect().await;
        assert!(
            lines.len() < 1_000,
            "{} lines were sent to a client that did not read",
            lines.len()
        );
        assert!(lines.pop().unwrap().unwrap_err().message().contains("incomplete"));
    });
}

#[test]
fn the_specification_names_every_operation() {
    for verb in Verb::ALL {
        assert!(include_str!("../../../docs/spec/json.md").contains(&format!("`{verb}`")));
    }
}
