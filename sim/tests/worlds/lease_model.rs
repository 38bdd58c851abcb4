//! A bounded model check of leases, which runs the real holder and the real leaders together.
//!
//! A model is a function that takes each of its decisions from a [`Schedule`]. The search runs it for
//! every combination of decisions, on whole nodes in virtual time. The invariant is that a holder has
//! lost its grant by the time that a rival gets it. The small size runs a sample of the schedules.

mod deletions;
mod sessions;

use std::{fmt::Debug, time::Duration};

use mosaik_collections::Store;
use mosaik_sim::{Cluster, HostId, Role};
use mosaik_testkit::{seeds, size::pick};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// One combination of decisions: the digits of its number, in a mixed radix.
struct Schedule {
    number: u64,
    /// The number of combinations of the decisions so far.
    combinations: u64,
}

impl Schedule {
    fn choose<T: Copy>(&mut self, options: &[T]) -> T {
        let digit = self.number / self.combinations % options.len() as u64;
        self.combinations *= options.len() as u64;
        options[digit as usize]
    }
}

/// Runs all schedules, or at the small size `sample` of them and the `pinned` ones. `SEED` selects one.
fn search<M: Debug>(
    sample: u64,
    pinned: &[u64],
    draw: fn(&mut Schedule) -> M,
    run: fn(&M) -> Result<(), String>,
) {
    /// A prime, so that its multiples reach every schedule, and the first few differ in all decisions.
    const STRIDE: u64 = 1_000_003;
    let mut first = Schedule { number: 0, combinations: 1 };
    draw(&mut first);
    let mut violations = Vec::new();
    for seed in seeds::selected(pick(sample, first.combinations)).chain(pinned.iter().copied()) {
        let model = draw(&mut Schedule { number: seed * STRIDE, combinations: 1 });
        println!("SEED={seed} of {}", first.combinations);
        if let Err(what) = run(&model) {
            violations.push(format!("SEED={seed}: {what}: {model:?}"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

fn add_node(cluster: &mut Cluster, role: Role) -> HostId {
    cluster.add_node(role, |builder| builder.with_founders(2))
}

/// Three servers and a diskless holder, each with the store.
struct Members {
    cluster: Cluster,
    /// The leader, the other two servers, and the holder.
    hosts: [HostId; 4],
    stores: [Store; 4],
}

impl Members {
    fn start() -> Self {
        let mut cluster = Cluster::empty(1);
        let mut hosts = [Role::Server, Role::Server, Role::Server, Role::Client]
            .map(|role| add_node(&mut cluster, role));
        let mut stores = hosts.map(|host| <Store>::new(&cluster.start(host), "model"));
        cluster.wait(stores[0].log::<u8>("first write")).expect("a quorum");
        cluster.wait(stores[0].admin().redundant());
        cluster.wait(stores[3].sync()).expect("a quorum");
        let leader = stores[0].admin().status().leader;
        let leads = |host: &HostId| cluster.network(*host).map(|it| it.local().id()) == leader;
        let at = hosts[..3].iter().position(leads).expect("a server leads");
        hosts.swap(0, at);
        stores.swap(0, at);
        Self { cluster, hosts, stores }
    }

    /// Makes each sync of the servers take this long.
    fn slow_commits(&mut self, sync_ms: u64) {
        for host in self.hosts[..3].iter().filter(|_| sync_ms > 0) {
            self.cluster.world().throttle_disk(*host, ms(sync_ms));
        }
    }
}
