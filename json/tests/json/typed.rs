//! The typed client.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, TryStreamExt};
use mosaik::{
    collections::{Cell, Counter, Log, Map, NewJob, Queue, Store},
    json::{ErrorKind, remote::Event},
};

use crate::support::{SECOND, simulate};

#[test]
fn a_remote_map_reads_writes_and_watches_without_a_replica() {
    simulate(|[service, tool]| async move {
        service.serve(
            service.api().with("map", Map::<String, Option<u128>>::new(&service.network, "map")),
        );
        let map = tool.client().map::<String, Option<u128>>("map");
        assert_eq!(map.get("a").await.unwrap(), None);
        assert!(map.put_if("a", None, &None).await.unwrap());
        assert!(!map.put_if("a", None, &Some(1)).await.unwrap());
        assert!(map.put_if("a", Some(&None), &Some(u128::MAX)).await.unwrap());
        let entries: Vec<_> = map.list().await.unwrap().try_collect().await.unwrap();
        assert_eq!(entries, [("a".to_owned(), Some(u128::MAX))]);

        let mut watch = map.watch(None).await.unwrap().map(Result::unwrap);
        assert_eq!(watch.next().await, Some(Event::ResetBegin));
        assert_eq!(watch.next().await, Some(Event::Entry("a".into(), Some(u128::MAX))));
        assert!(matches!(watch.next().await, Some(Event::ResetEnd(Some(_)))));
        map.del("a").await.unwrap();
        map.put_for("b", &None, SECOND).await.unwrap();
        for (key, value) in [("a", None), ("b", Some(None)), ("b", None)] {
            let Some(Event::Changed { changes, .. }) = watch.next().await else {
                panic!("no change")
            };
            assert_eq!(changes, [(key.to_owned(), value)]);
        }
        assert!(tool.network.discovery().me().groups().is_empty());
    });
}

#[test]
fn the_other_remote_handles_work_and_report_mismatches() {
    simulate(|[service, tool]| async move {
        let network = &service.network;
        let api = service
            .api()
            .with("cell", Cell::<f64>::new(network, "cell"))
            .with("counter", Counter::new(network, "counter"))
            .with("jobs", Queue::<String>::new(network, "jobs"));
        service.serve(api);
        let client = tool.client();
        let cell = client.cell::<f64>("cell");
        cell.put(&1.5).await.unwrap();
        assert_eq!(cell.put(&f64::NAN).await.unwrap_err().kind(), ErrorKind::Invalid);
        assert!(cell.put_if(Some(&1.5), &2.5).await.unwrap());
        let mismatch = client.cell::<String>("cell").get().await;
        assert_eq!(mismatch.unwrap_err().kind(), ErrorKind::Unconvertible);
        cell.del().await.unwrap();
        assert_eq!(cell.get().await.unwrap(), None);
        // A misspelled name is not an absent value.
        assert_eq!(
            client.cell::<f64>("cel").get().await.unwrap_err().kind(),
            ErrorKind::UnknownName
        );

        assert_eq!(client.counter("counter").add(2).await.unwrap(), 2);
        assert_eq!(client.counter("counter").get().await.unwrap(), 2);
        let jobs = client.queue::<String>("jobs");
        let id = jobs.push(&"mail".into()).await.unwrap();
        let first = jobs.take(SECOND, Duration::ZERO).await.unwrap().unwrap();
        jobs.release(&first).await.unwrap();
        let second = jobs.take(SECOND, SECOND).await.unwrap().unwrap();
        assert_eq!((second.id, second.deliveries, &*second.value), (id, 2, "mail"));
        assert_eq!(jobs.confirm(&first).await.unwrap_err().kind(), ErrorKind::Conflict);
        jobs.confirm(&second).await.unwrap();
    });
}

#[test]
fn json_85_a_client_and_a_replica_push_with_the_same_options_and_keys() {
    simulate(|[service, tool]| async move {
        let local = <Store>::new(&service.network, "shop").queue::<u8>("jobs").await.unwrap();
        service.serve(service.api().with("jobs", local.clone()));
        let client = tool.client();
        let jobs = client.queue::<u8>("jobs");
        let first =
            local.push(NewJob::new(1).ordered_by(("acme", 7_u64)).once(0_u32)).await.unwrap();
        assert_eq!(jobs.push(NewJob::new(1).once(0_u32)).await.unwrap(), first.0);
        jobs.push(NewJob::new(2).ordered_by(("acme", 7_u64)).once("text")).await.unwrap();
        client.request_one("jobs", "push", r#"{"value":2,"once":"text"}"#).await.unwrap();
        assert!(client.transact().push(&jobs, NewJob::new(3).after(60 * SECOND)).await.unwrap());
        let stats = local.stats();
        assert_eq!((stats.ready, stats.blocked, stats.delayed), (1, 1, 1));
    });
}

#[test]
fn a_remote_log_is_followed_from_a_cursor_and_reports_its_gaps() {
    simulate(|[service, tool]| async move {
        let local = Log::<u16>::new(&service.network, "log");
        service.serve(service.api().with("log", local.clone()));
        let log = tool.client().log::<u8>("log");
        let mut offsets = Vec::new();
        for value in 0..3 {
            offsets.push(log.append(&value).await.unwrap());
        }
        local.trim(offsets[1]).await.unwrap();
        let mut entries = log.read_after(Some(offsets[0])).await.unwrap();
        let gap = entries.next().await.unwrap().unwrap_err();
        assert_eq!((gap.kind(), gap.key()), (ErrorKind::NotFound, Some(&*offsets[1].to_string())));
        assert_eq!(entries.next().await.unwrap().unwrap(), (offsets[2], 2));

        let wide = local.append(300).await.unwrap();
        let last = log.append(&4).await.unwrap();
        let error = entries.next().await.unwrap().unwrap_err();
        assert_eq!(
            (error.kind(), error.key()),
            (ErrorKind::Unconvertible, Some(&*wide.to_string()))
        );
        assert_eq!(entries.next().await.unwrap().unwrap(), (last, 4));

        let mut ahead = log.read_after(Some(last + 1_000)).await.unwrap();
        assert_eq!(ahead.next().await.unwrap().unwrap_err().kind(), ErrorKind::Conflict);
        assert_eq!(ahead.next().await.unwrap().unwrap(), (offsets[2], 2));
    });
}

#[test]
fn json_84_the_client_refuses_a_value_that_json_would_change() {
    type Value = Vec<Option<Option<u8>>>;
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        service.serve(service.api().with("map", store.map::<u8, Value>("map")));
        let client = tool.client();
        let map = client.map::<u8, Value>("map");
        let kept = vec![None, Some(Some(1))];
        map.put(&0, &kept).await.unwrap();
        let changed = vec![Some(None)];
        let errors = [
            map.put(&0, &changed).await.unwrap_err(),
            map.put_if(&0, Some(&changed), &kept).await.unwrap_err(),
            client.transact().put(&map, &0, &changed).await.unwrap_err(),
            client.queue("jobs").push(&Some(())).await.unwrap_err(),
            client.log("log").append(&Some(serde_json::Value::Null)).await.unwrap_err(),
            client.call::<()>("f", &BTreeMap::from([((1, 2), 3)])).await.unwrap_err(),
        ];
        assert_eq!(errors.map(|error| error.kind()), [ErrorKind::Invalid; 6]);
        assert_eq!(map.get(&0).await.unwrap(), Some(kept));
    });
}
