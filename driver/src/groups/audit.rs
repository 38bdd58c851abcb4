//! Checks of the data that operations on open Raft groups do not cover (GRP-120).
//!
//! Only a program can open a group, so a closed store never moves to a new host. A node therefore
//! refuses to retire, and is not redundant, while that could lose one.

mod elsewhere;

use std::{collections::BTreeSet, fmt, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, Either, join_all, select};
use mosaik_proto::{
    PeerId, Short,
    discovery::{Abilities, PeerEntry, StoredGroup},
    groups::OperatorError,
    ids::GroupId,
    limits,
};
use serde::{Deserialize, Serialize};

pub use self::elsewhere::Elsewhere;
pub(crate) use self::elsewhere::Peers;
use super::{
    member::problem::list,
    noop::NoOp,
    persist::{
        closed_store::{self, ClosedStore, Content},
        store_label::Label,
        stored_groups,
    },
    registry::Registry,
    state_machine::StateMachine as _,
    wait_conditions::GroupFuture,
};
use crate::{discovery::Discovery, eventual::copies};

/// The time in which a node that is said to hold a store has to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of holders of an eventual collection that are asked. One response is enough.
const EVENTUAL_PROBES: usize = 3;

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

    /// Resolves when another member has on its disk all that this replica has now.
    fn replicated(&self, id: &GroupId) -> GroupFuture<()>;

    /// Makes the writes of each open collection durable, and returns whether that has succeeded, or
    /// `None` if the collection has no storage.
    fn flush(&self) -> BoxFuture<'_, Vec<(GroupId, Option<bool>)>>;

    /// Starts the compaction of a collection, if it is open.
    fn compact(&self, id: &GroupId) -> Option<GroupFuture<Result<(), OperatorError>>>;
}

/// An open group or eventual collection.
pub(crate) struct OpenGroup {
    pub(crate) id: GroupId,
    pub(crate) name: Option<String>,
    /// The id that all groups of its key share.
    pub(crate) key: GroupId,
    pub(crate) is_durable: bool,
    /// True if it is online and was never written.
    pub(crate) is_blank: bool,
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

    /// Returns the closed stores that need this node.
    pub(super) fn of_closed_stores(&self) -> Vec<DataAtRisk> {
        let mut risks = Vec::from_iter(self.failure.clone());
        for store in self.closed.iter().filter(|store| self.is_needed(store)) {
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
        eventual.retain(|group| group.is_durable && !group.is_blank);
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
            risks.push(group.at_risk(reason));
        }
        risks
    }

