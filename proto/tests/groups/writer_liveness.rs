//! Tests liveness probes of writers, and features that need upgraded members.

use std::time::Duration;

use mosaik_proto::{
    discovery::Abilities,
    groups::{Fact, OperatorError, Report},
    ids::RequestId,
    limits,
};

use crate::{
    SECOND,
    cluster::{Cluster, group, peer},
    restarts::{durable, formed, led},
};

/// Probes a host for five seconds, and returns the longest silence that was reported.
fn longest_silence(cluster: &mut Cluster, at: usize, host: usize) -> Duration {
    for _ in 0..20 {
        cluster.learn(at, Fact::Probe { group: group(), peer: peer(host) });
        cluster.run(limits::MEMBER_PROBE);
    }
    take_silences(cluster, at).into_iter().max().unwrap()
}

fn take_silences(cluster: &mut Cluster, at: usize) -> Vec<Duration> {
    let silences = cluster.hosts[at].reports.drain(..).filter_map(|report| match report {
        Report::Silence { silence, .. } => Some(silence),
        _ => None,
    });
    silences.collect()
}

#[test]
fn col_05_silence_counts_only_while_a_quorum_responds() {
    let (mut cluster, leader) = led(1, 3, |_| durable());
    let [holder, other] = [1, 2].map(|by| (leader + by) % 3);
    assert!(longest_silence(&mut cluster, other, holder) < SECOND, "an idle writer is pinged");
    cluster.paused.insert(holder);
    assert!(longest_silence(&mut cluster, leader, holder) > limits::MEMBER_AWAY);
    cluster.paused.insert(other);
    cluster.run(2 * SECOND);
    assert!(longest_silence(&mut cluster, leader, holder) < limits::MEMBER_AWAY);
}

#[test]
fn col_05_data_on_a_bond_between_two_probes_ends_the_silence() {
    let (mut cluster, leader) = led(1, 3, |_| durable());
    let holder = (leader + 1) % 3;
    cluster.unlink(leader, holder);
    assert!(longest_silence(&mut cluster, leader, holder) > limits::MEMBER_AWAY);
    cluster.link(leader, holder);
    cluster.run(limits::MEMBER_PROBE / 2);
    cluster.unlink(leader, holder);
    cluster.learn(leader, Fact::Probe { group: group(), peer: peer(holder) });
    let silence = take_silences(&mut cluster, leader).pop().unwrap();
    assert!(silence <= limits::MEMBER_PROBE / 2, "{silence:?}");
}

#[test]
fn col_05_a_long_silence_is_retracted_before_the_next_probe() {
    let (mut cluster, leader) = led(1, 3, |_| durable());
    let holder = (leader + 1) % 3;
    cluster.unlink(leader, holder);
    assert!(longest_silence(&mut cluster, leader, holder) > limits::MEMBER_AWAY);
    cluster.link(leader, holder);
    cluster.run(SECOND);
    assert_eq!(take_silences(&mut cluster, leader), [Duration::ZERO]);
}

#[test]
fn col_11_an_outdated_member_or_an_unreachable_voter_is_named() {
    let (mut cluster, _) = formed(1, 3, |_| durable());
    let check = |cluster: &mut Cluster| {
        cluster.learn(0, Fact::CheckUpgraded { group: group(), request: RequestId(1) });
        cluster.hosts[0].replies.remove(0).1
    };
    assert_eq!(check(&mut cluster), Ok(()));
    cluster.set_abilities(1, Abilities::NONE);
    assert_eq!(check(&mut cluster), Err(OperatorError::Outdated(peer(1))));
    cluster.crash(1);
    cluster.run(SECOND);
    assert_eq!(check(&mut cluster), Err(OperatorError::VersionUnknown(peer(1))));
}

#[test]
fn col_12_an_outdated_member_gets_no_entries_until_it_is_upgraded() {
    let mut cluster = Cluster::without(1, 2, &[1], |_| durable());
    cluster.commit(0);
    cluster.learn(0, Fact::RequireUpgraded { group: group(), required: true });
    cluster.set_abilities(1, Abilities::NONE);
    cluster.start(1);
    cluster.run(90 * SECOND);
    let status = cluster.hosts[1].status();
    assert!(!status.online && status.log.index().is_zero(), "{status:?}");
    cluster.commit(0);
    cluster.crash(1);
    cluster.set_abilities(1, Abilities::OURS);
    cluster.start(1);
    cluster.commit(1);
}

#[test]
fn que_20_a_member_without_an_ability_is_named() {
    let (mut cluster, _) = formed(1, 3, |_| durable());
    let check = |cluster: &mut Cluster| {
        let abilities = Abilities::QUEUES;
        cluster.learn(0, Fact::CheckAbilities { group: group(), request: RequestId(1), abilities });
        cluster.hosts[0].replies.remove(0).1
    };
    assert_eq!(check(&mut cluster), Ok(()));
    cluster.set_abilities(1, Abilities::OURS.without(Abilities::QUEUES));
    assert_eq!(check(&mut cluster), Err(OperatorError::Outdated(peer(1))));
    cluster.crash(1);
    cluster.run(SECOND);
    assert!(check(&mut cluster).is_err());
}

#[test]
fn col_33_a_voter_that_is_down_counts_as_it_was_last_seen() {
    let abilities = Abilities::ID_FLOOR;
    for (own, expected) in [
        (Abilities::OURS, Ok(())),
        (Abilities::OURS.without(abilities), Err(OperatorError::Outdated(peer(1)))),
    ] {
        let mut cluster = Cluster::without(1, 3, &[1], |_| durable());
        cluster.set_abilities(1, own);
        cluster.start(1);
        cluster.commit(0);
        cluster.until("three voters", 30 * SECOND, Cluster::is_full);
        let check = |cluster: &mut Cluster| {
            let request = RequestId(1);
            cluster.learn(0, Fact::CheckLastKnown { group: group(), request, abilities });
            cluster.hosts[0].replies.remove(0).1
        };
        assert_eq!(check(&mut cluster), expected);
        cluster.crash(1);
        cluster.run(20 * SECOND);
        assert_eq!(check(&mut cluster), expected);
    }
}

#[test]
fn que_21_a_member_without_a_required_ability_gets_no_entries() {
    let mut cluster = Cluster::without(1, 2, &[1], |_| durable());
    cluster.commit(0);
    cluster.learn(0, Fact::RequireAbilities { group: group(), abilities: Abilities::QUEUES });
    cluster.set_abilities(1, Abilities::OURS.without(Abilities::QUEUES));
    cluster.start(1);
    cluster.run(30 * SECOND);
    assert!(cluster.hosts[1].status().log.index().is_zero());
    cluster.crash(1);
    cluster.set_abilities(1, Abilities::OURS);
    cluster.start(1);
    cluster.commit(1);
}
