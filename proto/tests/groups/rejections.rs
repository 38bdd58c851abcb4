//! Tests that members reject replayed proofs, wrong secrets, unauthorized writers and voters that
//! are not ready.

use std::time::Duration;

use bytes::Bytes;
use mosaik_proto::{
    Core, Digest, Outbox,
    discovery::Catalog,
    groups::{CoreInput, CoreOutput, Env, GroupConfig, GroupsCore, Input, Outcome, Rejection},
    ids::{ChannelId, LinkId, Side},
    limits,
    links::{Path, Paths},
    rng::Rng,
    time::Instant,
};
use mosaik_testkit::peers::{WALL, clock, edited, local, network};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, config, group, peer},
    restarts::{formed, holds_all, led},
};

/// Feeds events to member `at`, whose link to `of` has this channel binding. Returns the bytes that
/// it writes and whether it closes the channel.
fn member(at: usize, of: usize, binding: u8, events: Vec<CoreInput>) -> (Vec<u8>, bool) {
    let mut catalog = Catalog::new(network(), peer(at));
    for name in ["a", "b"] {
        let mut entry = local(name, network(), WALL);
        catalog.set(edited(&mut entry, |draft| {
            draft.groups().insert(group());
        }));
    }
    let (mut paths, link) = (Paths::default(), LinkId(1));
    let side = if at < of { Side::Dialer } else { Side::Listener };
    paths.set(peer(of), Some(Path { link, rtt: Duration::from_millis(1), side }));
    let mut groups = GroupsCore::new(peer(at), Rng::new([at as u8; 32]));
    let linked = [
        CoreInput::Input { group: group(), input: Input::Join(Box::new(config())) },
        CoreInput::Connected { peer: peer(of), link, binding: [binding; 32] },
    ];
    let (mut written, mut closed) = (Vec::new(), false);
    for event in linked.into_iter().chain(events) {
        let mut out = Outbox::new();
        let env = Env { now: clock(Instant::from_millis(1)), catalog: &catalog, paths: &paths };
        groups.handle(env, event, &mut out);
        for action in out.drain() {
            match action {
                CoreOutput::Write { head, body, .. } => {
                    written.extend([head.as_slice(), &body].concat());
                }
                CoreOutput::Close { .. } => closed = true,
                _ => {}
            }
        }
    }
    (written, closed)
}

/// A membership proof cannot be replayed on another link, even between the same peers.
#[test]
fn grp_02_a_proof_of_another_link_is_none() {
    let (opener, acceptor) = if peer(0) < peer(1) { (0, 1) } else { (1, 0) };
    let (said, _) = member(opener, acceptor, 7, Vec::new());
    assert!(!said.is_empty(), "the smaller id opens");
    let channel = ChannelId::driver(1);
    let hears = |binding| {
        let accepted = CoreInput::Accepted { peer: peer(opener), channel };
        let data = CoreInput::Data { channel, chunk: Bytes::from(said.clone()) };
        member(acceptor, opener, binding, vec![accepted, data])
    };
    let (answer, closed) = hears(7);
    assert!(!answer.is_empty() && !closed, "the control: this is its link");
    let (answer, closed) = hears(8);
    assert!(answer.is_empty() && closed, "it is refused, and learns nothing");
}

/// GRP-02: a peer that knows the group id but not the secret is not a member.
#[test]
fn grp_02_a_peer_with_another_secret_is_not_a_member() {
    let stranger = |at| match at {
        2 => GroupConfig::new(group(), Digest::from("another secret")),
        _ => config(),
    };
    let mut cluster = Cluster::new(1, 3, stranger);
    // GRP-56: a wrong proof looks like a member that is still loading its store.
    cluster.run(70 * SECOND);
    assert_eq!(cluster.hosts[0].lineage(), cluster.hosts[1].lineage());
    assert_ne!(cluster.hosts[0].lineage(), cluster.hosts[2].lineage());
    let bonds: Vec<usize> = cluster.hosts.iter().map(|host| host.status().bonds.len()).collect();
    assert_eq!(bonds, [1, 1, 0]);
}

