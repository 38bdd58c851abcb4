//! Simulates a durable group of three members under faults and client load, on disks that lose
//! unsynced data. Afterwards, all members must agree and have every acknowledged command.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    fmt,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{
    FutureExt as _,
    future::{Either, select},
};
use mosaik_driver::{
    discovery::ConfigBuilder,
    groups::{
        Admin, ApplyContext, CommandError, Consistency, Group, GroupFuture, GroupKey, Image,
        SnapshotMachine, SnapshotSync, StateMachine, SyncError, Wal,
    },
};
use mosaik_proto::{Digest, PeerId, groups::Index, ids::UniqueId, time::Instant};

use crate::{
    executor::{
        Host, Options, World,
        signals::{self, Handle},
    },
    failure::Failure,
    net::{self, HostId},
    scenario::generator,
    swarm::{Swarm, millis},
};

const MEMBERS: usize = 3;
/// Clients of each member.
const CLIENTS: usize = 2;
/// The log size that triggers a snapshot and the size retained, in bytes. Both are small so that
/// lagging members must fetch snapshots.
const LOG: (u64, u64) = (4_096, 1_024);
/// Reads that may fail before a member counts as broken.
const ATTEMPTS: usize = 100;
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
        let (swarm, ledger) = (self.swarm(), Arc::new(Ledger::default()));
        let mut rng = generator(self.seed).fork("level 2 group faults");
        let net = net::Options::random(&mut rng, 300_000);
        let options = Options { net, trace: self.trace, ..Options::default() };
        let mut world = World::with_options(self.seed, options);
        world.check_signals();
        world.spawn_nodes("member", MEMBERS, &ledger, run);
        let calm = Instant::ZERO + self.faults;
        if self.swarm.is_none() {
            world.plan_slowdowns(&mut rng.fork("slowdowns"), calm);
        }
        world.run_faults(swarm, &mut rng, Duration::ZERO, calm)?;
        let online = world.run_until_holds(calm + RECOVERY, |_| ledger.online())?;
        world.await_signals(RECOVERY)?;
        // The faults may have left no quorum for most of the run.
        world.run_until_holds(world.now() + RECOVERY, |_| {
            match ledger.book().acknowledged.len() {
                count if count > ACKNOWLEDGED_MIN => Ok(()),
                count => Err(format!("only {count} commands were acknowledged")),
            }
        })?;
        ledger.book().over = true;
        let last = Arc::clone(&ledger);
        let limit = world.now() + RECOVERY;
        let held = world.block_on(limit, async move { last.compare().await })?;
        let commands = held.map_err(Failure::Safety)?;
        world.shut_down(SHUTDOWN_TIMEOUT)?;
        Ok(GroupsReport {
            swarm,
            online: online.since(calm),
            acknowledged: ledger.book().acknowledged.len(),
            commands,
            trace: world.trace_hash(),
        })
    }
}

/// A state machine that lists the applied commands in order. Each command is a unique number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Journal(Vec<u64>);

impl StateMachine for Journal {
    type Command = u64;
    type Query = ();
    type QueryResult = Vec<u64>;
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::hash(b"journal")
    }

    fn apply(&mut self, command: u64, _: &dyn ApplyContext) {
        self.0.push(command);
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.0.clone()
    }

    fn state_sync(&self) -> SnapshotSync<Self> {
        SnapshotSync::default()
    }

    fn fresh(&self) -> Option<Self> {
        Some(Self::default())
    }
}

impl SnapshotMachine for Journal {
    fn freeze(&self) -> Image {
        let all = self.0.clone();
        Image::later(move |bytes| {
            bytes.extend(all.iter().flat_map(|command| command.to_be_bytes()))
        })
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let (commands, rest) = bytes.as_chunks();
        if !rest.is_empty() {
            return Err("the snapshot ends with a truncated command".into());
        }
        Ok(Self(commands.iter().map(|command| u64::from_be_bytes(*command)).collect()))
    }
}

impl Handle for Group<Journal> {
    fn admin(&self) -> Admin {
        Self::admin(self)
    }

    fn applied(&self) -> Index {
        self.read(|journal| Index(journal.0.len() as u64))
    }

    fn online(&self) -> GroupFuture<()> {
        self.when().online()
    }

    fn offline(&self) -> GroupFuture<()> {
        self.when().offline()
    }

    fn loaded(&self) -> GroupFuture<()> {
        self.when().loaded()
    }

    fn updated(&self) -> GroupFuture<Index> {
        self.when().committed().advanced()
    }

    fn reaches(&self, index: Index) -> GroupFuture<()> {
        Box::pin(self.when().committed().reaches(index).map(drop))
    }

    fn sync(&self) -> GroupFuture<Result<Index, SyncError>> {
        Self::admin(self).sync()
    }
}

/// The outcomes of the clients' commands, shared by all hosts.
#[derive(Default)]
struct Ledger(Mutex<Book>);

#[derive(Default)]
struct Book {
    /// The last number assigned to a command.
    given: u64,
    /// The acknowledged commands, by index.
    acknowledged: BTreeMap<u64, u64>,
    /// The commands that were rejected and must never be applied.
    refused: BTreeSet<u64>,
    members: BTreeMap<HostId, Group<Journal>>,
    /// True once clients should stop.
    over: bool,
}

