//! Checks of the data that operations on open Raft groups do not cover (GRP-120).
//!
//! [`RedundancyCore`] and [`ClosedStore`] decide what is at risk. This file reads the stores and probes
//! the peers for them, and words their results.

mod elsewhere;

use std::{collections::BTreeSet, fmt, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, Either, join_all, select};
pub(crate) use mosaik_proto::internal::closed_stores::OpenGroup;
use mosaik_proto::{
    PeerId, Short,
    discovery::PeerEntry,
    groups::OperatorError,
    ids::GroupId,
    internal::{
        closed_stores::{ClosedStore, Content},
        redundancy::{Copies, Input, Output, RedundancyCore, Risk},
        step_once,
    },
    limits,
};
use serde::{Deserialize, Serialize};

pub use self::elsewhere::Elsewhere;
pub(crate) use self::elsewhere::Peers;
use super::{
    control::ReplicaState,
    member::problem::list,
    noop::NoOp,
    persist::{closed_store, stored_groups},
    registry::Registry,
    state_machine::StateMachine as _,
    wait_conditions::GroupFuture,
};
use crate::{
    data_dir::{copies, store_label::Label},
    discovery::Discovery,
};

/// A group or collection whose stored data could be lost or overlooked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DataAtRisk {
    /// The id of the group.
    pub id: GroupId,
    /// The declared name, if it was recorded. May contain any character.
    pub name: Option<String>,
    /// What is wrong, and the remedy.
    pub reason: String,
}

/// The eventual collections of a node, for the checks and the control channel.
pub(crate) trait Eventual: Send + Sync {
    /// Returns the collections that are open.
    fn list(&self) -> Vec<OpenGroup>;

    /// Returns the problems of the collections that are open.
    fn states(&self) -> Vec<ReplicaState>;

    /// Resolves when another member has on its disk all that this replica has now.
    fn replicated(&self, id: &GroupId) -> GroupFuture<()>;

    /// Makes the writes of each open collection durable, and returns whether that has succeeded, or
    /// `None` if the collection has no storage.
    fn flush(&self) -> BoxFuture<'_, Vec<(GroupId, Option<bool>)>>;

    /// Starts the compaction of a collection, if it is open.
    fn compact(&self, id: &GroupId) -> Option<GroupFuture<Result<(), OperatorError>>>;
}

/// The open and the closed groups of a node at one moment.
pub(crate) struct Audit<'a> {
    registry: &'a Registry,
    eventual: &'a dyn Eventual,
    open: Vec<OpenGroup>,
    closed: Vec<ClosedStore>,
    /// The names and keys of all stores in the data directory.
    on_disk: Vec<GroupId>,
    /// The names and keys of the stores among those that did not have to be read.
    unread: Vec<GroupId>,
    /// Set if the data directory cannot be listed.
    failure: Option<DataAtRisk>,
}

impl<'a> Audit<'a> {
    /// Reads the closed stores.
    pub(crate) async fn begin(registry: &'a Registry, eventual: &'a dyn Eventual) -> Self {
        let mut open = open_groups(registry);
        open.extend(eventual.list());
        let mut known = registry.stored(|stored| stored.known());
        known.extend(open.iter().map(|group| (group.id, None)));
        let mut closed = Vec::new();
        for (id, summary) in &known {
            if let Some(summary) = summary.clone() {
                closed.push(ClosedStore { id: *id, summary, content: Content::Raft });
            }
        }
        let (on_disk, unread) = Default::default();
        let mut this = Self { registry, eventual, open, closed, on_disk, unread, failure: None };
        this.read_stores(known.into_keys().collect()).await;
        this
    }

