//! Checks what groups tell their applications against what all members have really done.
//!
//! [`Signals`] records the inputs and outputs of every member. Each oracle takes a signal at the
//! moment when it is shown, and checks its definition in `docs/reference/signals.md`. A write
//! always means one that was acknowledged in the lineage of the member.

mod member;
mod status;

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    PeerId,
    groups::{Blocked, Index, Input, Output, Status},
    ids::GroupId,
    internal::sorted::SortedMap,
    node::{Action, Event},
    raft::{Lineage, ReplicaId, Role, Term},
    time::Instant,
};

use self::member::Member;
use crate::net::HostId;

/// The start of the message of every failed oracle.
pub const FALSE_SIGNAL: &str = "false signal";

/// How old a member's knowledge of writes and of other members may be.
const STALE: Duration = Duration::from_secs(10);
/// How long a write to the disk of an online member may be pending.
const STALLED: Duration = Duration::from_secs(5);
/// The clocks that measure these times drift, and timers are rounded up.
const CLOCK_ERROR: Duration = Duration::from_millis(5);

/// A host's member of a group.
pub type MemberId = (HostId, GroupId);

/// Returns since when no packet has passed between two hosts, in at least one direction.
pub type CutSince<'a> = &'a dyn Fn(HostId, HostId) -> Option<Instant>;

/// The history of all group members of a world, and the oracles that use it.
#[derive(Debug, Default)]
pub struct Signals {
    /// One record for each time that a replica was opened.
    members: Vec<Member>,
    /// The positions in `members` of those that are still open.
    open: SortedMap<MemberId, usize>,
    /// The peer id of each host.
    hosts: SortedMap<HostId, PeerId>,
    clusters: SortedMap<Lineage, Cluster>,
}

/// What has happened in one lineage.
#[derive(Debug, Default)]
struct Cluster {
    /// The times at which the highest acknowledged index rose, and its new values.
    acknowledged: Vec<(Instant, Index)>,
    leaders: SortedMap<Term, PeerId>,
    /// When a member first applied the decision that this lineage lost a split brain.
    stopped: Option<Instant>,
    /// True once an operator has made a request that can resume this lineage.
    overruled: bool,
}

impl Signals {
    /// Records an event that a host is about to handle.
    pub fn event(&mut self, now: Instant, host: HostId, event: &Event) {
        match event {
            Event::LocalEntry(entry) => {
                self.hosts.insert(host, entry.id());
            }
            Event::Group { group, input } => self.input(now, (host, *group), input),
            _ => {}
        }
    }

    /// Records an action of a host.
    pub fn action(&mut self, now: Instant, host: HostId, action: &Action) {
        let Action::Group { group, output } = action else { return };
        let Some(&at) = self.open.get(&(host, *group)) else { return };
        match output {
            Output::Status(status) => self.on_status(now, at, status),
            Output::Closed => {
                self.open.remove(&(host, *group));
                self.members[at].close(now);
            }
            output => self.members[at].output(now, output),
        }
    }

    /// Records that a client was told that the write at `index` is committed.
    pub fn acknowledged(&mut self, now: Instant, lineage: Lineage, index: Index) {
        let acknowledged = &mut self.clusters.entry(lineage).or_default().acknowledged;
        if acknowledged.last().is_none_or(|(_, highest)| *highest < index) {
            acknowledged.push((now, index));
        }
    }

    /// Records that the process of a host has exited.
    pub fn ended(&mut self, now: Instant, host: HostId) {
        for (_, at) in self.open.extract_if(|(of, _), _| *of == host) {
            self.members[at].close(now);
        }
    }

    /// Returns the last status that the core of an open member published.
    #[must_use]
    pub fn published(&self, id: MemberId) -> Option<&Status> {
        self.members[*self.open.get(&id)?].status.as_ref()
    }