impl Ledger {
    fn book(&self) -> MutexGuard<'_, Book> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn online(&self) -> Result<(), String> {
        let book = self.book();
        let away = book.members.iter().find(|(_, group)| !group.is_online());
        match away {
            Some((host, group)) => {
                Err(format!("{host} is not online: {:?}", group.status().blocked))
            }
            None if book.members.len() < MEMBERS => {
                Err("at least one member never started".to_owned())
            }
            None => Ok(()),
        }
    }

    /// Compares what the members hold, and returns the number of commands.
    async fn compare(&self) -> Result<usize, String> {
        let groups: Vec<_> = self.book().members.values().cloned().collect();
        let mut before: Vec<u64> = Vec::new();
        for group in groups {
            // What is acknowledged while the answer is on its way may not be in it.
            let known = self.book().acknowledged.clone();
            let all = ask(&group).await?;
            self.check(&all, &known)?;
            // Commands whose clients gave up may still have come in between.
            if !all.starts_with(&before) {
                return Err("the members' journals diverged".to_owned());
            }
            before = all;
        }
        Ok(before.len())
    }

    /// Checks that acknowledged commands are at their index, and none is duplicated or rejected.
    fn check(&self, all: &[u64], acknowledged: &BTreeMap<u64, u64>) -> Result<(), String> {
        for (place, command) in acknowledged {
            let there = all.get(*place as usize - 1);
            if there != Some(command) {
                return Err(format!(
                    "command {command} was acknowledged at index {place}, which holds {there:?}"
                ));
            }
        }
        let distinct: BTreeSet<_> = all.iter().collect();
        if distinct.len() < all.len() {
            return Err("a command took effect twice".to_owned());
        }
        match self.book().refused.iter().find(|command| distinct.contains(command)) {
            Some(command) => Err(format!("command {command} was rejected but applied")),
            None => Ok(()),
        }
    }
}

/// Reads a member's journal linearizably. It retries because the leader may still change.
async fn ask(group: &Group<Journal>) -> Result<Vec<u64>, String> {
    for _ in 0..ATTEMPTS {
        group.when().online().await;
        if let Ok(all) = group.query((), Consistency::Strong).await {
            return Ok(all.into());
        }
    }
    Err("a member that is online does not answer".to_owned())
}

/// The program of a member.
async fn run(host: Host, ledger: Arc<Ledger>) {
    let all = (0..MEMBERS).map(|member| host.endpoint_of(HostId(member)));
    let (me, all) = (host.peer_id(), all.collect::<Vec<_>>());
    let founders: BTreeSet<PeerId> = all.iter().map(|peer| peer.id).collect();
    let others: Vec<_> = all.into_iter().filter(|peer| peer.id != me).collect();
    let discovery = ConfigBuilder::default().with_bootstrap(others);
    let network = host.network("level 2 groups").with_discovery(discovery).build().await;
    let network = network.expect("no other node is running");
    let group = network
        .groups()
        .with_key(GroupKey::from_secret("journal"))
        .with_state_machine(Journal::default())
        .with_log_storage(Wal::on(Box::new(host.disk("journal"))))
        .with_founders(founders)
        .with_log_bytes(LOG.0, LOG.1)
        .join();
    let former = ledger.book().members.insert(host.id(), group.clone());
    drop(former);
    for client in 0..CLIENTS {
        host.spawn(write(host.clone(), Arc::clone(&ledger), group.clone(), client));
    }
    let (watcher, watched) = (host.clone(), group.clone());
    host.spawn(async move { signals::watch(&watcher, &watched, &watcher.rng("signals")).await });
    let closed = group.when().closed();
    host.spawn(read(host.clone(), Arc::clone(&ledger), group));
    host.stopping().await;
    network.shutdown().await;
    if closed.now_or_never().is_none() {
        host.fail("`closed` does not fire after the shutdown");
    }
}

/// Executes commands one at a time. Some are cancelled and may still commit.
async fn write(host: Host, ledger: Arc<Ledger>, group: Group<Journal>, client: usize) {
    let mut rng = host.rng(&format!("client {client}"));
    loop {
        host.sleep(millis(&mut rng, 0, 60)).await;
        let command = {
            let mut book = ledger.book();
            if book.over {
                return;
            }
            book.given += 1;
            book.given
        };
        let timeout = pin!(host.sleep(millis(&mut rng, 5, 5_000)));
        match select(group.execute(command), timeout).await {
            Either::Left((Ok(place), _)) => {
                ledger.book().acknowledged.insert(place.0, command);
            }
            Either::Left((Err(CommandError::GroupTerminated), _)) => return,
            Either::Left((Err(error), _)) if error.is_certain() => {
                ledger.book().refused.insert(command);
            }
            Either::Left(_) | Either::Right(_) => {}
        }
    }
}

/// Checks repeatedly that a linearizable read includes every command acknowledged before it.
async fn read(host: Host, ledger: Arc<Ledger>, group: Group<Journal>) {
    let mut rng = host.rng("reader");
    while !ledger.book().over {
        host.sleep(millis(&mut rng, 50, 500)).await;
        let known = ledger.book().acknowledged.clone();
        let timeout = pin!(host.sleep(millis(&mut rng, 5, 5_000)));
        if let Either::Left((Ok(all), _)) =
            select(group.query((), Consistency::Strong), timeout).await
            && let Err(what) = ledger.check(&all.result, &known)
        {
            host.fail(what);
        }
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
