//! Types whose serde attributes hide input, or need `Cbor`.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv4Addr},
};

use mosaik::{
    Cbor,
    collections::{Cell, Map},
    json::{ErrorKind, internal::MAX_REQUEST_BYTES},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::support::{script, simulate};

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Paid {
        #[serde(alias = "price")]
        cents: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    Peer {
        ip: IpAddr,
    },
    Gone,
}

#[derive(Clone, Serialize, Deserialize)]
struct Flat {
    host: Ipv4Addr,
    #[serde(flatten)]
    rest: Item,
    #[serde(default)]
    events: Vec<Tagged>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Item {
    count: u32,
    #[serde(default, skip_serializing_if = "HashMap::is_empty")]
    labels: HashMap<String, u8>,
}

const STEPS: &str = r#"
    tagged put {"value":{"type":"Paid","cents":3,"ntoe":"x"}} => Invalid value.ntoe
    tagged put {"value":{"type":"Gone","cents":3}} => Invalid value.cents
    tagged put {"value":["Paid",3]} => Invalid value
    tagged put {"value":{"price":3, "note":null, "type":"Paid"}} => {"version":_}
    tagged put {"value":{"type":"Peer","ip":"10.0.0.1"}} => {"version":_}
    tagged get => {"value":{"type":"Peer","ip":"10.0.0.1"}}
    tagged del {"if":{"type":"Peer","ip":"10.0.0.1"}} => {"version":_}
    flat put {"value":{"host":"10.0.0.1","count":1,"lables":{}}} => Invalid value.lables
    flat put {"value":{"host":"10.0.0.1","count":1,"events":[{"type":"Gone","x":1}]}} => Invalid value.events[0].x
    flat put {"value":{"host":"10.0.0.1","count":1,"labels":{},"events":[{"type":"Peer","ip":"::1"}]}} => {"version":_}
    flat get => {"value":{"host":"10.0.0.1","count":1,"events":[{"type":"Peer","ip":"::1"}]}}
    any put {"value":{"id":123456789012345678901}} => Invalid value.id
    any put {"value":-9223372036854775809} => Invalid value
    any put {"value":[1e2, [2.50, -9223372036854775809]]} => Invalid value[1][1]
    any put {"value":[1e2, [2.50, "{"]]} => {"version":_}
    any get => {"value":[100.0,[2.5,"{"]]}
    any put {"value":[18446744073709551615, 123456789012345680000, 0.12345678901234567890123]} => {"version":_}
    items put {"key":1,"value":[3,{"a":1}]} => Invalid value
    items put {"entries":[{"key":1,"value":{"count":1,"labels":{"a":1}}}],"dry_run":true} => {}
    items put {"entries":[{"key":1,"value":{"count":1}}],"dry_run":true} => Invalid entries[0].value
"#;

#[test]
fn json_02_no_serde_attribute_loses_input() {
    simulate(|[service, tool]| async move {
        let network = &service.network;
        let api = service
            .api()
            .with("tagged", Cell::<Cbor<Tagged>>::new(network, "tagged"))
            .with("flat", Cell::<Cbor<Flat>>::new(network, "flat"))
            .with("any", Cell::<Cbor<Value>>::new(network, "any"))
            .with("plain", Cell::<Flat>::new(network, "plain"))
            .with("items", Map::<u8, Item>::new(network, "items"));
        service.serve(api);
        let client = tool.client();
        script(&client, STEPS).await;
        for (name, arguments) in [
            ("items", r#"{"key":1,"value":{"count":1}}"#),
            ("plain", r#"{"value":{"host":"10.0.0.1","count":1}}"#),
        ] {
            let error = client.request_one(name, "put", arguments).await.unwrap_err();
            assert!(error.message().contains("`Cbor<T>`"), "{error}");
        }
    });
}

#[test]
fn json_07_the_export_of_any_accepted_value_can_be_imported() {
    simulate(|[service, tool]| async move {
        service.serve(service.api().with("map", Map::<u8, String>::new(&service.network, "map")));
        let client = tool.client();
        let entry = |text: String| format!(r#"{{"key":1,"value":"{text}"}}"#);
        let largest = entry("x".repeat(MAX_REQUEST_BYTES - entry(String::new()).len()));
        let import = format!(r#"{{"entries":[{largest}],"dry_run":true}}"#);
        client.request_one("map", "put", &import).await.unwrap();
        // Each of these characters is read as an escape of six bytes.
        let growing = entry("\u{7f}".repeat(MAX_REQUEST_BYTES / 6 + 1));
        let error = client.request_one("map", "put", &growing).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TooLarge);
    });
}
