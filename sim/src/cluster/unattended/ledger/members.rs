//! What each process has shown, which replicas exist, and which deaths can be proven.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    PeerId,
    internal::sorted::SortedMap,
    raft::{Lineage, ReplicaId},
    time::Instant,
};

use crate::net::HostId;

/// A member applies committed writes before it has stored them, by at most this time.
const SYNC_LAG: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Members {
    /// All processes, in the order of their starts.
    all: Vec<Member>,
    latest: SortedMap<HostId, usize>,
    /// The last process that had each replica id, and the name of that id in the timeline.
    replicas: SortedMap<ReplicaId, (usize, String)>,
    has_had_data_on_disk: bool,
}

pub(super) struct Member {
    pub(super) host: HostId,
    pub(super) is_writer: bool,
    pub(super) is_durable: bool,
    pub(super) view: View,
    pub(super) replica: Option<Replica>,
    pub(super) reports: Vec<Report>,
    life: Life,
}

/// The witnesses are the processes that were connected when the exit began.
enum Life {
    Running,
    Exiting { witnesses: Vec<usize> },
    Ended { witnesses: Vec<usize> },
}

/// A member's status and content at one time.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) replica: Option<ReplicaId>,
    pub(crate) lineage: Option<Lineage>,
    pub(crate) parent: Option<Lineage>,
    pub(crate) voters: BTreeSet<ReplicaId>,
    pub(crate) bonds: BTreeSet<PeerId>,
    pub(crate) leads: bool,
    pub(crate) is_online: bool,
    /// The lineage against which this one has lost a split brain.
    pub(crate) stopped_by: Option<Lineage>,
    pub(crate) has_commands: bool,
    pub(crate) keys: BTreeSet<u64>,
}

/// A member's copy of one lineage. On a disk it outlives the process.
pub(super) struct Replica {
    id: ReplicaId,
    pub(super) lineage: Lineage,
    voters: BTreeSet<ReplicaId>,
    /// The keys, with the times at which they appeared here.
    pub(super) keys: SortedMap<u64, Instant>,
}

/// A notice that a rule requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Report {
    WritesDiscarded(Lineage),
    Recovered,
    HandoverFailed,
}

impl Members {
    pub(crate) fn start(&mut self, host: HostId, is_writer: bool, is_durable: bool) {
        let previous = self.latest.insert(host, self.all.len()).filter(|_| is_durable);
        let replica = previous.and_then(|previous| self.all[previous].replica.take());
        self.all.push(Member {
            host,
            is_writer,
            is_durable,
            view: View::default(),
            replica,
            reports: Vec::new(),
            life: Life::Running,
        });
    }

    pub(crate) fn begin_exit(&mut self, host: HostId) {
        let Some(member) = self.running().find(|member| member.host == host) else { return };
        let witnesses = self.running().filter(|it| it.is_writer && it.is_connected_to(member));
        let witnesses = witnesses.map(|witness| self.latest[&witness.host]).collect();
        self.on_mut(host).life = Life::Exiting { witnesses };
    }

    pub(super) fn end(&mut self, host: HostId, is_heard: bool, now: Instant) {
        let member = self.on_mut(host);
        let witnesses = match &mut member.life {
            Life::Exiting { witnesses } if is_heard => std::mem::take(witnesses),
            _ => Vec::new(),
        };
        member.life = Life::Ended { witnesses };
        if let Some(replica) = &mut member.replica {
            replica.keys.retain(|_, since| *since + SYNC_LAG <= now);
        }
    }

    pub(super) fn report(&mut self, host: HostId, report: Report) {
        self.on_mut(host).reports.push(report);
    }

    /// Removes and returns the member's replica if `view` shows another one.
    pub(super) fn take_replaced(&mut self, host: HostId, view: &View) -> Option<Replica> {
        self.on_mut(host).replica.take_if(|replica| {
            view.replica.is_some_and(|id| id != replica.id)
                || view.lineage.is_some_and(|lineage| lineage != replica.lineage)
        })
    }

