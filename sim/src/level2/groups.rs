//! The group world of level 2: three members with stores on disks that lose what was not synced, clients at each
//! of them, faults. Then calm: everybody has the same, and in it everything that was acknowledged.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    fmt,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_driver::{
    discovery::ConfigBuilder,
    groups::{
        ApplyContext, CommandError, Consistency, Group, GroupKey, Image, SnapshotMachine,
        SnapshotSync, StateMachine, Wal,
    },
};
use mosaik_proto::{Digest, PeerId, ids::UniqueId, time::Instant};

use super::{Fault, Host, Options, World};
use crate::{
    net::{self, HostId},
    scenario::generator,
    swarm::{Swarm, millis},
    verdict::Failure,
};

const MEMBERS: usize = 3;
/// Clients of each member.
const CLIENTS: usize = 2;
/// Bytes of the log after which a snapshot is made, and that stay behind it: little, so that members that were
/// away fetch snapshots.
const LOG: (u64, u64) = (4_096, 1_024);
/// Reads that may fail before a member counts as broken.
const ATTEMPTS: usize = 100;
/// The time after the faults for all members to be online.
const RECOVERY: Duration = Duration::from_secs(60);
/// The time for all programs to end when they are asked to, and for their tasks to be gone.
const GOODBYE: Duration = Duration::from_secs(10);

/// The parameters.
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

/// How a run went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupsReport {
    /// The kinds of faults that were on.
    pub swarm: Swarm,
    /// How long after the faults all members were online.
    pub online: Duration,
    /// Commands that were acknowledged.
    pub acknowledged: usize,
    /// Commands in force.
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

    /// Runs it.
    ///
    /// # Errors
    /// What a checker found, what was acknowledged and is not there, or that members do not come online.
    pub fn run(&self) -> Result<GroupsReport, Failure> {
        let (swarm, ledger) = (self.swarm(), Arc::new(Ledger::default()));
        let mut rng = generator(self.seed).fork("level 2 group faults");
        let wan = rng.chance(300_000);
        let net = if wan { net::Options::wan() } else { net::Options::default() };
        let options = Options { net, trace: self.trace, ..Options::default() };
        let mut world = World::with_options(self.seed, options);
        for member in 0..MEMBERS {
            let ledger = Arc::clone(&ledger);
            world.spawn_node(&format!("member {member}"), move |host| run(host, ledger.clone()));
        }
        let hosts: Vec<_> = world.hosts().collect();
        let calm = Instant::ZERO + self.faults;
        let faults = swarm.plan(&mut rng, &hosts, Instant::ZERO, calm);
        faults.into_iter().for_each(|(at, fault)| world.schedule(at, fault));
        world.run_until(calm)?;
        let online = world.run_until_holds(calm + RECOVERY, |_| ledger.online())?;
        ledger.book().over = true;
        let last = Arc::clone(&ledger);
        let limit = world.now() + RECOVERY;
        let held = world.block_on(limit, async move { last.compare().await })?;
        let commands = held.map_err(Failure::Safety)?;
        hosts.iter().for_each(|host| world.inject(Fault::Shutdown(*host)));
        let gone = |world: &World| match hosts.iter().find(|host| world.is_running(**host)) {
            Some(host) => Err(format!("{host} was asked to end and still runs")),
            None => Ok(()),
        };
        world.run_until_holds(world.now() + GOODBYE, gone)?;
        world.run_for(GOODBYE)?;
        Ok(GroupsReport {
            swarm,
            online: online.since(calm),
            acknowledged: ledger.book().acknowledged.len(),
            commands,
            trace: world.trace_hash(),
        })
    }
}

/// Commands in the order in which they are in force. Each has a number of its own.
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
            return Err("half a command".into());
        }
        Ok(Self(commands.iter().map(|command| u64::from_be_bytes(*command)).collect()))
    }
}

/// What clients asked for and heard.
#[derive(Default)]
struct Ledger(Mutex<Book>);

#[derive(Default)]
struct Book {
    /// Numbers that were given to commands.
    given: u64,
    /// Commands in force, by their places.
    acknowledged: BTreeMap<u64, u64>,
    /// Commands that are not, and never will be.
    refused: BTreeSet<u64>,
    members: BTreeMap<HostId, Group<Journal>>,
    /// Clients ask for nothing more.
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
            None if book.members.len() < MEMBERS => Err("somebody never began".to_owned()),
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
                return Err("members differ".to_owned());
            }
            before = all;
        }
        Ok(before.len())
    }

    /// What was acknowledged is in its place, nothing is there twice, and nothing that was refused.
    fn check(&self, all: &[u64], acknowledged: &BTreeMap<u64, u64>) -> Result<(), String> {
        for (place, command) in acknowledged {
            let there = all.get(*place as usize - 1);
            if there != Some(command) {
                return Err(format!(
                    "command {command} was in force at {place}, where {there:?} is"
                ));
            }
        }
        let distinct: BTreeSet<_> = all.iter().collect();
        if distinct.len() < all.len() {
            return Err("a command took effect twice".to_owned());
        }
        match self.book().refused.iter().find(|command| distinct.contains(command)) {
            Some(command) => Err(format!("command {command} was refused, and is in force")),
            None => Ok(()),
        }
    }
}

/// Everything that a member holds. A member may lose its leader once more after the faults.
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
    let network = network.expect("nothing runs on this host");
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
    host.spawn(read(host.clone(), Arc::clone(&ledger), group));
    host.stopping().await;
    network.shutdown().await;
}

/// Asks for one command after the other. Some are given up, and may be in force nevertheless.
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
        let patience = pin!(host.sleep(millis(&mut rng, 5, 5_000)));
        match select(group.execute(command), patience).await {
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

/// Whoever asks sees everything that was acknowledged anywhere before.
async fn read(host: Host, ledger: Arc<Ledger>, group: Group<Journal>) {
    let mut rng = host.rng("reader");
    while !ledger.book().over {
        host.sleep(millis(&mut rng, 50, 500)).await;
        let known = ledger.book().acknowledged.clone();
        let patience = pin!(host.sleep(millis(&mut rng, 5, 5_000)));
        if let Either::Left((Ok(all), _)) =
            select(group.query((), Consistency::Strong), patience).await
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
            "online {online:?} after calm, {acknowledged} of {commands} commands acknowledged [{swarm}]"
        )
    }
}
