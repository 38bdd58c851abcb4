//! Opening, accepting and closing the channels of a collection.

use alloc::{boxed::Box, format, vec::Vec};

use super::{Collection, Phase};
use crate::{
    authorization::Stage,
    eventual::{
        channel::{Channel, Fault},
        context::Cx,
        frames::{self, Flags},
        join::Join,
        members::{Contact, Demand},
    },
    ids::{ChannelId, GroupId, PeerId},
    limits,
    support::{
        paths::DownReason,
        refusals::{By, Refusal},
        title::Title,
    },
    time::earliest,
    wire::CloseCode,
};

impl Collection {
    pub(super) fn start(&mut self, cx: &mut Cx<'_>) {
        self.phase = Phase::Running;
        let (id, catalog) = (cx.id, cx.env.catalog);
        for entry in catalog.peers().filter(|entry| entry.is_in(&id)) {
            self.members.update(entry.id(), cx);
        }
        self.review_at = Some(cx.now());
    }

    /// Returns true if a change of this peer's record or connection can matter to the collection.
    pub(in crate::eventual) fn concerns(&self, peer: &PeerId, listed: bool) -> bool {
        let known = self.members.knows(peer) || self.channels.contains_key(peer);
        self.phase == Phase::Running && (listed || known)
    }

    pub(in crate::eventual) fn on_peer_changed(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.members.update(peer, cx);
        if self.members.get(&peer).is_some() {
            self.join.add(peer);
        }
        self.channels.get_mut(&peer).into_iter().for_each(|it| it.recheck = Some(cx.now()));
        if self.channels.contains_key(&peer) {
            self.review_at = Some(cx.now());
        }
        self.review_soon(cx);
    }

    pub(in crate::eventual) fn on_connected(&mut self, peer: &PeerId, cx: &Cx<'_>) {
        self.members.get_mut(peer).into_iter().for_each(|member| member.retry_now());
        self.review_at = Some(cx.now());
    }

    /// Handles a peer's `OPEN`.
    pub(in crate::eventual) fn accept(
        &mut self,
        (peer, id): (PeerId, ChannelId),
        proof: [u8; 32],
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let &(_, binding) = cx.shared.links.get(&peer).ok_or(CloseCode::GROUP_NOT_FOUND)?;
        // The proof comes first, so that outsiders cannot learn that this node is a member.
        if frames::proof(&self.config.key, &cx.id, &binding, &peer) != proof {
            return Err(CloseCode::GROUP_NOT_FOUND);
        }
        match self.phase {
            Phase::Loading => return Err(CloseCode::GROUP_NOT_FOUND),
            Phase::Fenced(_) => return Err(CloseCode::GROUP_OTHER_TYPE),
            Phase::Running => {}
        }
        let recheck = cx
            .admit(&self.config, &peer, Stage::New)
            .inspect_err(|code| self.refuse(peer, (*code).into(), cx))?;
        // If both ends open a channel, that of the lower peer id stays.
        if self.channels.get(&peer).is_some_and(|channel| channel.ours) && cx.shared.me < peer {
            return Err(CloseCode::GROUP_ALREADY_BONDED);
        }
        self.end_channel(&peer, Some(CloseCode::GROUP_ALREADY_BONDED), cx);
        cx.shared.channels.assign(id, (cx.id, peer));
        self.add(Channel::new((peer, id), false, binding, recheck, cx), cx);
        self.review_soon(cx);
        Ok(())
    }

    /// Handles a new neighbour, or new flags of one.
    pub(super) fn on_ready(&mut self, peer: PeerId, cx: &Cx<'_>) {
        let flags = self.channels.get(&peer).map(|channel| channel.flags);
        tracing::debug!(%peer, collection = %Title(cx.id), ?flags, "connected to a member of an eventual collection");
        if let Some(member) = self.members.get_mut(&peer) {
            member.refusal = None;
            member.durable = Some(flags.is_some_and(|flags| flags.contains(Flags::DURABLE)));
        }
        self.join.add(peer);
        self.review_soon(cx);
    }

