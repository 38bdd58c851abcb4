//! Tests engines in virtual time, over a network that loses, delays and reorders packets.

mod bulk_transfer;
mod sim_network;

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use mosaik_proto::{Digest, ids::LinkId, rng::Rng, time::Instant, wire::CloseCode};
use quinn::{ConnectionError, Dir, StreamId, TransportErrorCode};
use quinn_proto::{ConnectionIdGenerator, Event, StreamEvent};

use self::sim_network::{AcceptPolicy, HANDSHAKE_TIMEOUT, Net};
use super::stream_io::{self, ReadState};
use crate::transport::quic::{
    close_reason::close_code, config::IDLE_MAX, connection_ids::RandomIds,
};

const MINUTE: Instant = Instant::from_millis(60_000);

/// Waits until both ends of a connection are up.
fn connect(net: &mut Net) -> [LinkId; 2] {
    let mut up = [None; 2];
    net.dial();
    while let Some((at, id, event)) = net.next(net.now + Duration::from_secs(5)) {
        if matches!(event, Event::Connected) {
            up[at] = Some(id);
        }
        if let [Some(one), Some(other)] = up {
            return [one, other];
        }
    }
    panic!("no connection: {up:?}");
}

/// Runs until a node loses its connection, and returns the error and the time.
fn lost(net: &mut Net, node: usize) -> (ConnectionError, Instant) {
    loop {
        match net.next(MINUTE) {
            Some((at, _, Event::ConnectionLost { reason })) if at == node => {
                return (reason, net.now);
            }
            Some(_) => {}
            None => panic!("the connection was not lost"),
        }
    }
}

/// Sends a megabyte over one stream and checks what arrives.
fn bulk(net: &mut Net) {
    const SIZE: usize = 1 << 20;
    let [one, _] = connect(net);
    let body: Bytes = (0..SIZE).map(|at| (at % 251) as u8).collect::<Vec<_>>().into();
    let mut left: VecDeque<Bytes> = body.chunks(40_000).map(Bytes::copy_from_slice).collect();
    let engine = &mut net.nodes[0].engine;
    let stream = engine.conn(one).and_then(|conn| conn.streams().open(Dir::Bi)).expect("a stream");
    let mut send = |net: &mut Net| {
        let conn = net.nodes[0].engine.conn(one).expect("the connection is open");
        stream_io::write(conn, stream, &mut left).expect("the stream is not stopped");
        if left.is_empty() {
            stream_io::finish(conn, stream);
        }
    };
    send(net);
    let mut chunks = Vec::new();
    loop {
        let (at, id, event) = net.next(MINUTE).expect("more bytes");
        match event {
            Event::Stream(StreamEvent::Writable { .. }) if at == 0 => send(net),
            Event::Stream(StreamEvent::Opened { .. } | StreamEvent::Readable { .. }) if at == 1 => {
                let conn = net.nodes[1].engine.conn(id).expect("the connection is open");
                while conn.streams().accept(Dir::Bi).is_some() {}
                if stream_io::read(conn, stream, &mut chunks) == ReadState::Finished {
                    break;
                }
            }
            _ => {}
        }
    }
    assert!(chunks.concat() == body, "all bytes must arrive in order");
}

/// Loss and reordering delay data but do not corrupt it, and a run depends only on its seed.
#[test]
fn bytes_arrive_in_order_and_runs_repeat() {
    let run = |seed| {
        let mut net = Net::new(seed);
        net.loss = 20_000;
        bulk(&mut net);
        net.trace()
    };
    let traces: Vec<Digest> = (0..8).map(run).collect();
    assert_eq!(traces, (0..8).map(run).collect::<Vec<_>>());
    assert_ne!(traces[0], traces[1]);
}

/// When the socket is full, packets are queued instead of dropped.
#[test]
fn a_full_socket_delays_and_loses_nothing() {
    let mut net = Net::new(1);
    net.room = 1;
    bulk(&mut net);
    assert_ne!(net.nodes[0].udp.refused(), 0, "the socket was full");
    net.run(net.now + Duration::from_secs(1));
    for node in &net.nodes {
        assert_eq!(node.udp.taken(), node.engine.datagrams(), "each datagram is sent exactly once");
    }
}

