//! Groups in the fault world: a few fixed seeds, and named schedules.

use std::time::Duration;

use mosaik_proto::{
    groups::{ConsensusConfig, Outcome},
    ids::GroupId,
    raft::{Lineage, Role},
    time::Instant,
};
use mosaik_sim::{
    Answer, DiskFault, Failure, Fault, HostId, NodeSpec, Op, Options, World, scenario,
    scenario::groups::{Groups, group},
};

use crate::support::{SECOND, add_member, between, seeded_by_all};

/// A simulated group that the test controls step by step.
struct Play {
    world: World,
    group: GroupId,
}

impl Play {
    /// One member per letter: `d` has a store, `m` none, `c` has a cache in memory, `o` may not vote.
    fn new(seed: u64, members: &str) -> Self {
        let mut world = World::new(seed, Options::default());
        for (node, kind) in members.chars().enumerate() {
            let spec = seeded_by_all(node, members.len());
            add_member(&mut world, spec, |config| {
                (config.durable, config.can_vote) = (kind == 'd', kind != 'o');
                config.accepts_loss = kind == 'c';
                config.snapshots = true;
                config.timing = ConsensusConfig {
                    heartbeat_interval: Duration::from_millis(125),
                    election_timeout: Duration::from_millis(500),
                    election_timeout_jitter: Duration::from_millis(125),
                    bootstrap_delay: Duration::from_millis(750),
                    command_timeout: 5 * SECOND,
                    ..ConsensusConfig::default()
                };
            });
        }
        Self { world, group: group() }
    }

    /// Creates a group that has all of its voters and one committed command.
    fn formed(seed: u64, members: &str) -> Self {
        let mut play = Self::new(seed, members);
        play.run(3 * SECOND);
        play.commit(HostId(0), 0, 1);
        play.run(2 * SECOND);
        play
    }

    /// Returns a [`formed`](Self::formed) group and its leader.
    fn led(seed: u64, members: &str) -> (Self, HostId) {
        let mut play = Self::formed(seed, members);
        let leader = play.await_leader(&Vec::from_iter(0..members.len()));
        (play, leader)
    }

    fn run(&mut self, time: Duration) {
        self.world.run_for(time).expect("as the test says");
    }

    fn put(&mut self, host: HostId, key: u8, value: u64) -> u64 {
        let command = self.world.execute_command(host, self.group, key, Op::Put(value));
        let command = command.expect("there is room");
        self.world.run_for(Duration::from_millis(1)).expect("as the test says");
        command
    }

    /// Writes a value and waits up to ten seconds for it to commit.
    fn commit(&mut self, host: HostId, key: u8, value: u64) -> u64 {
        let command = self.put(host, key, value);
        self.until(10 * SECOND, |play| {
            matches!(play.world.answer(command), Some(Answer::Command(Outcome::Committed { .. })))
        });
        command
    }

    fn read(&mut self, host: HostId, key: u8) -> Option<Answer> {
        let name = self.world.read_register(host, self.group, key);
        self.run(5 * SECOND);
        self.world.answer(name)
    }

    fn until(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) {
        let end = self.world.now() + limit;
        while !holds(self) {
            assert!(self.world.now() < end, "not within {limit:?}: {:?}", self.statuses());
            self.run(Duration::from_millis(10));
        }
    }

    fn statuses(&self) -> Vec<String> {
        let show = |host| {
            let status = self.world.group_status(host, self.group)?;
            Some(format!("{host} {:?} {:?} {:?}", status.role, status.term, status.blocked))
        };
        self.world.hosts().filter_map(show).collect()
    }

    /// The leader of the latest term among these hosts.
    fn leader(&self, among: &[usize]) -> Option<HostId> {
        let leads = among.iter().map(|host| HostId(*host)).filter_map(|host| {
            let status = self.world.group_status(host, self.group)?;
            (status.role == Role::Leader && status.online).then_some((status.term, host))
        });
        leads.max().map(|(_, host)| host)
    }

    fn await_leader(&mut self, among: &[usize]) -> HostId {
        self.until(10 * SECOND, |play| play.leader(among).is_some());
        self.leader(among).expect("as the test says")
    }

    fn lineage(&self, host: HostId) -> Option<Lineage> {
        self.world.group_status(host, self.group)?.lineage
    }

    /// Cuts all paths between two sides.
    fn part(&mut self, a: &[usize], b: &[usize]) {
        self.world.inject(Fault::Cut(between(a, b)));
    }

    /// Cuts a host off from all the others, and returns those.
    fn isolate(&mut self, host: HostId) -> Vec<usize> {
        let others = self.others(host);
        self.part(&[host.0], &others);
        others
    }

