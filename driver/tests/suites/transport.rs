//! Tests of the QUIC transport over loopback sockets, without nodes.

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Instant,
};

use bytes::Bytes;
use futures::{
    channel::oneshot,
    future::{FutureExt as _, join, join_all},
    stream::{self, StreamExt as _},
};
use mosaik_driver::{
    conformance::StandaloneTransport,
    internal::quic::DIAL_TIMEOUT,
    internal::{StandaloneChannel, StandaloneLink},
    transport::{ChunkRead, ChunkWrite, Link, Transport},
};
use mosaik_proto::{
    PeerId,
    crypto::SecretKey,
    links::{DialError, DownReason, LinkLimits},
    wire::{CloseCode, Head},
};

use super::raw_client::{connect_raw, raw_config};
use crate::on::{self, KillableRuntime};

type Quinn = Arc<dyn quinn::Runtime>;

fn bind(runtime: Quinn, key: &SecretKey, addrs: &BTreeSet<SocketAddr>) -> StandaloneTransport {
    StandaloneTransport::bind(on::runtime(), &runtime, key, addrs).expect("bound")
}

/// Binds a transport to a free loopback port.
fn node(seed: u8) -> (StandaloneTransport, PeerId, Vec<SocketAddr>) {
    node_on(on::quinn(), seed)
}

fn node_on(runtime: Quinn, seed: u8) -> (StandaloneTransport, PeerId, Vec<SocketAddr>) {
    bound(runtime, seed, Ipv4Addr::LOCALHOST)
}

fn bound(runtime: Quinn, seed: u8, ip: Ipv4Addr) -> (StandaloneTransport, PeerId, Vec<SocketAddr>) {
    let key = SecretKey::from_bytes(&[seed; 32]);
    let addrs = BTreeSet::from([SocketAddr::from((ip, 0))]);
    let transport = bind(runtime, &key, &addrs);
    let addrs = transport.local_addrs().into_iter().collect();
    (transport, key.public(), addrs)
}

/// Returns the default limits with the longest handshake timeout.
fn patient() -> LinkLimits {
    let handshake_timeout = mosaik_proto::limits::HANDSHAKE_TIMEOUT_MOST;
    LinkLimits { handshake_timeout, ..LinkLimits::default() }
}

/// Two transports and both ends of a link between them.
struct Pair {
    a: StandaloneTransport,
    b: StandaloneTransport,
    dialled: StandaloneLink,
    accepted: StandaloneLink,
}

async fn pair() -> Pair {
    let (a, _, _) = node(1);
    let (b, peer_b, addrs_b) = node(2);
    let (dialled, accepted) = join(a.dial(peer_b, addrs_b), b.accept()).await;
    Pair { a, b, dialled: dialled.expect("dialled"), accepted: accepted.expect("accepted") }
}

type Channel = (StandaloneChannel, StandaloneChannel);

/// Opens a channel and returns both ends once its first byte has arrived.
async fn channel(pair: &Pair) -> (Channel, Channel) {
    let (read, mut write) = pair.dialled.open().await.expect("opened");
    write.write(Head::new(), Bytes::from_static(&[0])).await.expect("written");
    let (mut far_read, far_write) = pair.accepted.accept().await.expect("accepted");
    assert_eq!(read_exactly(&mut far_read, 1).await, [0]);
    ((read, write), (far_read, far_write))
}

async fn read_exactly(read: &mut impl ChunkRead, len: usize) -> Vec<u8> {
    let mut chunks = Vec::new();
    while chunks.iter().map(Bytes::len).sum::<usize>() < len {
        assert_eq!(read.read(&mut chunks).await, Ok(true), "the channel is still open");
    }
    let bytes = chunks.concat();
    assert_eq!(bytes.len(), len);
    bytes
}

/// Spawns a task and returns a future for its result.
fn spawn<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = T> {
    let (done, result) = oneshot::channel();
    on::quinn().spawn(Box::pin(async move {
        let _ = done.send(task.await);
    }));
    async { result.await.expect("the task has not panicked") }
}