    /// Returns the closed stores that one more lost host could lose or leave without a quorum, the
    /// corrupt stores, and the empty collections that hide data.
    pub(crate) async fn of_redundancy(&self) -> Vec<DataAtRisk> {
        let mut risks = Vec::from_iter(self.failure.clone());
        let needed: Vec<_> = self.closed.iter().filter(|store| self.is_needed(store)).collect();
        let raft = needed.iter().filter(|store| store.content == Content::Raft);
        let peers = self.probe(raft.flat_map(|store| self.other_voters(store)).collect()).await;
        let mut eventual = Vec::new();
        for store in needed {
            if let Some(error) = self.verify(store).await {
                risks.push(at_risk(store, &unreadable(&error)));
                continue;
            }
            let why = match &store.content {
                Content::Raft => self.missing_voters(store, &peers),
                Content::Eventual => {
                    eventual.push((store, self.complete_copies(store).await));
                    None
                }
                Content::Unreadable(error) => Some(unreadable(error)),
            };
            risks.extend(why.map(|why| at_risk(store, &why)));
        }
        let checks = eventual.into_iter().map(|(store, copies)| async move {
            Some(at_risk(store, &self.missing_copy(store, copies).await?))
        });
        risks.extend(join_all(checks).await.into_iter().flatten());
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
            risks.push(group.at_risk(reason.into()));
        }
        for store in self.closed.iter().filter(|store| !store.summary.is_in_data_dir) {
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
                    closed.extend(ClosedStore::read(id, &path));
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

    fn is_needed(&self, store: &ClosedStore) -> bool {
        store.content != Content::Raft || store.summary.voters.contains(&self.registry.shared.me)
    }

    /// Reads all files of a closed store, of which its summary says nothing, and returns any damage.
    async fn verify(&self, store: &ClosedStore) -> Option<String> {
        if !store.summary.is_in_data_dir || self.failure.is_some() {
            return None;
        }
        if ![store.id, store.summary.key].iter().any(|id| self.on_disk.contains(id)) {
            return Some("its directory is missing".into());
        }
        let repairs = &self.registry.shared.repairs;
        repairs.repair(store.id).await.err()?;
        repairs.unrepaired(&store.id).map(|damage| damage.to_string())
    }

    /// Returns the open groups that would not survive a restart.
    fn unrepaired(&self) -> Vec<DataAtRisk> {
        let risk = |group: &OpenGroup| {
            let damage = self.registry.shared.repairs.unrepaired(&group.id)?;
            Some(group.at_risk(format!(
                "its files are not repaired yet ({damage}). The node's log has the reason; free disk \
                 space if that is it"
            )))
        };
        self.open.iter().filter_map(risk).collect()
    }

    fn other_voters(&self, store: &ClosedStore) -> Vec<PeerId> {
        let voters = store.summary.voters.iter().copied();
        voters.filter(|peer| *peer != self.registry.shared.me).collect()
    }

    /// Returns the members that had all writes of an eventual store, if that was recorded.
    async fn complete_copies(&self, store: &ClosedStore) -> Option<Vec<PeerId>> {
        let shared = &self.registry.shared;
        let path = shared.data_dir.as_ref()?.dir().join(store.id.to_string());
        let copies = shared.background.run_and_wait(move || copies::complete(&path)).await;
        copies.unwrap_or(Some(Vec::new()))
    }

    /// Says why the writes of an eventual store may be on this node alone.
    async fn missing_copy(
        &self,
        store: &ClosedStore,
        complete: Option<Vec<PeerId>>,
    ) -> Option<String> {
        // A store in a zone is not advertised, so only its own record names other members.
        let is_zoned = store.summary.is_zoned;
        if is_zoned && complete.is_none() {
            return None;
        }
        let holds = |peer: &PeerEntry| {
            peer.id() != self.registry.shared.me
                && complete.as_ref().is_none_or(|complete| complete.contains(&peer.id()))
                && (is_zoned || may_hold(peer, store))
        };
        let holders = {
            let catalog = self.registry.shared.catalog();
            let holders = catalog.peers().filter(|peer| holds(peer));
            holders.map(PeerEntry::id).take(EVENTUAL_PROBES).collect()
        };
        let is_held = self.probe(holders).await.iter().any(holds);
        (!is_held).then(|| "no other reachable node is known to store all of its writes".into())
    }

    /// Returns the current records of the peers that respond. The catalog alone is not enough,
    /// because it keeps a crashed node for a while.
    async fn probe(&self, peers: BTreeSet<PeerId>) -> Vec<PeerEntry> {
        let discovery = Discovery { shared: Arc::clone(&self.registry.shared) };
        let probes =
            peers.iter().map(|peer| self.within(PROBE_TIMEOUT, discovery.sync_with(*peer)));
        let results = join_all(probes).await;
        let catalog = discovery.catalog();
        let responded =
            peers.iter().zip(results).filter(|(_, result)| matches!(result, Some(Ok(_))));
        responded.filter_map(|(peer, _)| catalog.get(peer).cloned()).collect()
    }

    /// Says why the voters of a closed store cannot lose one of them.
    fn missing_voters(&self, store: &ClosedStore, peers: &[PeerEntry]) -> Option<String> {
        let voters = store.summary.voters.len();
        let mut missing = self.other_voters(store);
        missing.retain(|id| !peers.iter().any(|peer| peer.id() == *id && may_hold(peer, store)));
        if missing.is_empty() && voters < 3 {
            return Some(format!("it is on {voters} of the 3 voters that it needs"));
        }
        if missing.is_empty() {
            let why = "its storage does not show the end of the last change of its voters";
            return store.summary.is_changing.then(|| why.into());
        }
        let quorum = if 2 * missing.len() >= voters {
            " (if they are permanently lost, it needs `mosaik recover` once it is open)"
        } else {
            ""
        };
        Some(format!(
            "these voters are unreachable or no longer store it: {}{quorum}",
            list(&missing)
        ))
    }

    /// Returns the open collections that are empty, while other types have data under their name.
    fn hidden_data(&self) -> Vec<DataAtRisk> {
        const GUIDE: &str = "Migrate it as docs/guides/changing-types.md describes";
        let mut risks = Vec::new();
        for group in self.open.iter().filter(|group| group.is_blank) {
            for store in self.closed.iter().filter(|store| store.summary.key == group.key) {
                risks.push(group.at_risk(format!(
                    "it is empty, and hides data that other types have stored under the same name. \
                     {GUIDE}, or discard it with {} on each host",
                    forget(&store.id)
                )));
            }
        }
        for member in self.registry.members() {
            for name in member.find_hidden.get().map(|find| find()).unwrap_or_default() {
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
}

impl fmt::Display for DataAtRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.name {
            write!(f, "{name:?}#")?;
        }
        write!(f, "{}: {}", Short(&self.id), self.reason)
    }
}

impl OpenGroup {
    fn at_risk(&self, reason: String) -> DataAtRisk {
        DataAtRisk { id: self.id, name: self.name.clone(), reason }
    }
}

/// The reason for a group that is in memory, or stored elsewhere than in the data directory.
pub(crate) const NOT_SAVED: &str = "not saved: it has no data in this directory";
const IS_VOTER: &str = "its storage lists this node as a voter";

/// Returns the problem of a closed store, followed by the remedies.
pub(crate) fn closed_reason(id: &GroupId, why: &str) -> String {
    format!(
        "the group is not open, and {why}. Have the program open it on this host and on all that \
         are to keep it, and retry. If it is no longer needed, run {} on each host",
        forget(id)
    )
}

fn forget(id: &GroupId) -> String {
    format!("`mosaik forget DIR --group {}`", Short(id))
}

pub(crate) fn unreadable(error: &str) -> String {
    format!("its storage cannot be read ({error})")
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

/// Returns false if a peer's record shows that it does not have this store.
fn may_hold(peer: &PeerEntry, store: &ClosedStore) -> bool {
    let is_unnamed = match store.content {
        // Eventual collections are left out of a full list without a mark.
        Content::Eventual => peer.stores_besides([]) >= limits::STORED_GROUPS,
        _ if store.summary.is_zoned && peer.lists_store(StoredGroup::InZone) => true,
        _ => peer.lists_store(StoredGroup::Unlisted),
    };
    is_unnamed
        || !peer.abilities().has(Abilities::STORE_LIST)
        || peer.is_in(&store.id)
        || peer.lists_store(StoredGroup::Id(store.id))
        || peer.lists_store(StoredGroup::Id(store.summary.key))
}