    /// Checks a member that is shown as online, and whose state machine has reached `applied`.
    ///
    /// # Errors
    /// Fails if it knows no leader, lacks a write that it must have, or has an unusable disk.
    pub fn online(&self, now: Instant, id: MemberId, applied: Index) -> Result<(), String> {
        explain("online", || {
            let (member, status) = self.member(id)?;
            let lineage = status.lineage.ok_or("it has no lineage")?;
            status.leader.ok_or("it knows no leader")?;
            self.has_writes(lineage, member.opened, applied)
                .map_err(|what| format!("{what}, before the member was opened"))?;
            if let Some(since) = member.failed.filter(|since| *since < now) {
                return Err(format!("its disk has failed since {since:?}"));
            }
            if !member.has_default_bounds {
                return Ok(());
            }
            if let Some(since) = member.writing_since().filter(|at| is_older(now, *at, STALLED)) {
                return Err(format!("a write to its disk has been pending since {since:?}"));
            }
            let age = now.since(Instant::ZERO).saturating_sub(STALE + CLOCK_ERROR);
            self.has_writes(lineage, Instant::ZERO + age, applied)
        })
    }

    /// Checks a member that is shown as loaded.
    ///
    /// # Errors
    /// Fails if it has not applied the first commit index that its store or a leader provided.
    pub fn loaded(&self, id: MemberId, applied: Index) -> Result<(), String> {
        explain("loaded", || match self.member(id)?.0.first_commit {
            None => Err("it knows no commit index".to_owned()),
            Some(commit) if applied < commit => Err(format!("it applied {applied} of {commit}")),
            Some(_) => Ok(()),
        })
    }

    /// Checks a `sync()` or a linearizable read that was called at `called` and has succeeded.
    ///
    /// # Errors
    /// Fails if it misses an earlier write, or if the lineage had lost a split brain by then.
    pub fn synced(&self, called: Instant, lineage: Lineage, applied: Index) -> Result<(), String> {
        explain("in sync", || {
            let cluster = self.clusters.get(&lineage).filter(|cluster| !cluster.overruled);
            match cluster.and_then(|cluster| cluster.stopped).filter(|at| *at < called) {
                Some(at) => Err(format!("{lineage:?} lost a split brain at {at:?}")),
                None => self.has_writes(lineage, called, applied),
            }
        })
    }

    /// Checks a `redundant()` that was called at `called` and has resolved.
    ///
    /// # Errors
    /// Fails unless more than a bare majority of the voters have been of use since the call.
    pub fn redundant(&self, called: Instant, id: MemberId) -> Result<(), String> {
        explain("redundant", || {
            let (member, status) = self.member(id)?;
            let lineage = status.lineage.ok_or("it has no lineage")?;
            let needed = self.last_write(lineage, called).map_or(Index::ZERO, |(_, index)| index);
            let failure = |replica: ReplicaId| {
                let mut why = "it never ran".to_owned();
                for voter in self.replica(id.1, replica) {
                    why = voter.was_usable_after(called, needed).err()?;
                }
                Some(format!("{}: {why}", self.name(replica.peer)))
            };
            let check = |status: &Status| {
                if status.log.index().is_zero() {
                    // The first write makes the writers voters, and until then there is only one.
                    let writers = self.members.iter().filter(|it| it.id.1 == id.1 && it.may_vote);
                    let mut replicas: BTreeSet<_> = writers.filter_map(|it| it.replica).collect();
                    replicas.retain(|replica| failure(*replica).is_none());
                    let few =
                        format!("since {called:?}, only {} writers were usable", replicas.len());
                    return if replicas.len() >= 3 { Ok(()) } else { Err(few) };
                }
                let voters = &status.voters;
                let failed: Vec<_> = voters.iter().filter_map(|it| failure(it.replica)).collect();
                if spare(voters.len(), failed.len()) > 0 {
                    return Ok(());
                }
                Err(format!("since {called:?}, of {} voters {failed:?}", voters.len()))
            };
            check(status).or_else(|why| member.status_at_reply().map_or(Err(why), check))
        })
    }

    /// Checks a peer that a member has named as its leader.
    ///
    /// # Errors
    /// Fails if that peer has never led the member's lineage.
    pub fn leader(&self, id: MemberId, leader: PeerId) -> Result<(), String> {
        explain("leader", || {
            let lineage = self.member(id)?.1.lineage.ok_or("it has no lineage")?;
            let mut leaders = self.clusters.get(&lineage).into_iter().flat_map(|it| &it.leaders);
            if leaders.any(|(_, peer)| *peer == leader) {
                return Ok(());
            }
            Err(format!("{} was never elected", self.name(leader)))
        })
    }