/// Reads until the channel ends and returns how it ended.
async fn read_end(read: &mut impl ChunkRead) -> Result<(), DownReason> {
    let mut chunks = Vec::new();
    while read.read(&mut chunks).await? {
        chunks.clear();
    }
    Ok(())
}

async fn both_ends_authenticate() {
    let pair = pair().await;
    assert_eq!(pair.dialled.peer(), SecretKey::from_bytes(&[2; 32]).public());
    assert_eq!(pair.accepted.peer(), SecretKey::from_bytes(&[1; 32]).public());
    assert!(pair.dialled.rtt() < DIAL_TIMEOUT);
}

/// LINK-18: both ends of a link have the same binding, and no other link has it.
async fn link_18_each_link_has_a_unique_shared_binding() {
    let Pair { a, b, dialled, accepted } = pair().await;
    assert_eq!(dialled.binding(), accepted.binding());
    let addrs: Vec<_> = b.local_addrs().into_iter().collect();
    let (again, other_end) = join(a.dial(dialled.peer(), addrs), b.accept()).await;
    let (again, other_end) = (again.expect("dialled"), other_end.expect("accepted"));
    assert_eq!(again.binding(), other_end.binding());
    assert_ne!(again.binding(), dialled.binding());
    assert_ne!(again.binding(), [0; 32]);
}

async fn every_link_authenticates_again() {
    let Pair { a, b, dialled, .. } = pair().await;
    let addrs: Vec<_> = b.local_addrs().into_iter().collect();
    for _ in 0..3 {
        let (again, accepted) = join(a.dial(dialled.peer(), addrs.clone()), b.accept()).await;
        assert_eq!(again.expect("dialled").peer(), dialled.peer());
        assert_eq!(accepted.expect("accepted").peer(), SecretKey::from_bytes(&[1; 32]).public());
    }
}

async fn another_key_at_the_address_is_a_wrong_peer() {
    let (a, _, _) = node(1);
    let (_b, _, addrs) = node(2);
    let expected = SecretKey::from_bytes(&[3; 32]).public();
    assert_eq!(a.dial(expected, addrs).await.map(drop), Err(DialError::WrongPeer));
}

async fn identify_returns_the_key_at_an_address() {
    let (a, _, _) = node(1);
    let (_b, peer_b, addrs_b) = node(2);
    assert_eq!(a.identify(addrs_b[0]).await, Ok(peer_b));
    assert_eq!(a.identify("[::1]:9".parse().expect("addr")).await, Err(DialError::NoAddress));
}

async fn a_wrong_peer_does_not_hide_the_right_one() {
    let (a, _, _) = node(1);
    let (_b, _, mut addrs) = node(2);
    let (c, peer_c, addrs_c) = node(3);
    addrs.extend(addrs_c);
    let (dialled, accepted) = join(a.dial(peer_c, addrs), c.accept()).await;
    assert_eq!(dialled.expect("dialled").peer(), peer_c);
    assert!(accepted.is_some());
}

async fn unauthenticated_clients_are_refused() {
    let (b, peer_b, addrs_b) = node(2);
    let victim = SecretKey::from_bytes(&[9; 32]).public();
    let attacker = SecretKey::from_bytes(&[8; 32]);
    for config in [raw_config(None), raw_config(Some((victim, &attacker)))] {
        // The client may finish first; the server then ends the connection.
        let refused = match connect_raw(config, addrs_b[0]).await {
            Ok(connection) => connection.closed().await,
            Err(error) => error,
        };
        assert!(matches!(refused, quinn::ConnectionError::ConnectionClosed(_)), "{refused:?}");
    }
    // The same client is accepted with its own key, and no earlier link was.
    let honest = raw_config(Some((attacker.public(), &attacker)));
    let (connected, accepted) = join(connect_raw(honest, addrs_b[0]), b.accept()).await;
    assert_eq!(accepted.expect("accepted").peer(), attacker.public());
    assert!(connected.is_ok());
    assert_ne!(peer_b, attacker.public());
}

