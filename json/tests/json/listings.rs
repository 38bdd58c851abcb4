//! Ranges, the reverse order and prefixes of tuples.

use std::{collections::BTreeSet, net::IpAddr};

use chrono::{DateTime, NaiveDate, Utc};
use futures::{StreamExt, TryStreamExt};
use mosaik::{
    collections::{Store, eventual},
    json::{ErrorKind, remote::Event},
};
use serde::{Deserialize, Serialize};

use crate::support::{script, simulate};

type Key = (String, DateTime<Utc>, u8);

#[test]
fn json_70_a_listing_has_an_end_and_a_reverse_order() {
    const STEPS: &str = r#"
        set put {"entries":[{"key":"a"},{"key":"b"},{"key":"b/1"},{"key":"c"}]} => {VERSION"count":4}
        set list {"from":"b","to":"c"} => {"key":"b"} {"key":"b/1"}
        set list {"from_text":"b","to_text":"c","reverse":true} => {"key":"b/1"} {"key":"b"}
        set list {"reverse":true,"limit":1} => {"key":"c"}
        set list {"prefix":"b","reverse":true,"to":"z"} => {"key":"b/1"} {"key":"b"}
        set list {"prefix":"b","to":"b/1"} => {"key":"b"}
        set list {"from":"c","to":"b"} =>
        set list {"to":""} =>
        set list {"to":1} => Invalid to
        set list {"to":"a","to_text":"a"} => Invalid to_text
        set list {"prefix":["b"]} => Invalid prefix
        set watch {"to":"b"} => Invalid to
        times put {"entries":[{"key":"2027-01-01T00:00:01Z"},{"key":"2027-01-01T00:00:01.250Z"},{"key":"2027-01-01T00:00:02Z"}]} => {VERSION"count":3}
        times list {"to":"2027-01-01T00:00:01.500Z","reverse":true} => {"key":"2027-01-01T00:00:01.250Z"} {"key":"2027-01-01T00:00:01Z"}
    "#;
    for version in [r#""version":_,"#, ""] {
        simulate(move |[service, tool]| async move {
            let (node, api) = (&service.network, service.api());
            service.serve(if version.is_empty() {
                api.with("set", eventual::Set::<String>::new(node, "set"))
                    .with("times", eventual::Set::<DateTime<Utc>>::new(node, "times"))
            } else {
                let store = <Store>::new(node, "s");
                api.with("set", store.set::<String>("set"))
                    .with("times", store.set::<DateTime<Utc>>("times"))
            });
            script(&tool.client(), &STEPS.replace("VERSION", version)).await;
        });
    }
}

#[test]
fn json_68_the_timestamps_of_a_tuple_are_listed_in_their_order() {
    simulate(|[service, tool]| async move {
        let micros = [0, 250_000, 250_100, 1_000_000, 1_000_001, 2_000_000];
        let times = micros.map(|it| DateTime::from_timestamp_micros(it).unwrap());
        let mut keys = BTreeSet::<Key>::new();
        for (tenant, time) in ["a", "ab", "b"].iter().flat_map(|it| times.map(|time| (it, time))) {
            keys.extend([0, u8::MAX].map(|id| (String::from(*tenant), time, id)));
        }
        let raft = <Store>::new(&service.network, "s").map::<Key, ()>("raft");
        let loose = eventual::Map::<Key, ()>::new(&service.network, "loose");
        raft.extend(keys.iter().map(|key| (key.clone(), ()))).await.unwrap();
        loose.extend(keys.iter().map(|key| (key.clone(), ()))).await.unwrap();
        service.serve(service.api().with("raft", raft).with("loose", loose));
        let bounds = [&times[..], &[DateTime::<Utc>::MIN_UTC, DateTime::<Utc>::MAX_UTC]].concat();
        for name in ["raft", "loose"] {
            let map = tool.client().map::<Key, ()>(name);
            let listed = async |selection: mosaik::json::remote::Selection<Key, ()>| {
                let entries = selection.list().await.unwrap().map(|entry| entry.unwrap().0);
                entries.collect::<Vec<_>>().await
            };
            assert!(listed(map.select()).await.iter().eq(&keys));
            for (from, to) in bounds.iter().flat_map(|from| bounds.iter().map(move |to| (from, to)))
            {
                let select = || map.select().from(&("a", from)).to(&("a", to));
                let expected = keys.iter().filter(|it| it.0 == "a" && (from..to).contains(&&it.1));
                assert!(listed(select()).await.iter().eq(expected.clone()), "{from} {to}");
                assert!(listed(select().rev()).await.iter().eq(expected.rev()), "{from} {to}");
            }
            let page = || map.select().prefix(&("a",)).rev().limit(5);
            let mut all = listed(page()).await;
            while let next @ [_, ..] = &listed(page().to(all.last().unwrap())).await[..] {
                all.extend_from_slice(next);
            }
            assert!(all.iter().eq(keys.iter().filter(|it| it.0 == "a").rev()));
            let moment = listed(map.select().prefix(&("b", times[1]))).await;
            assert_eq!(moment, [0, u8::MAX].map(|id| (String::from("b"), times[1], id)));
        }
    });
}

