//! Prefixes, watches of one key, `clear` and TTLs.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use futures::{StreamExt, TryStreamExt};
use mosaik::{
    collections::{Store, eventual},
    json::{ErrorKind, remote::Event},
};

use crate::support::{SECOND, next, script, simulate};

const PREFIXES: &str = r#"
    map list {"prefix":"a/"} => {"key":"a/","value":2} {"key":"a/\u0000","value":3} {"key":"a/é","value":4}
    map list {"prefix":"a/\u0000"} => {"key":"a/\u0000","value":3}
    map list {"prefix":"a/","from":"a/b"} => {"key":"a/é","value":4}
    map list {"prefix":"a/","from":"0","limit":1} => {"key":"a/","value":2}
    map list {"prefix":"a/","from":"a0"} =>
    map list {"prefix":"","limit":1} => {"key":"a","value":1}
    map list {"prefix":1} => Invalid prefix
    map del_prefix {"prefix":""} => Invalid prefix
    map del_prefix {"prefix":"a","key":"a"} => Invalid key
    map del_prefix {"prefix":"a","limit":100001} => Invalid limit
    map del_prefix {"prefix":"z"} => {VERSION"count":0}
    map del_prefix {"prefix":"a/","limit":1} => {VERSION"count":1}
    map del_prefix {"prefix":"a/"} => {VERSION"count":2}
    map list => {"key":"a","value":1} {"key":"a0","value":5}
"#;

#[test]
fn json_20_a_prefix_selects_exactly_the_keys_that_start_with_it() {
    for is_eventual in [false, true] {
        simulate(move |[service, tool]| async move {
            let api = match is_eventual {
                true => service
                    .api()
                    .with("map", eventual::Map::<String, u8>::new(&service.network, "m")),
                false => service
                    .api()
                    .with("map", <Store>::new(&service.network, "s").map::<String, u8>("m")),
            };
            service.serve(api);
            let client = tool.client();
            let map = client.map::<String, u8>("map");
            for (value, key) in (1..).zip(["a", "a/", "a/\0", "a/é", "a0"]) {
                map.put(key, &value).await.unwrap();
            }
            let version = if is_eventual { "" } else { r#""version":_,"# };
            script(&client, &PREFIXES.replace("VERSION", version)).await;
            assert_eq!(map.list_prefix("a0").await.unwrap().count().await, 1);
            assert_eq!(map.del_prefix("a0").await.unwrap(), 1);
            map.clear().await.unwrap();
            script(&client, "map list =>").await;
        });
    }
}

#[test]
fn json_20_a_prefix_needs_string_keys_and_has_a_limit() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let tags = store.set::<String>("tags");
        let api = service.api().with("tags", tags.clone());
        let api = api.with("ids", store.set::<u8>("ids")).with("ips", store.set::<IpAddr>("ips"));
        service.serve(api);
        store.when().online().await;
        tags.extend((0..=100_000).map(|number| format!("t{number}"))).await.unwrap();
        let steps = r#"
            ids list {"prefix":"1"} => Invalid prefix
            ips del_prefix {"prefix":"10.0.0.1"} => Invalid prefix
            ips watch {"prefix":"10."} => Invalid prefix
            tags del_prefix {"prefix":"t"} => TooLarge
            tags del_prefix {"prefix":"t9999"} => {"version":_,"count":11}"#;
        script(&tool.client(), steps).await;
        assert_eq!(tags.len(), 99_990);
    });
}

