//! Simulates a durable group of three members under faults and client load, on disks that lose
//! unsynced data. Afterwards, all members must agree and have every acknowledged command.

mod journal;

use std::{
    collections::BTreeSet,
    fmt,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::{
    FutureExt as _,
    future::{Either, select},
};
use mosaik_driver::groups::{CommandError, Consistency, Group, GroupKey, Wal};
use mosaik_proto::{Digest, internal::sorted::SortedMap, time::Instant};

use self::journal::Journal;
use super::settings::{draw_options, other_seeds, seeds};
use crate::{
    cluster::{CheckError, Cluster, Node, Outcome, Processes, Role, Rule, Workload, lock},
    executor::{World, signals},
    failure::Failure,
    scenario::generator,
    swarm::Swarm,
};

const MEMBERS: usize = 3;
/// Clients of each member.
const CLIENTS: usize = 2;
/// The log size that triggers a snapshot and the size retained, in bytes. Both are small so that
/// lagging members must fetch snapshots.
const LOG: (u64, u64) = (4_096, 1_024);
/// Reads that may fail before a member counts as broken.
const ATTEMPTS: usize = 100;
/// The longest time after which a client abandons an operation.
const PATIENCE: Duration = Duration::from_secs(5);
/// The time after the faults for all members to be online.
const RECOVERY: Duration = Duration::from_secs(60);
/// The clients write until more than this many commands are acknowledged.
const ACKNOWLEDGED_MIN: usize = 100;
/// The timeout for all programs and their tasks to stop after a shutdown request.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The parameters of a group simulation.
#[derive(Clone, Debug)]
pub struct Groups {
    /// The seed of the world, of the clients and of the faults.
    pub seed: u64,
    /// When faults end.
    pub faults: Duration,
    /// The kinds of faults; drawn from the seed if not given.
    pub swarm: Option<Swarm>,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// The results of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupsReport {
    /// The kinds of faults that were enabled.
    pub swarm: Swarm,
    /// How long after the faults all members were online.
    pub online: Duration,
    /// Commands that were acknowledged.
    pub acknowledged: usize,
    /// The number of committed commands.
    pub commands: usize,
    /// The hash of the trace.
    pub trace: Digest,
}

impl Groups {
    /// The defaults for a seed: faults for 15 s.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, faults: Duration::from_secs(15), swarm: None, trace: false }
    }

    /// The kinds of faults of this run.
    #[must_use]
    pub fn swarm(&self) -> Swarm {
        let draw = || Swarm::draw(&mut generator(self.seed).fork("level 2 groups"));
        Swarm { hostile: false, ..self.swarm.unwrap_or_else(draw) }
    }

    /// Runs the simulation.
    ///
    /// # Errors
    /// Fails if an invariant is violated, an acknowledged command is lost or a member stays
    /// offline.
    pub fn run(&self) -> Result<GroupsReport, Failure> {
        let swarm = self.swarm();
        let mut rng = generator(self.seed).fork("level 2 group faults");
        let mut world = World::with_options(self.seed, draw_options(&mut rng, self.trace));
        world.check_signals();
        let users = Arc::new(Users::default());
        let mut cluster = Cluster::preset(world, Arc::clone(&users));
        cluster.add_members(Role::Client, MEMBERS, |host| {
            host.network("level 2 groups").with_bootstrap(other_seeds(host, 0..MEMBERS))
        });
        let calm = Instant::ZERO + self.faults;
        if self.swarm.is_none() {
            cluster.world().plan_slowdowns(&mut rng.fork("slowdowns"), calm);
        }
        cluster.run_swarm(swarm, &mut rng, Instant::ZERO..calm)?;
        let online = cluster.run_until_all(calm + RECOVERY, &users.groups, |group| {
            let blocked = || format!("is offline: {:?}", group.status().blocked);
            group.is_online().then_some(()).ok_or_else(blocked)
        })?;
        cluster.run_until_holds(online + RECOVERY, |world| world.have_signals_fired(online))?;
        // The faults may have left no quorum for most of the run.
        cluster.run_until_holds(cluster.now() + RECOVERY, |_| {
            match lock(&users.indexes).len() {
                count if count > ACKNOWLEDGED_MIN => Ok(()),
                count => Err(format!("only {count} commands were acknowledged")),
            }
        })?;
        cluster.run_checks(RECOVERY)?;
        cluster.shut_down(SHUTDOWN_TIMEOUT)?;
        let report = cluster.report();
        let commands = lock(&users.longest).len();
        Ok(GroupsReport {
            swarm,
            online: online.since(calm),
            acknowledged: report.acknowledged,
            commands,
            trace: report.trace,
        })
    }
}

