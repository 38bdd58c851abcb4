//! Tests authenticated peers that send invalid data, stay silent or stall before they are admitted.

use std::time::Duration;

use futures::future::join_all;
use mosaik::{
    driver::transport::Transport as _,
    network::LinkLimits,
    proto::{
        limits,
        links::{DialError, DownReason},
        time::UnixMillis,
        wire::PROTOCOL_VERSION,
    },
    *,
};
use mosaik_testkit::{eventually, scaled, second_loopback_ip, soon};

use crate::hostile::peers::{
    CONTROL, HELLO, Hostile, READY, STREAM, Victim, counted,
    counts::refused,
    entries::{BASELINE, Fields, abilities, hello, wall},
    memory,
    peer::{Raw, announced, frame, subscribe},
    report,
    victim::hasty,
};

/// An invalid handshake: its description, the bytes of its first channel, and the expected close
/// code.
type Introduction = (&'static str, Vec<u8>, CloseCode);

/// Returns invalid hellos, and first frames that are not hellos (LINK-01, LINK-03, WIRE-01,
/// WIRE-03, WIRE-04, LINK-49).
fn introductions(me: &Hostile) -> Vec<Introduction> {
    let (network, key, entry) = (me.network, &me.key, me.entry());
    let with = |first: u8, rest: Vec<u8>| [vec![first], rest].concat();
    let hello_of = |payload: Vec<u8>| with(CONTROL, frame(HELLO, &payload));
    let of_entry = |entry: &[u8]| hello_of(hello(PROTOCOL_VERSION, network, 0, entry));
    let changed = |change: &dyn Fn(&mut Fields)| {
        let mut fields = me.fields.clone();
        change(&mut fields);
        of_entry(&fields.signed(key))
    };
    let other = SecretKey::generate();
    let good = me.hello();
    let mut flipped = entry.clone();
    *flipped.last_mut().expect("a signature") ^= 1;
    let version = |n| hello_of(hello(n, network, 0, &entry));
    let before_0_2_0 = changed(&|f| f.functions = [abilities(BASELINE & !(1 << 80))].into());
    let violation = CloseCode::PROTOCOL_VIOLATION;
    let mut all = vec![
        ("an older version", version(PROTOCOL_VERSION - 1), CloseCode::VERSION_MISMATCH),
        ("a newer version", version(u16::MAX), CloseCode::VERSION_MISMATCH),
        ("a node without age limits", before_0_2_0, CloseCode::VERSION_MISMATCH),
        (
            "another network",
            hello_of(hello(PROTOCOL_VERSION, NetworkId::random(), 0, &entry)),
            CloseCode::DIFFERENT_NETWORK,
        ),
        ("an entry of another network", changed(&|f| f.network = NetworkId::random()), violation),
        (
            "an entry of another key",
            of_entry(&Fields::honest(network, &other).signed(&other)),
            violation,
        ),
        ("an entry that another key signed", of_entry(&me.fields.signed(&other)), violation),
        ("a signature with a flipped bit", of_entry(&flipped), violation),
        (
            "too many tags",
            changed(&|f| f.tags.extend((0..1_025).map(UniqueId::from_u64))),
            violation,
        ),
        ("an empty hello", hello_of(Vec::new()), violation),
        ("garbage", hello_of(vec![0xff; 300]), violation),
        ("a byte less", hello_of(good[..good.len() - 1].to_vec()), violation),
        ("a byte more", hello_of([good.clone(), vec![0]].concat()), violation),
        ("READY first", with(CONTROL, frame(READY, &[])), violation),
        ("discovery first", with(CONTROL, frame(18, &[])), violation),
        ("an unknown frame", with(CONTROL, frame(200, &[])), violation),
        ("a stream first", with(STREAM, frame(1, &[])), violation),
        ("no protocol of ours", with(77, Vec::new()), violation),
        ("two hellos", hello_of([good.clone(), Vec::new()].concat()), CloseCode::SUCCESS),
    ];
    let last = all.last_mut().expect("some");
    last.1.extend(frame(HELLO, &good));
    last.2 = violation;
    let limit = limits::HELLO_BYTES;
    for (what, length) in [("a byte too long", limit + 1), ("4 GiB", u32::MAX)] {
        all.push((what, with(CONTROL, announced(HELLO, length)), violation));
    }
    // Hellos that begin correctly and never end.
    all.push(("silence behind the first byte", with(CONTROL, Vec::new()), CloseCode::TIMEOUT));
    all.push(("half a header", with(CONTROL, vec![HELLO, 0]), CloseCode::TIMEOUT));
    all.push((
        "half a hello",
        with(CONTROL, [announced(HELLO, limit), vec![0; 99]].concat()),
        CloseCode::TIMEOUT,
    ));
    all.push(("no READY", hello_of(good), CloseCode::TIMEOUT));
    all
}

fn reason(code: CloseCode) -> &'static str {
    match code {
        CloseCode::VERSION_MISMATCH => "version_mismatch",
        CloseCode::DIFFERENT_NETWORK => "different_network",
        CloseCode::PROTOCOL_VIOLATION => "protocol_violation",
        CloseCode::TIMEOUT => "timeout",
        CloseCode::BUSY => "busy",
        other => panic!("{other}"),
    }
}