    /// Lets both sides of a partition bootstrap, which their seeds would otherwise prevent.
    fn start_apart(&mut self, a: &[usize], b: &[usize]) {
        self.part(a, b);
        self.run(SECOND);
        self.world.hosts().for_each(|host| self.world.allow_solo_bootstrap(host));
        self.run(3 * SECOND);
    }

    fn others(&self, of: HostId) -> Vec<usize> {
        self.world.hosts().map(|host| host.0).filter(|host| *host != of.0).collect()
    }

    /// Ends all faults and checks convergence within 30 s, durability and linearizability.
    fn end(mut self) {
        self.world.inject(Fault::Calm);
        self.until(30 * SECOND, |play| play.world.group_serves(play.group).is_ok());
        self.world.nothing_is_lost(self.group).expect("as the test says");
        let lineage = self.lineage(HostId(0)).expect("as the test says");
        self.world.checkers().groups.history.judge(self.group, lineage).expect("as the test says");
    }
}

/// Time until both sides of a cut have settled: members that wait for a leader know none.
const LONG: Duration = Duration::from_secs(12);

#[test]
fn seeds_serve_again_and_lose_nothing() {
    for seed in 2..10 {
        let report = Groups::new(seed).run();
        let report = report.unwrap_or_else(|failure: Failure| panic!("seed {seed}: {failure}"));
        assert!(
            report.figures.committed > 0 && report.judged.answered > 0,
            "seed {seed}: {report}"
        );
    }
}

/// GRP-24: a leader whose leave timed out must not append a snapshot marker after `Closed`, when
/// another member may already use the store.
#[test]
fn grp_24_nothing_is_written_behind_the_end() {
    let report = Groups::new(31_333).run();
    assert!(report.is_ok(), "{report:?}");
}

/// A forked lineage inherits its parent's commands, even after all members forget the fork.
#[test]
fn a_fork_is_remembered_where_its_members_forget_it() {
    let report = Groups::new(39_330).run();
    assert!(report.is_ok(), "{report:?}");
}

/// A snapshot that could not be installed leaves the machine as it was, and the next commands
/// follow that state.
#[test]
fn grp_47_a_machine_keeps_its_state_if_a_snapshot_is_not_installed() {
    let report = Groups::new(45_412).run();
    assert!(report.is_ok(), "{report:?}");
}

#[test]
fn one_seed_has_one_trace() {
    for seed in [3, 6] {
        let run = Groups { faults: 8 * SECOND, ..Groups::new(seed) };
        assert_eq!(run.run(), run.run(), "seed {seed}");
    }
}

/// GRP-18: older copies of stores come back where the group can do without the store, and are
/// recognized. They are drawn from a generator of their own.
#[test]
fn older_copies_are_noticed_and_cost_nothing() {
    let mut restored = 0;
    // Seeds that restore copies.
    for seed in [7, 22, 35] {
        let run = Groups { copies: true, ..Groups::new(seed) };
        let report = run.run().unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        restored += report.faults.0.get("older copy restored").copied().unwrap_or_default();
    }
    assert!(restored > 0, "none was restored");
}

/// Two members bootstrap separately and commit commands. Once connected, one lineage survives and
/// the other's loss is reported.
#[test]
fn equal_length_rivals_do_not_merge() {
    let mut play = Play::new(11, "cc");
    play.start_apart(&[0], &[1]);
    play.commit(HostId(0), 1, 10);
    play.commit(HostId(1), 1, 20);
    assert_ne!(play.lineage(HostId(0)), play.lineage(HostId(1)));
    play.world.inject(Fault::Calm);
    play.run(20 * SECOND);
    assert_eq!(play.lineage(HostId(0)), play.lineage(HostId(1)));
    let values = [0, 1].map(|host| play.world.group_register(HostId(host), play.group, 1));
    assert_eq!(values[0], values[1]);
    assert_eq!(play.world.checkers().groups.left().values().sum::<u64>(), 1, "it is said");
    play.end();
}

/// A log that is shorter and different is replaced from the first entry on.
#[test]
fn no_false_prefix_is_kept() {
    let mut play = Play::new(12, "ccc");
    play.start_apart(&[0], &[1, 2]);
    for value in 1..=3 {
        play.commit(HostId(0), 1, value);
    }
    play.commit(HostId(1), 1, 9);
    play.end();
}

/// A minority neither elects nor overrides what the majority took.
#[test]
fn a_minority_does_not_override_the_majority() {
    let mut play = Play::formed(13, "ddddd");
    play.part(&[0, 1, 2], &[3, 4]);
    let leader = play.await_leader(&[0, 1, 2]);
    play.run(LONG);
    for value in 100..120 {
        play.commit(leader, 2, value);
    }
    assert_eq!(play.leader(&[3, 4]), None, "{:?}", play.statuses());
    play.end();
}

