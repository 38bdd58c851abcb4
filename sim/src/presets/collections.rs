//! Simulates one collection with three writers and three readers under faults, on disks that lose
//! unsynced data. Afterwards, all replicas must converge and match the sequential model.

use std::{
    collections::BTreeMap,
    fmt,
    future::pending,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{Either, join, join3, join5, select},
};
use mosaik_collections::{StoreId, Version};
use mosaik_driver::groups::{Admin, GroupFuture, SyncError};
use mosaik_proto::{Digest, groups::Index, rng::Rng, time::Instant};

use crate::{
    collections::{
        Bookmark, Checked, Entry, Event, History, Kind, Member, Settled, Site, follow, watch, write,
    },
    executor::{
        Host, Network, Options, World,
        signals::{self, Handle},
    },
    failure::Failure,
    net::{self, HostId},
    scenario::generator,
    swarm::{Swarm, millis},
};

const WRITERS: usize = 3;
const MEMBERS: usize = 6;
/// The writer and the reader that repeatedly close and reopen the collection without restarting.
const LEAVING: [usize; 2] = [WRITERS - 1, MEMBERS - 1];
/// The share of the starts after which a node opens the collection late.
const LATE_PPM: u32 = 300_000;
/// The log size that triggers a snapshot and the size retained, in bytes. Both are small so that
/// lagging members must fetch snapshots.
pub(super) const LOG: (u64, u64) = (2_048, 512);
/// The data directory of every node that has one.
pub(super) const DATA_DIR: &str = "/data";
/// The maximum pause of a writer between two writes.
const PAUSE: Duration = Duration::from_millis(120);
/// The time for all members to be online after the faults.
const RECOVERY: Duration = Duration::from_secs(60);
/// The timeout for the last writes to finish, and for programs to shut down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The time after the last write within which members stop leaving and leases expire.
const EXPIRY: Duration = Duration::from_secs(20);

/// The parameters of a collection simulation.
#[derive(Clone, Debug)]
pub struct Collections {
    /// The seed for the scheduler, the workload and the faults.
    pub seed: u64,
    /// The kind of collection.
    pub kind: Kind,
    /// The duration of the fault phase.
    pub faults: Duration,
    /// The kinds of faults; drawn from the seed if not given.
    pub swarm: Option<Swarm>,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// The results of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectionsReport {
    /// The kind of collection.
    pub kind: Kind,
    /// The kinds of faults that were enabled.
    pub swarm: Swarm,
    /// How long after the faults all members were online.
    pub online: Duration,
    /// The statistics of the history check.
    pub checked: Checked,
    /// The hash of the trace.
    pub trace: Digest,
}

impl Collections {
    /// Creates a run with 12 s of faults. Consecutive seeds use consecutive kinds of collection.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        let kind = Kind::ALL[(seed % Kind::ALL.len() as u64) as usize];
        Self { seed, kind, faults: Duration::from_secs(12), swarm: None, trace: false }
    }

    /// The kinds of faults of this run.
    #[must_use]
    pub fn swarm(&self) -> Swarm {
        let draw = || Swarm::draw(&mut generator(self.seed).fork("collections"));
        Swarm { hostile: false, ..self.swarm.unwrap_or_else(draw) }
    }

    /// Runs the simulation.
    ///
    /// # Errors
    /// Fails if an invariant is violated, the history is inconsistent or a member stays offline.
    pub fn run(&self) -> Result<CollectionsReport, Failure> {
        let (swarm, ledger) = (self.swarm(), Arc::new(Ledger::default()));
        let mut rng = generator(self.seed).fork("collection faults");
        let net = net::Options::random(&mut rng, 300_000);
        let options = Options { net, trace: self.trace, ..Options::default() };
        let mut world = World::with_options(self.seed, options);
        let kind = self.kind;
        world.check_signals();
        world.spawn_nodes("member", MEMBERS, &ledger, move |host, ledger| run(host, kind, ledger));
        let calm = Instant::ZERO + self.faults;
        if self.swarm.is_none() {
            world.plan_slowdowns(&mut rng.fork("slowdowns"), calm);
        }
        world.run_faults(swarm, &mut rng, Duration::ZERO, calm)?;
        ledger.book().calm = true;
        let online = world.run_until_holds(calm + RECOVERY, |_| ledger.online())?;
        // The faults may have prevented every write so far.
        world.run_for(4 * PAUSE)?;
        world.await_signals(RECOVERY)?;
        ledger.book().over = true;
        world.run_for(SHUTDOWN_TIMEOUT)?;
        if matches!(self.kind, Kind::Leases | Kind::Store) {
            world.run_for(EXPIRY)?;
            let book = &mut *ledger.book();
            let sessions = book.sessions.values().copied().collect();
            book.history.hear(Event::Settled(Settled { since: online.as_millis(), sessions }));
        }
        let limit = world.now() + RECOVERY;
        let mut last = 0;
        world.run_until_holds(limit, |_| ledger.alike().map(|version| last = version))?;
        let checked = ledger.book().history.check(self.kind, last)?;
        world.shut_down(SHUTDOWN_TIMEOUT)?;
        let (online, trace) = (online.since(calm), world.trace_hash());
        Ok(CollectionsReport { kind, swarm, online, checked, trace })
    }
}