    /// Returns the open groups, and the closed ones that have writes.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        let open = self.open.iter().map(|group| group.id);
        open.chain(self.closed.iter().map(|store| store.id)).collect()
    }

    /// Returns the closed stores that need this node.
    pub(super) fn of_closed_stores(&self) -> Vec<DataAtRisk> {
        let mut risks = Vec::from_iter(self.failure.clone());
        for store in self.closed.iter().filter(|store| store.needs(&self.registry.shared.me)) {
            let why = match &store.content {
                Content::Raft => IS_VOTER.into(),
                Content::Eventual => "other members may lack some of its writes".into(),
                Content::Unreadable(error) => unreadable(error),
            };
            risks.push(at_risk(store, &why));
        }
        risks
    }

    /// Returns the data that would be lost with this node, apart from its open Raft groups.
    pub(crate) async fn of_retirement(&self) -> Vec<DataAtRisk> {
        let mut risks = self.of_closed_stores();
        let mut eventual = self.eventual.list();
        eventual.retain(OpenGroup::needs_copy);
        let waits = eventual
            .iter()
            .map(|group| self.within(limits::RETIRE_WAIT, self.eventual.replicated(&group.id)));
        let results = join_all(waits).await;
        for (group, _) in eventual.iter().zip(results).filter(|(_, result)| result.is_none()) {
            let reason = format!(
                "no other member has all writes of this eventual collection on its disk. Open it on a host \
                 that has a data directory and stays, and retry. If it is no longer needed, close it and run {}",
                forget(&group.id)
            );
            risks.push(DataAtRisk::of_open(group, reason));
        }
        risks
    }

    /// Returns the closed stores that one more lost host could lose or leave without a quorum, the
    /// corrupt stores, and the empty collections that hide data.
    pub(crate) async fn of_redundancy(&self) -> Vec<DataAtRisk> {
        let mut risks = Vec::from_iter(self.failure.clone());
        for (store, risk) in self.check_closed_stores().await {
            risks.push(at_risk(&store, &describe(risk)));
        }
        risks.extend(self.unrepaired());
        risks.extend(self.hidden_data());
        risks
    }

    /// Returns the data of this node that a backup of its directory lacks, apart from open Raft groups.
    pub(crate) async fn of_backup(&self) -> Vec<DataAtRisk> {
        let mut risks = Vec::from_iter(self.failure.clone());
        let flushed = self.eventual.flush().await;
        for group in self.open.iter().filter(|it| flushed.contains(&(it.id, Some(false)))) {
            let reason = "its latest writes are not saved, because the disk is full or has failed";
            risks.push(DataAtRisk::of_open(group, reason.into()));
        }
        let is_absent = |id| !self.on_disk.contains(id);
        for group in self.open.iter().filter(|group| is_absent(&group.id)) {
            let is_eventual = flushed.iter().any(|(id, _)| *id == group.id);
            risks.extend(is_eventual.then(|| DataAtRisk::of_open(group, NOT_SAVED.into())));
        }
        for store in self.closed.iter().filter(|it| !it.summary.is_in_data_dir || is_absent(&it.id))
        {
            let name = store.summary.name.clone();
            risks.push(DataAtRisk { id: store.id, name, reason: NOT_SAVED.into() });
        }
        risks
    }

    /// Reads the stores of the data directory, except the `known` ones.
    async fn read_stores(&mut self, known: BTreeSet<GroupId>) {
        let shared = &self.registry.shared;
        let Some(dir) = shared.data_dir.as_ref().map(|dir| dir.dir().to_owned()) else { return };
        let read = move || {
            let mut on_disk = Vec::new();
            let mut unread = Vec::new();
            let mut closed = Vec::new();
            for (id, path) in closed_store::all(&dir)? {
                let label = Label::read(&path);
                let ids = [id, label.map_or(id, |label| label.key())];
                on_disk.extend(ids);
                // Singletons and other groups that only elect a leader have no data.
                let is_stateless = label.is_some_and(|label| label.machine() == NoOp.signature());
                if known.contains(&id) || is_stateless {
                    unread.extend(ids);
                } else {
                    closed.extend(closed_store::read(id, &path));
                }
            }
            std::io::Result::Ok((on_disk, unread, closed))
        };
        match shared.background.run_and_wait(read).await {
            Ok((on_disk, unread, closed)) => {
                for store in closed.iter().filter(|store| store.content == Content::Raft) {
                    self.registry.stored(|stored| stored.on_read(&store.id, &store.summary));
                }
                self.on_disk = on_disk;
                self.unread = unread;
                self.closed.extend(closed);
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => {
                let reason = format!("cannot list the data directory: {error}");
                self.failure = Some(DataAtRisk { id: GroupId::zero(), name: None, reason });
            }
        }
    }

    async fn check_closed_stores(&self) -> Vec<(ClosedStore, Risk)> {
        let shared = &self.registry.shared;
        let on_disk = self.failure.is_none().then(|| self.on_disk.clone());
        let mut core = RedundancyCore::new(shared.me, &self.closed, on_disk);
        let mut input = Input::Start;
        loop {
            input = match step_once(&mut core, (), input).expect("each input has an output") {
                Output::Probe { peers, timeout } => Input::Probed(self.probe(peers, timeout).await),
                Output::Verify(id) => Input::Verified(self.verify(id).await),
                Output::ReadCopies(id) => Input::Copies(self.read_copies(id).await),
                Output::ListPeers => Input::Peers(shared.catalog().peers().cloned().collect()),
                Output::Done(risks) => return risks,
            };
        }
    }

    /// Reads all files of a closed store, of which its summary says nothing, and returns any damage.
    async fn verify(&self, id: GroupId) -> Option<String> {
        let repairs = &self.registry.shared.repairs;
        repairs.repair(id).await.err()?;
        repairs.unrepaired(&id).map(|damage| damage.to_string())
    }

    /// Returns the open groups that would not survive a restart.
    fn unrepaired(&self) -> Vec<DataAtRisk> {
        let risk = |group: &OpenGroup| {
            let damage = self.registry.shared.repairs.unrepaired(&group.id)?;
            Some(DataAtRisk::of_open(
                group,
                format!(
                    "its files are not repaired yet ({damage}). The node's log has the reason; free disk \
                 space if that is it"
                ),
            ))
        };
        self.open.iter().filter_map(risk).collect()
    }

    async fn read_copies(&self, id: GroupId) -> Copies {
        let shared = &self.registry.shared;
        let Some(dir) = &shared.data_dir else { return Copies::Unrecorded };
        let path = dir.dir().join(id.to_string());
        match shared.background.run_and_wait(move || copies::complete(&path)).await {
            Ok(Some(peers)) => Copies::Complete(peers),
            Ok(None) => Copies::Unrecorded,
            Err(_) => Copies::Unreadable,
        }
    }

    /// Returns the current records of the peers that respond.
    async fn probe(&self, peers: BTreeSet<PeerId>, timeout: Duration) -> Vec<PeerEntry> {
        let discovery = Discovery { shared: Arc::clone(&self.registry.shared) };
        let probes = peers.iter().map(|peer| self.within(timeout, discovery.sync_with(*peer)));
        let results = join_all(probes).await;
        let catalog = discovery.catalog();
        let responded =
            peers.iter().zip(results).filter(|(_, result)| matches!(result, Some(Ok(_))));
        responded.filter_map(|(peer, _)| catalog.get(peer).cloned()).collect()
    }

    /// Returns the open collections that are empty, while other types have data under their name.
    fn hidden_data(&self) -> Vec<DataAtRisk> {
        const GUIDE: &str = "Migrate it as docs/guides/changing-types.md describes";
        let mut risks = Vec::new();
        for group in &self.open {
            for store in self.closed.iter().filter(|store| group.hides(store)) {
                risks.push(DataAtRisk::of_open(group, format!(
                    "it is empty, and hides data that other types have stored under the same name. \
                     {GUIDE}, or discard it with {} on each host",
                    forget(&store.id)
                )));
            }
        }
        for member in self.registry.members() {
            let hiding = member.collections.get().map(|it| it.read().machine.hiding_collections());
            for name in hiding.unwrap_or_default() {
                let reason = format!(
                    "its collection {name:?} is empty, and hides data that other types have stored \
                     under the same name. {GUIDE}, or delete the collection of the old types"
                );
                let name = member.settings.name.as_deref().map(str::to_owned);
                risks.push(DataAtRisk { id: *member.id(), name, reason });
            }
        }
        risks
    }

    async fn within<T>(&self, time: Duration, future: impl Future<Output = T>) -> Option<T> {
        match select(pin!(future), pin!(self.registry.shared.background.sleep(time))).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }
}

