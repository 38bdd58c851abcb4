//! Sends tombstones to peers, and receives theirs (GRP-117).
//!
//! A node cannot tell from a peer's record which deleted groups the peer has: zones hide them, and
//! not every store is listed. So each connection gets all tombstones once, on a channel that belongs
//! to no group.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{
    CoreOutput, DeletedLease, DeletionClaim, Env, GroupsCore, NodeOutput, Tombstone,
    bonds::frames,
    context::{Cx, Timer},
    tombstones::{Delivery, names},
};
use crate::{
    Digest,
    core::Outbox,
    discovery::Abilities,
    ids::{ChannelId, GroupId, PeerId},
    limits,
    links::DownReason,
    support::channels::Opened,
    wire::{self, CloseCode},
};

/// The owner of the channels and connections on which tombstones are delivered.
pub(super) const NO_GROUP: GroupId = GroupId::zero();

impl Cx<'_> {
    /// True if both this node and the peer advertise [`Abilities::DELETION`].
    pub(super) fn supports_deletion(&self, peer: &PeerId) -> bool {
        self.has_ability(peer, Abilities::DELETION) && self.deletes()
    }

    /// True if this node's driver advertises [`Abilities::DELETION`].
    pub(super) fn deletes(&self) -> bool {
        self.env.catalog.local().is_some_and(|ours| ours.abilities().has(Abilities::DELETION))
    }

    /// Keeps tombstones, and sends the new ones to the peers that are connected or name their groups.
    pub(super) fn add_tombstones(&mut self, tombstones: &[Tombstone]) {
        tombstones.iter().for_each(|tombstone| self.shared.tombstones.insert(*tombstone));
        let catalog = self.env.catalog;
        for entry in catalog.peers() {
            if self.shared.links.contains_key(&entry.id())
                || entry.has_stores()
                || tombstones.iter().any(|tombstone| names(entry, tombstone).is_some())
            {
                self.send_tombstones(entry.id());
            }
        }
    }

    /// Sends the floors to the connected peers again, because an operator has raised one.
    pub(super) fn resend_floors(&mut self) {
        self.shared.tombstones.deliveries.values_mut().for_each(|it| it.has_floors = false);
        for peer in self.shared.links.keys().copied().collect::<Vec<_>>() {
            self.send_tombstones(peer);
        }
    }

    /// Sends a peer the tombstones that are due, and connects to it if its record names one.
    pub(super) fn send_tombstones(&mut self, peer: PeerId) {
        self.send_leases(peer);
        let tombstones = &self.shared.tombstones;
        let mut delivery = tombstones.deliveries.get(&peer).copied().unwrap_or_default();
        if tombstones.is_empty() || delivery.channel.is_some() || peer == self.me {
            return;
        }
        let Some(entry) = self.env.catalog.get(&peer).filter(|_| self.supports_deletion(&peer))
        else {
            self.shared.tombstones.deliveries.remove(&peer);
            return self.unwant(peer, NO_GROUP);
        };
        let (mut claims, named) = tombstones.due(entry, delivery);
        // Only once per connection, so that floors cannot circulate.
        if !delivery.has_floors && self.shared.links.contains_key(&peer) {
            claims.extend(tombstones.floors.to_pass_on());
            delivery.has_floors = claims.iter().any(|claim| !claim.names_lineage());
        }
        let added = tombstones.added;
        if named.is_some() && named != delivery.named {
            self.want(peer, NO_GROUP);
        } else {
            self.unwant(peer, NO_GROUP);
        }
        let Some(link) = self.shared.links.get(&peer).copied() else { return };
        (delivery.sent, delivery.named) = (added, named);
        if claims.is_empty() {
            self.unwant(peer, NO_GROUP);
        } else {
            let channel = self.open(link.link, (NO_GROUP, peer));
            frames::put_tombstones(&claims, &mut |head, body| self.write(channel, head, body));
            delivery.channel = Some(channel);
        }
        self.shared.tombstones.deliveries.insert(peer, delivery);
    }

    /// GRP-150: sends a connected peer this node's leases on deleted locks, if they have changed.
    fn send_leases(&mut self, peer: PeerId) {
        let tombstones = &self.shared.tombstones;
        let mut delivery = tombstones.deliveries.get(&peer).copied().unwrap_or_default();
        let version = Some(tombstones.leases.version);
        if tombstones.leases.is_empty()
            || delivery.leases == version && delivery.hidden_leases.is_none()
            || delivery.channel.is_some()
            || !self.supports_deletion(&peer)
        {
            return;
        }
        let Some(link) = self.shared.links.get(&peer).copied() else {
            return;
        };
        let mut leases = tombstones.leases.to_send(self.now());
        let hidden = self.remove_hidden(&mut leases, &peer);
        if delivery.leases == version && delivery.hidden_leases == hidden {
            return;
        }
        delivery.leases = version;
        delivery.hidden_leases = hidden;
        if !leases.is_empty() {
            let channel = self.open(link.link, (NO_GROUP, peer));
            frames::put_leases(&leases, &mut |head, body| self.write(channel, head, body));
            delivery.channel = Some(channel);
        }
        self.shared.tombstones.deliveries.insert(peer, delivery);
    }

    /// GRP-176: removes the leases that a peer may not learn, and returns a hash of their tags.
    fn remove_hidden(&mut self, leases: &mut Vec<DeletedLease>, peer: &PeerId) -> Option<Digest> {
        let mut hidden: BTreeSet<_> = leases.iter().filter_map(DeletedLease::zoned_tag).collect();
        if let Some(entry) = self.env.catalog.get(peer) {
            let audiences = &self.shared.tombstones.audiences;
            let resources = &mut self.shared.resources;
            hidden.retain(|tag| !audiences.includes(*tag, entry, resources, self.env.now));
        }
        leases.retain(|lease| lease.zoned_tag().is_none_or(|tag| !hidden.contains(&tag)));
        (!hidden.is_empty()).then(|| Digest::hash(&wire::encode(&hidden)))
    }

    /// Notes that the connection to a peer has ended, so that the next one gets all tombstones.
    pub(super) fn reset_tombstone_delivery(&mut self, peer: PeerId) {
        let Some(delivery) = self.shared.tombstones.deliveries.get_mut(&peer) else { return };
        delivery.sent = 0;
        delivery.leases = None;
        delivery.has_floors = false;
        if let Some(channel) = delivery.channel.take() {
            delivery.named = None;
            self.close(channel, CloseCode::UNEXPECTED);
        }
        self.send_tombstones(peer);
    }
}