    /// Checks a position that is shown as the end of a member's log.
    ///
    /// # Errors
    /// Fails if the log ends elsewhere.
    pub fn logged(&self, id: MemberId, index: Index) -> Result<(), String> {
        // The last position stays visible after the member has left.
        let Ok((member, _)) = self.member(id) else { return Ok(()) };
        explain("log", || match member.log {
            end if end == index => Ok(()),
            end => Err(format!("the log ends at {end}, not at {index}")),
        })
    }

    fn input(&mut self, now: Instant, id: MemberId, input: &Input) {
        if let Input::Join(config) = input {
            self.open.insert(id, self.members.len());
            return self.members.push(Member::new(id, config, now));
        }
        let Some(&at) = self.open.get(&id) else { return };
        let resumed = match input {
            Input::Recover { .. } => self.published(id).and_then(|status| status.lineage),
            Input::Yield { to, .. } => Some(*to),
            _ => None,
        };
        if let Some(lineage) = resumed {
            self.clusters.entry(lineage).or_default().overruled = true;
        }
        // A sole voter is elected when its own vote is stored. It may yield within the same step.
        if let (Input::Persisted(_), Some(status)) = (input, &self.members[at].status)
            && let (Role::Candidate, Some(lineage)) = (status.role, status.lineage)
            && let [voter] = &status.voters[..]
            && status.replica == Some(voter.replica)
        {
            let leaders = &mut self.clusters.entry(lineage).or_default().leaders;
            leaders.entry(status.term).or_insert(voter.replica.peer);
        }
        self.members[at].input(now, input);
    }

    fn on_status(&mut self, now: Instant, at: usize, status: &Status) {
        let member = &mut self.members[at];
        if member.replica.is_some() && member.replica != status.replica {
            let mut former = member.clone();
            former.close(now);
            self.members.push(former);
        }
        self.members[at].publish(now, status);
        let Some(lineage) = status.lineage else { return };
        let cluster = self.clusters.entry(lineage).or_default();
        if let (Role::Leader, Some(replica)) = (status.role, status.replica) {
            cluster.leaders.entry(status.term).or_insert(replica.peer);
        }
        if matches!(status.blocked, Some(Blocked::Stopped(_))) {
            cluster.stopped.get_or_insert(now);
        }
    }

    fn member(&self, id: MemberId) -> Result<(&Member, &Status), String> {
        let member = &self.members[*self.open.get(&id).ok_or("it is not a member")?];
        Ok((member, member.status.as_ref().ok_or("it has not started")?))
    }

    /// Returns the records of a replica, one for each time that it was opened.
    fn replica(&self, group: GroupId, replica: ReplicaId) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |it| it.id.1 == group && it.replica == Some(replica))
    }

    fn host(&self, peer: PeerId) -> Option<HostId> {
        self.hosts.iter().find(|(_, of)| **of == peer).map(|(host, _)| *host)
    }

    fn name(&self, peer: PeerId) -> String {
        self.host(peer).map_or_else(|| peer.to_string(), |host| host.to_string())
    }

    /// Returns the highest write that was acknowledged before `time`.
    fn last_write(&self, lineage: Lineage, time: Instant) -> Option<(Instant, Index)> {
        let writes = &self.clusters.get(&lineage)?.acknowledged;
        writes[..writes.partition_point(|(at, _)| *at < time)].last().copied()
    }

    fn has_writes(&self, lineage: Lineage, before: Instant, applied: Index) -> Result<(), String> {
        match self.last_write(lineage, before) {
            Some((at, index)) if applied < index => {
                Err(format!("it has applied {applied}, but {index} was acknowledged at {at:?}"))
            }
            _ => Ok(()),
        }
    }
}

/// Runs an oracle, and names the signal in its error.
pub(crate) fn explain(
    signal: &str,
    oracle: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    oracle().map_err(|what| format!("{FALSE_SIGNAL} `{signal}`: {what}"))
}

fn is_older(now: Instant, since: Instant, limit: Duration) -> bool {
    now.since(since) > limit + CLOCK_ERROR
}

/// Returns how many voters can fail, besides those that are `unusable` already.
const fn spare(voters: usize, unusable: usize) -> usize {
    (voters - unusable).saturating_sub(voters / 2 + 1)
}
