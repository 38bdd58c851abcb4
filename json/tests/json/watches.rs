//! The lines of a watch on one node.

use std::time::Duration;

use futures::StreamExt;
use mosaik::{
    collections::{Cell, Map, Queue, Store},
    json::ErrorKind,
};

use crate::support::{SECOND, next, parse, script, simulate};

#[test]
fn json_08_a_line_has_the_changes_of_one_version() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let map = store.map::<u8, u8>("map");
        let cell: Cell<u8> = store.cell("cell");
        service.serve(service.api().with("map", map.clone()).with("cell", cell.clone()));
        let client = tool.client();
        let mut watch = client.request("map", "watch", "").await.unwrap();
        let mut values = client.request("cell", "watch", "").await.unwrap();
        let first = map.extend([(1, 1), (2, 2)]).await.unwrap();
        cell.write(7).await.unwrap();
        map.insert_for(1, 3, SECOND).await.unwrap();
        map.remove(&2).await.unwrap();
        let inserted = r#"{"version":_,"changes":[{"type":"inserted","key":1,"value":1},{"type":"inserted","key":2,"value":2}]}"#;
        let later = r#"{"version":_,"changes":[{"type":"updated","key":1,"value":3}]} {"version":_,"changes":[{"type":"removed","key":2,"value":2}]} {"version":_,"changes":[{"type":"expired","key":1,"value":3}]}"#;
        assert_eq!(next(&mut watch, 4).await, format!("{inserted} {later}"));
        assert_eq!(
            next(&mut values, 1).await,
            r#"{"version":_,"changes":[{"type":"inserted","value":7}]}"#
        );
        let since = format!(r#"{{"since":{first}}}"#);
        assert_eq!(
            next(&mut client.request("map", "watch", &since).await.unwrap(), 3).await,
            later
        );
    });
}

#[test]
fn json_08_a_version_that_the_replica_cannot_continue_gives_a_reset() {
    simulate(|[service, tool]| async move {
        let map = Map::<u8, u8>::new(&service.network, "map");
        map.when().online().await;
        map.insert(1, 1).await.unwrap();
        service.serve(service.api().with("map", map));
        for arguments in [r#"{"since":1000000}"#, r#"{"reset":true}"#] {
            let mut watch = tool.client().request("map", "watch", arguments).await.unwrap();
            let expected = r#"{"reset":"begin"} {"key":1,"value":1} {"reset":"end","version":_}"#;
            assert_eq!(next(&mut watch, 3).await, expected);
        }
    });
}

#[test]
fn an_idle_watch_stays_open_and_delivers_at_once() {
    simulate(|[service, tool]| async move {
        let map = Map::<u8, u8>::new(&service.network, "map");
        service.serve(service.api().with("map", map.clone()));
        let mut watch = tool.client().request("map", "watch", "").await.unwrap();
        let write = async {
            service.host.sleep(310 * SECOND).await;
            (map.insert(1, 1).await.unwrap(), service.now())
        };
        let (line, (version, written)) = futures::join!(watch.next(), write);
        assert_eq!(parse(&line.unwrap().unwrap())["version"], version.0.0);
        assert!(tool.now() - written < Duration::from_millis(50));
    });
}

#[test]
fn a_version_that_exceeds_an_item_is_one_line() {
    simulate(|[service, tool]| async move {
        let map = Map::<u8, String>::new(&service.network, "map");
        service.serve(service.api().with("map", map.clone()));
        let mut watch = tool.client().request("map", "watch", "").await.unwrap();
        // Each of these bytes takes six in JSON.
        map.insert(1, "\0".repeat(1_500_000)).await.unwrap();
        let line = watch.next().await.unwrap().unwrap();
        assert!(line.len() > 9_000_000 && line.ends_with(r#"\u0000"}]}"#));
    });
}

#[test]
fn a_deleted_collection_ends_its_watch() {
    simulate(|[service, tool]| async move {
        let map = <Store>::new(&service.network, "shop").map::<u8, u8>("map");
        service.serve(service.api().with("map", map.clone()));
        let client = tool.client();
        script(&client, r#"map put {"key":1,"value":1} => {"version":_}"#).await;
        let watch = client.request("map", "watch", "").await.unwrap();
        map.delete().await.unwrap();
        let last = watch.collect::<Vec<_>>().await.pop().unwrap();
        assert_eq!(last.unwrap_err().kind(), ErrorKind::NotFound);
        script(&client, r#"map get {"key":1} => NotFound"#).await;
    });
}

#[test]
fn json_71_a_watch_of_a_queue_has_its_dead_letters() {
    simulate(|[service, tool]| async move {
        let jobs = Queue::<u8>::new(&service.network, "jobs").with_retries(0);
        service.serve(service.api().with("jobs", jobs.clone()));
        let client = tool.client();
        let mut watch = client.request("jobs", "watch", "").await.unwrap();
        let ids = jobs.push_many([1_u8, 2]).await.unwrap();
        jobs.worker(1).next().await.unwrap().confirm().await.unwrap();
        client.request_one("jobs", "take", r#"{"timeout_ms":1000,"wait_ms":5000}"#).await.unwrap();
        let letter = r#""id":_,"deliveries":1,"cause":"the worker missed the deadline","value":2"#;
        let change = |name| format!(r#"{{"version":_,"changes":[{{"type":"{name}",{letter}}}]}}"#);
        assert_eq!(next(&mut watch, 1).await, change("inserted"));
        let mut late = client.request("jobs", "watch", r#"{"reset":true}"#).await.unwrap();
        let reset = format!(r#"{{"reset":"begin"}} {{{letter}}} {{"reset":"end","version":_}}"#);
        assert_eq!(next(&mut late, 3).await, reset);
        jobs.revive(ids[1]).await.unwrap();
        for watch in [&mut watch, &mut late] {
            assert_eq!(next(watch, 1).await, change("removed"));
        }
        script(&client, r#"jobs watch {"key":1} => Invalid key"#).await;
    });
}