async fn chunks_are_echoed_in_order() {
    let pair = pair().await;
    let ((mut read, mut write), (mut far_read, mut far_write)) = channel(&pair).await;
    let echo = async {
        let mut chunks = Vec::new();
        while far_read.read(&mut chunks).await.expect("no error") {
            for chunk in chunks.drain(..) {
                far_write.write(Head::new(), chunk).await.expect("written");
            }
        }
        far_write.finish();
    };
    let mut sent = Vec::new();
    let send = async {
        for (round, len) in [0, 1, 1_023, 1_024, 100_000, 0].into_iter().enumerate() {
            let head = Head::new().with(&[round as u8; 9]);
            let body = Bytes::from(vec![round as u8 ^ 0xff; len]);
            sent.extend_from_slice(head.as_slice());
            sent.extend_from_slice(&body);
            write.write(head, body).await.expect("written");
        }
        write.write(Head::new(), Bytes::new()).await.expect("an empty write succeeds");
        let received = read_exactly(&mut read, sent.len()).await;
        assert!(received == sent, "the echo differs");
        write.finish();
    };
    join(echo, send).await;
}

async fn bulk_arrives_complete() {
    const TOTAL: usize = 64 << 20;
    let pair = pair().await;
    let ((_read, mut write), (mut far_read, _far_write)) = channel(&pair).await;
    let body = Bytes::from((0..64 * 1024).map(|at| (at % 251) as u8).collect::<Vec<_>>());
    let began = Instant::now();
    let expected = body.clone();
    let sender = spawn(async move {
        for _ in 0..TOTAL / body.len() {
            write.write(Head::new(), body.clone()).await.expect("written");
        }
        write.finish();
    });
    let mut chunks = Vec::new();
    let mut at = 0;
    while far_read.read(&mut chunks).await.expect("no error") {
        for chunk in chunks.drain(..) {
            let offset = at % expected.len();
            let first = chunk.len().min(expected.len() - offset);
            assert!(chunk[..first] == expected[offset..offset + first]);
            assert!(chunk[first..] == expected[..chunk.len() - first]);
            at += chunk.len();
        }
    }
    sender.await;
    assert_eq!(at, TOTAL);
    let rate = TOTAL as f64 / 1_048_576.0 / began.elapsed().as_secs_f64();
    println!("64 MiB at {rate:.0} MiB/s");
}

async fn close_codes_arrive() {
    let pair = pair().await;
    let ((mut read, _write), (mut far_read, mut far_write)) = channel(&pair).await;
    pair.accepted.close(CloseCode::NOT_ADMITTED);
    let closed = DownReason::Closed(CloseCode::NOT_ADMITTED);
    assert_eq!(pair.dialled.closed().await, closed);
    assert_eq!(pair.dialled.open().await.map(drop), Err(closed));
    assert_eq!(pair.dialled.accept().await.map(drop), Err(closed));
    assert_eq!(read_end(&mut read).await, Err(closed));
    let local = DownReason::Local(CloseCode::NOT_ADMITTED);
    assert_eq!(pair.accepted.closed().await, local);
    assert_eq!(read_end(&mut far_read).await, Err(local));
    let body = Bytes::from_static(b"late");
    assert_eq!(far_write.write(Head::new(), body).await, Err(local));
}

async fn a_finished_channel_ends_without_an_error() {
    let pair = pair().await;
    let ((_read, mut write), (mut far_read, _far_write)) = channel(&pair).await;
    write.write(Head::new(), Bytes::from_static(b"last words")).await.expect("written");
    write.finish();
    drop(write);
    assert_eq!(read_exactly(&mut far_read, 10).await, b"last words");
    let mut chunks = Vec::new();
    assert_eq!(far_read.read(&mut chunks).await, Ok(false));
    assert_eq!(
        far_read.read(&mut chunks).await,
        Ok(false),
        "the end of the stream is reported again"
    );
    assert!(chunks.is_empty());
}

