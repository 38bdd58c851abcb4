//! The small files of a data directory after a power loss.

use super::server::{Harm, Server};

#[test]
fn a_store_keeps_its_name_through_a_power_loss() {
    for writes in 1..5 {
        let mut server = Server::new();
        let orders = server.orders();
        for key in 0..writes {
            server.cluster.wait(orders.insert(key, String::new())).expect("committed");
        }
        server.cluster.crash(server.host);
        let about = server.files("/about").pop().expect("the file is there");
        assert!(server.read(&about).ends_with(b"name: orders\n"));
    }
}

#[test]
fn a_node_starts_on_a_full_volume_without_the_record_of_its_id() {
    let mut server = Server::new();
    let id = server.network.local().id();
    server.cluster.stop(server.host);
    server.harm("/key.pub", Harm::Remove);
    server.cluster.world().volume(server.host).set_capacity(Some(0));
    assert_eq!(server.cluster.start(server.host).local().id(), id);
}