    pub(in crate::eventual) fn on_down(
        &mut self,
        peer: PeerId,
        reason: DownReason,
        cx: &mut Cx<'_>,
    ) {
        let ours = self.channels.get(&peer).and_then(|channel| channel.refusal());
        self.end_channel(&peer, None, cx);
        match (ours, reason) {
            (Some(fault), _) => self.refuse(peer, fault, cx),
            (None, DownReason::Closed(code)) => self.note_refusal(peer, By::Them, code, cx.id),
            (None, _) => {}
        }
    }

    /// Records a fault of a peer, and closes its channel if it has one.
    pub(super) fn refuse(&mut self, peer: PeerId, fault: Fault, cx: &mut Cx<'_>) {
        let Fault { code, text, fences, lacks_memory } = fault;
        if lacks_memory && let Some(channel) = self.channels.get(&peer) {
            self.behind.on_refused(channel, cx.now());
            // The sender takes all that it has sent for merged, so only a new channel can continue.
            self.end_channel(&peer, Some(code), cx);
            return self.replica.discard_paused_catch_up();
        }
        // A peer that has left the catalog, or whose delta is no longer needed, is not at fault.
        let at_fault = !matches!(code, CloseCode::UNKNOWN_PEER | CloseCode::CANCELLED);
        self.counters.refusals += u64::from(at_fault);
        self.end_channel(&peer, Some(code), cx);
        self.note_refusal(peer, By::Us, code, cx.id);
        let Some(text) = text else { return };
        if fences {
            tracing::error!(collection = %Title(cx.id), "{text}");
            self.disconnect(code, cx);
            self.phase = Phase::Fenced(text);
            return;
        }
        let text = format!("closed the channel to member {peer}: {text}");
        if self.note_problem(peer, &text) {
            tracing::warn!(collection = %Title(cx.id), "{text}");
        }
    }

    pub(super) fn disconnect(&mut self, code: CloseCode, cx: &mut Cx<'_>) {
        for channel in core::mem::take(&mut self.channels).into_values() {
            cx.close(channel.sender.channel, code);
        }
        self.members.clear(cx);
        self.join = Join::default();
        self.review_at = None;
    }

    /// Chooses neighbours, closes the channels that have no right to stay, and opens missing ones.
    pub(super) fn review(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        for peer in self.channels.keys().copied().collect::<Vec<_>>() {
            if let Err(fault) = self.check_channel(&peer, cx) {
                self.refuse(peer, fault, cx);
            }
        }
        // MEM-17: members that are all behind would otherwise form a full mesh.
        let is_bypassed = |channel: &Channel| {
            let outranks = self.config.durable && !channel.says(Flags::DURABLE);
            channel.says(Flags::BEHIND) && (outranks || !self.behind.is_behind())
        };
        let contact = |peer: &PeerId| match self.channels.get(peer).filter(|it| it.is_open()) {
            Some(channel) if channel.says(Flags::LEAVING) || is_bypassed(channel) => {
                Contact::Leaving
            }
            Some(_) => Contact::Open,
            None => Contact::None,
        };
        let demand =
            Demand { awaited: self.join.awaited().collect(), durable: self.durable_wanted };
        self.members.choose(contact, &demand, cx);
        let spare =
            self.channels.values().filter(|it| it.ours && !self.members.is_chosen(&it.peer));
        let (busy, spare): (Vec<_>, Vec<_>) = spare.partition(|it| {
            it.pull.is_some() || it.sender.is_answering() || it.says(Flags::NEEDED)
        });
        let retry = (!busy.is_empty()).then(|| now + limits::EVENTUAL_SUBSTITUTE);
        for peer in spare.into_iter().map(|channel| channel.peer).collect::<Vec<_>>() {
            self.end_channel(&peer, Some(CloseCode::SUCCESS), cx);
        }
        let missing = self.members.due(now).filter(|peer| !self.channels.contains_key(peer));
        for peer in missing.collect::<Vec<_>>() {
            self.open(peer, cx);
        }
        self.problem.take_if(|(peer, _)| {
            self.members.get(peer).is_none() && !self.channels.contains_key(peer)
        });
        let channels = self.channels.values().filter_map(|channel| {
            let timeout = (!channel.is_open()).then(|| channel.since + limits::EVENTUAL_HANDSHAKE);
            earliest([timeout, channel.recheck])
        });
        let connected = |peer: &PeerId| self.channels.get(peer).is_some_and(|it| it.is_open());
        self.review_at = earliest([channels.min(), retry, self.members.deadline(connected, now)]);
    }

