//! Tests peer entries that are forged, altered, replayed, future-dated or oversized, and floods of
//! valid entries for peers that do not exist.

use std::time::{Duration, Instant};

use mosaik::{
    driver::transport::Link as _,
    proto::{
        discovery::PeerEntryVersion,
        internal::discovery::frames::*,
        limits,
        time::UnixMillis,
        wire::{self, Frame},
    },
    *,
};
use mosaik_testkit::{alone::in_own_process, eventually, size::pick, soon};

use crate::{
    common::{Data2, no_auto_bootstrap},
    hostile::peers::{
        Hostile, Victim, counted,
        entries::{Fields, item, signed, wall},
        memory,
        peer::{Pipe, Raw},
        report,
        victim::open_node,
    },
};

/// Sends items and then a probe; returns the frames before the probe's answer, or the code that
/// ended the link.
async fn answers(
    (raw, control): &mut (Raw, Pipe),
    payload: &[u8],
) -> Result<Vec<Frame>, CloseCode> {
    control.frame(ITEMS, payload).await;
    control.frame(PROBE, &wire::encode(&(1u64, 0u128))).await;
    let mut frames = Vec::new();
    loop {
        match control.next().await {
            Ok(frame) if frame.kind == LIST => return Ok(frames),
            Ok(frame) => frames.push(frame),
            // A closing link may first appear as a closed channel.
            Err(_) => return Err(raw.closed().await),
        }
    }
}

/// Sends items as [`answers`] does, for tests that only look at the end of the link.
async fn says(link: &mut (Raw, Pipe), payload: &[u8]) -> Result<(), CloseCode> {
    answers(link, payload).await.map(drop)
}

fn not_taken(victim: &Victim) -> u64 {
    let of = |reason| counted(&victim.node, "mosaik.discovery.entries.refused", reason);
    ["drift", "limits", "network", "protocol", "own", "signature"].into_iter().map(of).sum()
}

/// DISC-02: an entry with a flipped bit is never accepted. It is ignored if it no longer applies to
/// this node, such as for another network; otherwise the link is closed.
#[tokio::test(flavor = "multi_thread")]
async fn no_altered_entry_is_taken() {
    let victim = Victim::new().await;
    let network = *victim.node.network_id();
    let key = SecretKey::generate();
    let mut fields = Fields::nowhere(network, &key);
    fields.tags.insert("a".into());
    fields.streams.insert("b".into());
    fields.functions.insert("c".into());
    fields.groups.insert("d".into());
    let good = fields.signed(&key);
    let (mut ended, mut ignored) = (0, 0);
    let mut link = None;
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1 << (at % 8);
        let mut pair = match link.take() {
            Some(pair) => pair,
            None => Hostile::new(network).join(&victim.node).await,
        };
        let before = not_taken(&victim);
        match says(&mut pair, &item(&bad)).await {
            Ok(()) => {
                assert!(not_taken(&victim) > before, "byte {at} was ignored without a count");
                ignored += 1;
                link = Some(pair);
            }
            Err(code) => {
                assert_eq!(code, CloseCode::PROTOCOL_VIOLATION, "byte {at}");
                ended += 1;
            }
        }
        assert!(victim.node.discovery().catalog().get(&key.public()).is_none(), "byte {at}");
    }
    println!("of {} flipped bits {ended} ended the link, {ignored} were ignored", good.len());
    assert!(ended > 64 && ignored > 32);
    let mut link = Hostile::new(network).join(&victim.node).await;
    says(&mut link, &item(&good)).await.expect("nothing is wrong with it");
    assert!(victim.node.discovery().catalog().get(&key.public()).is_some());
    victim.was_undisturbed().await;
}

