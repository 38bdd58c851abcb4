//! A node, as a workload sees it.

use std::{
    collections::BTreeSet,
    fmt,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_collections::{CollectionConfig, LockGuard, Version};
use mosaik_driver::Network;
use mosaik_proto::{rng::Rng, tickets::Zone, time::Instant};

use super::{
    ledger::{Excuse, Moment, Outcome, Restore, Rule, Violation, WrongRead},
    role::Role,
    scope::Spawner,
    shared::{Holder, Shared, lock},
    zone::zone,
};
use crate::{clock::millis, executor::Host};

/// The age of the writes that a replica has while it is online (`docs/reference/signals.md`).
pub(super) const ONLINE_LAG: Duration = Duration::from_secs(10);
/// The time that a process needs to notice that it was frozen.
const THAW: Duration = Duration::from_secs(1);

/// The running node of one host, and a [`Workload`](crate::Workload)'s access to the ledger.
///
/// The ledger knows a workload's data as a set of items, each named by the [id](Write::id) of the
/// write that added it. It allows for the operator's deletions, restores and recoveries.
#[derive(Clone)]
pub struct Node {
    pub(super) host: Host,
    pub(super) network: Network,
    pub(super) role: Role,
    /// The number of deployments that had begun when this process started.
    pub(crate) program_version: u32,
    pub(super) workload: usize,
    pub(super) shared: Shared,
    pub(super) spawner: Spawner,
    pub(super) rng: Arc<Mutex<Rng>>,
}

/// A write or removal in flight. Its outcome is unknown unless it is [finished](Self::finish).
#[derive(Debug)]
#[must_use = "finish it with the result"]
pub struct Write {
    node: Node,
    id: u64,
    removal: Option<usize>,
}

/// A read in flight, which must reflect every operation that had ended when it began.
#[derive(Debug)]
#[must_use = "a read checks nothing until it gets its result"]
pub struct Read {
    node: Node,
    since: Moment,
}

impl Node {
    /// Returns the host, which has the clocks.
    #[must_use]
    pub const fn host(&self) -> &Host {
        &self.host
    }

    /// Returns the node that the host's program has started.
    #[must_use]
    pub const fn network(&self) -> &Network {
        &self.network
    }

    /// Returns what the host is for.
    #[must_use]
    pub const fn role(&self) -> Role {
        self.role
    }

    /// Returns the zone, if the environment has one.
    #[must_use]
    pub fn zone(&self) -> Option<Zone> {
        self.shared.lock().settings.has_zone.then(zone)
    }

    /// Returns since when the zone, if there is one, has allowed this node without a lapse.
    pub(crate) fn allowed_since(&self) -> Option<Instant> {
        let now = self.host.world_now();
        let shared = self.shared.lock();
        if !shared.settings.has_zone {
            return Some(Instant::ZERO);
        }
        shared.ticketed.get(&self.host.id()).filter(|it| it.contains(&now)).map(|it| it.start)
    }

    /// Returns the settings of a collection on this host: in the zone, and voting only on servers.
    #[must_use]
    pub fn config(&self) -> CollectionConfig {
        let mut config = CollectionConfig::default();
        if let Some(zone) = self.zone() {
            config = config.in_zone(&zone);
        }
        if self.role == Role::Server { config } else { config.non_voting() }
    }

    /// Returns a new generator of random numbers.
    #[must_use]
    pub fn rng(&self) -> Rng {
        Rng::new(lock(&self.rng).bytes())
    }

    /// Runs a task until it ends, the process ends, or the workload is closed.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawner.spawn(&self.host, task);
    }

    /// Sleeps for a random time of at most `longest`.
    pub async fn sleep_up_to(&self, longest: Duration) {
        let time = millis(&mut lock(&self.rng), 1, longest.as_millis().max(1) as u64);
        self.host.sleep(time).await;
    }

    /// Like [`sleep_up_to`](Self::sleep_up_to), but never resolves once the cluster has stopped the
    /// load for its final checks. Await it before each operation.
    pub async fn next_operation(&self, longest_pause: Duration) {
        self.sleep_up_to(longest_pause).await;
        if self.shared.lock().is_quiet {
            pending::<()>().await;
        }
    }

    /// Records that a write begins. It must store its [id](Write::id).
    pub fn begin_write(&self) -> Write {
        let now = self.host.world_now();
        let mut shared = self.shared.lock();
        shared.active.insert((self.workload, self.role));
        let id = shared.ledger.next_id();
        let now = shared.ledger.moment(now);
        shared.ledger.histories[self.workload].begin_write(id, now);
        Write { node: self.clone(), id, removal: None }
    }

    /// Records that the removal of an item begins.
    ///
    /// # Panics
    /// Panics if no write of this workload had the id.
    pub fn begin_removal(&self, id: u64) -> Write {
        let now = self.moment();
        let removal = self.shared.lock().ledger.histories[self.workload].begin_removal(id, now);
        assert!(removal.is_some(), "this workload never wrote item {id}");
        Write { node: self.clone(), id, removal }
    }

    /// Records that a linearizable read, or a request for a token, begins.
    pub fn begin_read(&self) -> Read {
        Read { node: self.clone(), since: self.moment() }
    }

    /// Checks the content of a replica that reports that it is online.
    pub fn check_online_content(&self, ids: impl IntoIterator<Item = u64>) {
        let now = self.host.world_now();
        let frozen_until = self.shared.lock().frozen_until.get(&self.host.id()).copied();
        // A process that has slept through a recovery first hears from its old cluster, and the
        // signal speaks only of that cluster's writes.
        let recovery = self.shared.lock().ledger.last_recovery;
        let thaw = if recovery.is_some() && recovery <= frozen_until { ONLINE_LAG } else { THAW };
        if frozen_until.is_some_and(|until| now < until + thaw) {
            self.shared.lock().ledger.excuse(Excuse::Frozen, 1);
        } else if now > Instant::ZERO + ONLINE_LAG {
            self.check_content(Rule::Readiness, Moment::before(now - ONLINE_LAG), ids);
        }
    }

    /// Demands [progress](Self::note_progress) of this workload on every healthy host of this role.
    /// [`begin_write`](Self::begin_write) does so too.
    pub fn expect_progress(&self) {
        self.shared.lock().active.insert((self.workload, self.role));
    }

    /// Records that an operation has completed. An acknowledged [`Write`] does so too.
    pub fn note_progress(&self) {
        let now = self.host.world_now();
        let ledger = &mut self.shared.lock().ledger;
        ledger.progress.insert((self.workload, self.host.id()), now);
        ledger.errors.remove(&(self.workload, self.host.id()));
    }

    /// Records why an operation has failed. A report of missing progress quotes the last error.
    pub fn note_error(&self, error: impl fmt::Display) {
        let error = error.to_string();
        self.host.note(format_args!("workload {}: {error}", self.workload));
        let ledger = &mut self.shared.lock().ledger;
        ledger.errors.insert((self.workload, self.host.id()), error);
        ledger.needs_no_room.remove(&(self.workload, self.host.id()));
    }

    /// Like [`note_error`](Self::note_error), for an operation that has to work on a full volume.
    pub(crate) fn note_error_without_growth(&self, error: impl fmt::Display) {
        self.note_error(error);
        self.shared.lock().ledger.needs_no_room.insert((self.workload, self.host.id()));
    }

    /// Records that this process has taken the workload's lock, so that a fault can aim at it.
    pub(crate) fn note_guard(&self, guard: &Arc<LockGuard>) {
        let guard = Arc::downgrade(guard);
        let holder = Holder { host: self.host.id(), since: self.host.world_now(), guard };
        self.shared.lock().holders.insert(self.workload, holder);
    }

    /// Counts a race of writes with a deletion whose result was checked.
    pub(crate) fn note_deletion_race(&self) {
        self.shared.lock().ledger.deletion_races += 1;
    }

    /// Records the outcome of an operation as progress, if it is any.
    pub fn note_outcome(&self, outcome: impl Into<Outcome>) {
        let is_cramped = self.shared.lock().is_cramped;
        match outcome.into() {
            Outcome::Acknowledged => self.note_progress(),
            Outcome::DiskFull if is_cramped => {
                self.shared.lock().ledger.excuse(Excuse::DiskFull, 1);
                self.note_progress();
            }
            Outcome::DiskFull | Outcome::Refused | Outcome::Unknown => {}
        }
    }

    /// Returns the operator's restores so far, for a workload that keeps its own records.
    #[must_use]
    pub fn restores(&self) -> Vec<Restore> {
        self.shared.lock().ledger.restores.clone()
    }

    /// Returns true if this process may have found the store of this name corrupt when it started.
    pub(crate) fn may_have_lost_store(&self, name: &str) -> bool {
        let ledger = &mut self.shared.lock().ledger;
        let corrupt = ledger.corrupt_store.as_ref();
        let is_corrupt =
            corrupt.is_some_and(|(host, store)| *host == self.host.id() && store == name);
        ledger.excuse(Excuse::CorruptStore, u64::from(is_corrupt));
        is_corrupt
    }

    /// Excuses the `count`th job that has died without starting, if each can have had a disruption of
    /// its own. Deployments are none.
    pub(crate) fn excuse_lost_start(&self, count: usize) -> bool {
        let ledger = &mut self.shared.lock().ledger;
        let is_excused = count <= ledger.disruptions;
        ledger.excuse(Excuse::LostAtStart, is_excused.into());
        is_excused
    }

    /// Fails the run.
    pub fn fail(&self, rule: Rule, what: impl fmt::Display) {
        self.report(Violation::new(rule, self.host.world_now(), what));
    }

    fn report_read(&self, rule: Rule, read: WrongRead) {
        // Other rules already say that the data is late.
        let missed = read.missed.filter(|_| rule == Rule::Durability);
        self.report(Violation { missed, ..Violation::new(rule, self.host.world_now(), read.what) });
    }

    fn report(&self, violation: Violation) {
        let violation = violation.of(Some(self.workload)).on(self.host.id());
        self.shared.lock().ledger.violations.push(violation);
    }

    fn moment(&self) -> Moment {
        let now = self.host.world_now();
        self.shared.lock().ledger.moment(now)
    }

    fn check_content(&self, rule: Rule, since: Moment, ids: impl IntoIterator<Item = u64>) {
        let mut found = BTreeSet::new();
        for id in ids {
            if !found.insert(id) {
                return self.fail(Rule::Durability, format_args!("found item {id} twice"));
            }
        }
        let result =
            self.shared.lock().ledger.histories[self.workload].check_read(since, .., &found);
        if let Err(read) = result {
            self.report_read(rule, read);
        }
    }
}

