//! The oracles of the fields of a [`Status`].

use mosaik_proto::{
    PeerId,
    groups::{Blocked, Index, Status},
    raft::{ReplicaId, Role},
    time::Instant,
};

use super::{CutSince, Member, MemberId, STALE, Signals, explain, is_older, spare};

/// A status, and the moment and place at which it is shown.
#[derive(Clone, Copy)]
struct Shown<'a> {
    signals: &'a Signals,
    now: Instant,
    member: &'a Member,
    status: &'a Status,
    cut: CutSince<'a>,
}

impl Signals {
    /// Checks every field of a status that a member shows now. Its process must not be frozen.
    ///
    /// # Errors
    /// Names the first field that is false.
    pub fn status(
        &self,
        now: Instant,
        id: MemberId,
        status: &Status,
        applied: Index,
        cut: CutSince<'_>,
    ) -> Result<(), String> {
        if status.online {
            self.online(now, id, applied)?;
        }
        let Ok((member, _)) = self.member(id) else { return Ok(()) };
        let shown = Shown { signals: self, now, member, status, cut };
        explain("leader", || shown.leader())?;
        explain("blocked", || shown.blocked())?;
        explain("durable", || shown.positions())?;
        explain("lag", || shown.lags())?;
        explain("voters", || shown.identities())?;
        if member.has_default_bounds {
            explain("bonds", || shown.connections())?;
            explain("tolerates", || shown.tolerates())?;
        }
        Ok(())
    }
}

