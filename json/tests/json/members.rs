//! A peer that the network admits, but that is not among the members of a store.

use futures::FutureExt;
use mosaik::{
    CollectionConfig,
    collections::{Map, Store},
    json::{Api, Audience, Client, Document, ErrorKind, Kind, internal::LIMITED_MEMBERS},
};

use crate::support::{Node, SECOND, next, script, simulate};

const TOPIC: &str = "mosaik.json/topic/news";

/// Does what `mosaik serve --members` does, and returns a client of the only reader and writer.
async fn serve(members: [&Node; 2], user: &Node) -> Client {
    let ids = members.map(|member| member.host.peer_id());
    let users = Audience::only(user.host.peer_id());
    for member in members {
        member.network.discovery().add_tags(LIMITED_MEMBERS).unwrap();
        let config = CollectionConfig::default().require(move |peer| ids.contains(&peer.id()));
        let store = <Store>::writer_with_config(&member.network, "data", config);
        let api = Api::new(&member.network).readers(users.clone()).writers(users.clone());
        member.serve(api.creators(users.clone()).with_store(&store));
    }
    let client = user.client().with_members(Audience::only(ids));
    client.create(Kind::Map, "map").await.unwrap();
    client.create(Kind::Stream, "news").await.unwrap();
    script(&client, r#"map put {"key":"k","value":1} => {"version":_}"#).await;
    client
}

#[test]
fn json_34_only_members_can_use_the_stream_of_a_topic() {
    simulate(|[a, b, user, outsider]| async move {
        let client = serve([&a, &b], &user).await;
        let streams = outsider.network.streams();
        let mut consumer = streams.consumer::<Document>().with_stream_id(TOPIC).build();
        let producer = streams.producer::<Document>().with_stream_id(TOPIC).build().unwrap();
        let forged = Document::new("forged").unwrap();
        outsider.host.spawn(async move { producer.send(forged).await.unwrap() });
        let [at_a, at_b] = [&a, &b].map(|member| client.clone().with_node(member.host.peer_id()));
        let mut tail = at_a.request("news", "tail", "").await.unwrap();
        user.host.sleep(5 * SECOND).await;

        script(&at_b, r#"news pub {"value":"secret"} => {}"#).await;
        assert_eq!(next(&mut tail, 1).await, r#"{"value":"secret"}"#);
        user.host.sleep(SECOND).await;
        assert!(consumer.recv().now_or_never().is_none());
    });
}

#[test]
fn json_35_a_client_does_not_use_an_outsider_that_serves_the_same_names() {
    simulate(|[outsider, a, b, user]| async move {
        let client = serve([&a, &b], &user).await;
        let forged = Map::<String, u8>::new(&outsider.network, "forged");
        outsider.serve(outsider.api().with("map", forged.clone()).with("other", forged.clone()));
        outsider.host.sleep(SECOND).await;
        let steps = r#"
            map put {"key":"k","value":2} => {"version":_}
            map list => {"key":"k","value":2}"#;
        for _ in 0..10 {
            script(&client, steps).await;
        }
        script(&client, r#"other put {"key":"k","value":2} => UnknownName"#).await;
        let listed = client.list().await.unwrap();
        assert!(listed.iter().all(|name| !name.nodes.contains(&outsider.host.peer_id())));
        let pinned = client.with_node(outsider.host.peer_id()).with_timeout(3 * SECOND);
        script(&pinned, r#"map put {"key":"k","value":3} => Unavailable"#).await;

        let trusting = user.client();
        script(&trusting, r#"map put {"key":"k","value":4} => NotPermitted"#).await;
        script(&trusting, "map list => NotPermitted").await;
        assert_eq!(trusting.list().await.unwrap_err().kind(), ErrorKind::NotPermitted);
        assert!(forged.is_empty());
        // Other services are not affected.
        script(&trusting, "other list =>").await;
    });
}