/// Every invalid handshake is refused with the right code, is counted under its reason, and adds
/// nothing to the catalog.
#[tokio::test(flavor = "multi_thread")]
async fn wrong_introductions_are_refused_with_their_code() {
    let victim = Victim::new().await;
    let me = Hostile::new(*victim.node.network_id());
    for (what, bytes, code) in introductions(&me) {
        victim.expect_timeout(code == CloseCode::TIMEOUT);
        let before = refused(&victim.node, reason(code));
        let raw = me.connect(&victim.node).await;
        let mut control = raw.open_silent().await;
        control.send(&bytes).await;
        assert_eq!(raw.closed().await, code, "{what}");
        assert_eq!(refused(&victim.node, reason(code)), before + 1, "{what}");
        assert!(victim.node.discovery().catalog().get(&me.id()).is_none(), "{what}");
    }
    victim.expect_timeout(true);
    let before = refused(&victim.node, "timeout");
    let mute = me.connect(&victim.node).await;
    assert_eq!(mute.closed().await, CloseCode::TIMEOUT);
    assert_eq!(refused(&victim.node, "timeout"), before + 1);
    // The same peer is admitted once it behaves.
    victim.expect_timeout(false);
    let (raw, _control) = me.join(&victim.node).await;
    eventually(|| victim.node.discovery().catalog().get(&me.id()).is_some()).await;
    raw.close();
    victim.was_undisturbed().await;
}

/// LINK-03: a second channel before the hello is answered ends the link.
#[tokio::test(flavor = "multi_thread")]
async fn no_channel_before_the_hello() {
    let victim = Victim::new().await;
    let me = Hostile::new(*victim.node.network_id());
    let raw = me.connect(&victim.node).await;
    let _control = raw.open(CONTROL).await;
    let _second = raw.stream(&frame(1, &[0; 64])).await;
    assert_eq!(raw.closed().await, CloseCode::PROTOCOL_VIOLATION);
    assert_eq!(counted(&victim.node, "mosaik.links.violations", ""), 1);
    victim.was_undisturbed().await;
}

/// A hello may arrive byte by byte, if it is in time.
#[tokio::test(flavor = "multi_thread")]
async fn a_hello_byte_by_byte_is_a_hello() {
    let victim = Victim::new().await;
    let me = Hostile::new(*victim.node.network_id());
    let raw = me.connect(&victim.node).await;
    let mut control = raw.open_silent().await;
    let bytes = [vec![CONTROL], frame(HELLO, &me.hello()), frame(READY, &[])].concat();
    for byte in &bytes {
        control.send(&[*byte]).await;
    }
    assert_eq!(control.next().await.expect("an answer").kind, HELLO);
    eventually(|| victim.node.discovery().catalog().get(&me.id()).is_some()).await;
    drop((raw, control));
    victim.was_undisturbed().await;
}