#[test]
fn a_close_reaches_the_peer_and_frees_all_state() {
    let mut net = Net::new(2);
    let [one, other] = connect(&mut net);
    net.nodes[0].engine.close(one, net.now, CloseCode::NOT_ADMITTED);
    let (reason, _) = lost(&mut net, 1);
    let ConnectionError::ApplicationClosed(close) = reason else { panic!("{reason:?}") };
    assert_eq!(close_code(close.error_code), CloseCode::NOT_ADMITTED);
    assert!(
        !net.nodes[0].engine.is_idle(),
        "the connection drains until the peer has seen the close"
    );
    net.run(net.now + Duration::from_secs(2));
    assert!(net.nodes.iter().all(|node| node.engine.is_idle() && node.engine.deadline().is_none()));
    // quinn reuses connection handles, but link ids are never reused.
    let [again, _] = connect(&mut net);
    assert!(again > one);
    assert!(net.nodes[0].engine.conn(one).is_none() && net.nodes[1].engine.conn(other).is_none());
}

#[test]
fn a_lost_close_is_repeated_after_the_connection_has_drained() {
    let mut net = Net::new(2);
    let [one, other] = connect(&mut net);
    net.run(net.now + Duration::from_secs(1));
    net.loss = 1_000_000;
    net.nodes[0].engine.close(one, net.now, CloseCode::NOT_ADMITTED);
    net.run(net.now + Duration::from_secs(1));
    assert!(net.nodes[0].engine.is_idle());
    net.loss = 0;
    net.nodes[1].engine.probe_path(other, net.now);
    let (reason, _) = lost(&mut net, 1);
    let ConnectionError::ApplicationClosed(close) = reason else { panic!("{reason:?}") };
    assert_eq!(close_code(close.error_code), CloseCode::NOT_ADMITTED);
}

#[test]
fn a_stateless_reset_does_not_replace_the_close_before_it() {
    let mut net = Net::new(2);
    let [one, other] = connect(&mut net);
    net.run(net.now + Duration::from_secs(1));
    // The close of an abandoned connection is not repeated.
    net.nodes[0].engine.abandon(one, net.now);
    net.deliver_now(0);
    net.now = net.now + Duration::from_secs(1);
    net.nodes[0].engine.on_timeout(net.now);
    net.deliver_now(0);
    net.nodes[1].engine.probe_path(other, net.now);
    net.deliver_now(1);
    net.nodes[0].engine.receive(net.now);
    assert_eq!(net.deliver_now(0), 1, "the reset");
    let (reason, _) = lost(&mut net, 1);
    assert!(matches!(reason, ConnectionError::ApplicationClosed(_)), "{reason:?}");
}

/// Keep-alives hold an idle link open. When all packets are lost, both ends time out.
#[test]
fn total_loss_times_out_but_an_idle_connection_stays_open() {
    let mut net = Net::new(3);
    connect(&mut net);
    let quiet = net.now + 3 * IDLE_MAX;
    while let Some((_, _, event)) = net.next(quiet) {
        assert!(!matches!(event, Event::ConnectionLost { .. }), "{event:?}");
    }
    net.loss = 1_000_000;
    let cut = net.now;
    for node in 0..2 {
        let (reason, at) = lost(&mut net, node);
        assert_eq!(reason, ConnectionError::TimedOut);
        assert!(at.since(cut) < IDLE_MAX + Duration::from_secs(2), "{:?}", at.since(cut));
    }
    assert!(net.now.since(cut) > IDLE_MAX - Duration::from_secs(2));
}

#[test]
fn a_retry_validates_the_address_and_a_refusal_reaches_the_client() {
    let mut net = Net::new(4);
    net.nodes[1].accept_policy = AcceptPolicy::AfterRetry;
    connect(&mut net);
    net.nodes[1].accept_policy = AcceptPolicy::Refuse;
    net.dial();
    let (reason, _) = lost(&mut net, 0);
    let ConnectionError::ConnectionClosed(close) = reason else { panic!("{reason:?}") };
    assert_eq!(close.error_code, TransportErrorCode::CONNECTION_REFUSED);
}

