//! Escapes of half a character, which `Document` can hold.

use mosaik::{
    collections::Store,
    json::{
        Audience, Document, ErrorKind,
        internal::{Forwarder, Reply, Verb},
    },
};

use crate::support::{script, simulate};

#[test]
fn json_02_a_lone_surrogate_is_refused_by_every_write() {
    simulate(|[member, tool]| async move {
        let store = Store::new(&member.network, "data");
        member.serve(member.api().creators(Audience::anybody()).with_store(&store));
        let client = tool.client().refusing_surrogates();
        let steps = r#"
            _names create {"name":"map","kind":"map"} => {"created":true}
            _names create {"name":"queue","kind":"queue"} => {"created":true}
            _names create {"name":"log","kind":"log"} => {"created":true}
            _names create {"name":"topic","kind":"topic"} => {"created":true}
            map put {"key":"k","value":"a\ud83d"} => Invalid arguments
            map put {"key":"k\ud83d","value":1} => Invalid arguments
            map put {"entries":[{"key":"k","value":{"\uDE00":1}}]} => Invalid arguments
            map txn {"then":[{"name":"map","op":"put","key":"k","value":"\ud83d"}]} => Invalid arguments
            queue push {"values":[1,"\ud83d\ud83d\ude00"]} => Invalid arguments
            log append {"value":["\ud83d","\ude00"]} => Invalid arguments
            topic pub {"value":"\\\ud83d\u0041"} => Invalid arguments
            map list =>
            map put {"key":"k","value":"\uD83D\ude00\\ud83d\ud7ff"} => {"version":_}
            map list => {"key":"k","value":"\uD83D\ude00\\ud83d\ud7ff"}"#;
        script(&client, steps).await;

        let half: Document = r#""\ud83d""#.parse().unwrap();
        let error = client.map::<String, _>("map").put("k", &half).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(error.message().contains("lone surrogate"), "{error}");
    });
}

#[test]
fn json_13_a_stored_lone_surrogate_is_forwarded_and_compared_as_the_replacement_character() {
    simulate(|[service, tool]| async move {
        let store = <Store>::new(&service.network, "shop");
        let map = store.map::<u8, Document>("map");
        store.when().online().await;
        map.insert(1, r#"{"\ude00":"é\ud83d\ud83d\ude00"}"#.parse().unwrap()).await.unwrap();
        service.serve(service.api().with("map", map));
        let forwarder = Forwarder::new(&tool.network, drop);
        let reply =
            forwarder.request(&tool.client(), "map", Verb::Get, r#"{"key":1}"#.into()).await;
        let Ok(Reply::Short(line)) = reply else { panic!("{reply:?}") };
        assert!(line.contains(r#"{"\ufffd":"é\ufffd\ud83d\ude00"}"#), "{line}");
        let steps = r#"
            map list => {"key":1,"value":{"\ude00":"é\ud83d\ud83d\ude00"}}
            map put {"key":1,"value":2,"if":{"\ufffd":"é\ufffd\ud83d\ude00"}} => {"version":_}"#;
        script(&tool.client(), steps).await;
    });
}