/// A hello that arrives too slowly uses memory only for the bytes received, and times out.
#[tokio::test(flavor = "multi_thread")]
async fn a_hello_that_trickles_costs_what_it_sends() {
    let victim = Victim::with(hasty()).await;
    let before = memory();
    let peers: Vec<_> = (0..100).map(|_| Hostile::new(*victim.node.network_id())).collect();
    // TLS handshakes take turns. A hundred at once would not finish within the timeout.
    let turn = tokio::sync::Mutex::new(());
    let trickles = peers.iter().map(|me| async {
        let raw = {
            let _turn = turn.lock().await;
            me.connect(&victim.node).await
        };
        let mut control = raw.open(CONTROL).await;
        control.send(&announced(HELLO, limits::HELLO_BYTES)).await;
        // The bytes keep coming beyond the timeout.
        for _ in 0..30 {
            control.send(&[0]).await;
            tokio::time::sleep(hasty().handshake_timeout / 20).await;
        }
        // The node's own count below is exact: the only packet with the code may be lost on a busy
        // machine.
        let down = raw.down().await;
        assert!(
            matches!(down, DownReason::Closed(CloseCode::TIMEOUT) | DownReason::Lost),
            "{down:?}"
        );
    });
    soon(join_all(trickles)).await;
    report("a hundred trickling hellos", before);
    // On a busy machine a connection may time out before its hello begins, and is made again.
    assert!(refused(&victim.node, "timeout") >= 100);
    victim.was_undisturbed().await;
}

/// DISC-04: a peer with a future-dated entry gets a link, but its entry is rejected.
#[tokio::test(flavor = "multi_thread")]
async fn who_comes_from_the_future_is_linked_and_not_believed() {
    let victim = Victim::new().await;
    let mut me = Hostile::new(*victim.node.network_id());
    me.fields.wall = UnixMillis(wall().0 + 3_600_000);
    let (raw, _control) = me.join(&victim.node).await;
    eventually(|| counted(&victim.node, "mosaik.discovery.entries.refused", "drift") == 1).await;
    assert!(victim.node.discovery().catalog().get(&me.id()).is_none());
    let mut channel = raw.stream(&subscribe(victim.producer.stream_id())).await;
    assert_eq!(channel.ended().await, CloseCode::UNKNOWN_PEER);
    victim.was_undisturbed().await;
}

/// Invalid responses to a dial are refused like invalid incoming handshakes (LINK-01, LINK-02).
#[tokio::test(flavor = "multi_thread")]
async fn wrong_answers_are_refused_with_their_code() {
    let victim = Victim::new().await;
    let network = *victim.node.network_id();
    for n in 0.. {
        // A new key each time, because no peer is dialled again at once.
        let me = Hostile::new(network);
        let Some((what, bytes, code)) = introductions(&me).into_iter().nth(n) else { break };
        // Answers have no protocol byte, so some introductions have no counterpart here.
        let Some(answer) =
            bytes.get(1..).filter(|_| !["no READY", "a stream first"].contains(&what))
        else {
            continue;
        };
        let code = match what {
            "no protocol of ours" => CloseCode::TIMEOUT,
            _ => code,
        };
        victim.expect_timeout(code == CloseCode::TIMEOUT);
        let before = refused(&victim.node, reason(code));
        let addr = discovery::EndpointAddr::new(me.id(), me.transport.local_addrs());
        victim.node.discovery().dial(addr).await;
        let link = soon(me.transport.accept()).await.expect("a link");
        let raw = Raw { link, home: me.transport.clone() };
        let mut control = raw.accept().await;
        control.send(answer).await;
        // A dialler admits on the hello, so a second one is a violation of an admitted link.
        assert_eq!(raw.closed().await, code, "{what}");
        if what != "two hellos" {
            // Earlier peers are dialled again, so one of them may have been refused meanwhile too.
            assert!(refused(&victim.node, reason(code)) > before, "{what}");
        }
        me.transport.close(CloseCode::CANCELLED);
    }
    victim.was_undisturbed().await;
}

