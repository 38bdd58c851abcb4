//! Requests of operators: for another leader, to go on without lost voters, to end a conflict.

use alloc::collections::BTreeSet;

use super::History;
use crate::{
    groups::{
        OperatorError,
        bonds::{Bonds, frames::Announcement},
        config::GroupConfig,
        context::Cx,
    },
    ids::{PeerId, RequestId},
    raft::{Lineage, LogIndex, Role, Seat, Snapshot},
    time::Instant,
};

/// A request that waits for something.
#[derive(Clone, Copy, Debug)]
struct Waiting {
    request: RequestId,
    until: Instant,
}

/// A request to give this history up for another.
#[derive(Clone, Copy, Debug)]
struct Yielding {
    waiting: Waiting,
    to: Lineage,
    /// True if the entry that says so is in the log.
    logged: bool,
}

/// Requests under way. A later one of a kind takes the place of the one before, which is answered.
#[derive(Debug, Default)]
pub(in crate::groups) struct Operator {
    transfer: Option<Waiting>,
    yielding: Option<Yielding>,
    /// A request that this history goes on though it stopped.
    resuming: Option<Waiting>,
    /// A recovery that waits for this snapshot.
    recovering: Option<(RequestId, Snapshot)>,
}

impl Operator {
    /// When the first request has waited for too long.
    pub(in crate::groups) fn deadline(&self) -> Option<Instant> {
        let yielding = self.yielding.iter().map(|yielding| &yielding.waiting);
        let others = self.transfer.iter().chain(&self.resuming);
        others.chain(yielding).map(|waiting| waiting.until).min()
    }

    /// Takes the requests that waited for too long. A recovery ends with its snapshot.
    pub(in crate::groups) fn on_timeout(
        &mut self,
        now: Instant,
    ) -> impl Iterator<Item = RequestId> + use<> {
        let transfer = self.transfer.take_if(|waiting| waiting.until <= now);
        let yielding = self.yielding.take_if(|late| late.waiting.until <= now);
        let resuming = self.resuming.take_if(|waiting| waiting.until <= now);
        let late = [transfer, yielding.map(|yielding| yielding.waiting), resuming];
        late.into_iter().flatten().map(|waiting| waiting.request)
    }

    /// Takes all requests, because the group is left.
    pub(in crate::groups) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        let Self { transfer, yielding, resuming, recovering } = core::mem::take(self);
        let yielding = yielding.map(|yielding| yielding.waiting);
        let all =
            [transfer, yielding, resuming].into_iter().flatten().map(|waiting| waiting.request);
        all.chain(recovering.map(|(request, _)| request))
    }

    /// Notes a request for another leader. Returns the one before.
    pub(in crate::groups) fn transfer(
        &mut self,
        request: RequestId,
        until: Instant,
    ) -> Option<RequestId> {
        self.transfer.replace(Waiting { request, until }).map(|earlier| earlier.request)
    }

    /// Takes the request for another leader, which there is now.
    pub(in crate::groups) fn transferred(&mut self) -> Option<RequestId> {
        self.transfer.take().map(|done| done.request)
    }

    /// Notes a request that this history goes on though it stopped. Returns the one before.
    pub(in crate::groups) fn resume(
        &mut self,
        request: RequestId,
        until: Instant,
    ) -> Option<RequestId> {
        self.resuming.replace(Waiting { request, until }).map(|earlier| earlier.request)
    }

    /// Takes the request for this history to go on, which it does.
    pub(in crate::groups) fn resumed(&mut self) -> Option<RequestId> {
        self.resuming.take().map(|done| done.request)
    }

    /// Notes a recovery that waits until this snapshot is frozen.
    pub(in crate::groups) fn recover(&mut self, request: RequestId, snapshot: Snapshot) {
        self.recovering = Some((request, snapshot));
    }

    /// True while a recovery waits for its snapshot.
    pub(in crate::groups) const fn is_recovering(&self) -> bool {
        self.recovering.is_some()
    }

    /// Takes the recovery whose snapshot at this index could not be written.
    pub(in crate::groups) fn recovery_failed(&mut self, at: LogIndex) -> Option<RequestId> {
        self.recovering
            .take_if(|(_, snapshot)| snapshot.last.index == at)
            .map(|(request, _)| request)
    }

    /// Takes the recovery that waits for what was frozen.
    pub(in crate::groups) fn recovered(&mut self, frozen: &Snapshot) -> Option<RequestId> {
        let waits = self.recovering.take_if(|(_, snapshot)| snapshot == frozen);
        waits.map(|(request, _)| request)
    }

    /// Notes a request to give this history up for another.
    pub(in crate::groups) fn give_up(&mut self, request: RequestId, until: Instant, to: Lineage) {
        let waiting = Waiting { request, until };
        self.yielding = Some(Yielding { waiting, to, logged: false });
    }

    /// True if this history is to yield to `lineage` as soon as that one goes on.
    pub(in crate::groups) fn yields_to(&self, lineage: Lineage) -> bool {
        self.yielding.is_some_and(|yielding| yielding.to == lineage && !yielding.logged)
    }

    /// Notes whether the entry by which this history yields is in the log.
    pub(in crate::groups) const fn logged(&mut self, taken: bool) {
        if let Some(yielding) = &mut self.yielding {
            yielding.logged = taken;
        }
    }

    /// Takes the request to yield to `to`, which is done.
    pub(in crate::groups) fn yielded(&mut self, to: Lineage) -> Option<RequestId> {
        let done = self.yielding.take_if(|yielding| yielding.to == to);
        done.map(|done| done.waiting.request)
    }
}