impl DataAtRisk {
    /// Describes a closed store that lists this node as a voter.
    pub(crate) fn of_voter(id: GroupId, name: Option<String>) -> Self {
        Self { id, name, reason: closed_reason(&id, IS_VOTER) }
    }

    fn of_open(group: &OpenGroup, reason: String) -> Self {
        Self { id: group.id, name: group.name.clone(), reason }
    }
}

impl fmt::Display for DataAtRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.name {
            write!(f, "{name:?}#")?;
        }
        write!(f, "{}: {}", Short(&self.id), self.reason)
    }
}

/// The reason for a group that is in memory, or stored elsewhere than in the data directory.
pub const NOT_SAVED: &str = "not saved: it has no data in this directory";
const IS_VOTER: &str = "its storage lists this node as a voter";

/// Returns the problem of a closed store, followed by the remedies.
pub fn closed_reason(id: &GroupId, why: &str) -> String {
    format!(
        "the group is not open, and {why}. Have the program open it on this host and on all that \
         are to keep it, and retry. If it is no longer needed, run {} on each host",
        forget(id)
    )
}

fn forget(id: &GroupId) -> String {
    format!("`mosaik forget DIR --group {}`", Short(id))
}

/// Says that a closed store cannot be read.
pub fn unreadable(error: &str) -> String {
    format!("its storage cannot be read ({error})")
}

/// Says why a closed store is not redundant.
fn describe(risk: Risk) -> String {
    match risk {
        Risk::Missing => unreadable("its directory is missing"),
        Risk::Unreadable(error) => unreadable(&error),
        Risk::TooFewVoters(voters) => format!("it is on {voters} of the 3 voters that it needs"),
        Risk::ChangingVoters => {
            "its storage does not show the end of the last change of its voters".into()
        }
        Risk::MissingVoters { peers, lacks_quorum } => {
            let quorum = if lacks_quorum {
                " (if they are permanently lost, it needs `mosaik recover` once it is open)"
            } else {
                ""
            };
            format!("these voters are unreachable or no longer store it: {}{quorum}", list(&peers))
        }
        Risk::NoCopy => "no other reachable node is known to store all of its writes".into(),
    }
}

fn at_risk(store: &ClosedStore, why: &str) -> DataAtRisk {
    let name = store.summary.name.clone();
    DataAtRisk { id: store.id, name, reason: closed_reason(&store.id, why) }
}

fn open_groups(registry: &Registry) -> Vec<OpenGroup> {
    let groups = registry.members().into_iter().map(|member| OpenGroup {
        id: *member.id(),
        name: member.settings.name.as_deref().map(str::to_owned),
        key: stored_groups::key(&member.settings),
        is_durable: member.settings.durable,
        is_blank: member.published.view.read(|view| view.is_online())
            && member.published.log.read(|log| log.index().is_zero()),
    });
    groups.collect()
}