#[test]
fn a_stalled_handshake_times_out() {
    let mut net = Net::new(5);
    net.dial();
    // Deliver the first flight of the handshake, then drop all packets.
    net.run(Instant::from_millis(9));
    net.loss = 1_000_000;
    let (reason, at) = lost(&mut net, 1);
    assert_eq!(reason, ConnectionError::TimedOut);
    assert!(at >= Instant::ZERO + HANDSHAKE_TIMEOUT && at < Instant::from_millis(2_100), "{at:?}");
    net.run(at + 2 * IDLE_MAX);
    assert!(net.nodes.iter().all(|node| node.engine.is_idle()));
}

/// The peer sees a stream's finish or reset even if the stream carried no data.
#[test]
fn streams_end_with_their_codes() {
    let mut net = Net::new(6);
    let [one, other] = connect(&mut net);
    let conn = net.nodes[0].engine.conn(one).expect("the connection is open");
    let open: Vec<StreamId> = (0..2).filter_map(|_| conn.streams().open(Dir::Bi)).collect();
    stream_io::finish(conn, open[0]);
    stream_io::abort(conn, open[1], 7u32.into());
    net.run(net.now + Duration::from_secs(1));
    let conn = net.nodes[1].engine.conn(other).expect("the connection is open");
    while conn.streams().accept(Dir::Bi).is_some() {}
    let ends = open.iter().map(|stream| stream_io::read(conn, *stream, &mut Vec::new()));
    assert_eq!(ends.collect::<Vec<_>>(), [ReadState::Finished, ReadState::Reset(7u32.into())]);
    let refused = stream_io::write(conn, open[1], &mut [Bytes::from_static(b"late")].into());
    assert_eq!(refused, Err(7u32.into()));
}

#[test]
fn a_peer_may_migrate_when_the_loss_timer_is_due() {
    migrate_when_the_loss_timer_is_due(|packet| packet);
}

/// A dialler repeats its last handshake packet until that is acknowledged.
#[test]
fn a_peer_may_migrate_with_a_packet_that_follows_one_of_the_handshake() {
    migrate_when_the_loss_timer_is_due(|packet| {
        // RFC 9000, section 17.2.4: version 1, the destination id, no source id, and 32 bytes.
        let id = &packet[1..=RandomIds.cid_len()];
        [&[0xe0, 0, 0, 0, 1, id.len() as u8], id, &[0, 32], &[0; 32], &packet].concat()
    });
}

fn migrate_when_the_loss_timer_is_due(edit: fn(Vec<u8>) -> Vec<u8>) {
    let mut net = Net::new(1);
    let [one, other] = connect(&mut net);
    net.run(net.now + Duration::from_millis(300));
    net.loss = 1_000_000;
    net.nodes[1].engine.conn(other).expect("the connection is open").ping();
    net.run(net.now + Duration::from_millis(1));
    net.now = net.now + Duration::from_millis(300);
    net.nodes[0].engine.conn(one).expect("the connection is open").ping();
    net.deliver_from_new_port(edit);
    let (engine, now) = (&mut net.nodes[1].engine, net.now);
    engine.receive(now);
    engine.on_timeout(now);
    engine.flush(now);
    assert_eq!(engine.next_migrated().map(|(id, remote)| (id, remote.port())), Some((other, 2)));
    assert!(engine.deadline().is_some_and(|deadline| deadline > now));
}

/// quinn asserts that a path has a packet in flight when its loss timer fires.
#[test]
fn a_peer_may_migrate_repeatedly_on_a_lossy_path() {
    for seed in 0..40 {
        let mut rng = Rng::new([seed; 32]);
        let mut net = Net::new(seed);
        let links = connect(&mut net);
        for _ in 0..60 {
            match rng.below(5) {
                0 => net.mapped_port = 1 + rng.below(3) as u16,
                1 => net.loss = [0, 300_000, 1_000_000][rng.below(3) as usize],
                2 => net.room = [0, 1, usize::MAX][rng.below(3) as usize],
                _ => {
                    let at = rng.below(2) as usize;
                    net.nodes[at].engine.probe_path(links[at], net.now);
                }
            }
            let longest = [5, 50, 300][rng.below(3) as usize];
            net.run(net.now + Duration::from_millis(rng.below(longest)));
            let deadline = net.nodes[1].engine.deadline();
            assert!(deadline.is_none_or(|deadline| deadline > net.now), "seed {seed}");
        }
    }
}
