//! Tests of snapshot fetching under failures.

mod harness;

use alloc::collections::VecDeque;

use proptest::prelude::*;

use self::harness::{CHUNK, Harness, LINEAGE, TestSnapshot, base};
use super::*;
use crate::{raft::Term, support::fixtures::peer};

/// GRP-43: a new member of a group with a compacted log fetches the snapshot from all members that
/// have it.
#[test]
fn grp_43_all_members_with_the_snapshot_serve_it() {
    let image = TestSnapshot::new(100, 40, 1);
    let mut harness = Harness::serving(1, &[&image; 4]);
    let fetched = harness.fetch_from(1, 90, 3).unwrap();
    assert_eq!(
        (fetched.manifest.snapshot, &fetched.sessions[..]),
        (image.snapshot, &b"the sessions"[..])
    );
    assert_eq!(harness.content(), image.bytes);
    assert!(!harness.fetch.is_busy());
}

/// GRP-42: chunks come only from members that hold what the leader named, by its digest.
#[test]
fn grp_42_two_snapshots_are_not_mixed() {
    let (image, other) = (TestSnapshot::new(100, 20, 1), TestSnapshot::new(100, 20, 2));
    for seed in 0..20 {
        let mut harness = Harness::serving(seed, &[&image, &other, &image]);
        harness.fetch_from(3, 90, 3).unwrap();
        assert_eq!(harness.content(), image.bytes);
        assert_eq!(harness.begun, 1);
        assert!(harness.servers[&peer(2)].snapshots.held().is_some());
    }
}

/// GRP-42: only the leader names the snapshot, and it must cover the missing entries.
#[test]
fn grp_42_the_leader_chooses_the_snapshot() {
    let (old, new) = (TestSnapshot::new(100, 5, 1), TestSnapshot::new(200, 5, 2));
    let mut harness = Harness::serving(1, &[&old, &new]);
    harness.need(1, 150);
    harness.run();
    assert_eq!(harness.begun, 0, "the leader's is too old, the other is not the leader");
    harness.fetch_from(2, 150, 2).unwrap();
    assert_eq!(harness.content(), new.bytes);
}

/// GRP-45: corrupt data from a member is discarded and fetched again from the leader.
#[test]
fn grp_45_wrong_bytes_are_fetched_again_from_the_leader() {
    let image = TestSnapshot::new(100, 30, 1);
    for seed in 0..10 {
        let mut harness = Harness::serving(seed, &[&image; 3]);
        harness.server(2).image = TestSnapshot::new(100, 30, 9);
        let fetched = harness.fetch_from(3, 90, 10).unwrap();
        assert_eq!(harness.content(), image.bytes);
        assert_eq!(fetched.manifest.digest, image.digest);
        assert_eq!(harness.begun, 2);
    }
}

/// GRP-45: a sole source that sends corrupt data is reported as faulty, and retried only after a
/// delay.
#[test]
fn grp_45_a_sole_source_of_corrupt_data_is_faulty() {
    let image = TestSnapshot::new(100, 3, 1);
    let mut harness = Harness::serving(1, &[&image]);
    harness.server(1).image = TestSnapshot::new(100, 3, 9);
    assert!(harness.fetch_from(1, 90, 4).is_none());
    assert_eq!(harness.faulty, [peer(1)]);
    let asked = harness.asked;
    assert!(harness.fetch_from(1, 90, 3).is_none());
    assert_eq!(harness.asked, asked, "the fetch is backing off");
    // Another member that holds it helps out, once the first has been tried.
    harness.server(1).image = image;
    harness.wait(5);
    harness.fetch_from(1, 90, 3).unwrap();
}

/// GRP-45: the fetch restarts if the leader sent corrupt data and the only other source dies.
#[test]
fn grp_45_the_fetch_restarts_when_only_corrupt_sources_remain() {
    let image = TestSnapshot::new(100, 30, 1);
    let mut harness = Harness::serving(1, &[&image]);
    harness.server(1).image = TestSnapshot::new(100, 30, 9);
    harness.add(2, &image);
    // Two members serve; then the leader alone, wrong again; then the other, silent.
    while harness.faulty.is_empty() {
        assert!(harness.fetch_from(1, 90, 1).is_none());
    }
    assert_eq!(harness.faulty, [peer(1)]);
    harness.server(2).silent = true;
    harness.server(1).image = image.clone();
    harness.fetch_from(1, 90, 60).unwrap();
    assert_eq!(harness.content(), image.bytes);
}