impl Shown<'_> {
    /// `role`, `term` and `leader`: the leader is the member that was elected in this term.
    fn leader(self) -> Result<(), String> {
        let Status { role, term, leader, replica, lineage, .. } = *self.status;
        if (role == Role::Leader)
            != (leader.is_some() && leader == replica.map(|replica| replica.peer))
        {
            return Err(format!("it is a {role:?}, and its leader is {leader:?}"));
        }
        let Some(leader) = leader else { return Ok(()) };
        let cluster = lineage.and_then(|lineage| self.signals.clusters.get(&lineage));
        if cluster.and_then(|cluster| cluster.leaders.get(&term)) != Some(&leader) {
            return Err(format!("{} was not elected in {term:?}", self.signals.name(leader)));
        }
        if self.member.has_default_bounds { self.is_reachable(leader) } else { Ok(()) }
    }

    /// `blocked`: an offline member has a reason, and a split brain names a real second cluster.
    fn blocked(self) -> Result<(), String> {
        let Status { online, ref blocked, lineage, .. } = *self.status;
        let serves = matches!(blocked, None | Some(Blocked::Conflict(_)));
        if online != serves {
            return Err(format!("online is {online}, and the reason is {blocked:?}"));
        }
        match blocked {
            Some(Blocked::Conflict(other) | Blocked::Stopped(other))
                if Some(*other) == lineage || !self.signals.clusters.contains_key(other) =>
            {
                Err(format!("{other:?} is not a second cluster"))
            }
            _ => Ok(()),
        }
    }

    /// `log`, `committed` and `durable`.
    fn positions(self) -> Result<(), String> {
        let Status { log, committed, durable, .. } = *self.status;
        if committed.max(durable) > log.index() {
            return Err(format!("{committed} is committed and {durable} durable, of {log:?}"));
        }
        // Positions are published late, so this one may be from before a truncation.
        let stored = self.member.most_stored();
        if durable > stored {
            return Err(format!("it reports {durable}, but its disk has {stored}"));
        }
        Ok(())
    }

    /// `learners` and `Member::lag`: only a leader has them, and a durable entry is on that disk.
    fn lags(self) -> Result<(), String> {
        let members = self.status.voters.iter().chain(&self.status.learners);
        for lag in members.filter_map(|member| member.lag) {
            let name = || self.signals.name(lag.replica.peer);
            if self.status.role != Role::Leader {
                return Err(format!("it does not lead, but reports the lag of {}", name()));
            }
            let records = self.signals.replica(self.member.id.1, lag.replica);
            let synced = records.filter_map(|record| record.synced_entry).max();
            if synced.is_some_and(|synced| synced < lag.durable) {
                return Err(format!("{} has synced {synced:?}, not {:?}", name(), lag.durable));
            }
        }
        Ok(())
    }

    /// `replica`, `can_vote`, `voters`, `learners` and `forked_from` name what exists.
    fn identities(self) -> Result<(), String> {
        let Status { replica, can_vote, forked_from, ref voters, ref learners, .. } = *self.status;
        if replica.is_some_and(|replica| self.signals.host(replica.peer) != Some(self.member.id.0))
        {
            return Err(format!("{replica:?} belongs to another host"));
        }
        if can_vote && !self.member.may_vote {
            return Err("it can vote, although it was never allowed to".to_owned());
        }
        if forked_from.is_some_and(|(parent, _)| !self.signals.clusters.contains_key(&parent)) {
            return Err(format!("its parent {forked_from:?} never existed"));
        }
        let records = |replica: ReplicaId| self.signals.replica(self.member.id.1, replica);
        if let Some(voter) = voters.iter().find(|it| !records(it.replica).any(|it| it.may_vote)) {
            return Err(format!("{:?} was never allowed to vote", voter.replica));
        }
        match learners.iter().find(|learner| records(learner.replica).next().is_none()) {
            Some(learner) => Err(format!("the learner {:?} never existed", learner.replica)),
            None => Ok(()),
        }
    }

    /// `bonds` and `Member::linked`.
    fn connections(self) -> Result<(), String> {
        let members = self.status.voters.iter().chain(&self.status.learners);
        let linked = members.filter(|member| member.linked).map(|member| member.replica.peer);
        linked.chain(self.status.bonds.iter().copied()).try_for_each(|it| self.is_reachable(it))
    }

    fn tolerates(self) -> Result<(), String> {
        let Status { tolerates, ref voters, .. } = *self.status;
        if tolerates == 0 {
            return Ok(());
        }
        let unusable: Vec<_> =
            voters.iter().filter_map(|it| self.is_usable(it.replica).err()).collect();
        if tolerates > spare(voters.len(), unusable.len()) {
            return Err(format!("it is {tolerates}, but of {} voters {unusable:?}", voters.len()));
        }
        Ok(())
    }

    /// Checks that a peer was a member of the group and could be reached, at most [`STALE`] ago.
    fn is_reachable(self, peer: PeerId) -> Result<(), String> {
        let host = self.signals.host(peer).ok_or_else(|| format!("{peer} is not a host"))?;
        let id = (host, self.member.id.1);
        if let Some(since) = self.stale((self.cut)(self.member.id.0, host)) {
            return Err(format!("{host} has been cut off since {since:?}"));
        }
        let mut records = self.signals.members.iter().rev().filter(|record| record.id == id);
        if records.any(|record| self.stale(record.closed).is_none()) {
            return Ok(());
        }
        Err(format!("{host} has not been a member for {STALE:?}"))
    }

    /// Checks that a replica was reachable and its disk worked, at most [`STALE`] ago.
    fn is_usable(self, replica: ReplicaId) -> Result<(), String> {
        self.is_reachable(replica.peer)?;
        let mut why = "never ran".to_owned();
        for record in self.signals.replica(self.member.id.1, replica) {
            let trouble = record.failed.into_iter().chain(record.writing_since()).min();
            why = match (self.stale(record.closed), self.stale(trouble)) {
                (Some(since), _) => format!("stopped at {since:?}"),
                (_, Some(since)) => format!("has completed no write since {since:?}"),
                (None, None) => return Ok(()),
            };
        }
        Err(format!("{} {why}", self.signals.name(replica.peer)))
    }

    /// Returns the time of an event if the member must know of it by now.
    fn stale(self, event: Option<Instant>) -> Option<Instant> {
        event.filter(|at| is_older(self.now, *at, STALE))
    }
}
