//! Zones: advertising streams, groups and functions only to peers with valid tickets (TKT-10).

use alloc::{collections::BTreeSet, vec::Vec};

use super::{
    Catalog, Output, connect_reasons::ConnectReason, context::Cx, timer::Timer, zone_only::Hidden,
};
use crate::{
    ids::{FunctionId, GroupId, LinkId, PeerId, StreamId},
    limits,
    support::{resources::Resources, sorted::SortedMap},
    tickets::Zone,
    time::Now,
};

/// A zone that this node has joined, and what it advertises to the zone's members.
#[derive(Clone, Debug)]
pub struct Presence {
    /// The zone's name and ticket validators.
    pub zone: Zone,
    /// The streams that this node produces in the zone.
    pub streams: BTreeSet<StreamId>,
    /// The groups that this node has joined in the zone.
    pub groups: BTreeSet<GroupId>,
    /// The functions that this node serves in the zone.
    pub functions: BTreeSet<FunctionId>,
}

impl Catalog {
    /// TKT-10: returns true if `peer` must not learn of something, because it is in a zone that
    /// `has` it, and the peer is in no such zone.
    pub(crate) fn conceals_from(
        &self,
        peer: &PeerId,
        has: impl Fn(&Presence) -> bool,
        resources: &mut Resources,
        now: Now,
    ) -> bool {
        let mut zones = self.zones().iter().filter(|ours| has(ours)).peekable();
        let is_zoned = zones.peek().is_some();
        let Some(entry) = self.signed(peer) else { return is_zoned };
        let admits = |ours: &Presence| {
            resources.with_deadlines(|it| it.validate(ours.zone.validators(), entry, now)).is_ok()
        };
        is_zoned && !zones.any(admits)
    }
}

/// The zone-only advertisement last sent on each connection.
#[derive(Debug, Default)]
pub(super) struct Zones {
    told: SortedMap<LinkId, Hidden>,
    /// Peers that received a zone-only advertisement on any connection, and must be told when it is
    /// withdrawn.
    knowing: BTreeSet<PeerId>,
    /// Zone members to stay connected to, because zone-only advertisements are never forwarded.
    members: BTreeSet<PeerId>,
    resources: Resources,
}

impl Zones {
    pub(super) fn new() -> Self {
        Self { resources: Resources::unshared(0), ..Self::default() }
    }

    /// Validates tickets with the resources of the node from now on.
    pub(super) fn share_resources(&mut self, resources: &Resources) {
        self.resources = resources.clone();
    }

    /// Forgets what was sent on a closed connection.
    pub(super) fn forget(&mut self, link: LinkId) {
        self.told.remove(&link);
    }

    /// Replaces the set of zones that this node has joined.
    pub(super) fn enter(&mut self, ours: Vec<Presence>, cx: &mut Cx<'_>) {
        let all = ours.iter().fold(Hidden::default(), join);
        if cx.catalog.hide_local(ours, all) {
            cx.out.push(Output::Changed(cx.me));
        }
        let peers = cx.catalog.signed_peers().map(|entry| entry.id());
        for peer in peers.collect::<Vec<_>>() {
            self.check_member(peer, cx);
        }
    }

    /// Checks a peer's tickets for this node's zones. A member gets a connection and the zone-only
    /// advertisements.
    pub(super) fn check_member(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        if cx.catalog.zones().is_empty() && self.told.is_empty() && self.knowing.is_empty() {
            return;
        }
        let mut hidden = Hidden::default();
        let (mut member, mut again) = (false, None);
        if let Some(entry) = cx.catalog.signed(&peer) {
            for ours in cx.catalog.zones() {
                let validators = ours.zone.validators();
                match self.resources.with_deadlines(|it| it.validate(validators, entry, cx.now)) {
                    Ok(_) => {
                        member = true;
                        hidden = join(hidden, ours);
                    }
                    Err(refusal) if refusal.may_pass() => again = Some(limits::TICKET_LOOK),
                    Err(_) => {}
                }
            }
        }
        cx.timers.set(Timer::Member(peer), again.map(|wait| cx.now.mono + wait));
        let room = self.members.len() < limits::ZONE_MEMBERS;
        if member && room && self.members.insert(peer) {
            cx.want(peer, ConnectReason::Zone, Vec::new());
        } else if !member && self.members.remove(&peer) {
            cx.release(peer, ConnectReason::Zone);
        }
        let Some(link) = cx.connections.link(&peer) else { return };
        let told = self.told.get(&link);
        let nothing = hidden.is_empty() && !self.knowing.contains(&peer);
        if told.map_or(nothing, |told| *told == hidden) {
            return;
        }
        if let Some(queue) = cx.connections.queue_mut(link) {
            if hidden.is_empty() {
                self.knowing.remove(&peer);
            } else {
                self.knowing.insert(peer);
            }
            queue.hidden = Some(hidden.encode());
            self.told.insert(link, hidden);
            cx.connections.wake(link);
        }
    }
}

fn join(mut all: Hidden, presence: &Presence) -> Hidden {
    all.streams.extend(&presence.streams);
    all.groups.extend(&presence.groups);
    all.functions.extend(&presence.functions);
    all
}