/// DISC-02, DISC-04, DISC-05: a peer that forges entries is disconnected, and entries that do not
/// apply to this node are ignored.
#[tokio::test(flavor = "multi_thread")]
async fn forged_future_foreign_and_oversized_entries_are_not_taken() {
    let victim = Victim::new().await;
    let network = *victim.node.network_id();
    let mallory = SecretKey::generate();
    let fresh = || Fields::honest(network, &mallory);
    let later = PeerEntryVersion { incarnation: u64::MAX, counter: 7 };
    let forged = |of: PeerId| {
        let mut fields = fresh();
        (fields.id, fields.version) = (of, later);
        item(&fields.signed(&mallory))
    };
    let changed = |change: &dyn Fn(&mut Fields)| {
        let mut fields = fresh();
        change(&mut fields);
        item(&fields.signed(&mallory))
    };
    let many = |of: u64| (0..1_024).map(move |n| UniqueId::from_u64(of * 10_000 + n));
    let end = |wall: UnixMillis, signer: &SecretKey| {
        let (peer, version) = (mallory.public(), later);
        let message = wire::encode(&(network, peer, version, wall));
        let signature = signer.sign("mosaik v1 peer departure", &message);
        [&[1][..], &wire::encode(&(network, peer, version, wall, signature))].concat()
    };
    let future = UnixMillis(wall().0 + 60_000);
    let violation = Err(CloseCode::PROTOCOL_VIOLATION);
    let cases = [
        // These come first, because their date is within the allowed drift ten seconds later.
        ("from the future", changed(&|f| f.wall = future), Ok(()), "drift"),
        ("a tombstone from the future", end(future, &mallory), Ok(()), "drift"),
        ("for an honest peer", forged(victim.honest.local().id()), violation, "signature"),
        ("for the node itself", forged(victim.node.local().id()), violation, "signature"),
        ("of an unknown peer", forged(SecretKey::generate().public()), violation, "signature"),
        ("of another network", changed(&|f| f.network = NetworkId::random()), Ok(()), "network"),
        ("of another protocol", changed(&|f| f.protocol += 1), Ok(()), "protocol"),
        (
            "with too many tags",
            changed(&|f| f.tags.extend((0..1_025).map(UniqueId::from_u64))),
            Ok(()),
            "limits",
        ),
        (
            "with too many bytes",
            changed(&|f| {
                f.streams.extend(many(1));
                f.functions.extend(many(2).skip(1));
                f.groups.extend(many(3));
            }),
            Ok(()),
            "limits",
        ),
        ("that is no entry", item(&signed(&[7; 100], &mallory)), violation, ""),
        ("that ends in the middle", item(&fresh().signed(&mallory))[..60].to_vec(), violation, ""),
        ("a forged tombstone", end(wall(), &SecretKey::generate()), violation, "signature"),
    ];
    let name = "mosaik.discovery.entries.refused";
    for (what, payload, expected, reason) in cases {
        let mut link = Hostile::new(network).join(&victim.node).await;
        let before = if reason.is_empty() { 0 } else { counted(&victim.node, name, reason) };
        assert_eq!(says(&mut link, &payload).await, expected, "{what}");
        if !reason.is_empty() {
            assert!(counted(&victim.node, name, reason) > before, "{what}");
        }
        assert!(victim.node.discovery().catalog().get(&mallory.public()).is_none(), "{what}");
    }
    let honest = victim.node.discovery().catalog();
    let honest = honest.get(&victim.honest.local().id()).expect("known").update_version();
    assert!(honest < later && victim.node.discovery().me().update_version() < later);
    victim.was_undisturbed().await;
}

/// DISC-01, DISC-21: a replayed entry is answered with the current one, and revives no peer.
#[tokio::test(flavor = "multi_thread")]
async fn replays_change_nothing() -> anyhow::Result<()> {
    let victim = Victim::new().await;
    let network = *victim.node.network_id();
    let id = victim.honest.local().id();
    let known = || victim.node.discovery().catalog().get_signed(&id).expect("known").clone();
    let old = known();
    victim.honest.discovery().add_tags("newer")?;
    eventually(|| known().update_version() > old.update_version()).await;

    let mut link = Hostile::new(network).join(&victim.node).await;
    let replay = item(&wire::encode(&old));
    let told = answers(&mut link, &replay).await.expect("no violation");
    let newer = item(&wire::encode(&known()));
    assert!(told.iter().any(|frame| frame.kind == ITEMS && frame.payload == newer));
    assert!(known().tags().contains(&"newer".into()));

    // Replay a recorded leave message after its sender has rejoined with the same key.
    let key = SecretKey::generate();
    let start = || {
        let builder = Network::builder(network)
            .with_open_access()
            .with_discovery(no_auto_bootstrap())
            .with_secret_key(key.clone());
        soon(builder.build())
    };
    let first = start().await?;
    soon(first.discovery().sync_with(victim.node.local().addr())).await?;
    soon(first.shutdown()).await;
    let farewell = loop {
        let frame = link.1.next().await.expect("news");
        if frame.kind == ITEMS && frame.payload.first() == Some(&1) {
            break frame.payload;
        }
    };
    let second = start().await?;
    soon(second.discovery().sync_with(victim.node.local().addr())).await?;
    let there = || victim.node.discovery().catalog().get(&key.public()).is_some();
    assert!(there());
    says(&mut link, &farewell).await.expect("no violation");
    assert!(there(), "an old tombstone does not remove a newer entry");
    victim.was_undisturbed().await;
    Ok(())
}