/// GRP-45: a chunk of a wrong size is known at once.
#[test]
fn grp_45_a_chunk_of_another_size_is_refused_at_once() {
    let image = TestSnapshot::new(100, 30, 1);
    let mut harness = Harness::serving(1, &[&image, &image]);
    let short = TestSnapshot::new(100, 1, 1);
    harness.server(2).image.bytes =
        short.bytes.iter().copied().cycle().take(30 * CHUNK - 100).collect::<Bytes>();
    let server = harness.server(2);
    server.image.bytes = server.image.bytes.slice(..29 * CHUNK + 7);
    // Chunk 29 of member 2 is now too short. The result is correct whichever member is asked for
    // it.
    harness.fetch_from(1, 90, 10).unwrap();
    assert_eq!(harness.content(), image.bytes);
}

/// If a source dies during the fetch, the others continue without restarting it.
#[test]
fn a_source_that_dies_is_replaced() {
    let image = TestSnapshot::new(100, 40, 1);
    for steps in [3, 10, 30, 60, 100] {
        let mut harness = Harness::serving(steps, &[&image; 3]);
        harness.need(1, 90);
        (0..steps).for_each(|_| assert!(harness.step()));
        harness.drop_server(1);
        harness.run();
        if harness.begun == 0 {
            harness.need(2, 90);
            harness.run();
        }
        assert_eq!(harness.begun, 1);
        harness.installs().unwrap();
        assert_eq!(harness.content(), image.bytes);
    }
}

/// Received chunks are kept when all sources die, and are not fetched again from the next leader.
#[test]
fn received_chunks_are_kept_while_there_is_no_source() {
    let image = TestSnapshot::new(100, 40, 1);
    let mut harness = Harness::serving(5, &[&image]);
    harness.need(1, 90);
    harness.step_until(|harness| harness.got.len() >= 20);
    harness.drop_server(1);
    harness.run();
    harness.wait(60);
    harness.add(2, &image);
    let asked = harness.asked;
    harness.fetch_from(2, 90, 2).unwrap();
    assert_eq!((harness.begun, harness.cancelled), (1, 0));
    assert!(harness.asked - asked <= 20, "{}", harness.asked - asked);
    assert_eq!(harness.content(), image.bytes);
}

/// The leader names a new snapshot when no member has the old one any more.
#[test]
fn a_snapshot_without_sources_is_abandoned() {
    let (old, new) = (TestSnapshot::new(100, 40, 1), TestSnapshot::new(200, 3, 2));
    let mut harness = Harness::serving(5, &[&old]);
    harness.need(1, 90);
    harness.step_until(|harness| harness.got.len() >= 20);
    let server = harness.server(1);
    server.snapshots = new.held_by();
    (server.image, server.reads) = (new.clone(), VecDeque::new());
    harness.reopen(peer(1));
    harness.act(|fetch, now, out| fetch.lost(peer(1), now, out));
    harness.fetch_from(1, 90, 3).unwrap();
    assert_eq!(harness.content(), new.bytes);
}

/// Late responses are not mistaken for responses to later requests.
#[test]
fn a_late_response_does_not_match_a_later_request() {
    let (old, new) = (TestSnapshot::new(100, 40, 1), TestSnapshot::new(200, 40, 2));
    for steps in [8, 20, 40] {
        let mut harness = Harness::serving(steps, &[&old]);
        harness.need(1, 90);
        harness.step_until(|harness| harness.got.len() >= steps as usize / 2);
        // Requests for the old snapshot are still in flight when a new one is named.
        let server = harness.server(1);
        let held = new.held_by().held().cloned().unwrap();
        server.snapshots.installed(held);
        server.image = new.clone();
        harness.fetch_from(1, 150, 3).unwrap();
        assert_eq!(harness.content(), new.bytes);
        assert_eq!(harness.begun, 2, "the new snapshot is fetched in one attempt");
    }
}

/// Outstanding chunks of an old snapshot are not mistaken for chunks of the new one.
#[test]
fn late_chunks_of_an_old_snapshot_are_ignored() {
    let (old, new) = (TestSnapshot::new(100, 40, 1), TestSnapshot::new(200, 40, 2));
    let mut harness = Harness::serving(1, &[&old]);
    harness.need(1, 90);
    harness.step_until(|it| !it.servers[&peer(1)].answers.is_empty() && !it.got.is_empty());
    // Another member leads, and names another snapshot, before the first has answered.
    harness.server(1).silent = true;
    harness.add(2, &new);
    while harness.begun < 2 {
        harness.need(2, 150);
        (0..40).for_each(|_| {
            harness.step();
        });
    }
    harness.server(1).silent = false;
    harness.fetch_from(2, 150, 3).unwrap();
    assert_eq!((harness.content(), harness.begun), (new.bytes.to_vec(), 2));
}

