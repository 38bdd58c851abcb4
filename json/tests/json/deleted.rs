//! A name whose collection is deleted while it is served (JSON-15).

use mosaik::collections::{Map, Queue, Store};

use crate::support::{SECOND, script, simulate};

#[test]
fn json_15_every_member_serves_a_deleted_name_again() {
    simulate(|[first, second, tool]| async move {
        let mut handles = Vec::new();
        for node in [&first, &second] {
            let store = <Store>::new(&node.network, "shop");
            let map = Map::<u8, u8>::new(&node.network, "map");
            let jobs: Queue<u8> = store.queue("jobs").await.unwrap();
            let api = node.api().with("map", map.clone()).with("jobs", jobs);
            node.serve(api.with("part", store.map::<u8, u8>("part")));
            handles.push((store, map));
        }
        let clients = [&first, &second].map(|node| tool.client().with_node(node.host.peer_id()));
        let use_names = async || {
            let write = r#"
                map list =>
                part list =>
                jobs jobs =>
                map put {"key":1,"value":2} => {"version":_}
                part put {"key":1,"value":2} => {"version":_}
                jobs push {"value":3} => {"id":_}"#;
            script(&clients[0], write).await;
            let read = r#"
                map list => {"key":1,"value":2}
                part list => {"key":1,"value":2}"#;
            script(&clients[1], read).await;
            assert_eq!(
                clients[1].queue::<u8>("jobs").take(SECOND, SECOND).await.unwrap().unwrap().value,
                3
            );
        };
        use_names().await;
        let (store, map) = &handles[0];
        map.delete().await.unwrap();
        for name in ["part", "jobs"] {
            assert!(store.delete_collection(name).await.unwrap());
        }
        use_names().await;

        store.delete().await.unwrap();
        // A group is opened without a request, so that a restarted member finds its founders.
        tool.host.sleep(5 * SECOND).await;
        assert_eq!(
            second.network.groups().admins().iter().filter(|group| group.is_online()).count(),
            2
        );
        Map::<u8, u8>::new(&first.network, "map").delete().await.unwrap();
        use_names().await;
    });
}