impl GroupsCore {
    pub(super) const fn context<'a>(
        &'a mut self,
        env: Env<'a>,
        out: &'a mut Outbox<CoreOutput>,
    ) -> Cx<'a> {
        Cx { env, me: self.me, shared: &mut self.shared, out }
    }

    /// Takes tombstones from the driver, and applies them to the groups that are open.
    pub(super) fn on_tombstones(
        &mut self,
        env: Env<'_>,
        tombstones: &[Tombstone],
        out: &mut Outbox<CoreOutput>,
    ) {
        self.context(env, out).add_tombstones(tombstones);
        for tombstone in tombstones {
            self.with_group(env, self.resolve_id(&tombstone.ids[0]), out, |_, _| {});
        }
    }

    pub(super) fn on_stored_floors(&mut self, floors: &[DeletionClaim]) {
        for floor in floors {
            self.shared.tombstones.floors.raise(floor.tag, floor.floor(), floor.at);
        }
    }

    /// Passes the claims and floors that are new to this node to the driver, and acknowledges the
    /// delivery by closing the channel.
    pub(super) fn on_claims(
        &mut self,
        env: Env<'_>,
        opened: &Opened,
        out: &mut Outbox<CoreOutput>,
    ) {
        let Opened { peer, channel, .. } = *opened;
        let Ok(mut claims) = frames::read_tombstones(&opened.frame.payload) else {
            return out.push(CoreOutput::Close { channel, code: CloseCode::PROTOCOL_VIOLATION });
        };
        let tombstones = &mut self.shared.tombstones;
        let note = |claim| tombstones.floors.on_claim(peer, claim, env.now.wall);
        let floors: Vec<_> = claims.iter().filter_map(note).collect();
        if !floors.is_empty() {
            self.shared.reports.push(NodeOutput::IndexFloors(floors).into());
        }
        let known: BTreeSet<_> = tombstones.claims().map(|claim| claim.token).collect();
        claims.retain(|claim| claim.names_lineage() && !known.contains(&claim.token));
        if !claims.is_empty() {
            self.shared.reports.push(NodeOutput::DeletionClaims { peer, claims }.into());
        }
        if !self.shared.known_stores.is_empty() {
            self.context(env, out).review_known_stores();
        }
        out.push(CoreOutput::Close { channel, code: CloseCode::GRACEFUL_SHUTDOWN });
    }

    /// Handles the end of a channel if it delivered tombstones, and returns true if so.
    pub(super) fn on_delivery_ended(
        &mut self,
        env: Env<'_>,
        (channel, reason): (ChannelId, DownReason),
        out: &mut Outbox<CoreOutput>,
    ) -> bool {
        let Some((NO_GROUP, peer)) = self.shared.channels.owner(channel) else { return false };
        self.shared.channels.end(channel);
        let cx = &mut self.context(env, out);
        let delivery = cx.shared.tombstones.deliveries.entry(peer).or_default();
        delivery.channel = None;
        // A transport reports a graceful close as the end of the stream.
        if matches!(reason, DownReason::Finished | DownReason::Closed(CloseCode::GRACEFUL_SHUTDOWN))
        {
            cx.send_tombstones(peer);
        } else {
            *delivery = Delivery::default();
            cx.set_timer(Timer::Tombstones(peer), Some(env.now.mono + limits::TOMBSTONE_RETRY));
        }
        true
    }
}