#[test]
fn json_69_a_prefix_of_a_tuple_has_whole_elements_of_their_types() {
    #[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
    #[serde(try_from = "String")]
    struct Mail(String);
    impl TryFrom<String> for Mail {
        type Error = &'static str;

        fn try_from(text: String) -> Result<Self, &'static str> {
            text.contains('@').then_some(Self(text)).ok_or("no address")
        }
    }
    const STEPS: &str = r#"
        hosts list {"prefix":["10.0.0.1"]} =>
        hosts put {"key":["10.0.0.1","2027-01-31","2027-01-31T12:00:00Z"]} => {"version":_}
        hosts put {"key":["10.0.0.10","2027-01-31","2027-01-31T12:00:00Z"]} => {"version":_}
        hosts list {"prefix":["10.0.0.1"]} => {"key":["10.0.0.1","2027-01-31","2027-01-31T12:00:00Z"]}
        hosts list {"from_text":" [\"10.0.0.2\"]"} => {"key":["10.0.0.10","2027-01-31","2027-01-31T12:00:00Z"]}
        hosts list {"prefix":[],"to":["10.0.0.1","2027-01-31"]} =>
        hosts list {"prefix":"10.0.0.1"} => Invalid prefix
        hosts list {"prefix":["10."]} => Invalid prefix
        hosts list {"prefix":["10.0.0.1","2027-01-31","2027-01-31T12:00:00Z",1]} => Invalid prefix
        hosts list {"to":[7]} => Invalid to
        hosts del_prefix {"prefix":["10.0.0.1"]} => Invalid prefix
        hosts del_prefix {"prefix":"10.0.0.1"} => Invalid prefix
        senders list {"prefix":["a@b"]} =>
        receivers list {"prefix":[1]} => Invalid prefix
    "#;
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "s");
        let api = service.api().with("senders", store.set::<(Mail, u8)>("senders"));
        let api = api.with("receivers", store.set::<(u8, Mail)>("receivers"));
        service.serve(api.with("hosts", store.set::<(IpAddr, NaiveDate, DateTime<Utc>)>("hosts")));
        script(&tool.client(), STEPS).await;
    });
}

#[test]
fn json_69_a_watch_of_a_tenant_has_no_key_of_another() {
    simulate(|[service, tool]| async move {
        let raft = <Store>::new(&service.network, "s").map::<(String, u8), u8>("raft");
        let loose = eventual::Map::<(String, u8), u8>::new(&service.network, "loose");
        service.serve(service.api().with("raft", raft).with("loose", loose));
        for name in ["raft", "loose"] {
            let map = tool.client().map::<(String, u8), u8>(name);
            let put = async |id| {
                for tenant in ["acme2", "acm", "acme"] {
                    map.put(&(String::from(tenant), id), &0).await.unwrap();
                }
            };
            put(1).await;
            let watch = map.select().prefix(&("acme",)).watch(None).await.unwrap();
            put(2).await;
            let events: Vec<_> = watch.take(4).try_collect().await.unwrap();
            let keys = events.into_iter().filter_map(|event| match event {
                Event::Entry(key, _) => Some(key),
                Event::Changed { mut changes, .. } => Some(changes.remove(0).0),
                _ => None,
            });
            assert_eq!(Vec::from_iter(keys), [1, 2].map(|id| (String::from("acme"), id)));
            let refused = map.select().rev().watch(None).await.err().map(|error| error.kind());
            assert_eq!(refused, Some(ErrorKind::Invalid));
        }
    });
}
