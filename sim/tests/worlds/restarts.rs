//! The first election after all voters have crashed, with staggered starts and slow disks. All times
//! are virtual.

use std::time::Duration;

use mosaik_proto::{
    Digest,
    groups::{GroupConfig, Status},
    raft::Founders,
    rng::Rng,
};
use mosaik_sim::{
    Fault, GroupSpec, HostId, Op, Options, World,
    scenario::{generator, groups::group},
};
use mosaik_testkit::seeds;

use crate::support::seeded_by_all;

/// The time from the last start until every member is online. An election timeout is 2 s, and so is
/// the timeout of a linearizable read.
const BOUND: Duration = Duration::from_millis(1_500);

struct Cluster {
    world: World,
    rng: Rng,
    hosts: Vec<HostId>,
    /// The longest time that a disk takes to sync.
    sync: Duration,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut rng = generator(seed).fork("restarts");
        let mut world = World::new(seed, Options::default());
        let count = [3, 3, 3, 5][rng.below(4) as usize];
        let sync = Duration::from_millis([5, 30, 100][rng.below(3) as usize]);
        let add = |node| {
            let host = world.add_node(seeded_by_all(node, count));
            let mut config = GroupConfig::new(group(), Digest::hash(b"a secret"));
            (config.restartable, config.durable) = (true, true);
            config.founders = Founders::Count(count / 2 + 1);
            let mut member = GroupSpec::new(config);
            (member.clients, member.disk.delay) = (0, (sync / 8, sync));
            world.add_group(host, member);
            host
        };
        let hosts = (0..count).map(add).collect();
        Self { world, rng, hosts, sync }
    }

    /// Kills all members while they write, so that their logs differ. A `new` cluster is still adding
    /// its voters then.
    fn crash(&mut self, new: bool) {
        let hosts = self.hosts.clone();
        hosts.iter().for_each(|host| self.world.inject(Fault::Start(*host)));
        self.until(&hosts, |status| status.online);
        if !new {
            self.world.execute_command(hosts[0], group(), 0, Op::Put(0));
            self.until(&hosts, |status| status.online && status.voters.len() == hosts.len());
            self.run(self.sync * 6);
        }
        for host in &hosts {
            self.world.execute_command(*host, group(), 0, Op::Put(1));
            self.idle(self.sync * 3);
        }
        hosts.iter().for_each(|host| self.world.inject(Fault::Crash(*host)));
        self.run(Duration::from_millis(100));
    }

    /// Starts `count` members, and returns the time from the last start until they are online.
    fn restart(&mut self, count: usize) -> Duration {
        let mut hosts = self.hosts.clone();
        self.rng.shuffle(&mut hosts);
        hosts.truncate(count);
        self.world.inject(Fault::Start(hosts[0]));
        if self.rng.below(4) == 0 {
            // The others start around the election timeout of the first.
            self.run(Duration::from_secs(2));
            self.idle(Duration::from_millis(500));
        }
        for host in &hosts[1..] {
            self.idle(self.sync * 2);
            self.world.inject(Fault::Start(*host));
        }
        self.until(&hosts, |status| status.online)
    }

    fn until(&mut self, hosts: &[HostId], holds: impl Fn(&Status) -> bool) -> Duration {
        let begin = self.world.now();
        loop {
            self.run(Duration::from_millis(5));
            let time = self.world.now().since(begin);
            let statuses = || hosts.iter().map(|host| self.world.group_status(*host, group()));
            if statuses().all(|status| status.is_some_and(&holds)) {
                return time;
            }
            assert!(time < 20 * BOUND, "{:?}", Vec::from_iter(statuses()));
        }
    }

    fn idle(&mut self, most: Duration) {
        let time = Duration::from_micros(self.rng.below(most.as_micros() as u64));
        self.run(time);
    }

    fn run(&mut self, time: Duration) {
        self.world.run_for(time).expect("no checker fails");
    }
}

/// RAFT-30, RAFT-31
#[test]
fn a_full_restart_never_waits_for_an_election_timeout() {
    let mut slow = Vec::new();
    for seed in seeds::sweep(0..20, 200) {
        let mut cluster = Cluster::new(seed);
        let all = cluster.hosts.len();
        for (round, count) in [all, all, all / 2 + 1, all].into_iter().enumerate() {
            cluster.crash(round == 0);
            let time = cluster.restart(count);
            slow.extend((time > BOUND).then_some((seed, round, time)));
        }
    }
    assert!(slow.is_empty(), "{slow:?}");
}