/// GRP-22: the leader rejects commands from a member that has lost its write permission.
#[test]
fn grp_22_a_member_that_may_no_longer_vote_cannot_write() {
    for seed in 0..size::count(20) {
        let (mut cluster, _) = formed(seed, 4, |_| config());
        let late = (cluster.leader().unwrap() + 1) % 4;
        cluster.partition(&[late]);
        cluster.run(10 * SECOND);
        let command = cluster.execute(late);
        cluster.set_can_vote(late, false);
        cluster.heal();
        let told = cluster.outcome_within(late, command, 10 * SECOND);
        assert_eq!(told, Outcome::Rejected(Rejection::ReadOnly), "seed {seed}");
        cluster.until("they serve", 10 * SECOND, Cluster::is_settled);
        cluster.run(SECOND);
        let has = |at: usize| cluster.hosts[at].machine.commands().contains(&command);
        assert!((0..4).all(|at| !has(at)));
    }
}

/// GRP-16: a partitioned non-voting replica does not take over from unreachable voters.
#[test]
fn grp_16_a_partitioned_replica_does_not_take_over() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::elected(seed, 6, |_| config());
        let commands: Vec<_> = (0..6).map(|at| cluster.execute(at)).collect();
        cluster.until("all know", 5 * SECOND, |cluster| {
            cluster.is_formed()
                && cluster.hosts[cluster.leader().unwrap()].status().voters.len() == 5
                && cluster.hosts.iter().all(|host| host.machine.commands().len() == 6)
        });
        let leader = cluster.leader().unwrap();
        let lineage = cluster.hosts[leader].lineage();
        let copy = (0..6).find(|at| !cluster.is_voter(*at)).unwrap();
        cluster.partition(&[copy]);
        cluster.run(20 * SECOND);
        assert_eq!(cluster.hosts[copy].status().forked_from, None);
        cluster.heal();
        cluster.until("one group", 10 * SECOND, |c| c.is_formed() && c.is_even());
        assert_eq!(cluster.hosts[copy].lineage(), lineage);
        holds_all(&cluster, &commands);
    }
}

/// RAFT-12: a new member votes only once it has the committed log, so a sole voter need not wait
/// for it.
#[test]
fn raft_12_a_newcomer_votes_when_it_has_the_log() {
    for seed in 0..size::count(20) {
        let mut cluster = Cluster::apart(seed, 2, |_| config());
        cluster.until("it leads", 10 * SECOND, |cluster| cluster.hosts[0].leads());
        cluster.until("both do", 10 * SECOND, |cluster| cluster.hosts[1].leads());
        cluster.execute_many(0, 500);
        cluster.run(SECOND);
        cluster.delay = (Duration::from_millis(5), Duration::from_millis(50));
        cluster.heal();
        cluster.until("two vote", 20 * SECOND, |c| c.hosts[0].status().voters.len() == 2);
        assert_eq!(cluster.hosts[1].lineage(), cluster.hosts[0].lineage());
        assert!(cluster.hosts[1].log.index().0 >= 500, "{:?}", cluster.hosts[1].log);
    }
}

/// RAFT-19: an unresponsive third voter stays until it can be replaced, because two voters tolerate
/// no failure.
#[test]
fn raft_19_the_third_voter_is_not_given_up() {
    let (mut cluster, leader) = led(4, 3, |_| config());
    cluster.crash((leader + 1) % 3);
    cluster.run(90 * SECOND);
    cluster.commit_within(leader, SECOND);
    assert_eq!(cluster.hosts[leader].status().voters.len(), 3);
}

/// GRP-38: a read does not complete until the state machine has received all commands that the read
/// must see.
#[test]
fn grp_38_a_machine_that_lags_answers_no_read() {
    let (mut cluster, leader) = led(6, 3, |_| config());
    let slow = (leader + 1) % 3;
    cluster.hosts[slow].slow = 60 * SECOND;
    let rounds = limits::APPLY_BYTES / (16_000 * 10) + 3;
    for _ in 0..rounds {
        let last = cluster.execute_many(leader, 16_000) + 15_999;
        cluster.until("it is committed", SECOND, |cluster| cluster.committed(leader, last));
    }
    cluster.run(SECOND);
    let in_force = cluster.hosts[leader].dispatched().0;
    assert!(cluster.hosts[slow].dispatched().0 < in_force, "it is not flooded");
    cluster.input(slow, Input::Read(1));
    cluster.input(leader, Input::Read(1));
    cluster.run(5 * SECOND);
    assert_eq!(cluster.hosts[leader].reads[&1], Some(in_force));
    assert_eq!(cluster.hosts[slow].reads[&1], None, "in two seconds it was not ready");
}