/// GRP-44: a slow source does not time out while its bytes keep arriving.
#[test]
fn grp_44_only_a_silent_source_times_out() {
    let image = TestSnapshot::new(100, 20, 1);
    let mut harness = Harness::serving(1, &[&image]);
    harness.need(1, 90);
    harness.step_until(|harness| harness.asked >= 16);
    harness.server(1).silent = true;
    harness.run();
    for _ in 0..1000 {
        harness.wait(4);
        harness.act(|fetch, now, _| fetch.heard(peer(1), now));
    }
    assert!(harness.hung_up.is_empty());
    harness.wait(6);
    assert_eq!(harness.hung_up, [peer(1)]);
    assert_eq!(harness.fetch.deadline(), None, "no request is outstanding");
    harness.server(1).silent = false;
    harness.fetch_from(1, 90, 2).unwrap();
    assert_eq!((harness.content(), harness.begun), (image.bytes.to_vec(), 1));
}

/// GRP-44: an unresponsive source does not block the others.
#[test]
fn grp_44_an_unresponsive_source_does_not_block_the_others() {
    let image = TestSnapshot::new(100, 40, 1);
    let mut harness = Harness::serving(1, &[&image; 3]);
    harness.need(1, 90);
    harness.step_until(|harness| harness.asked >= 30);
    harness.server(2).silent = true;
    harness.run();
    harness.wait(6);
    harness.run();
    assert_eq!(harness.hung_up, [peer(2)]);
    harness.installs().unwrap();
    assert_eq!(harness.content(), image.bytes);
}

/// GRP-43: the chunks that are requested or waiting for the host are bounded.
#[test]
fn grp_43_a_slow_host_is_not_overrun() {
    let image = TestSnapshot::new(100, 60, 1);
    let mut harness = Harness::serving(1, &[&image; 4]);
    harness.need(1, 90);
    let window = limits::FETCH_WINDOW / CHUNK;
    for _ in 0..10_000 {
        // The host takes nothing over.
        let unkept = core::mem::take(&mut harness.unkept);
        let stepped = harness.step();
        harness.unkept += unkept;
        if !stepped {
            break;
        }
    }
    // Some chunks are asked of two members.
    assert!(harness.got.len() == window && harness.asked < 2 * window, "{}", harness.asked);
    harness.run();
    harness.installs().unwrap();
}

/// GRP-47: a snapshot that the log has passed is not installed.
#[test]
fn grp_47_an_outdated_snapshot_is_not_installed() {
    let image = TestSnapshot::new(100, 10, 1);
    let mut harness = Harness::serving(1, &[&image]);
    harness.need(1, 90);
    (0..15).for_each(|_| assert!(harness.step()));
    harness.act(|fetch, _, out| fetch.passed(LogIndex(99), out));
    assert_eq!(harness.cancelled, 0);
    harness.act(|fetch, _, out| fetch.passed(LogIndex(100), out));
    assert_eq!((harness.cancelled, harness.fetch.is_busy()), (1, false));
    harness.run();
    assert!(harness.install.is_none());
}

/// GRP-47: Raft is told the term in which the sender answered.
#[test]
fn grp_47_the_term_comes_from_the_response() {
    let image = TestSnapshot::new(100, 2, 1);
    let mut harness = Harness::serving(1, &[&image]);
    harness.need(1, 90);
    harness.server(1).term = Term(9);
    harness.run();
    assert_eq!(harness.installs().unwrap().manifest.term, Term(9));
}

/// The leader's description of a snapshot and the snapshot's own head must agree.
#[test]
fn grp_42_the_header_must_match_the_manifest() {
    let mut lie = TestSnapshot::new(100, 2, 1);
    lie.snapshot.last.index = LogIndex(120);
    let mut harness = Harness::serving(1, &[&lie]);
    assert!(harness.fetch_from(1, 110, 5).is_none());
    assert_eq!(harness.faulty, [peer(1)]);
    assert!(harness.install.is_none());
}