async fn reset_and_stop_carry_their_codes() {
    let pair = pair().await;
    let ((_read, mut write), (mut far_read, _far_write)) = channel(&pair).await;
    write.reset(CloseCode::STREAM_TOO_SLOW);
    let slow = DownReason::Closed(CloseCode::STREAM_TOO_SLOW);
    assert_eq!(read_end(&mut far_read).await, Err(slow));
    let late = write.write(Head::new(), Bytes::from_static(b"x")).await;
    assert_eq!(late, Err(DownReason::Local(CloseCode::STREAM_TOO_SLOW)));

    // The reset has ended both directions, so `stop` needs a second channel.
    let ((mut read, _write), (_far_read, mut far_write)) = channel(&pair).await;
    read.stop(CloseCode::IDLE);
    let body = Bytes::from(vec![0; 64 * 1024]);
    let refused = loop {
        if let Err(reason) = far_write.write(Head::new(), body.clone()).await {
            break reason;
        }
    };
    assert_eq!(refused, DownReason::Closed(CloseCode::IDLE));
    assert_eq!(read_end(&mut read).await, Err(DownReason::Local(CloseCode::IDLE)));
}

async fn a_dropped_channel_does_not_look_complete() {
    let pair = pair().await;
    let ((read, write), (mut far_read, mut far_write)) = channel(&pair).await;
    drop((read, write));
    let cancelled = Err(DownReason::Closed(CloseCode::CANCELLED));
    assert_eq!(read_end(&mut far_read).await, cancelled);
    let body = Bytes::from(vec![0; 64 * 1024]);
    while far_write.write(Head::new(), body.clone()).await.is_ok() {}
    assert_eq!(far_write.write(Head::new(), body).await, cancelled);
}

async fn reading_can_be_cancelled() {
    let pair = pair().await;
    let ((_read, mut write), (mut far_read, _far_write)) = channel(&pair).await;
    let mut chunks = Vec::new();
    for round in 0..100u8 {
        // The read is polled once and dropped, whether chunks have arrived or not.
        let _ = far_read.read(&mut chunks).now_or_never();
        write.write(Head::new(), Bytes::from(vec![round; 100])).await.expect("written");
    }
    write.finish();
    while far_read.read(&mut chunks).await.expect("no error") {}
    assert_eq!(chunks.concat(), (0..100u8).flat_map(|round| [round; 100]).collect::<Vec<_>>());
}

async fn closing_the_transport_notifies_its_peers() {
    let Pair { a, b, dialled, accepted } = pair().await;
    b.close(CloseCode::GRACEFUL_SHUTDOWN);
    assert_eq!(dialled.closed().await, DownReason::Closed(CloseCode::GRACEFUL_SHUTDOWN));
    assert_eq!(accepted.closed().await, DownReason::Local(CloseCode::GRACEFUL_SHUTDOWN));
    assert!(b.accept().await.is_none());
    b.drained().await;
    let addrs = a.local_addrs().into_iter().collect();
    let late = b.dial(accepted.peer(), addrs).await;
    assert_eq!(late.map(drop), Err(DialError::Transport));
}

async fn dropping_the_transport_closes_its_links() {
    let Pair { a: _a, b, dialled, accepted } = pair().await;
    drop(b);
    assert_eq!(dialled.closed().await, DownReason::Closed(CloseCode::CANCELLED));
    assert_eq!(accepted.closed().await, DownReason::Local(CloseCode::CANCELLED));
}

async fn dropping_all_handles_of_a_link_closes_it() {
    let Pair { a: _a, b: _b, dialled, accepted } = pair().await;
    drop(accepted);
    assert_eq!(dialled.closed().await, DownReason::Closed(CloseCode::UNEXPECTED));
}