impl Write {
    /// Returns the id of the item. Ids rise, and are unique in the cluster.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// Records a version that includes the write, which later backups need if it is acknowledged.
    pub(crate) fn note_version(&self, version: Version) {
        self.node.shared.lock().ledger.histories[self.node.workload]
            .set_index(self.id, version.0.0);
    }

    /// Records the outcome, such as `&map.insert(..).await`, `&group.execute(..).await` or the
    /// result of a JSON client. `Ok` counts as acknowledged, which that of `feed` is not. Pass
    /// [`Outcome::Refused`] for a conditional write that did not match.
    pub fn finish(self, outcome: impl Into<Outcome>) {
        let outcome = outcome.into();
        let now = self.node.moment();
        self.node.note_outcome(outcome);
        let history = &mut self.node.shared.lock().ledger.histories[self.node.workload];
        history.operation(self.id, self.removal).finish(outcome, now);
    }
}

impl Read {
    /// Checks the ids of all items that the read returned.
    pub fn check_content(self, ids: impl IntoIterator<Item = u64>) {
        self.node.check_content(Rule::Durability, self.since, ids);
    }

    /// Checks the result of a read of one item.
    pub fn check_item(self, id: u64, is_present: bool) {
        let Self { node, since } = self;
        let found = is_present.then_some(id).into_iter().collect();
        let result =
            node.shared.lock().ledger.histories[node.workload].check_read(since, id..=id, &found);
        if let Err(read) = result {
            let what = format!("in a read of one item, {}", read.what);
            node.report_read(Rule::Durability, WrongRead { what, ..read });
        }
    }

    /// Checks that a token, version or offset exceeds all that this workload obtained earlier.
    pub fn check_token(self, token: u64) {
        let Self { node, since } = self;
        let now = node.moment();
        let result =
            node.shared.lock().ledger.histories[node.workload].check_token(since, now, token);
        if let Err(what) = result {
            node.fail(Rule::Fencing, what);
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut node = f.debug_struct("Node");
        node.field("host", &self.host).field("role", &self.role).finish_non_exhaustive()
    }
}
