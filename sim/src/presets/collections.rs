//! Simulates one collection with three writers and three readers under faults, on disks that lose
//! unsynced data. Afterwards, all replicas must converge and match the sequential model.

use std::{
    fmt,
    future::pending,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{Either, join, join3, join5, select},
};
use mosaik_collections::{StoreId, Version};
use mosaik_driver::groups::{Admin, GroupFuture, SyncError};
use mosaik_proto::{Digest, groups::Index, internal::sorted::SortedMap, rng::Rng, time::Instant};

use super::settings::{LOG, draw_options, seeds};
use crate::{
    cluster::{Cluster, Load, Node, Processes, Role, lock},
    collections::{
        Bookmark, Checked, Entry, Event, History, Kind, Member, Settled, Site, follow, watch, write,
    },
    executor::{
        Host, NetworkBuilder, World,
        signals::{self, Handle},
    },
    failure::Failure,
    net::HostId,
    scenario::generator,
    swarm::{Swarm, millis},
};

const WRITERS: usize = 3;
const MEMBERS: usize = 6;
/// The writer and the reader that repeatedly close and reopen the collection without restarting.
const LEAVING: [usize; 2] = [WRITERS - 1, MEMBERS - 1];
/// The share of the starts after which a node opens the collection late.
const LATE_PPM: u32 = 300_000;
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
        let swarm = self.swarm();
        let mut rng = generator(self.seed).fork("collection faults");
        let mut world = World::with_options(self.seed, draw_options(&mut rng, self.trace));
        world.check_signals();
        let kind = self.kind;
        let users = Arc::new(Users { kind, replicas: Processes::new(), state: Mutex::default() });
        let mut cluster = Cluster::preset(world, Load(Arc::clone(&users), run));
        cluster.add_members(Role::Server, MEMBERS, configure);
        let calm = Instant::ZERO + self.faults;
        if self.swarm.is_none() {
            cluster.world().plan_slowdowns(&mut rng.fork("slowdowns"), calm);
        }
        cluster.run_swarm(swarm, &mut rng, Instant::ZERO..calm)?;
        users.lock().calm = true;
        let online = cluster.run_until_holds(calm + RECOVERY, |_| users.contents().map(drop))?;
        // The faults may have prevented every write so far.
        cluster.run_for(4 * PAUSE)?;
        let since = cluster.now();
        cluster.run_until_holds(since + RECOVERY, |world| world.have_signals_fired(since))?;
        users.lock().over = true;
        cluster.run_for(SHUTDOWN_TIMEOUT)?;
        if matches!(kind, Kind::Leases | Kind::Store) {
            cluster.run_for(EXPIRY)?;
            let state = &mut *users.lock();
            let sessions = state.sessions.values().copied().collect();
            state.history.hear(Event::Settled(Settled { since: online.as_millis(), sessions }));
        }
        let limit = cluster.now() + RECOVERY;
        let mut last = 0;
        cluster.run_until_holds(limit, |_| users.common_version().map(|version| last = version))?;
        let checked = users.lock().history.check(kind, last)?;
        cluster.shut_down(SHUTDOWN_TIMEOUT)?;
        let trace = cluster.report().trace;
        Ok(CollectionsReport { kind, swarm, online: online.since(calm), checked, trace })
    }
}

/// The version and the entries of a replica.
type Content = (u64, Vec<Entry>);
/// Reads the replica of a writer or a reader, unless it is offline.
type Replica = Box<dyn Fn() -> Option<Content> + Send + Sync>;

/// The users of the collection on all hosts.
struct Users {
    kind: Kind,
    replicas: Processes<Replica>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    history: History,
    /// The position of each change feed follower, by host and map.
    bookmarks: SortedMap<(HostId, Option<i64>), Arc<Bookmark>>,
    /// The last session of each host.
    sessions: SortedMap<HostId, u64>,
    /// True once faults have ended, after which members keep the collection open.
    calm: bool,
    /// True once writers should stop.
    over: bool,
}

impl Users {
    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Returns the content of every member. Fails if one is offline.
    fn contents(&self) -> Result<Vec<Content>, String> {
        let read = |host| {
            let content = self.replicas.get(host).and_then(|replica| replica());
            content.ok_or_else(|| format!("{host} is not online"))
        };
        (0..MEMBERS).map(HostId).map(read).collect()
    }