    pub(in crate::eventual) fn review_soon(&mut self, cx: &Cx<'_>) {
        if self.phase != Phase::Running {
            return;
        }
        let large = self.members.len() >= limits::EVENTUAL_MESH;
        let at = if large { cx.now() + limits::EVENTUAL_REVIEW } else { cx.now() };
        self.review_at = earliest([self.review_at, Some(at)]);
    }

    fn check_channel(&mut self, peer: &PeerId, cx: &mut Cx<'_>) -> Result<(), Fault> {
        let Some(channel) = self.channels.get_mut(peer) else { return Ok(()) };
        if !channel.is_open() && channel.since + limits::EVENTUAL_HANDSHAKE <= cx.now() {
            return Err(CloseCode::GROUP_TIMEOUT.into());
        }
        if channel.recheck.is_some_and(|at| at <= cx.now()) {
            channel.recheck = cx.admit(&self.config, peer, Stage::Open)?;
        }
        Ok(())
    }

    fn open(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let (now, Some(&(link, binding))) = (cx.now(), cx.shared.links.get(&peer)) else { return };
        match cx.admit(&self.config, &peer, Stage::New) {
            Ok(recheck) => {
                let id = cx.open(peer, link);
                self.add(Channel::new((peer, id), true, binding, recheck, cx), cx);
            }
            Err(code) => {
                self.members.get_mut(&peer).into_iter().for_each(|it| it.back_off(now, false, now));
                self.note_refusal(peer, By::Us, code, cx.id);
            }
        }
    }

    fn add(&mut self, mut channel: Channel, cx: &mut Cx<'_>) {
        channel.greet(&self.config, &self.replica, cx);
        self.channels.insert(channel.peer, Box::new(channel));
    }

    /// Drops a channel, and closes it with `code` unless it has already ended.
    pub(super) fn end_channel(&mut self, peer: &PeerId, code: Option<CloseCode>, cx: &mut Cx<'_>) {
        let Some(mut channel) = self.channels.remove(peer) else { return };
        code.into_iter().for_each(|code| cx.close(channel.sender.channel, code));
        if let Some(transfer) = channel.transfer.take() {
            self.replica.discard(transfer);
        }
        self.replica.staged.iter_mut().for_each(|staged| staged.pause(*peer, cx.now()));
        if channel.says(Flags::DURABLE) {
            channel.has.iter().for_each(|dot| self.on_disks.raise(dot));
        }
        if let Some(member) = self.members.get_mut(peer) {
            member.back_off(channel.since, channel.is_ready(), cx.now());
        }
        self.review_soon(cx);
    }

    fn note_refusal(&mut self, peer: PeerId, by: By, code: CloseCode, id: GroupId) {
        let refusal = Refusal { by, code };
        let Some(member) = self.members.get_mut(&peer).filter(|_| refusal.reason().is_some())
        else {
            return;
        };
        // A member that is still loading answers "not found", which is not worth a log line.
        let known = member.refusal.replace(refusal).is_some_and(|known| known.code == code);
        if !known && code != CloseCode::GROUP_NOT_FOUND {
            tracing::info!(%peer, collection = %Title(id), "cannot connect to this member of an eventual collection: {refusal}");
        }
    }
}