#[test]
fn json_20_a_watch_has_only_the_selected_keys_also_in_a_reset() {
    simulate(|[service, tool]| async move {
        let map = <Store>::new(&service.network, "shop").map::<String, u8>("map");
        let notes = eventual::Map::<String, u8>::new(&service.network, "notes");
        service.serve(service.api().with("map", map).with("notes", notes));
        let client = tool.client();
        for name in ["map", "notes"] {
            let map = client.map::<String, u8>(name);
            map.put("a/1", &1).await.unwrap();
            map.put("b", &2).await.unwrap();
            let prefix = map.watch_prefix("a/", None).await.unwrap();
            let mut key = client.request(name, "watch", r#"{"key_text":"a/1"}"#).await.unwrap();
            for key in ["b", "a/10", "a/1"] {
                map.put(key, &3).await.unwrap();
            }
            let events: Vec<_> = prefix.take(5).try_collect().await.unwrap();
            let keys = events.into_iter().map(|event| match event {
                Event::Entry(key, _) => key,
                Event::Changed { changes, .. } => changes[0].0.clone(),
                _ => "reset".into(),
            });
            assert_eq!(Vec::from_iter(keys), ["reset", "a/1", "reset", "a/10", "a/1"]);
            let line = next(&mut key, 1).await;
            assert!(line.ends_with(r#"[{"type":"updated","key":"a/1","value":3}]}"#), "{line}");
            let both = client.request(name, "watch", r#"{"key":"a","prefix":"a"}"#).await;
            assert_eq!(both.unwrap_err().kind(), ErrorKind::Invalid);
        }
    });
}

#[test]
fn clear_empties_each_collection_and_leaves_it_usable() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let api = service
            .api()
            .with("set", store.set::<u8>("set"))
            .with("vec", store.vec::<u8>("vec"))
            .with("ranked", store.priority_queue::<u8, u8, u8>("ranked"))
            .with("log", store.log::<u8>("log").await.unwrap());
        service.serve(api);
        let steps = r#"
            set put {"key":1} => {"version":_}
            set clear {"key":1} => Invalid key
            set clear => {"version":_}
            set list =>
            vec push {"value":1} => {"version":_}
            vec clear => {"version":_}
            vec list =>
            ranked put {"key":1,"priority":1,"value":1} => {"version":_}
            ranked clear => {"version":_}
            ranked list =>
            log clear => {"version":_}
            log append {"values":[1,2]} => {"offset":_}
            log clear => {"version":_}
            log append {"value":3} => {"offset":_}
            log lag => {"entries":1}"#;
        script(&tool.client(), steps).await;
    });
}

#[test]
fn the_remaining_ttl_falls_and_only_the_holder_of_a_value_restarts_it() {
    simulate(|[service, tool]| async move {
        service.serve(
            service.api().with("map", <Store>::new(&service.network, "s").map::<u8, u8>("m")),
        );
        let client = tool.client();
        let map = client.map::<u8, u8>("map");
        let seconds =
            async || (map.ttl(&1).await.unwrap().unwrap() + Duration::from_millis(500)).as_secs();
        map.put_for(&1, &7, 60 * SECOND).await.unwrap();
        tool.host.sleep(20 * SECOND).await;
        assert_eq!(seconds().await, 40);
        assert!(!map.touch_if(&1, &8).await.unwrap());
        assert_eq!(seconds().await, 40);
        assert!(map.touch_if(&1, &7).await.unwrap());
        assert_eq!(seconds().await, 60);
        let steps = r#"
            map touch {"key":1,"if_version":1} => Conflict
            map touch {"key":2,"if":7} => Conflict
            map ttl {"key":2} => NotFound
            map put {"key":2,"value":2} => {"version":_}
            map ttl {"key":2} => {"remaining_ms":null}"#;
        script(&client, steps).await;
    });
}

#[test]
fn a_key_or_value_without_an_encoding_is_refused_and_changes_nothing() {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    struct Sparse {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
    }
    const STEPS: &str = r#"
        keys put {"key":{"a":1},"value":1} => Invalid
        keys put {"key":{"a":1},"value":1,"dry_run":true} => Invalid
        keys del {"key":{"a":1}} => Invalid
        keys txn {"if":[{"key":{"a":1},"exists":false}],"then":[]} => Invalid
        keys list {"from":{"a":1}} => Invalid from
        values put {"entries":[{"key":1,"value":{"note":1}},{"key":2,"value":{}}]} => Invalid
        values txn {"then":[{"op":"put","key":1,"value":{}}]} => Invalid
        values list =>
        values put {"key":1,"value":{"note":1}} => {"version":_}
    "#;
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "s");
        let api = service.api().with("keys", store.map::<BTreeMap<String, u8>, u8>("keys"));
        service.serve(api.with("values", store.map::<u8, Sparse>("values")));
        script(&tool.client(), STEPS).await;
    });
}

#[test]
fn json_68_timestamps_are_listed_in_their_order() {
    type Time = chrono::DateTime<chrono::Utc>;
    const STEPS: &str = r#"
        map list {"from":"2027-01-01T00:00:01Z"} => {"key":"2027-01-01T00:00:01Z"} {"key":"2027-01-01T00:00:01.250Z"}
        map list {"from":"2027-01-01T00:00:01.100Z"} => {"key":"2027-01-01T00:00:01.250Z"}
        map list {"limit":1} => {"key":"2027-01-01T00:00:00Z"}
    "#;
    simulate(|[service, tool]| async move {
        let times = ["00Z", "00.750Z", "01Z", "01.250Z"];
        let times =
            times.map(|it| format!("2027-01-01T00:00:{it}").parse::<Time>().expect("valid"));
        let set = <Store>::new(&service.network, "s").set("times");
        let loose = eventual::Set::new(&service.network, "times");
        set.extend(times).await.expect("committed");
        loose.extend(times).await.expect("stored");
        service.serve(service.api().with("map", set).with("loose", loose));
        script(&tool.client(), STEPS).await;
        script(&tool.client(), &STEPS.replace("map ", "loose ")).await;
    });
}

#[test]
fn json_68_equal_keys_name_one_entry() {
    const STEPS: &str = r#"
        map put {"key":"a/","value":1} => {"version":_}
        map put {"key":"a","value":2,"if":1} => {"version":_}
        map get {"key":"a//"} => {"value":2,"version":_}
        map txn {"if":[{"key":"a","value":2}],"then":[{"op":"put","key":"a","value":3}]} => {"version":_}
        map list => {"key":"a/","value":3}
        map del {"key":"a"} => {"version":_}
        map list =>
    "#;
    simulate(|[service, tool]| async move {
        let map = <Store>::new(&service.network, "s").map::<std::path::PathBuf, u8>("m");
        service.serve(service.api().with("map", map));
        script(&tool.client(), STEPS).await;
    });
}