    /// Enters the members' contents in the history. Fails if their versions differ.
    fn common_version(&self) -> Result<u64, String> {
        let contents = self.contents()?;
        let versions: Vec<_> = contents.iter().map(|(version, _)| *version).collect();
        for (version, entries) in contents {
            self.lock().history.hear(Event::Saw { version, entries });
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
    users: Arc<Users>,
}

impl Site for Place {
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send {
        self.host.sleep(time)
    }

    fn now(&self) -> u64 {
        self.host.world_now().since(Instant::ZERO).as_millis() as u64
    }

    fn tell(&self, event: Event) {
        self.users.lock().history.hear_now(event);
    }

    fn is_over(&self) -> bool {
        self.users.lock().over
    }

    fn pause(&self) -> Duration {
        self.host.pause()
    }

    fn session(&self) -> u64 {
        self.users.lock().sessions.get(&self.host.id()).copied().unwrap_or(0)
    }
}

fn configure(host: &Host) -> NetworkBuilder {
    let builder = host.network("collections").with_bootstrap(seeds(host, 0..MEMBERS));
    builder.with_log_bytes(LOG.0, LOG.1)
}

/// The workload of a member.
async fn run(node: Node, users: Arc<Users>) {
    let host = node.host();
    let place = Place { host: host.clone(), users: Arc::clone(&users) };
    // Hosts open the collection late. The first two writers do so only after a restart, because
    // without founders, writers that have never met in the group may each create a cluster.
    let mut rng = host.rng(&format!("opening at {:?}", host.world_now()));
    let may_wait = host.id().0 >= LEAVING[0] || users.lock().sessions.contains_key(&host.id());
    if may_wait && rng.chance(LATE_PPM) {
        select(pin!(host.sleep(millis(&mut rng, 100, 8_000))), pin!(host.stopping())).await;
    }
    loop {
        // Each session needs a different generator, because writes are identified by random ids.
        let mut rng = host.rng(&format!("member since {:?}", host.world_now()));
        let part = rng.fork("part");
        let leaves = LEAVING.contains(&host.id().0) && !users.lock().calm;
        let end = match leaves.then(|| millis(&mut rng, 500, 20_000)) {
            Some(stay) => Either::Left(host.sleep(stay)),
            None => Either::Right(pending()),
        };
        let mut takes_part = Box::pin(take_part(&node, &place, &part));
        if let Either::Left((Either::Left(_), _)) =
            select(select(pin!(host.stopping()), pin!(end)), &mut takes_part).await
        {
            // The collection is still open.
            return node.network().shutdown().await;
        }
        // The node continues without the collection for a while. The second sleep lets it leave even
        // if it was frozen during the first; otherwise the new handle would continue the old session.
        drop(takes_part);
        host.sleep(millis(&mut rng, 0, 3_000)).await;
        host.sleep(Duration::from_millis(1)).await;
    }
}

/// Opens the collection, and uses it until this is dropped.
async fn take_part(node: &Node, place: &Place, rng: &Rng) {
    let store = StoreId::from("shared");
    let id = place.host.id();
    let kind = place.users.kind;
    place.users.lock().sessions.insert(id, rng.fork("session").next_u64());
    if id.0 >= WRITERS {
        let member = Arc::new(Member::reader(kind, node.network(), store));
        let _listed = place.users.replicas.add(node, replica(&member));
        let signals = signals::watch(&place.host, &*member, rng);
        join3(watch(&*member, place), follow_all(&member, kind, place, rng), signals).await;
        return;
    }
    let member = Arc::new(Member::writer(kind, node.network(), store));
    let _listed = place.users.replicas.add(node, replica(&member));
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
        let bookmark = Arc::clone(place.users.lock().bookmarks.entry(key).or_default());
        follow(member, place, rng.fork(&format!("follower {part:?}")), part, &bookmark).await;
    };
    if kind == Kind::Store {
        join(one(Some(0)), one(Some(1))).await;
    } else {
        one(None).await;
    }
}

fn replica<const IS_WRITER: bool>(member: &Arc<Member<IS_WRITER>>) -> Replica {
    let member = Arc::clone(member);
    Box::new(move || member.when().online().now_or_never().map(|()| member.look()))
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