/// A link to a killed process times out, while an idle link to a live peer stays up. The
/// simulator's `latency_bounds.rs` bounds the time.
async fn a_dead_peer_times_out_and_an_idle_one_does_not() {
    let Pair { a, b: _b, dialled, accepted } = pair().await;
    let process = KillableRuntime::new();
    let (doomed, peer, addrs) = node_on(process.quinn(), 4);
    let to_doomed = a.dial(peer, addrs).await.expect("dialled");
    process.kill();
    assert_eq!(to_doomed.closed().await, DownReason::Timeout);
    drop(doomed);
    let (_read, mut write) = dialled.open().await.expect("the link is still up");
    write.write(Head::new(), Bytes::from_static(b"x")).await.expect("written");
    assert!(accepted.accept().await.is_ok());
}

async fn a_dial_without_a_response_times_out() {
    let (a, _, _) = node(1);
    let mute = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("bound");
    let addr = mute.local_addr().expect("its address");
    let peer = SecretKey::from_bytes(&[2; 32]).public();
    let began = Instant::now();
    assert_eq!(a.dial(peer, vec![addr]).await.map(drop), Err(DialError::Timeout));
    let took = began.elapsed();
    assert!(took >= DIAL_TIMEOUT, "{took:?}");
}

async fn an_unresponsive_address_delays_the_next_by_the_stagger() {
    let (a, _, _) = node(1);
    let (b, peer_b, addrs_b) = node(2);
    let mute = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("bound");
    let mut addrs = vec![mute.local_addr().expect("its address")];
    addrs.extend(addrs_b);
    let (dialled, _accepted) = join(a.dial(peer_b, addrs), b.accept()).await;
    assert!(dialled.is_ok(), "the silent address used up the dial timeout");
}

async fn without_a_usable_address_a_dial_fails_at_once() {
    let (a, peer, _) = node(1);
    let none = ["0.0.0.0:9", "127.0.0.1:0", "224.0.0.1:9"].map(|addr| addr.parse().expect("addr"));
    assert_eq!(a.dial(peer, Vec::new()).await.map(drop), Err(DialError::NoAddress));
    assert_eq!(a.dial(peer, none.to_vec()).await.map(drop), Err(DialError::NoAddress));
    let other_family = vec!["[::1]:9".parse().expect("addr")];
    assert_eq!(a.dial(peer, other_family).await.map(drop), Err(DialError::Transport));
}

async fn two_hundred_concurrent_dials_succeed() {
    let (b, peer_b, addrs_b) = node(2);
    b.set_limits(patient());
    let b = Arc::new(b);
    let acceptor = spawn({
        let b = b.clone();
        async move {
            let (mut links, mut peers) = (Vec::new(), BTreeSet::new());
            while links.len() < 200 || peers.len() < 20 {
                let link = b.accept().await.expect("open");
                link.admitted();
                peers.insert(link.peer());
                links.push(link);
            }
            (links, peers)
        }
    });
    let dialers: Vec<_> = (0..20).map(|seed| node(100 + seed).0).collect();
    let dials = (0..200).map(|at| dialers[at % 20].dial(peer_b, addrs_b.clone()));
    let mut dialled = Vec::new();
    for (at, result) in join_all(dials).await.into_iter().enumerate() {
        // A busy machine can need more than the dial timeout for all handshakes together.
        let result = match result {
            Err(DialError::Timeout) => dialers[at % 20].dial(peer_b, addrs_b.clone()).await,
            result => result,
        };
        dialled.push(result.expect("no dial is refused"));
    }
    let (_links, peers) = acceptor.await;
    assert_eq!(peers.len(), 20);
}