/// Processor time of this process so far.
fn cpu() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after = stat.rsplit(')').next().unwrap_or_default();
    let ticks = |n| after.split(' ').nth(n).and_then(|f| f.parse().ok()).unwrap_or(0u64);
    Duration::from_millis((ticks(12) + ticks(13)) * 10)
}

/// Syncs with `peer`. On a slow machine, verifying a large catalog takes longer than one call waits.
async fn sync_until_done(node: &Network, peer: &Network) -> Result<(), discovery::Error> {
    loop {
        match node.discovery().sync_with(peer.local().addr()).await {
            Err(discovery::Error::Unreachable) => {}
            result => return result,
        }
    }
}

/// Sends a burst of fake peers, half of them producers of `stream`, and waits until each was listed.
async fn announce_a_thousand_peers(victim: &Victim, link: &mut (Raw, Pipe), stream: StreamId) {
    let mut unseen = Vec::new();
    let mut payloads = vec![Vec::new(); 10];
    for n in 0..1_000 {
        let key = SecretKey::generate();
        let mut fields = Fields::nowhere(*victim.node.network_id(), &key);
        if n % 2 == 0 {
            fields.streams.insert(stream);
        }
        unseen.push(fields.id);
        payloads[n / 100].extend(item(&fields.signed(&key)));
    }
    let send = async {
        for payload in &payloads[..9] {
            link.1.frame(ITEMS, payload).await;
        }
        says(link, &payloads[9]).await.expect("nothing is wrong with them");
    };
    // On a busy machine the first entries expire before the last arrive, so look all the time.
    let look = eventually(|| {
        let catalog = victim.node.discovery().catalog();
        unseen.retain(|id| catalog.get(id).is_none());
        unseen.is_empty()
    });
    tokio::join!(send, look);
}

/// LINK-17, DISC-06, DISC-38: a malicious peer announces thousands of fake peers, half of them
/// producers of a stream consumed here. Their valid entries are accepted, but cause a bounded
/// number of dials, and a real peer's failure is still detected in time.
#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_invented_peers() -> anyhow::Result<()> {
    if !in_own_process(module_path!(), "ten_thousand_invented_peers") {
        return Ok(());
    }
    let victim = Victim::new().await;
    let network = *victim.node.network_id();
    let stream = StreamId::from("wanted");
    let mut consumer = victim.node.streams().consumer::<Data2>().with_stream_id(stream).build();
    let mut known = Hostile::new(network);
    known.fields.tags.insert("known before".into());
    let (known_raw, _known_control) = known.join(&victim.node).await;
    let there = |id: PeerId| victim.node.discovery().catalog().get(&id).is_some();
    eventually(|| there(known.id())).await;

    let dials = || counted(&victim.node, "mosaik.links.dials", "");
    let (before, dialled, start, worked) = (memory(), dials(), Instant::now(), cpu());
    let mut link = Hostile::new(network).join(&victim.node).await;
    let count = pick(3_000, 10_000);
    for _ in 0..count / 1_000 {
        announce_a_thousand_peers(&victim, &mut link, stream).await;
    }
    let (taken, worked) = (start.elapsed(), cpu() - worked);
    println!("{count} invented peers taken in {taken:?}, {worked:?} of processor on both sides");

    // A connected peer dies silently and is detected. `sybil.rs` bounds the time.
    let died = Instant::now();
    known_raw.link.close(CloseCode::UNEXPECTED);
    let id = known.id();
    drop(known);
    eventually(|| !there(id)).await;
    let gone = died.elapsed();
    println!("a death was noticed {gone:?} after it, {:?} after the flood", died - start);

    // A real producer of that stream is found among the invented ones.
    let real = open_node(network).await;
    let producer = real.streams().producer::<Data2>().with_stream_id(stream).build()?;
    soon(sync_until_done(&real, &victim.node)).await?;
    soon(producer.send(Data2(1))).await?;
    assert_eq!(soon(consumer.next()).await, Some(Data2(1)));

    let (dialled, elapsed) = (dials() - dialled, start.elapsed());
    println!("{dialled} dials of two nodes within {elapsed:?}");
    report("invented peers", before);
    // Both nodes dial a bounded number of peers at a time, and each dial takes five seconds.
    let rounds = elapsed.as_secs() / 5 + 2;
    assert!(dialled <= 2 * rounds * limits::DIALS as u64);
    assert!(memory() < before + 200 * 1024 * 1024);
    victim.was_undisturbed().await;
    Ok(())
}