/// A leader that is cut off acknowledges nothing.
#[test]
fn a_leader_alone_acknowledges_nothing() {
    let (mut play, leader) = Play::led(14, "ddd");
    let others = play.isolate(leader);
    let alone = play.put(leader, 1, 7);
    let next = play.await_leader(&others);
    play.commit(next, 1, 8);
    play.run(LONG);
    let answer = play.world.answer(alone);
    assert!(!matches!(answer, Some(Answer::Command(Outcome::Committed { .. }))), "{answer:?}");
    play.end();
}

/// Commands that a majority of the voters has survive any minority of crashes.
#[test]
fn commit_and_election_meet() {
    let (mut play, leader) = Play::led(16, "ddddd");
    let command = play.commit(leader, 1, 5);
    let other = play.others(leader)[0];
    play.world.inject(Fault::Crash(leader));
    play.world.inject(Fault::Crash(HostId(other)));
    let rest: Vec<_> = play.others(leader).into_iter().filter(|host| *host != other).collect();
    let next = play.await_leader(&rest);
    play.until(5 * SECOND, |play| play.world.group_has(next, play.group, command));
    play.end();
}

/// A voter that restarts remembers its vote; two leaders of one term would be a safety failure.
#[test]
fn restarts_in_elections_make_no_second_leader() {
    let mut play = Play::formed(17, "ddd");
    for round in 0..10 {
        let leader = play.await_leader(&[0, 1, 2]);
        play.world.inject(Fault::Crash(leader));
        let other = HostId(play.others(leader)[round % 2]);
        play.run(Duration::from_millis(500 + 40 * round as u64));
        play.world.inject(Fault::Crash(other));
        play.world.inject(Fault::Start(other));
        play.world.inject(Fault::Start(leader));
    }
    play.end();
}

/// A command that only a crashed leader had is never acknowledged in place of another command.
#[test]
fn a_command_is_confirmed_not_a_place() {
    let (mut play, leader) = Play::led(20, "ddd");
    let others = play.isolate(leader);
    let lost = play.put(leader, 1, 70);
    play.world.inject(Fault::Crash(leader));
    let next = play.await_leader(&others);
    let command = play.commit(next, 1, 71);
    play.world.inject(Fault::Calm);
    play.run(LONG);
    assert!(play.world.group_has(next, play.group, command));
    assert!(!play.world.group_has(next, play.group, lost), "it was on no other disk");
    play.end();
}

/// A forwarded command whose answer is late is applied once.
#[test]
fn a_late_answer_applies_nothing_twice() {
    let (mut play, leader) = Play::led(21, "ddd");
    let follower = HostId(play.others(leader)[0]);
    for round in 0..5 {
        let command = play.put(follower, 1, 200 + round);
        // Commands arrive at the leader, but its answers are lost for a while.
        play.world.inject(Fault::Cut(vec![(leader, follower)]));
        play.run(3 * SECOND);
        play.world.inject(Fault::Mend(vec![(leader, follower)]));
        play.until(10 * SECOND, |play| play.world.answer(command).is_some());
    }
    play.end();
}

/// A leader that was deposed serves no read.
#[test]
fn a_deposed_leader_serves_no_stale_read() {
    let (mut play, leader) = Play::led(22, "ddd");
    play.commit(leader, 1, 1);
    let others = play.isolate(leader);
    let next = play.await_leader(&others);
    play.commit(next, 1, 2);
    assert_eq!(play.read(leader, 1), Some(Answer::Failed));
    assert_eq!(play.read(next, 1), Some(Answer::Value(Some(2))));
    play.end();
}

/// Everybody restarts from its store, and each command counts once.
#[test]
fn stores_survive_the_restart_of_all() {
    let mut play = Play::formed(24, "ddd");
    let commands: Vec<_> = (0..5).map(|value| play.commit(HostId(1), 1, value)).collect();
    (0..3).for_each(|host| play.world.inject(Fault::Crash(HostId(host))));
    (0..3).for_each(|host| play.world.inject(Fault::Start(HostId(host))));
    let leader = play.await_leader(&[0, 1, 2]);
    let has =
        |play: &Play| commands.iter().all(|one| play.world.group_has(leader, play.group, *one));
    play.until(10 * SECOND, has);
    play.end();
}

/// An idle group completes what the old leader left behind, without another command.
#[test]
fn an_idle_group_completes_what_was_left() {
    let (mut play, leader) = Play::led(33, "ddd");
    let follower = HostId(play.others(leader)[0]);
    let command = play.put(follower, 1, 3);
    play.world.inject(Fault::Crash(leader));
    play.until(10 * SECOND, |play| play.world.answer(command).is_some());
    play.end();
}

