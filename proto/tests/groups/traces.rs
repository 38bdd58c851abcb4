//! Tests the tracing spans of commands in a group where only some members enable tracing.

use std::time::Duration;

use mosaik_proto::{
    discovery::Abilities,
    groups::{CommandInput, MachineOutput, Outcome, Output},
    internal::abilities::BUILT_IN,
    trace::SpanContext,
};

use crate::cluster::{Cluster, Host, config};

/// TRC-01, TRC-04: a span follows its command to the next leader, and is not sent to members
/// without tracing.
#[test]
fn a_span_outlives_its_leader_and_passes_other_members_by() {
    let span = SpanContext { trace: [1; 16], span: [2; 8] };
    let mut cluster =
        Cluster::new(1, 4, |at| mosaik_proto::groups::GroupConfig { can_vote: at < 3, ..config() });
    for at in 0..3 {
        cluster.set_abilities(at, BUILT_IN.and(Abilities::SPANS));
    }
    cluster.run(Duration::from_secs(10));
    let leader = cluster.hosts.iter().position(Host::leads).unwrap();
    let caller = (leader + 1) % 3;
    cluster.execute_many(leader, 5);
    cluster.run(Duration::from_secs(1));
    cluster.input(caller, CommandInput::Spans { spans: vec![(1, span)] });
    let [_, traced, _] = [(); 3].map(|()| cluster.execute(caller));
    cluster.crash(leader);
    cluster.run(Duration::from_secs(10));
    let Outcome::Committed { index } = cluster.hosts[caller].outcomes[&traced] else {
        panic!("not committed")
    };
    for at in (0..4).filter(|at| *at != leader) {
        assert_eq!(cluster.hosts[at].log, cluster.hosts[caller].log);
        let expected = (at < 3).then(|| MachineOutput::Spans { spans: vec![(index.0, span)] });
        let reported = cluster.hosts[at].reports.drain(..).filter_map(|output| match output {
            Output::Machine(output) => Some(output),
            Output::Admin(_) => None,
            other => panic!("unexpected {other:?}"),
        });
        assert_eq!(Vec::from_iter(reported), expected.as_slice(), "member {at}");
    }
}