/// A callback that returns a member's version and contents, or `None` if it is offline.
type Look = Arc<dyn Fn() -> Option<(u64, Vec<Entry>)> + Send + Sync>;

/// The state shared by all hosts of a run, including the history of reported events.
#[derive(Default)]
struct Ledger(Mutex<Book>);

#[derive(Default)]
struct Book {
    history: History,
    members: BTreeMap<HostId, Look>,
    /// The position of each change feed follower, by host and map.
    bookmarks: BTreeMap<(HostId, Option<i64>), Arc<Bookmark>>,
    /// The last session of each host.
    sessions: BTreeMap<HostId, u64>,
    /// True once faults have ended and members no longer close the collection.
    calm: bool,
    /// True once writers should stop.
    over: bool,
}

impl Ledger {
    fn book(&self) -> MutexGuard<'_, Book> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers the current collection handle of a host, or removes it.
    fn enter(&self, host: HostId, look: Option<Look>) {
        let former = match look {
            Some(look) => self.book().members.insert(host, look),
            None => self.book().members.remove(&host),
        };
        // It may be the last handle of its node, which is dropped without the lock.
        drop(former);
    }

    /// Returns the version and contents of every member. Fails if one is offline.
    fn looks(&self) -> Result<Vec<(u64, Vec<Entry>)>, String> {
        let members = self.book().members.clone();
        let look =
            |(host, look): (&HostId, &Look)| look().ok_or_else(|| format!("{host} is not online"));
        let looks: Vec<_> = members.iter().map(look).collect::<Result<_, _>>()?;
        if looks.len() < MEMBERS {
            return Err(format!("only {} members have opened the collection", looks.len()));
        }
        Ok(looks)
    }

    fn online(&self) -> Result<(), String> {
        self.looks().map(drop)
    }

    /// Returns the members' common version, or an error if their versions differ.
    fn alike(&self) -> Result<u64, String> {
        let looks = self.looks()?;
        let versions: Vec<_> = looks.iter().map(|(version, _)| *version).collect();
        for (version, entries) in looks {
            self.book().history.hear(Event::Saw { version, entries });
        }
        match versions[..] {
            [first, ..] if versions.iter().all(|version| *version == first) => Ok(first),
            _ => Err(format!("members are at {versions:?}")),
        }
    }
}

/// The environment of a writer or watcher on a simulated host.
struct Place {
    host: Host,
    ledger: Arc<Ledger>,
}

impl Site for Place {
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send {
        self.host.sleep(time)
    }

    fn now(&self) -> u64 {
        self.host.world_now().since(Instant::ZERO).as_millis() as u64
    }

    fn tell(&self, event: Event) {
        self.ledger.book().history.hear_now(event);
    }

    fn is_over(&self) -> bool {
        self.ledger.book().over
    }

    fn pause(&self) -> Duration {
        self.host.pause()
    }

    fn session(&self) -> u64 {
        self.ledger.book().sessions.get(&self.host.id()).copied().unwrap_or(0)
    }
}

/// Starts the node, and tries again like a supervisor while the volume is full.
async fn start_node(host: &Host) -> Network {
    // The seeds include the node itself, so a bootstrap needs a majority of them.
    let seeds: Vec<_> = (0..MEMBERS).map(|member| host.endpoint_of(HostId(member))).collect();
    loop {
        let builder = host.network("collections").with_bootstrap(seeds.clone());
        match builder.with_data_dir(DATA_DIR).with_log_bytes(LOG.0, LOG.1).build().await {
            Ok(network) => return network,
            Err(error) => host.note(format_args!("cannot start: {error}")),
        }
        host.sleep(Duration::from_millis(500)).await;
    }
}