/// All members dial each other at once, and all are bonded.
#[test]
fn dials_at_once_end_in_bonds() {
    let mut play = Play::new(36, "mmmmm");
    play.until(5 * SECOND, |play| {
        play.world.hosts().all(|host| {
            play.world.group_status(host, play.group).is_some_and(|one| one.bonds.len() == 4)
        })
    });
    play.end();
}

/// A member that returns from a partition does not depose the leader.
#[test]
fn a_returning_member_deposes_nobody() {
    let (mut play, leader) = Play::led(39, "ddd");
    let term = play.world.group_status(leader, play.group).expect("as the test says").term;
    play.isolate(HostId(play.others(leader)[0]));
    play.run(LONG);
    play.world.inject(Fault::Calm);
    play.run(LONG);
    let status = play.world.group_status(leader, play.group).expect("as the test says");
    assert_eq!((status.role, status.term), (Role::Leader, term));
    play.end();
}

/// A leader that was deposed while away learns it, and says that it is offline meanwhile.
#[test]
fn a_deposed_leader_is_not_online() {
    let (mut play, leader) = Play::led(40, "ddd");
    play.isolate(leader);
    play.run(LONG);
    assert!(!play.world.group_status(leader, play.group).expect("as the test says").online);
    play.end();
}

/// Observers without a writer are not online.
#[test]
fn observers_without_writers_are_offline() {
    let mut play = Play::formed(42, "ddo");
    play.part(&[2], &[0, 1]);
    play.run(LONG);
    assert!(!play.world.group_status(HostId(2), play.group).expect("as the test says").online);
    play.end();
}

/// One of a pair in memory restarts, which leaves exactly half of the voters.
#[test]
fn pair_of_memory_members_one_restarts() {
    let mut play = Play::formed(50, "mm");
    play.world.inject(Fault::Crash(HostId(1)));
    play.run(SECOND);
    play.world.inject(Fault::Start(HostId(1)));
    play.until(20 * SECOND, |play| play.world.group_serves(play.group).is_ok());
    play.end();
}

/// A member that loses its store is resynced under a new replica id.
#[test]
fn a_deleted_store_is_refilled() {
    let mut play = Play::formed(51, "ddd");
    let command = play.commit(HostId(0), 1, 4);
    play.world.inject(Fault::Disk(HostId(2), DiskFault::Delete));
    play.world.inject(Fault::Crash(HostId(2)));
    play.world.inject(Fault::Start(HostId(2)));
    play.until(20 * SECOND, |play| play.world.group_has(HostId(2), play.group, command));
    play.end();
}

/// GRP-56: two durable members that find each other only through an address source, and write
/// immediately, form one lineage whatever the delay between their starts.
#[test]
fn grp_56_two_that_start_apart_make_one_history() {
    const HOSTS: [HostId; 2] = [HostId(0), HostId(1)];
    for offset in (0..=30_000).step_by(500) {
        let mut world = World::new(offset, Options::default());
        let second = Duration::from_millis(offset);
        for start in [Duration::ZERO, second] {
            let mut spec = NodeSpec::new(scenario::network());
            (spec.start, spec.discovery.local_discovery) = (start, true);
            add_member(&mut world, spec, |config| config.durable = true);
        }
        let mut written = Vec::new();
        for (host, start) in HOSTS.into_iter().zip([Duration::ZERO, second]) {
            world.run_until(Instant::ZERO + start + Duration::from_millis(1)).expect("no failure");
            let command = world.execute_command(host, group(), host.0 as u8, Op::Put(7));
            written.push(command.expect("it takes commands"));
        }
        let limit = world.now() + 20 * SECOND;
        let one = |world: &World| {
            let all = || HOSTS.into_iter().flat_map(|host| written.iter().map(move |c| (host, *c)));
            let missing = all().find(|(host, command)| !world.group_has(*host, group(), *command));
            missing.map_or(Ok(()), |(host, _)| Err(format!("{host} misses a command")))
        };
        let held = world.run_until_holds(limit, one);
        held.unwrap_or_else(|failure| panic!("{offset} ms apart: {failure}"));
        assert!(world.checkers().groups.conflicts().is_empty(), "{offset} ms apart");
    }
}

#[test]
fn a_group_serves_while_its_members_restart_one_by_one() {
    let mut play = Play::new(9, "ddd");
    play.run(3 * SECOND);
    play.commit(HostId(0), 0, 1);
    for host in [0, 1, 2].map(HostId) {
        play.world.inject(Fault::Shutdown(host));
        play.run(2 * SECOND);
        let beside = HostId((host.0 + 1) % 3);
        play.commit(beside, 1, host.0 as u64);
        play.world.inject(Fault::Start(host));
        play.until(20 * SECOND, |play| play.world.group_serves(play.group).is_ok());
        play.commit(host, 2, host.0 as u64);
    }
    play.end();
}
