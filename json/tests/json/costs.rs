//! A request costs what it returns. The cost is the number of values that the service decodes.

use std::{cell::Cell, time::Duration};

use futures::{FutureExt, StreamExt};
use mosaik::collections::{JobState, Store, eventual};
use serde::{Deserialize, Deserializer, Serialize};

use crate::support::{SECOND, next, parse, script, simulate};

const ENTRIES: u32 = 3_000;

thread_local! {
    static DECODED: Cell<usize> = const { Cell::new(0) };
}

/// A value that counts how often it is decoded.
#[derive(Clone, Serialize)]
struct Counted(u32);

impl<'de> Deserialize<'de> for Counted {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(rename = "Counted")]
        struct Plain(u32);
        DECODED.set(DECODED.get() + 1);
        Plain::deserialize(from).map(|Plain(number)| Self(number))
    }
}

/// Returns the number of values that are decoded while `work` runs.
async fn decoded_by<T>(work: impl Future<Output = T>) -> usize {
    let before = DECODED.get();
    work.await;
    DECODED.get() - before
}

fn entries(value: u32) -> impl Iterator<Item = (String, Counted)> {
    (0..ENTRIES).map(move |number| (format!("k/{number:04}"), Counted(value)))
}

#[test]
fn json_25_a_request_for_a_key_or_prefix_decodes_no_other_entries() {
    simulate(|[service, tool]| async move {
        let map = <Store>::new(&service.network, "shop").map::<String, Counted>("map");
        let notes = eventual::Map::<String, Counted>::new(&service.network, "notes");
        map.when().online().await;
        let version = map.extend(entries(0)).await.unwrap();
        map.extend(entries(1)).await.unwrap();
        notes.extend(entries(1)).await.unwrap();
        service.serve(service.api().with("map", map).with("notes", notes));
        let client = tool.client();
        let since = format!(r#"{{"key":"k/1500","since":{version}}}"#);
        let mut requests = vec![("map", "watch", since.as_str(), 1)];
        for name in ["map", "notes"] {
            requests.extend([
                (name, "get", r#"{"key":"k/1500"}"#, 1),
                (name, "list", r#"{"prefix":"k/150"}"#, 10),
                (name, "list", r#"{"from":"k/1500","limit":10}"#, 10),
                (name, "watch", r#"{"key":"k/1500","reset":true}"#, 3),
                (name, "watch", r#"{"prefix":"k/150","reset":true}"#, 12),
                (name, "del_prefix", r#"{"prefix":"k/150"}"#, 1),
            ]);
        }
        for (name, operation, arguments, count) in requests {
            let decoded = decoded_by(async {
                let lines = client.request(name, operation, arguments).await.unwrap();
                assert_eq!(lines.take(count).map(Result::unwrap).count().await, count);
            });
            let decoded = decoded.await;
            assert!(decoded <= 12, "{name} {operation} {arguments} decodes {decoded} values");
        }
    });
}

#[test]
fn json_25_a_watch_decodes_no_changes_of_other_keys() {
    simulate(|[service, tool]| async move {
        let map = <Store>::new(&service.network, "shop").map::<String, Counted>("map");
        let notes = eventual::Map::<String, Counted>::new(&service.network, "notes");
        service.serve(service.api().with("map", map.clone()).with("notes", notes.clone()));
        let client = tool.client();
        let mut watches = Vec::new();
        for name in ["map", "notes"] {
            watches.push(client.request(name, "watch", r#"{"key":"k/1500"}"#).await.unwrap());
        }
        // A write checks that its values decode when it is called.
        let writes = (map.extend(entries(7)), notes.extend(entries(7)));
        let decoded = decoded_by(async {
            writes.0.await.unwrap();
            writes.1.await.unwrap();
            for watch in &mut watches {
                let line = next(watch, 1).await;
                assert!(line.ends_with(r#"[{"type":"inserted","key":"k/1500","value":7}]}"#));
            }
        });
        assert_eq!(decoded.await, 2);
    });
}

#[test]
fn json_25_a_prefix_has_all_changes_of_a_version_that_exceeds_its_own_history() {
    simulate(|[service, tool]| async move {
        let map = <Store>::new(&service.network, "shop").map::<String, Counted>("map");
        service.serve(service.api().with("map", map.clone()));
        let mut watch = tool.client().request("map", "watch", r#"{"prefix":"k/1"}"#).await.unwrap();
        let version = map.extend(entries(7)).await.unwrap();
        let line = parse(&watch.next().await.unwrap().unwrap());
        assert_eq!(line["version"], version.0.0);
        assert_eq!(line["changes"].as_array().unwrap().len(), 1_000);
    });
}

#[test]
fn json_25_a_reset_is_decoded_as_fast_as_its_client_reads() {
    simulate(|[service, tool]| async move {
        let values = <Store>::new(&service.network, "shop").vec::<(Counted, String)>("values");
        values.when().online().await;
        values.extend((0..ENTRIES).map(|at| (Counted(at), "x".repeat(1_000)))).await.unwrap();
        service.serve(service.api().with("values", values));
        let decoded = decoded_by(async {
            let client = tool.client();
            let mut watch = client.request("values", "watch", r#"{"reset":true}"#).await.unwrap();
            assert_eq!(next(&mut watch, 1).await, r#"{"reset":"begin"}"#);
            tool.host.sleep(SECOND).await;
        });
        let decoded = decoded.await;
        assert!(decoded < ENTRIES as usize / 2, "{decoded} values");
    });
}

#[test]
fn json_25_a_large_map_is_cleared_for_its_readers_and_watches() {
    // The removals of the first size fit the backlog of a watch, and those of the second do not.
    for (value_bytes, expected) in [
        (0, r#"{"version":_,"changes":[{"type":"removed","key":16399,"value":""}]}"#),
        (4_200, r#"{"reset":"begin"} {"reset":"end","version":_}"#),
    ] {
        simulate(move |[service, tool]| async move {
            let map = <Store>::new(&service.network, "shop").map::<u32, String>("map");
            map.when().online().await;
            map.enable_versions().await.unwrap();
            for first in (0..16_400).step_by(820) {
                let keys = first..first + 820;
                map.extend(keys.map(|key| (key, "x".repeat(value_bytes)))).await.unwrap();
            }
            service.serve(service.api().with("map", map.clone()));
            let client = tool.client();
            let mut watch = client.request("map", "watch", r#"{"key":16399}"#).await.unwrap();
            script(&client, "map clear => {\"version\":_}\nmap list =>").await;
            assert_eq!(next(&mut watch, expected.split(' ').count()).await, expected);
            assert_eq!(map.get(&0), None);
            let version = map.insert(16_399, "new".into()).await.unwrap();
            assert_eq!(map.get_versioned(&16_399).unwrap().unwrap().version, version);
            assert!(next(&mut watch, 1).await.contains(r#""type":"inserted""#));
        });
    }
}

#[test]
fn json_25_a_page_of_jobs_decodes_no_others_and_finds_them_anywhere() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        store.when().online().await;
        let jobs = store.queue::<Counted>("jobs").await.unwrap();
        jobs.push_many((0..ENTRIES).map(Counted)).await.unwrap();
        service.serve(service.api().with("jobs", jobs.clone()));
        let client = tool.client();
        script(&client, r#"jobs push {"value":7,"delay_ms":600000} => {"id":_}"#).await;
        for _ in 0..20 {
            let job = parse(&client.request_one("jobs", "take", "").await.unwrap());
            let receipt = format!(r#"{{"receipt":{}}}"#, job["job"]["receipt"]);
            client.request_one("jobs", "reject", &receipt).await.unwrap();
        }
        let after = format!(r#"{{"state":"dead","after":{}}}"#, jobs.dead_letters()[17].id);
        for (operation, arguments, expected) in [
            ("dead_letters", r#"{"limit":2}"#, vec![0, 1]),
            ("jobs", after.as_str(), vec![18, 19]),
            ("jobs", r#"{"state":"delayed"}"#, vec![7]),
            ("jobs", r#"{"state":"running"}"#, vec![]),
            ("jobs", r#"{"state":"ready","limit":10000}"#, Vec::from_iter(20..ENTRIES)),
        ] {
            let decoded = decoded_by(async {
                let lines = client.request("jobs", operation, arguments).await.unwrap();
                let values = lines.map(|line| parse(&line.unwrap())["value"].take());
                assert_eq!(values.collect::<Vec<_>>().await, expected, "{arguments}");
            });
            assert_eq!(decoded.await, expected.len(), "{operation} {arguments}");
        }
        assert_eq!(jobs.purge(JobState::Ready).await.unwrap(), u64::from(ENTRIES) - 20);
    });
}

#[test]
fn json_26_the_version_of_a_quiet_watch_advances_without_a_line() {
    simulate(|[service, tool]| async move {
        let map = <Store>::new(&service.network, "shop").map::<u8, u8>("map");
        service.serve(service.api().with("map", map.clone()));
        let mut watch = tool.client().request("map", "watch", r#"{"key":0}"#).await.unwrap();
        assert_eq!(watch.version(), Some(map.version().0.0));
        let version = map.insert(1, 1).await.unwrap();
        tool.host.sleep(SECOND + Duration::from_millis(100)).await;
        assert!(watch.next().now_or_never().is_none());
        assert_eq!(watch.version(), Some(version.0.0));
    });
}

#[test]
fn json_15_streams_that_no_write_wakes_end_at_once_when_their_collection_is_deleted() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        store.when().online().await;
        let map = store.map::<u8, u8>("map");
        let log = store.log::<u8>("log").await.unwrap();
        service.serve(service.api().with("map", map.clone()).with("log", log.clone()));
        let client = tool.client();
        let mut watch = client.request("map", "watch", r#"{"key":0}"#).await.unwrap();
        let mut entries = client.request("log", "read", r#"{"follow":true}"#).await.unwrap();
        let start = tool.now();
        log.append(1).await.unwrap();
        assert_eq!(next(&mut entries, 1).await, r#"{"offset":_,"value":1}"#);
        map.delete().await.unwrap();
        log.delete().await.unwrap();
        assert_eq!(next(&mut watch, 2).await, "NotFound");
        assert_eq!(next(&mut entries, 2).await, "NotFound");
        assert!(tool.now() - start < SECOND / 4, "{:?}", tool.now() - start);
    });
}