/// LINK-16: stalled TLS handshakes from one source, beyond its limit, do not lock out other
/// sources.
#[tokio::test(flavor = "multi_thread")]
async fn handshakes_that_never_end_leave_room_for_others() {
    let Some(second_ip) = second_loopback_ip() else { return };
    let handshake_timeout = scaled(limits::HANDSHAKE_TIMEOUT).min(limits::HANDSHAKE_TIMEOUT_MOST);
    let limits = LinkLimits { handshakes: 32, handshake_timeout, ..LinkLimits::default() };
    let victim = Victim::with(limits).await;
    let to = victim.node.local().addr();
    let target =
        *to.addrs.iter().find(|addr| addr.ip().is_loopback() && addr.is_ipv4()).expect("one");
    let me = Hostile::new(*victim.node.network_id());
    // The relay passes the dialler's first packet, and nothing back.
    let mut firsts = Vec::new();
    for _ in 0..64 {
        let relay = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("bound");
        let at = relay.local_addr().expect("bound");
        let dial = me.transport.dial(to.id, vec![at]);
        let mut packet = vec![0; 2_000];
        let length = tokio::select! {
            _ = dial => panic!("nobody answered"),
            first = relay.recv(&mut packet) => first.expect("a packet"),
        };
        packet.truncate(length);
        firsts.push((relay, packet));
    }
    // In one burst: on a slow machine early handshakes would time out and free their slots.
    for (relay, packet) in &firsts {
        relay.send_to(packet, target).await.expect("sent");
    }
    eventually(|| refused(&victim.node, "busy") >= 32).await;
    // Another address gets a handshake slot immediately, and this one after the first handshakes
    // time out.
    let elsewhere = Hostile::bound(*victim.node.network_id(), second_ip.octets());
    elsewhere.join(&victim.node).await;
    eventually(|| refused(&victim.node, "timeout") >= 16).await;
    // Later packets of the burst may have taken the slots that became free.
    soon(async {
        while let Err(error) = me.try_connect(&victim.node).await {
            assert_eq!(error, DialError::Closed(CloseCode::BUSY));
            tokio::time::sleep(limits::REDIAL_MIN).await;
        }
    })
    .await;
    me.join(&victim.node).await;
    victim.was_undisturbed().await;
}

/// An address that completes TLS but sends no hello holds at most half of the handshake slots,
/// until they time out.
#[tokio::test(flavor = "multi_thread")]
async fn links_without_a_hello_leave_room_for_others() {
    let Some(second_ip) = second_loopback_ip() else { return };
    let wait = scaled(Duration::from_secs(10)).min(limits::HANDSHAKE_TIMEOUT_MOST);
    let limits = LinkLimits { handshakes: 32, handshake_timeout: wait, ..LinkLimits::default() };
    let victim = Victim::with(limits).await;
    let network = *victim.node.network_id();
    let peers: Vec<_> = (0..20).map(|_| Hostile::new(network)).collect();
    let mut mute = Vec::new();
    for me in &peers {
        match me.try_connect(&victim.node).await {
            Ok(raw) => mute.push(raw),
            Err(error) => assert_eq!(error, DialError::Closed(CloseCode::BUSY)),
        }
    }
    assert_eq!(mute.len(), 16);
    Hostile::bound(network, second_ip.octets()).join(&victim.node).await;
    for raw in &mute {
        assert_eq!(raw.closed().await, CloseCode::TIMEOUT);
    }
    soon(Hostile::new(network).join(&victim.node)).await;
    victim.was_undisturbed().await;
}