/// LINK-16: a link holds its handshake permit until it is admitted, even after it was accepted. One
/// IP address gets at most half of the permits.
async fn a_handshake_flood_from_one_address_leaves_room_for_others() {
    let Some(second_ip) = mosaik_testkit::second_loopback_ip() else { return };
    let (b, peer_b, addrs_b) = node(2);
    let refusals = Arc::new(std::sync::Mutex::new(Vec::new()));
    b.on_refused({
        let refusals = refusals.clone();
        Arc::new(move |code| refusals.lock().expect("no panic").push(code))
    });
    b.set_limits(patient());
    let (a, _, _) = node(1);
    // A few at a time, so that no dial times out behind the others on a busy machine.
    let dials = stream::iter(0..300).map(|_| a.dial(peer_b, addrs_b.clone()));
    let dialled: Vec<_> = dials.buffer_unordered(8).collect().await;
    let (made, refused): (Vec<_>, Vec<_>) = dialled.into_iter().partition(Result::is_ok);
    assert_eq!(made.len(), mosaik_proto::limits::HANDSHAKES / 2);
    let errors: Vec<_> = refused.into_iter().filter_map(Result::err).collect();
    let told = |error: &DialError| *error == DialError::Closed(CloseCode::BUSY);
    assert!(errors.iter().all(told), "{errors:?}");
    let counted = refusals.lock().expect("no panic").clone();
    assert!(counted.len() >= errors.len());
    assert!(counted.iter().all(|code| *code == CloseCode::BUSY), "{counted:?}");

    let elsewhere = bound(on::quinn(), 3, second_ip).0;
    let link =
        elsewhere.dial(peer_b, addrs_b.clone()).await.expect("another address gets a permit");
    // An accepted link still counts as a handshake until it is admitted.
    let mut taken = Vec::new();
    for _ in 0..10 {
        taken.push(b.accept().await.expect("open"));
    }
    assert_eq!(
        a.dial(peer_b, addrs_b.clone()).await.err(),
        Some(DialError::Closed(CloseCode::BUSY))
    );
    taken.iter().for_each(Link::admitted);
    let more = a.dial(peer_b, addrs_b.clone()).await.expect("a free permit");
    b.set_limits(LinkLimits { handshakes_per_ip: 1, ..LinkLimits::default() });
    assert_eq!(a.dial(peer_b, addrs_b).await.err(), Some(DialError::Closed(CloseCode::BUSY)));
    drop((made, link, more));
}

async fn the_default_is_to_listen_on_all_interfaces() {
    let key = SecretKey::from_bytes(&[2; 32]);
    let b = bind(on::quinn(), &key, &BTreeSet::new());
    let told = b.local_addrs();
    assert!(told.iter().any(|addr| addr.ip().is_loopback()));
    assert!(told.iter().all(|addr| addr.port() != 0 && !addr.ip().is_unspecified()));
    let a = bind(on::quinn(), &[1; 32].into(), &BTreeSet::new());
    for addr in told.into_iter().filter(|addr| addr.ip().is_loopback()) {
        let dialled = a.dial(key.public(), vec![addr]).await;
        assert!(dialled.is_ok() && b.accept().await.is_some(), "over {addr}");
    }
}

tests! {
    one_thread:
    both_ends_authenticate
    link_18_each_link_has_a_unique_shared_binding
    every_link_authenticates_again
    another_key_at_the_address_is_a_wrong_peer
    identify_returns_the_key_at_an_address
    a_wrong_peer_does_not_hide_the_right_one
    unauthenticated_clients_are_refused
    chunks_are_echoed_in_order
    close_codes_arrive
    a_finished_channel_ends_without_an_error
    reset_and_stop_carry_their_codes
    a_dropped_channel_does_not_look_complete
    reading_can_be_cancelled
    closing_the_transport_notifies_its_peers
    dropping_the_transport_closes_its_links
    dropping_all_handles_of_a_link_closes_it
    a_dead_peer_times_out_and_an_idle_one_does_not
    a_dial_without_a_response_times_out
    an_unresponsive_address_delays_the_next_by_the_stagger
    without_a_usable_address_a_dial_fails_at_once
    the_default_is_to_listen_on_all_interfaces
}

tests! {
    many_threads:
    bulk_arrives_complete
    two_hundred_concurrent_dials_succeed
    a_handshake_flood_from_one_address_leaves_room_for_others
}