impl History {
    /// GRP-25: the voter to lead in place of this member; any if none is named.
    pub(in crate::groups) fn successor(
        &self,
        to: Option<PeerId>,
        bonds: &Bonds,
    ) -> Result<Option<Seat>, OperatorError> {
        let leads = self.raft().filter(|raft| raft.role() == Role::Leader);
        let raft = leads.ok_or(OperatorError::NotLeader)?;
        let able = |seat: &Seat| {
            let said = bonds.get(&seat.peer);
            said.is_some_and(|said| said.seat == seat.id && said.can_vote)
        };
        let mut able = raft.membership().seats().into_iter().filter(able);
        match to {
            Some(peer) => {
                let seat = able.find(|seat| seat.peer == peer);
                seat.map(Some).ok_or(OperatorError::NotAVoter(peer))
            }
            None => able.next().map(|_| None).ok_or(OperatorError::NotAVoter(self.me)),
        }
    }

    /// GRP-17: checks that this member can go on without the voters that are said to be gone.
    pub(in crate::groups) fn check_recovery(
        &self,
        gone: &BTreeSet<PeerId>,
        bonds: &Bonds,
    ) -> Result<(), OperatorError> {
        let raft = self.raft().ok_or(OperatorError::NothingToRecover)?;
        if raft.leader().is_some() || raft.log().last().index.0 == 0 {
            return Err(OperatorError::NothingToRecover);
        }
        let seats = self.seats(bonds);
        for seat in raft.membership().seats() {
            // A peer that is here under another seat has lost this one for certain.
            if seats.is_superseded(&seat) {
                continue;
            }
            match (gone.contains(&seat.peer), seats.is_linked(&seat)) {
                (true, true) => return Err(OperatorError::NotGone(seat.peer)),
                (false, false) => return Err(OperatorError::NotLinked(seat.peer)),
                _ => {}
            }
        }
        let (lineage, mine) = (Some(raft.lineage()), raft.log().last());
        let ahead = |said: &Announcement| said.lineage == lineage && said.end > mine;
        match bonds.peers().find(|(_, said)| ahead(said)) {
            Some((peer, _)) => Err(OperatorError::BehindAnother(peer)),
            None => Ok(()),
        }
    }

    /// GRP-55, GRP-60: lets a member without data bootstrap although it waits for others. `None` if it
    /// does not wait, or has data to recover from.
    pub(in crate::groups) fn release(
        &mut self,
        config: &GroupConfig,
        bonds: &Bonds,
        cx: &Cx<'_>,
    ) -> Option<Result<(), OperatorError>> {
        let stuck = self.leader().is_none() || self.leads() && self.delays_first_command(bonds, cx);
        let empty = !self.is_loading() && self.raft().is_none_or(|raft| raft.log().commands() == 0);
        let waits = self.is_bound(config)
            || cx.shared.seeds.is_some()
            || bonds.awaited().len() > 0
            || !self.has_company()
            || self.must_stand_back(bonds);
        if !(stuck && empty && waits && config.can_vote) {
            return None;
        }
        let knows = |(peer, said): (PeerId, &Announcement)| {
            (said.established || said.commands > 0 || said.leads).then_some(peer)
        };
        if let Some(peer) = bonds.peers().find_map(knows) {
            return Some(Err(OperatorError::BehindAnother(peer)));
        }
        self.past.release();
        self.forced = true;
        Some(Ok(()))
    }
}
