//! The typed client.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use mosaik::{
    collections::{Cell, Counter, Map, Queue},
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
