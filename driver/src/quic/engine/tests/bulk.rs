//! Bulk: the size of its packets, and connections that helpers drive.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::ids::LinkId;
use quinn::{Dir, Side, StreamId};
use quinn_proto::{Event, StreamEvent};

use super::{connect, net::Net};
use crate::quic::{
    engine::{Helpers, streams},
    packets::{ETHERNET_MTU, JUMBO_MTU, POLLED_MTU_MAX, Way, host_mtu},
};

const SECOND: Duration = Duration::from_secs(1);

fn open(net: &mut Net, link: LinkId) {
    let conn = net.nodes[0].engine.conn(link).expect("it stands");
    conn.streams().open(Dir::Bi).expect("a stream");
    fill(net, link);
}

fn stream() -> StreamId {
    StreamId::new(Side::Client, Dir::Bi, 0)
}

fn fill(net: &mut Net, link: LinkId) {
    static BODY: [u8; 1 << 20] = [0; 1 << 20];
    let conn = net.nodes[0].engine.conn(link).expect("it stands");
    streams::write(conn, stream(), &mut [Bytes::from_static(&BODY)].into()).expect("it is read");
}

/// Keeps the open streams full for a second. Returns the bytes that arrived on each.
fn flow(net: &mut Net) -> Vec<usize> {
    let (end, mut arrived) = (net.now + SECOND, BTreeMap::new());
    while let Some((at, link, event)) = net.next(end) {
        match event {
            Event::Stream(StreamEvent::Writable { .. }) if at == 0 => fill(net, link),
            Event::Stream(_) if at == 1 => {
                let mut chunks = Vec::new();
                streams::read(
                    net.nodes[1].engine.conn(link).expect("it stands"),
                    stream(),
                    &mut chunks,
                );
                *arrived.entry(link).or_default() += chunks.iter().map(Bytes::len).sum::<usize>();
            }
            _ => {}
        }
    }
    arrived.into_values().collect()
}

fn mtu(net: &mut Net, link: LinkId) -> u16 {
    net.nodes[0].engine.conn(link).expect("it stands").current_mtu()
}

#[test]
fn packets_follow_a_path_that_shrinks_within_a_second_and_grow_with_it() {
    let host = host_mtu().min(POLLED_MTU_MAX);
    for (way, most) in [(Way::Host, host), (Way::Jumbo, JUMBO_MTU), (Way::Ethernet, ETHERNET_MTU)] {
        let mut net = Net::new(7);
        (net.way, net.jitter) = (way, false);
        let [link, _] = connect(&mut net);
        open(&mut net, link);
        flow(&mut net);
        assert_eq!(mtu(&mut net, link), most, "{way:?}");
        net.mtu = 1_300;
        flow(&mut net);
        assert_eq!(mtu(&mut net, link), 1_200, "{way:?}");
        assert!(flow(&mut net)[0] > 100_000, "{way:?}");
        net.mtu = usize::MAX;
        net.run(net.now + 10 * SECOND);
        assert_eq!(mtu(&mut net, link), most, "{way:?}");
    }
}

#[test]
fn packets_grow_no_further_than_the_path_proves() {
    for (way, path, least) in [(Way::Jumbo, 4_000, 3_900), (Way::Ethernet, 1_400, 1_200)] {
        let mut net = Net::new(8);
        (net.way, net.jitter, net.mtu) = (way, false, usize::from(path));
        let [link, _] = connect(&mut net);
        net.run(net.now + 10 * SECOND);
        let found = mtu(&mut net, link);
        assert!((least..=path).contains(&found), "{way:?}: {found}");
    }
}

/// Helpers that get every job: nothing is lost, also where several of them find the socket full.
#[test]
fn helpers_shake_hands_and_send_for_busy_connections() {
    let mut net = Net::new(9);
    (net.way, net.jitter) = (Way::Host, false);
    let called = Arc::new(AtomicUsize::new(0));
    for node in &mut net.nodes {
        let called = Arc::clone(&called);
        node.engine.set_helpers(Helpers::new(1, move |task| {
            called.fetch_add(1, Relaxed);
            task();
        }));
    }
    let links = [(); 4].map(|()| net.dial());
    net.run(net.now + SECOND);
    assert_ne!(called.swap(0, Relaxed), 0, "for handshakes");
    links.iter().for_each(|link| open(&mut net, *link));
    for room in [usize::MAX, 5] {
        net.room = room;
        let arrived = flow(&mut net);
        assert!(arrived.len() == 4 && arrived.iter().all(|bytes| *bytes > 500_000), "{arrived:?}");
        assert_ne!(called.swap(0, Relaxed), 0, "for bulk");
    }
    net.room = usize::MAX;
    net.run(net.now + 2 * SECOND);
    let sender = &net.nodes[0];
    assert_ne!(sender.wire.refused(), 0, "the socket was full");
    assert_eq!(sender.wire.taken(), sender.engine.datagrams(), "each was sent once");
}
