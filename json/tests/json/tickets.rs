//! Clients of a node that admits only the holders of tickets.

use std::time::Duration;

use mosaik::{
    collections::Counter,
    tickets::{Hs256, Jwt, JwtTicketBuilder, Ticket},
};
use mosaik_sim::{
    Cluster, HostId, Role,
    level2::{Host, NetworkBuilder, World},
};

use crate::support::{Node, SECOND, run, script};

fn key() -> Hs256 {
    Hs256::secret("a key that only this test uses: 4712").unwrap()
}

fn ticket(host: &Host) -> Ticket {
    let issuer = JwtTicketBuilder::new(key()).expires_in(3_600 * SECOND);
    issuer.build_at(&host.peer_id(), host.now().wall)
}

fn start(cluster: &mut Cluster, configure: fn(&Host, NetworkBuilder) -> NetworkBuilder) -> Node {
    let host = cluster.add_node(Role::Client, move |builder| {
        let host = Host::current();
        let builder = builder.with_bootstrap(host.endpoint_of(HostId(0)));
        configure(&host, builder.with_secret_key(host.key()))
    });
    Node { network: cluster.start(host), host: cluster.world().host(host) }
}

fn guarded_service() -> Cluster {
    let mut cluster = Cluster::with_world(World::new(1));
    let service = start(&mut cluster, |_, builder| {
        builder.with_solo_bootstrap(true).require_ticket(Jwt::with_key(key()))
    });
    service.serve(service.api().with("counter", Counter::new(&service.network, "counter")));
    cluster.run_for(SECOND).unwrap();
    cluster
}

#[test]
fn tkt_09_the_first_record_of_a_node_has_the_tickets_of_its_builder() {
    let mut cluster = guarded_service();
    let tool = start(&mut cluster, |host, builder| builder.with_ticket(ticket(host)));
    assert_eq!(tool.network.discovery().me().tickets().len(), 1);
    run(&mut cluster, script(&tool.client(), r#"counter get => {"value":0}"#));
}

#[test]
fn tkt_09_a_ticket_that_is_added_late_takes_effect_at_once() {
    // The short delays fall into the first handshake, and the last into a long backoff.
    let delays = (0..12).map(|step| step * Duration::from_micros(500));
    for delay in delays.chain([SECOND * 19 / 10]) {
        let mut cluster = guarded_service();
        let tool = start(&mut cluster, |_, builder| builder);
        let client = tool.client();
        let add = async {
            tool.host.sleep(delay).await;
            tool.network.discovery().add_ticket(ticket(&tool.host)).unwrap();
            tool.now()
        };
        let read = script(&client, r#"counter get => {"value":0}"#);
        let (added, ()) = run(&mut cluster, async { futures::join!(add, read) });
        assert!(tool.now() - added < SECOND / 6, "{:?} after {delay:?}", tool.now() - added);
    }
}
