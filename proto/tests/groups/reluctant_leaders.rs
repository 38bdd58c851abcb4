//! Members that leave the leadership to others.

use mosaik_proto::groups::{ConsensusConfig, GroupConfig, Input, MemberOptions};

use crate::{
    SECOND,
    cluster::{Cluster, config},
    restarts::led,
};

fn config_of(is_reluctant: bool) -> GroupConfig {
    let factor = if is_reluctant { 3 } else { 1 };
    GroupConfig {
        timing: ConsensusConfig::default().deprioritize_leadership_by(factor),
        ..config()
    }
}

fn avoid_leadership(cluster: &mut Cluster, at: usize) {
    let mut options = MemberOptions::default();
    options.avoids_leadership = true;
    cluster.input(at, Input::Options(options));
}

#[track_caller]
fn assert_leader_stays(cluster: &mut Cluster) {
    let term = cluster.hosts[0].status().term;
    cluster.run(70 * SECOND);
    assert_eq!(cluster.hosts[0].status().term, term);
}

#[test]
fn grp_143_a_reluctant_member_is_not_the_first_leader() {
    for reluctant in 0..3 {
        let cluster = Cluster::elected(1, 3, |at| config_of(at == reluctant));
        assert_ne!(cluster.leader(), Some(reluctant));
    }
}

#[test]
fn grp_143_a_reluctant_leader_hands_over_to_a_later_voter() {
    let mut cluster = Cluster::without(1, 3, &[2], |at| config_of(at < 2));
    cluster.commit(0);
    assert_leader_stays(&mut cluster);
    cluster.start(2);
    cluster.until("the newcomer leads", 15 * SECOND, |c| c.leader() == Some(2));
    cluster.commit(0);
    assert_leader_stays(&mut cluster);
}

#[test]
fn grp_143_a_host_that_avoids_leadership_leads_only_among_its_like() {
    let (mut cluster, first) = led(1, 3, |_| config());
    let server = (first + 1) % 3;
    avoid_leadership(&mut cluster, first);
    avoid_leadership(&mut cluster, (first + 2) % 3);
    cluster.until("the server leads", 15 * SECOND, |c| c.leader() == Some(server));
    assert_leader_stays(&mut cluster);
    cluster.crash(server);
    cluster.until("a leader", SECOND, Cluster::has_leader);
    cluster.commit(first);
}
