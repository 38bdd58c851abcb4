//! Tests liveness probes of writers, and the gate for commands that need an ability.

use std::time::Duration;

use mosaik_proto::{
    discovery::Abilities,
    groups::{AdminInput, MachineInput, MachineOutput, OperatorError, Output},
    ids::RequestId,
    internal::abilities::BUILT_IN,
    limits,
};

use crate::{
    SECOND,
    cluster::{Cluster, peer},
    restarts::{durable, formed, led},
};

/// Stands for the ability of a new command. No host has it unless a test sets it.
const NEW: Abilities = Abilities::REACH;

/// Probes a host for five seconds, and returns the longest silence that was reported.
fn longest_silence(cluster: &mut Cluster, at: usize, host: usize) -> Duration {
    for _ in 0..20 {
        cluster.input(at, MachineInput::Probe(peer(host)));
        cluster.run(limits::MEMBER_PROBE);
    }
    take_silences(cluster, at).into_iter().max().unwrap()
}

fn take_silences(cluster: &mut Cluster, at: usize) -> Vec<Duration> {
    let silences = cluster.hosts[at].reports.drain(..).filter_map(|report| match report {
        Output::Machine(MachineOutput::Silence { silence, .. }) => Some(silence),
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
    cluster.input(leader, MachineInput::Probe(peer(holder)));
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
fn col_05_a_writer_without_a_record_is_probed_like_any_other() {
    let (mut cluster, leader) = led(1, 3, |_| durable());
    let holder = (leader + 1) % 3;
    cluster.drop_record(leader, holder);
    cluster.drop_record(holder, leader);
    assert!(longest_silence(&mut cluster, leader, holder) < limits::MEMBER_AWAY);
    cluster.paused.insert(holder);
    assert!(longest_silence(&mut cluster, leader, holder) > limits::MEMBER_AWAY);
}

#[test]
fn que_21_a_member_without_an_ability_or_a_voter_without_a_record_is_named() {
    let (mut cluster, _) = formed(1, 3, |_| durable());
    let check = |cluster: &mut Cluster| {
        let abilities = NEW;
        cluster.input(0, AdminInput::CheckAbilities { request: RequestId(1), abilities });
        cluster.hosts[0].replies.remove(0).1
    };
    (0..3).for_each(|at| cluster.set_abilities(at, BUILT_IN.and(NEW)));
    assert_eq!(check(&mut cluster), Ok(()));
    cluster.set_abilities(1, BUILT_IN);
    assert_eq!(check(&mut cluster), Err(OperatorError::Outdated(peer(1))));
    cluster.crash(1);
    cluster.run(SECOND);
    assert_eq!(check(&mut cluster), Err(OperatorError::VersionUnknown(peer(1))));
}

#[test]
fn que_21_a_member_without_a_required_ability_gets_no_entries() {
    let mut cluster = Cluster::without(1, 2, &[1], |_| durable());
    cluster.commit(0);
    cluster.input(0, MachineInput::RequireAbilities { abilities: NEW });
    cluster.start(1);
    cluster.run(30 * SECOND);
    assert!(cluster.hosts[1].status().log.index().is_zero());
    cluster.crash(1);
    cluster.set_abilities(1, BUILT_IN.and(NEW));
    cluster.start(1);
    cluster.commit(1);
}
