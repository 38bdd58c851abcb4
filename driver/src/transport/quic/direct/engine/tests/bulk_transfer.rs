//! Tests bulk transfers: MTU discovery, and parallel processing by worker tasks.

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

use super::{connect, sim_network::Net};
use crate::transport::quic::{
    direct::engine::{WorkerPool, stream_io},
    mtu::{ETHERNET_MTU, JUMBO_MTU, OVERLAY_MTU, POLLED_MTU_MAX, PathKind, host_mtu},
};

const SECOND: Duration = Duration::from_secs(1);

fn open(net: &mut Net, link: LinkId) {
    let conn = net.nodes[0].engine.conn(link).expect("the connection is open");
    conn.streams().open(Dir::Bi).expect("a stream");
    fill(net, link);
}

fn stream() -> StreamId {
    StreamId::new(Side::Client, Dir::Bi, 0)
}

fn fill(net: &mut Net, link: LinkId) {
    static BODY: [u8; 1 << 20] = [0; 1 << 20];
    let conn = net.nodes[0].engine.conn(link).expect("the connection is open");
    stream_io::write(conn, stream(), &mut [Bytes::from_static(&BODY)].into())
        .expect("the stream is not stopped");
}

/// Keeps the open streams full for a second. Returns the bytes that arrived on each.
fn flow(net: &mut Net) -> Vec<usize> {
    let (end, mut arrived) = (net.now + SECOND, BTreeMap::new());
    while let Some((at, link, event)) = net.next(end) {
        match event {
            Event::Stream(StreamEvent::Writable { .. }) if at == 0 => fill(net, link),
            Event::Stream(_) if at == 1 => {
                let mut chunks = Vec::new();
                stream_io::read(
                    net.nodes[1].engine.conn(link).expect("the connection is open"),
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
    net.nodes[0].engine.conn(link).expect("the connection is open").current_mtu()
}

#[test]
fn the_mtu_shrinks_and_grows_with_the_path() {
    let host = host_mtu().min(POLLED_MTU_MAX);
    for (path_kind, most) in [
        (PathKind::Host, host),
        (PathKind::Jumbo, JUMBO_MTU),
        (PathKind::Ethernet, ETHERNET_MTU),
        (PathKind::Overlay, OVERLAY_MTU),
    ] {
        let mut net = Net::new(7);
        (net.path_kind, net.jitter) = (path_kind, false);
        let [link, _] = connect(&mut net);
        open(&mut net, link);
        flow(&mut net);
        assert_eq!(mtu(&mut net, link), most, "{path_kind:?}");
        net.mtu = 1_300;
        flow(&mut net);
        assert_eq!(mtu(&mut net, link), 1_200, "{path_kind:?}");
        assert!(flow(&mut net)[0] > 100_000, "{path_kind:?}");
        net.mtu = usize::MAX;
        net.run(net.now + 10 * SECOND);
        assert_eq!(mtu(&mut net, link), most, "{path_kind:?}");
    }
}

#[test]
fn mtu_discovery_stays_within_the_path_mtu() {
    for (path_kind, path, least) in
        [(PathKind::Jumbo, 4_000, 3_900), (PathKind::Ethernet, 1_400, 1_200)]
    {
        let mut net = Net::new(8);
        (net.path_kind, net.jitter, net.mtu) = (path_kind, false, usize::from(path));
        let [link, _] = connect(&mut net);
        net.run(net.now + 10 * SECOND);
        let found = mtu(&mut net, link);
        assert!((least..=path).contains(&found), "{path_kind:?}: {found}");
    }
}

/// The workers run every job here. No packet is lost, even when several jobs find the socket full.
#[test]
fn workers_process_handshakes_and_bulk_sends() {
    let mut net = Net::new(9);
    (net.path_kind, net.jitter) = (PathKind::Host, false);
    let called = Arc::new(AtomicUsize::new(0));
    for node in &mut net.nodes {
        let called = Arc::clone(&called);
        node.engine.set_workers(WorkerPool::new(1, move |task| {
            called.fetch_add(1, Relaxed);
            task();
        }));
    }
    let links = [(); 4].map(|()| net.dial());
    net.run(net.now + SECOND);
    assert_ne!(called.swap(0, Relaxed), 0, "workers process handshakes");
    links.iter().for_each(|link| open(&mut net, *link));
    for room in [usize::MAX, 5] {
        net.room = room;
        let arrived = flow(&mut net);
        assert!(arrived.len() == 4 && arrived.iter().all(|bytes| *bytes > 500_000), "{arrived:?}");
        assert_ne!(called.swap(0, Relaxed), 0, "workers process bulk sends");
    }
    net.room = usize::MAX;
    net.run(net.now + 2 * SECOND);
    let sender = &net.nodes[0];
    assert_ne!(sender.udp.refused(), 0, "the socket was full");
    assert_eq!(sender.udp.taken(), sender.engine.datagrams(), "each datagram is sent exactly once");
}

/// WIN-13: both ends fill their windows at the same moment, and then owe each other an acknowledgement.
#[test]
fn two_full_windows_do_not_wait_for_a_probe_timeout() {
    const ROUND_TRIP: Duration = Duration::from_millis(22);
    static BODY: [u8; 512 << 10] = [0; 512 << 10];
    let mut net = Net::new(10);
    net.jitter = false;
    let links = connect(&mut net);
    net.run(net.now + SECOND);
    let streams = [0, 1].map(|at| {
        let conn = net.nodes[at].engine.conn(links[at]).expect("the connection is open");
        let stream = conn.streams().open(Dir::Bi).expect("a stream");
        let written = stream_io::write(conn, stream, &mut [Bytes::from_static(&BODY)].into());
        (stream, written.expect("the stream is not stopped"))
    });
    let mut missing = streams[0].1 + streams[1].1;
    let mut last_arrival = net.now;
    while missing > 0 {
        let (at, link, _) = net.next(net.now + SECOND).expect("more bytes");
        let conn = net.nodes[at].engine.conn(link).expect("the connection is open");
        let mut chunks = Vec::new();
        stream_io::read(conn, streams[1 - at].0, &mut chunks);
        missing -= chunks.iter().map(Bytes::len).sum::<usize>();
        let silence = net.now.since(std::mem::replace(&mut last_arrival, net.now));
        assert!(silence <= ROUND_TRIP, "{silence:?} without data, {missing} bytes before the end");
    }
}
