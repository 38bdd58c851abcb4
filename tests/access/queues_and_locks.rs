//! Durable queues, logs and locks behind a ticket or in a zone, where a member also holds something.

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::collections::{CollectionConfig, Lock, Log, Queue};
use mosaik_sim::Cluster;

use super::nodes::{Loss, Node, Rule, Trust};
use crate::common::simulated_nodes::modelled;

const SETTLE: Duration = Duration::from_secs(15);
const LOSSES: [Loss; 3] = [Loss::Revocation, Loss::RemovedKey, Loss::Zone];

/// The only voter, a member that can lose its access, and a node whose ticket nobody accepts.
struct Parties {
    cluster: Cluster,
    loss: Loss,
    nodes: [Node; 3],
}

impl Parties {
    fn new(loss: Loss) -> Self {
        let mut cluster = modelled(1);
        let voter = Node::start(&mut cluster, 0, Trust::new(), |builder| builder);
        let [member, stranger] = [1, 4].map(|number| {
            let seed = voter.network.local().addr();
            Node::start(&mut cluster, number, Trust::new(), move |it| {
                it.with_bootstrap(seed.clone())
            })
        });
        Self { cluster, loss, nodes: [voter, member, stranger] }
    }

    fn open<C>(&mut self, open: impl Fn(&Node, CollectionConfig) -> C) -> [C; 3] {
        let handles = [0, 1, 2].map(|number| {
            let node = &self.nodes[number];
            let config = match node.trust.rule(self.loss, self.nodes[1].peer()) {
                Rule::Ticket(validator) => CollectionConfig::default().require_ticket(validator),
                Rule::Zone(zone) => CollectionConfig::default().in_zone(&zone),
                Rule::None | Rule::Predicate(_) => unreachable!("{:?} needs no ticket", self.loss),
            };
            open(node, if number == 0 { config } else { config.non_voting() })
        });
        self.settle();
        handles
    }

    fn exclude_member(&mut self) {
        self.nodes[0].take_access(self.loss, &self.nodes[1]);
        self.settle();
    }

    fn settle(&mut self) {
        self.cluster.run_for(SETTLE).expect("no violation");
    }

    fn wait<T: Send + 'static>(&mut self, future: impl Future<Output = T> + Send + 'static) -> T {
        self.cluster.within(10 * SETTLE, future).expect("the future resolves")
    }
}

#[test]
fn a_worker_that_loses_access_loses_its_job_and_gets_no_other() {
    for loss in LOSSES {
        let mut parties = Parties::new(loss);
        let [voter, member, stranger] =
            parties.open(|node, config| Queue::<u8>::new_with_config(&node.network, "q", config));
        let mut workers = [&stranger, &member].map(|queue| queue.worker(8));
        assert!(workers.iter_mut().all(|worker| worker.next().now_or_never().is_none()));
        parties.wait(voter.push(1)).expect("pushed");
        parties.settle();
        let held = workers[1].next().now_or_never().flatten().expect("the member has the job");
        assert_eq!((*held, voter.stats().workers), (1, 1), "{loss:?}");

        parties.exclude_member();
        parties.wait(voter.push(2)).expect("pushed");
        assert!(parties.wait(held.confirm()).is_err(), "{loss:?}");
        assert!(parties.wait(member.push(3)).is_err(), "{loss:?}");
        assert!(parties.wait(stranger.push(4)).is_err(), "{loss:?}");
        assert!(workers.iter_mut().all(|worker| worker.next().now_or_never().is_none()));
        assert_eq!(
            (stranger.try_len().ok(), voter.len(), voter.stats().workers),
            (None, 2, 0),
            "{loss:?}"
        );

        let mut worker = voter.worker(1);
        let job = parties.wait(async move { worker.next().await }).expect("a job");
        assert_eq!(*job, 1, "{loss:?}");
    }
}

#[test]
fn a_log_reaches_only_those_who_have_access() {
    for loss in LOSSES {
        let mut parties = Parties::new(loss);
        let logs =
            parties.open(|node, config| Log::<u8>::new_with_config(&node.network, "l", config));
        parties.wait(logs[1].append(1)).expect("appended");
        parties.exclude_member();
        parties.wait(logs[0].append(2)).expect("appended");
        assert!(parties.wait(logs[1].append(3)).is_err(), "{loss:?}");
        assert!(parties.wait(logs[2].append(4)).is_err(), "{loss:?}");
        assert_eq!(
            logs.each_ref().map(|it| it.try_len().ok()),
            [Some(2), Some(1), None],
            "{loss:?}"
        );
    }
}

#[test]
fn a_holder_that_loses_access_loses_the_lock() {
    for loss in LOSSES {
        let mut parties = Parties::new(loss);
        let [voter, member, stranger] =
            parties.open(|node, config| Lock::new_with_config(&node.network, "k", config));
        let holder = member.clone();
        let guard = parties.wait(async move { holder.lock().await }).expect("locked");
        parties.settle();
        assert_eq!(voter.holder(), Some(parties.nodes[1].peer()), "{loss:?}");
        assert!(stranger.try_holder().is_err() && !guard.is_lost(), "{loss:?}");

        parties.exclude_member();
        assert!(guard.is_lost() && !voter.is_locked(), "{loss:?}");
        for lock in [member, stranger] {
            assert!(parties.wait(async move { lock.try_lock().await }).is_err(), "{loss:?}");
        }
    }
}
