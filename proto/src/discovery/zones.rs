//! Zones: advertising streams, groups and functions only to peers with valid tickets (TKT-10).

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use super::{
    Abilities, DiscoveryCore, Output, Step, Timer, connect_reasons::ConnectReason,
    zone_only::Hidden,
};
use crate::{
    ids::{FunctionId, GroupId, LinkId, PeerId, StreamId},
    limits,
    tickets::Zone,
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

/// This node's zones, and the zone-only advertisement last sent on each connection.
#[derive(Debug, Default)]
pub(super) struct Zones {
    ours: Vec<Presence>,
    told: BTreeMap<LinkId, Hidden>,
    /// Peers that received a zone-only advertisement on any connection, and must be told when it is
    /// withdrawn.
    knowing: BTreeSet<PeerId>,
    /// Zone members to stay connected to, because zone-only advertisements are never forwarded.
    members: BTreeSet<PeerId>,
}

impl Zones {
    /// Forgets what was sent on a closed connection.
    pub(super) fn forget(&mut self, link: LinkId) {
        self.told.remove(&link);
    }
}

impl DiscoveryCore {
    /// Replaces the set of zones that this node has joined.
    pub(super) fn enter_zones(&mut self, ours: Vec<Presence>, step: &mut Step<'_>) {
        let all = ours.iter().fold(Hidden::default(), join);
        self.zones.ours = ours;
        if self.catalog.hide_local(all) {
            step.out.push(Output::Changed(self.me));
        }
        let peers = self.catalog.signed_peers().map(|entry| entry.id());
        for peer in peers.collect::<Vec<_>>() {
            self.check_zone_member(peer, step);
        }
    }

    /// Checks a peer's tickets for this node's zones. A member gets a connection and the zone-only
    /// advertisements.
    pub(super) fn check_zone_member(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let Zones { ours, told, knowing, .. } = &self.zones;
        if ours.is_empty() && told.is_empty() && knowing.is_empty() {
            return;
        }
        let mut hidden = Hidden::default();
        let (mut member, mut again) = (false, None);
        if let Some(entry) = self.catalog.signed(&peer) {
            for ours in &self.zones.ours {
                let validators = ours.zone.validators();
                match self.resources.with_deadlines(|it| it.validate(validators, entry, step.now)) {
                    Ok(_) => {
                        member = true;
                        hidden = join(hidden, ours);
                    }
                    Err(refusal) if refusal.may_pass() => again = Some(limits::TICKET_LOOK),
                    Err(_) => {}
                }
            }
            if !entry.abilities().has(Abilities::TICKETS) {
                hidden = Hidden::default();
            }
        }
        self.timers.set(Timer::Member(peer), again.map(|wait| step.now.mono + wait));
        let room = self.zones.members.len() < limits::ZONE_MEMBERS;
        if member && room && self.zones.members.insert(peer) {
            self.wants.add(peer, ConnectReason::Zone, Vec::new(), step.out);
        } else if !member && self.zones.members.remove(&peer) {
            self.wants.release(peer, ConnectReason::Zone, step.out);
        }
        let Some(link) = self.links.get(&peer) else { return };
        let told = self.zones.told.get(link);
        let nothing = hidden.is_empty() && !self.zones.knowing.contains(&peer);
        if told.map_or(nothing, |told| *told == hidden) {
            return;
        }
        if let Some(queue) = self.queues.get_mut(link) {
            if hidden.is_empty() {
                self.zones.knowing.remove(&peer);
            } else {
                self.zones.knowing.insert(peer);
            }
            queue.hidden = Some(hidden.encode());
            self.zones.told.insert(*link, hidden);
            self.ready.insert(*link);
        }
    }

    /// Stores the zone-only advertisement received from a connected peer.
    pub(super) fn on_hidden(&mut self, link: LinkId, hidden: Hidden, step: &mut Step<'_>) {
        let Some(queue) = self.queues.get(&link) else { return };
        let peer = queue.peer;
        if self.catalog.set_hidden(&peer, hidden) {
            self.show(peer, None, step);
        }
    }
}

fn join(mut all: Hidden, presence: &Presence) -> Hidden {
    all.streams.extend(&presence.streams);
    all.groups.extend(&presence.groups);
    all.functions.extend(&presence.functions);
    all
}