/// The clients of the group, and what they know beyond the ledger.
#[derive(Default)]
struct Users {
    groups: Processes<Group<Journal>>,
    /// The index at which each command was acknowledged.
    indexes: Mutex<SortedMap<u64, u64>>,
    /// The longest journal that a read has returned.
    longest: Mutex<Vec<u64>>,
}

impl Workload for Arc<Users> {
    async fn run(&self, node: Node) {
        let host = node.host();
        let founders: BTreeSet<_> = seeds(host, 0..MEMBERS).iter().map(|seed| seed.id).collect();
        let group = node
            .network()
            .groups()
            .with_key(GroupKey::from_secret("journal"))
            .with_state_machine(Journal::default())
            .with_log_storage(Wal::on(Box::new(host.disk("journal"))))
            .with_founders(founders)
            .with_log_bytes(LOG.0, LOG.1)
            .join();
        let group = self.groups.add(&node, group);
        for _ in 0..CLIENTS {
            node.spawn(Self::clone(self).write(node.clone(), Arc::clone(&group)));
        }
        node.spawn(Self::clone(self).keep_reading(node.clone(), Arc::clone(&group)));
        let closed = group.when().closed();
        let watcher = node.clone();
        node.spawn(async move { signals::watch(watcher.host(), &*group, &watcher.rng()).await });
        host.stopping().await;
        node.network().shutdown().await;
        if closed.now_or_never().is_none() {
            host.fail("`closed` does not fire after the shutdown");
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let group = self.groups.of(&node)?;
        // The leader may still change.
        for _ in 0..ATTEMPTS {
            group.when().online().await;
            if self.read(&node, &group).await {
                return Ok(());
            }
        }
        Err("a member that is online does not answer".into())
    }

    fn kind(&self) -> &'static str {
        "groups"
    }
}

impl Users {
    /// Executes commands one at a time. Some are cancelled and may still commit.
    async fn write(self: Arc<Self>, node: Node, group: Arc<Group<Journal>>) {
        loop {
            node.next_operation(Duration::from_millis(60)).await;
            let write = node.begin_write();
            match select(group.execute(write.id()), pin!(node.sleep_up_to(PATIENCE))).await {
                Either::Left((Ok(index), _)) => {
                    lock(&self.indexes).insert(write.id(), index.0);
                    write.finish(Outcome::Acknowledged);
                }
                Either::Left((Err(CommandError::GroupTerminated), _)) => return,
                Either::Left((Err(error), _)) if error.is_certain() => {
                    write.finish(Outcome::Refused)
                }
                Either::Left(_) | Either::Right(_) => {}
            }
        }
    }

    async fn keep_reading(self: Arc<Self>, node: Node, group: Arc<Group<Journal>>) {
        loop {
            node.next_operation(Duration::from_millis(550)).await;
            select(pin!(self.read(&node, &group)), pin!(node.sleep_up_to(PATIENCE))).await;
        }
    }

    /// Checks a linearizable read. Returns false if it has failed.
    async fn read(&self, node: &Node, group: &Group<Journal>) -> bool {
        let read = node.begin_read();
        let Ok(journal) = group.query((), Consistency::Strong).await else { return false };
        let (first, commands) = journal.result;
        read.check_content(commands.iter().copied());
        if let Err(what) = self.check_order(first, commands) {
            node.fail(Rule::Durability, what);
        }
        true
    }

    /// Checks that commands are where they were acknowledged, and where all other reads have them.
    fn check_order(&self, first: u64, journal: Vec<u64>) -> Result<(), String> {
        let indexes = lock(&self.indexes);
        for (index, command) in (first..).zip(&journal) {
            if let Some(told) = indexes.get(command).filter(|told| **told != index) {
                return Err(format!(
                    "command {command} is at {index}, but was acknowledged at {told}"
                ));
            }
        }
        let mut longest = lock(&self.longest);
        if journal.starts_with(&longest) {
            *longest = journal;
        } else if !longest.starts_with(&journal) {
            return Err("the members' journals have diverged".into());
        }
        Ok(())
    }
}

impl fmt::Display for GroupsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { swarm, online, acknowledged, commands, .. } = self;
        write!(
            f,
            "online {online:?} after faults ended, {acknowledged} of {commands} commands \
             acknowledged [{swarm}]"
        )
    }
}
