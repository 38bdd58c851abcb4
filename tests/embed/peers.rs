//! An embedded node and nodes on tokio, on each kind of socket.

use std::net::{SocketAddr, UdpSocket};

use mosaik::{
    Bytes, Wait,
    discovery::EndpointAddr,
    driver::book::Books,
    embed::{Driver, Threads},
};
use mosaik_testkit::{alone::in_own_namespace, blocking::eventually};

use super::own_loop::{BUDGET, OwnLoop, TokioPeer};

/// Lets a node on tokio dial the loop at `ip`, and the loop dial a second one there. Each must
/// receive an item.
fn connects_both_ways(mut own: OwnLoop, ip: &str) {
    let ip = ip.parse().expect("an IP address");
    let listener = TokioPeer::new(|builder| builder.with_addresses(SocketAddr::new(ip, 0)));
    let network = own.builder().with_bootstrap(listener.network.local().addr()).build();
    let network = network.wait().expect("a node");
    let addr = SocketAddr::new(ip, own.addr().port());
    assert!(network.local().addr().addrs.contains(&addr), "{:?}", network.local().addr());
    let dialler = TokioPeer::new(|builder| {
        builder.with_addresses(SocketAddr::new(ip, 0)).with_bootstrap(addr.to_string())
    });

    let producer = network.streams().produce::<u64>();
    let mut consumers = [&listener, &dialler].map(|peer| peer.network.streams().consume::<u64>());
    own.finish(producer.when().subscribed().minimum_of(2));
    producer.try_send(7).expect("the stream has room");
    for consumer in &mut consumers {
        assert_eq!(own.until(|_| consumer.try_recv().ok()), 7);
    }
}

#[test]
fn sockets_on_all_interfaces_reach_peers_of_each_family() {
    let name = "sockets_on_all_interfaces_reach_peers_of_each_family";
    if !in_own_namespace(module_path!(), name, "ip link set lo up && ip -6 addr | grep -q ::1") {
        return;
    }
    for (bound, ip) in [("0.0.0.0:0", "127.0.0.1"), ("[::]:0", "127.0.0.1"), ("[::]:0", "::1")] {
        connects_both_ways(OwnLoop::on(UdpSocket::bind(bound).unwrap(), Threads::None), ip);
    }
}

/// On loopback, tokio would send packets of 32 kB, and it offers TCP for bulk data.
#[test]
fn bulk_data_passes_a_small_receive_buffer_in_both_directions() {
    let peer = TokioPeer::new(|builder| builder.with_tcp_address(([127, 0, 0, 1], 0).into()));
    let mut own = OwnLoop::new(Threads::Pool);
    let network = own.builder().with_bootstrap(peer.network.local().addr()).build().wait().unwrap();
    let echo = |request: Bytes, _| async move { Ok::<_, ()>(request) };
    let _handler = peer.network.functions().handler().with_function_id("echo").serve(echo).unwrap();
    let caller = network.functions().caller::<Bytes, Bytes, ()>().with_function_id("echo").build();
    for byte in 0..8 {
        let request = Bytes::from(vec![byte; 512 * 1024]);
        let expected = request.clone();
        let caller = caller.clone();
        assert!(own.finish(async move { caller.call(request).await }).unwrap() == expected);
    }
}

#[test]
fn datagrams_that_are_not_for_the_node_are_ignored() {
    let peer = TokioPeer::new(|builder| builder);
    let mut own = OwnLoop::new(Threads::None);
    let network = own.builder().build().wait().unwrap();
    let from = own.addr();
    for length in [0, 1, 1_200, 65_535] {
        own.driver.receive(from, &vec![0x55; length]);
        own.driver.receive("[::1]:9".parse().unwrap(), &vec![0xc0; length]);
    }
    own.finish(network.discovery().sync_with(peer.network.local().addr())).unwrap();
}

/// LINK-30: each datagram arrives from another host first, and then from this one. The test has no
/// sockets, so nothing is sent to these addresses.
#[test]
fn a_private_node_on_all_interfaces_does_not_answer_another_host() {
    let [bound, local, remote] =
        ["0.0.0.0:1", "127.0.0.1:2", "192.0.2.1:2"].map(|addr| addr.parse::<SocketAddr>().unwrap());
    for (is_open, answered) in [(true, remote), (false, local)] {
        let [mut listener, mut dialler] = [bound, local].map(|it| Driver::new(it, Threads::None));
        let builder = listener.builder("embed").with_books(Books::isolated());
        let builder = if is_open { builder.with_open_access() } else { builder };
        let node = builder.build().wait().unwrap();
        let seed = EndpointAddr::new(node.local().id(), [SocketAddr::new(local.ip(), 1)]);
        let peer = dialler.builder("embed").with_books(Books::isolated()).with_bootstrap(seed);
        let _peer = peer.build().wait().unwrap();
        let answer = eventually(|| {
            dialler.run(BUDGET);
            while let Some(packet) = dialler.poll_transmit() {
                listener.receive(remote, &packet.data);
                listener.receive(local, &packet.data);
            }
            listener.run(BUDGET);
            listener.poll_transmit()
        });
        assert_eq!(answer.to, answered);
    }
}