    /// Records a view. `content` is that of its lineage.
    pub(super) fn observe(
        &mut self,
        host: HostId,
        view: View,
        content: Option<&BTreeSet<u64>>,
        now: Instant,
    ) {
        if let Some(replica_id) = view.replica {
            let earlier =
                self.replicas.values().filter(|(it, _)| self.all[*it].host == host).count();
            let name = || if earlier == 0 { host.to_string() } else { format!("{host}.{earlier}") };
            self.replicas.entry(replica_id).or_insert_with(|| (0, name())).0 = self.latest[&host];
        }
        self.has_had_data_on_disk |= view.has_commands && self.on(host).is_durable;
        let member = self.on_mut(host);
        if let (Some(id), Some(lineage), Some(content)) = (view.replica, view.lineage, content) {
            let empty = || Replica { id, lineage, voters: BTreeSet::new(), keys: SortedMap::new() };
            let replica = member.replica.get_or_insert_with(empty);
            replica.voters.clone_from(&view.voters);
            // Other keys are left over from the previous replica.
            for key in view.keys.intersection(content) {
                replica.keys.entry(*key).or_insert(now);
            }
        }
        member.view = view;
    }

    /// Names a replica id after its host: `h3`, then `h3.1` and so on.
    pub(crate) fn name(&self, replica: &ReplicaId) -> String {
        self.replicas
            .get(replica)
            .map_or_else(|| format!("{:?}", replica.id), |(_, name)| name.clone())
    }

    /// Returns the host on which this replica runs.
    pub(crate) fn host_of(&self, replica: &ReplicaId) -> Option<HostId> {
        self.running()
            .find(|member| member.view.replica == Some(*replica))
            .map(|member| member.host)
    }

    pub(super) fn on(&self, host: HostId) -> &Member {
        &self.all[self.latest[&host]]
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Member> {
        self.all.iter().filter(|member| member.is_running())
    }

    pub(super) fn count_living(&self, replicas: &BTreeSet<ReplicaId>) -> usize {
        replicas.iter().filter_map(|id| self.host_of(id)).count()
    }

    pub(super) fn is_durable(&self, replica: &ReplicaId) -> bool {
        self.owner(replica).is_some_and(|member| member.is_durable)
    }

    pub(super) const fn has_had_data_on_disk(&self) -> bool {
        self.has_had_data_on_disk
    }

    /// Returns true for the replica of a reader, or of a diskless learner of durable voters.
    pub(super) fn is_reader_copy(&self, member: &Member, replica: &Replica) -> bool {
        let is_diskless_learner = !member.is_durable && !replica.voters.contains(&replica.id);
        !member.is_writer
            || is_diskless_learner && replica.voters.iter().any(|it| self.is_durable(it))
    }

    /// Returns true if a replica runs, or is diskless and a running process has proof of its death.
    /// A released lock is not counted, because a host may have no directory for it.
    pub(super) fn is_accounted_for(&self, replica: &ReplicaId) -> bool {
        let Some(owner) = self.owner(replica).filter(|owner| !owner.is_durable) else {
            return self.host_of(replica).is_some();
        };
        let is_witnessed = matches!(&owner.life, Life::Ended { witnesses }
            if owner.view.replica == Some(*replica) && witnesses.iter().any(|it| self.all[*it].is_running()));
        is_witnessed || self.running().any(|member| member.peer() == Some(replica.peer))
    }

    /// Returns true if every writer that has ever run is back, or proven dead.
    pub(super) fn are_writers_accounted_for(&self) -> bool {
        let writers = self.all.iter().filter(|member| member.is_writer);
        writers.filter_map(|member| member.view.replica).all(|id| self.is_accounted_for(&id))
    }

    fn owner(&self, replica: &ReplicaId) -> Option<&Member> {
        self.replicas.get(replica).map(|(number, _)| &self.all[*number])
    }

    fn on_mut(&mut self, host: HostId) -> &mut Member {
        &mut self.all[self.latest[&host]]
    }
}

impl Member {
    pub(super) fn peer(&self) -> Option<PeerId> {
        self.view.replica.map(|id| id.peer)
    }

    pub(super) fn is_connected_to(&self, other: &Self) -> bool {
        let lists = |a: &Self, b: &Self| b.peer().is_some_and(|it| a.view.bonds.contains(&it));
        lists(self, other) && lists(other, self)
    }

    /// Returns the replica, if it has keys.
    pub(super) fn data(&self) -> Option<&Replica> {
        self.replica.as_ref().filter(|replica| !replica.keys.is_empty())
    }

    const fn is_running(&self) -> bool {
        matches!(self.life, Life::Running)
    }
}

impl View {
    /// Returns true if the member leads or, as a sole voter, is about to.
    pub(super) fn is_in_charge(&self) -> bool {
        self.leads || self.voters.len() == 1 && self.voters.first() == self.replica.as_ref()
    }
}
