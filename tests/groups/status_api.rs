//! The methods with which an application observes a group: watchers, bonds, configuration and errors.

use std::time::Duration;

use futures::future::join_all;
use mosaik::{
    groups::{
        ApplyContext, Blocked, Call as _, CallError, Founders, Here, QueryError, StateMachine,
        Term, Upkeep,
    },
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{TempDir, eventually, soon};

use crate::common::{
    Pass,
    counter::{Counter, counters, join, join_durable, join_fast, leader_of, machine, value},
    discover_all, is_ready, no_auto_bootstrap, node, nodes,
    simulated_nodes::Nodes,
};

#[test]
fn leader_changed_resolves_to_the_new_leader() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<3>();
    let groups = nodes.each_ref().map(|node| join(node, GroupKey::from_secret("group")));
    sim.wait(groups[0].execute(1)).expect("committed");
    sim.wait(join_all(groups.iter().map(|group| soon(group.when().redundant()))));
    let leader = sim.wait(leader_of(&groups));
    let [old, new] = [leader, (leader + 1) % 3].map(|at| nodes[at].local().id());
    let observer = &groups[(leader + 2) % 3];
    sim.wait(observer.when().leader_is(old));

    let mut changed = observer.when().leader_changed();
    assert!(!is_ready(&mut changed), "the current leader is not a change");
    sim.wait(groups[leader].transfer(new)).expect("transferred");
    assert_eq!(sim.wait(changed), new);
}

#[tokio::test(flavor = "multi_thread")]
async fn reverted_resolves_when_a_split_brain_discards_writes() {
    let (id, key) = (NetworkId::random(), GroupKey::random());
    let nodes = [node(id, no_auto_bootstrap()).await, node(id, no_auto_bootstrap()).await];
    let dirs = [TempDir::new(), TempDir::new()];
    let join = |at: usize| join_durable(&nodes[at], key, &dirs[at]);
    let older = join(0);
    soon(older.execute(7)).await.expect("committed");
    let younger = join(1);
    let last = *soon(younger.execute_many([1; 10])).await.expect("committed").end();

    let mut reverted = younger.when().committed().reverted();
    discover_all(&nodes).await;
    let stopped = younger.when().status_is(|status| match status.blocked {
        Some(Blocked::Stopped(lineage)) => Some(lineage),
        _ => None,
    });
    let lineage = soon(stopped).await;
    assert!(!is_ready(&mut reverted), "a stopped cluster keeps its writes");
    soon(younger.yield_to(lineage)).await.expect("yielded");
    assert!(soon(reverted).await < last);
    eventually(|| younger.read(|counter| counter.value) == 7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bonds_contain_connected_members_only() {
    let nodes = nodes::<3>().await;
    let [me, member, outsider] = [0, 1, 2].map(|at| nodes[at].local().id());
    let mut groups = counters(&nodes[..2]);
    let bonds = groups[0].bonds();
    eventually(|| bonds.contains_peer(&member)).await;
    assert!(!bonds.contains_peer(&me) && !bonds.contains_peer(&outsider));
    soon(groups.remove(1).leave()).await;
    eventually(|| !bonds.contains_peer(&member)).await;
}

#[tokio::test]
async fn the_configuration_shows_the_settings_and_checks_tickets() {
    let [node] = nodes().await;
    let builder = || node.groups().with_key(GroupKey::random());
    let open = builder().join();
    let pass = Pass::new("members");
    let ticket = pass.ticket();
    let closed = builder().with_max_voters(3).with_founders(2).require_ticket(pass).join();

    let config = closed.config();
    assert_eq!((config.max_voters(), config.founders()), (3, &Founders::Count(2)));
    assert_eq!((open.config().auth().len(), config.auth().len()), (0, 1));
    assert!(matches!(open.config().authorize_peer(&node.discovery().me()), Ok(None)));
    assert!(config.authorize_peer(&node.discovery().me()).is_err());
    node.discovery().add_ticket(ticket).expect("room for a ticket");
    eventually(|| matches!(config.authorize_peer(&node.discovery().me()), Ok(Some(_)))).await;
}

#[tokio::test]
async fn errors_return_the_command_or_query() {
    let [node] = nodes().await;
    let read_only = Counter { observes: true, ..Counter::default() };
    let group = join_fast(&node, GroupKey::random(), read_only);
    let error = soon(group.call(5)).await.expect_err("observers cannot write");
    let CallError::Command(error) = error else { panic!("{error}") };
    assert_eq!(error.into_commands(), [5]);
    assert_eq!(value(&group).await, 0);

    soon(node.shutdown()).await;
    soon(group.when().closed()).await;
    let error = soon(group.query((), Weak)).await.expect_err("the node has shut down");
    assert!(matches!(error, QueryError::GroupTerminated(())));
}

/// Records the term of the last command, and whether `upkeep` sees each of `peers` as a member.
#[derive(Default)]
struct Recorder {
    term: Option<Term>,
    peers: Vec<PeerId>,
    members: Vec<bool>,
}

impl StateMachine for Recorder {
    type Command = ();
    type QueryResult = ();
    machine!(LogReplaySync, "recorder");

    fn apply(&mut self, (): (), context: &dyn ApplyContext) {
        self.term = Some(context.current_term());
    }

    fn query(&self, (): ()) {}

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<()> {
        self.members = self.peers.iter().map(|peer| here.has_member(peer)).collect();
        Upkeep { commands: Vec::new(), again: Some(here.now() + Duration::from_millis(20)) }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_machine_sees_the_term_and_the_members() {
    let (nodes, key) = (nodes::<3>().await, GroupKey::random());
    let peers: Vec<_> = nodes.iter().map(|node| node.local().id()).collect();
    let recorder = || Recorder { peers: peers.clone(), ..Recorder::default() };
    let group = join_fast(&nodes[0], key, recorder());
    soon(group.execute(())).await.expect("committed");
    let term = soon(group.when().log().reaches(1u64)).await.term();
    assert_eq!(group.read(|recorder| recorder.term), Some(term));
    eventually(|| group.read(|recorder| recorder.members == [true, false, false])).await;

    let _second = join_fast(&nodes[1], key, recorder());
    eventually(|| group.read(|recorder| recorder.members == [true, true, false])).await;
}