/// The host cannot keep the snapshot: it is tried again, but not at once.
#[test]
fn a_failed_installation_is_retried_after_a_delay() {
    let image = TestSnapshot::new(100, 2, 1);
    let mut harness = Harness::serving(1, &[&image]);
    harness.need(1, 90);
    harness.run();
    let (last, _) = harness.install.take().unwrap();
    let why = InstallFault::Refused("full".into());
    harness.act(|fetch, now, out| fetch.on_install_failed(last, &why, now, out));
    assert!(harness.fetch_from(1, 90, 9).is_none());
    harness.wait(1);
    harness.fetch_from(1, 90, 2).unwrap();
}

/// Unsolicited responses and malformed frames are protocol violations.
#[test]
fn invalid_responses_are_violations() {
    let image = TestSnapshot::new(100, 2, 1);
    let mut fetch = Fetch::default();
    let (now, mut out) = (Instant::ZERO, Outbox::new());
    let mut violations = |act: &mut dyn FnMut(&mut Fetch, &mut Outbox<Effect>)| {
        act(&mut fetch, &mut out);
        out.drain().filter(|effect| matches!(effect, Effect::Violation(_))).count()
    };
    assert_eq!(violations(&mut |f, out| f.on_chunk(peer(1), 0, None, now, out)), 1);
    assert_eq!(violations(&mut |f, out| f.on_manifest(peer(1), None, LINEAGE, now, out)), 1);
    let need = &mut |f: &mut Fetch, out: &mut Outbox<Effect>| {
        f.need(peer(1), base(9), core::iter::empty(), now, out);
    };
    assert_eq!(violations(need), 0);
    let manifest = Manifest {
        term: Term(3),
        snapshot: image.snapshot,
        head: 5,
        bytes: 4,
        digest: image.digest,
    };
    let say = &mut |f: &mut Fetch, out: &mut Outbox<Effect>| {
        f.on_manifest(peer(1), Some(manifest.clone()), LINEAGE, now, out);
    };
    assert_eq!(violations(say), 1, "the header is longer than the snapshot");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// While members join, leave, stall and send corrupt data, only the snapshot that the leader
    /// chose is installed. The fetch completes once a member that has it stays.
    #[test]
    fn grp_43_the_right_snapshot_is_installed_under_random_faults(
        seed in any::<u64>(),
        chunks in 1usize..40,
        events in proptest::collection::vec((0u8..6, 0usize..40), 0..12),
    ) {
        let (image, wrong) = (TestSnapshot::new(100, chunks, 1), TestSnapshot::new(100, chunks, 9));
        let mut harness = Harness::serving(seed, &[&image; 4]);
        let mut fetched = None;
        for (what, steps) in events {
            harness.need(1, 90);
            (0..steps).for_each(|_| { harness.step(); });
            if fetched.is_none() {
                fetched = harness.installs();
            }
            if fetched.is_some() {
                break;
            }
            let name = 1 + harness.rng.below(4) as u8;
            match what {
                0 => harness.drop_server(name),
                1 if !harness.servers.contains_key(&peer(name)) => harness.add(name, &image),
                2 | 3 => if let Some(server) = harness.servers.get_mut(&peer(name)) {
                    server.silent = what == 2;
                },
                4 => if let Some(server) = harness.servers.get_mut(&peer(name)) {
                    server.image = wrong.clone();
                },
                _ => harness.wait(3),
            }
        }
        // From now on the leader is well.
        harness.drop_server(1);
        harness.add(1, &image);
        let fetched = fetched.or_else(|| harness.fetch_from(1, 90, 100)).expect("it arrives");
        prop_assert_eq!(fetched.manifest.digest, image.digest);
        prop_assert!(harness.content() == image.bytes);
    }
}

/// GRP-59: a snapshot that failed to install is refetched with backoff, and the reason stays
/// visible meanwhile.
#[test]
fn grp_59_failed_installations_back_off() {
    let image = TestSnapshot::new(100, 3, 1);
    let mut harness = Harness::serving(1, &[&image]);
    let mut pause = limits::FETCH_SILENCE;
    for _ in 0..4 {
        let now = harness.now;
        harness.fetch.on_fetch_failed("no room", now, &mut Outbox::new());
        assert_eq!(harness.fetch.refused(), Some("no room"));
        let mut out = Outbox::new();
        harness.fetch.need(peer(1), base(90), [].into_iter(), now + pause - pause / 9, &mut out);
        assert!(out.is_empty(), "the fetch is backing off");
        harness.now = now + pause;
        pause *= 2;
    }
    harness.fetch_from(1, 90, 3).unwrap();
    assert_eq!(harness.fetch.refused(), None);
}