/// The program of a member.
async fn run(host: Host, kind: Kind, ledger: Arc<Ledger>) {
    let network = start_node(&host).await;
    let place = Place { host: host.clone(), ledger: Arc::clone(&ledger) };
    // Hosts open the collection late. The first two writers do so only after a restart, because
    // without founders, writers that have never met in the group may each create a cluster.
    let mut rng = host.rng(&format!("opening at {:?}", host.world_now()));
    let may_wait = host.id().0 >= LEAVING[0] || ledger.book().sessions.contains_key(&host.id());
    if may_wait && rng.chance(LATE_PPM) {
        ledger.enter(host.id(), None);
        select(pin!(host.sleep(millis(&mut rng, 100, 8_000))), pin!(host.stopping())).await;
    }
    loop {
        // Each session needs a different generator, because writes are identified by random ids.
        let mut rng = host.rng(&format!("member since {:?}", host.world_now()));
        let part = rng.fork("part");
        let leaves = LEAVING.contains(&host.id().0) && !ledger.book().calm;
        let end = match leaves.then(|| millis(&mut rng, 500, 20_000)) {
            Some(stay) => Either::Left(host.sleep(stay)),
            None => Either::Right(pending()),
        };
        let (stopping, end) = (pin!(host.stopping()), pin!(end));
        let mut takes_part = Box::pin(take_part(&network, kind, &place, &part));
        if let Either::Left((Either::Left(_), _)) =
            select(select(stopping, end), &mut takes_part).await
        {
            break;
        }
        // The node goes on without the collection for a while. The second sleep lets it leave even if
        // it was frozen during the first; otherwise the new handle would continue the old session.
        drop(takes_part);
        ledger.enter(host.id(), None);
        host.sleep(millis(&mut rng, 0, 3_000)).await;
        host.sleep(Duration::from_millis(1)).await;
    }
    network.shutdown().await;
}

/// Opens the collection, and uses it until this is dropped.
async fn take_part(network: &Network, kind: Kind, place: &Place, rng: &Rng) {
    let (store, id) = (StoreId::from("shared"), place.host.id());
    place.ledger.book().sessions.insert(id, rng.fork("session").next_u64());
    if id.0 >= WRITERS {
        let member = Arc::new(Member::reader(kind, network, store));
        place.ledger.enter(id, Some(look(&member)));
        let signals = signals::watch(&place.host, &*member, rng);
        join3(watch(&*member, place), follow_all(&member, kind, place, rng), signals).await;
        return;
    }
    let member = Arc::new(Member::writer(kind, network, store));
    place.ledger.enter(id, Some(look(&member)));
    let player = |name| write(&member, kind, place, rng.fork(name), PAUSE);
    let follower = follow_all(&member, kind, place, rng);
    let signals = signals::watch(&place.host, &*member, rng);
    join5(player("one"), player("two"), watch(&*member, place), follower, signals).await;
}

/// Follows the collection, or each map of a store.
async fn follow_all<const IS_WRITER: bool>(
    member: &Member<IS_WRITER>,
    kind: Kind,
    place: &Place,
    rng: &Rng,
) {
    let one = async |part: Option<i64>| {
        let key = (place.host.id(), part);
        let bookmark = Arc::clone(place.ledger.book().bookmarks.entry(key).or_default());
        follow(member, place, rng.fork(&format!("follower {part:?}")), part, &bookmark).await;
    };
    if kind == Kind::Store {
        join(one(Some(0)), one(Some(1))).await;
    } else {
        one(None).await;
    }
}

fn look<const IS_WRITER: bool>(member: &Arc<Member<IS_WRITER>>) -> Look {
    let member = Arc::clone(member);
    Arc::new(move || member.when().online().now_or_never().map(|()| member.look()))
}

impl<const IS_WRITER: bool> Handle for Member<IS_WRITER> {
    fn admin(&self) -> Admin {
        Self::admin(self)
    }

    fn applied(&self) -> Index {
        Index(self.version())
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
        Box::pin(self.when().updated().map(|version| version.0))
    }

    fn reaches(&self, index: Index) -> GroupFuture<()> {
        self.when().reaches(Version(index))
    }

    fn sync(&self) -> GroupFuture<Result<Index, SyncError>> {
        Box::pin(Self::sync(self).map(|synced| synced.map(|version| version.0)))
    }
}

impl fmt::Display for CollectionsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, swarm, online, checked, .. } = self;
        let Checked { versions, acknowledged, unheard, seen } = checked;
        write!(
            f,
            "{kind:?}: online {online:?} after faults ended, {acknowledged} of {versions} \
             writes acknowledged, {unheard} with unknown outcome, {seen} versions seen \
             [{swarm}]"
        )
    }
}
