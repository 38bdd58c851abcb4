//! Admission of connections: checking hellos and tickets, and resolving duplicate connections.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    Counter, Env, Link, LinksCore, Output, Path, Phase, Policy, Timer,
    hello::{self, Hello, Refusal},
};
use crate::{
    authorization::Subject,
    core::Outbox,
    discovery::PeerEntry,
    ids::{ChannelId, LinkId, PeerId, Side},
    limits, tickets,
    wire::{CloseCode, Head, header},
};

impl LinksCore {
    pub(super) fn on_hello(
        &mut self,
        env: Env<'_>,
        link: LinkId,
        payload: &[u8],
        out: &mut Outbox<Output>,
    ) {
        let Some(state) = self.links.get(&link) else { return };
        let (peer, side) = (state.peer, state.side);
        let hello = match Hello::check(payload, &self.network, &peer) {
            Ok(hello) => hello,
            Err(Refusal(CloseCode::PROTOCOL_VIOLATION)) => return self.violation(env, link, out),
            Err(Refusal(code)) => return self.refuse(env, link, code, out),
        };
        if let Err(code) = self.check_policy(env, hello.entry.entry()) {
            return self.refuse(env, link, code, out);
        }
        if hello.entry.is_delegate() && !self.has_room_for_delegate(&hello.entry) {
            return self.refuse(env, link, CloseCode::BUSY, out);
        }
        let order = (hello.entry.update_version().incarnation, hello.serial);
        let succession = self.succession(&hello.entry);
        if self.steering.answered(&peer, link)
            && let Some(old) = self.chosen.get(&peer).copied()
        {
            self.replace(env, old, link, succession, out);
        }
        if side == Side::Listener {
            if let Err(code) = self.resolve_duplicate(env, link, order, succession, out) {
                return self.refuse(env, link, code, out);
            }
            if self.chosen.len() >= self.limits.links {
                return self.refuse(env, link, CloseCode::BUSY, out);
            }
        } else if self.chosen.contains_key(&peer) {
            return self.refuse(env, link, CloseCode::DUPLICATE, out);
        }
        self.chosen.insert(peer, link);
        let Some(state) = self.links.get_mut(&link) else { return };
        state.order = order;
        state.phase = Phase::AwaitReady(hello.entry);
        let Some(control) = state.control else { return };
        if side == Side::Listener {
            self.send_hello(control, Head::new(), out);
        } else {
            let head = Head::new().with(&header(hello::READY, 0));
            out.push(Output::Write { channel: control, head, body: Bytes::new() });
            self.admit(env, link, out);
        }
    }

    /// LINK-46: one admitted key must not use up the connections.
    fn has_room_for_delegate(&self, new: &PeerEntry) -> bool {
        let principal = new.as_authorized().id();
        let records = self.links.values().filter_map(|link| match &link.phase {
            Phase::AwaitReady(entry) => Some(entry.entry()),
            Phase::Admitted(entry) => Some(entry),
            Phase::Trial | Phase::AwaitProof | Phase::AwaitHello => None,
        });
        let others = records.filter(|it| {
            it.is_delegate() && it.id() != new.id() && it.as_authorized().id() == principal
        });
        others.count() < self.limits.links.div_ceil(limits::LINKS_PER_DELEGATE)
    }

    /// LINK-14: sets a new admission policy and applies it to the existing connections.
    pub(super) fn on_policy(&mut self, env: Env<'_>, policy: Policy, out: &mut Outbox<Output>) {
        let before = core::mem::replace(&mut self.policy, policy);
        if before.secrets() != self.policy.secrets() {
            self.on_secrets_changed(env, out);
        }
        for peer in self.paths.iter().map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.on_entry_changed(env, &peer, out);
        }
    }

    /// LINK-14: disconnects a peer that no longer satisfies the admission policy.
    pub(super) fn on_entry_changed(
        &mut self,
        env: Env<'_>,
        peer: &PeerId,
        out: &mut Outbox<Output>,
    ) {
        let Some(link) = self.paths.get(peer).map(|path| path.link) else { return };
        let phase = self.links.get_mut(&link).map(|state| &mut state.phase);
        let Some(Phase::Admitted(record)) = phase else { return };
        if let Some(current) = env.catalog.get(peer) {
            record.clone_from(current);
        }
        let record = record.clone();
        if let Err(code) = self.check_policy(env, &record) {
            self.refuse(env, link, code, out);
        }
    }

    /// TKT-06, TKT-20: checks a connected peer again, although its record has not changed.
    pub(super) fn recheck(&mut self, env: Env<'_>, peer: &PeerId, out: &mut Outbox<Output>) {
        if env.catalog.get(peer).is_some() || self.policy.validators().is_empty() {
            return self.on_entry_changed(env, peer, out);
        }
        // Without a current record there is no evidence that the peer's tickets are still valid. A peer
        // in its handshake is not in the catalog yet, and is checked again when it is admitted.
        if let Some(link) = self.paths.get(peer).map(|path| path.link) {
            let code = tickets::Refusal::Missing.code();
            match env.catalog.tombstone(peer) {
                // A peer that left gracefully must not be logged or reported as refused.
                Some(_) => self.close(env, link, code, out),
                None => self.refuse(env, link, code, out),
            }
        }
    }

    /// LINK-14, TKT-06: checks a peer's record against the admission policy, and schedules the next
    /// check.
    fn check_policy(&mut self, env: Env<'_>, entry: &PeerEntry) -> Result<(), CloseCode> {
        let authorized = entry.as_authorized();
        if !self.policy.may_try(&entry.id()) || !self.policy.may_try(&authorized.id()) {
            return Err(CloseCode::NOT_ADMITTED);
        }
        // The other cores go by the catalog, and must not take a delegate for an ordinary peer.
        let is_other = |known: &PeerEntry| known.as_authorized().id() != authorized.id();
        if entry.is_delegate() && env.catalog.get(&entry.id()).is_some_and(is_other) {
            return Err(CloseCode::NOT_ADMITTED);
        }
        let (required, subject) = (self.policy.requirements(), Subject::of_record(authorized));
        let decision = required.check(subject, &mut self.resources, env.now);
        // A refused peer is checked again when it reconnects.
        decision.for_peer(entry, CloseCode::NOT_ADMITTED)?;
        self.timers.set(Timer::Recheck(entry.id()), decision.recheck);
        Ok(())
    }

    /// LINK-04, LINK-05: decides between an incoming connection and any existing one to the same
    /// peer.
    fn resolve_duplicate(
        &mut self,
        env: Env<'_>,
        link: LinkId,
        order: (u64, u64),
        succession: CloseCode,
        out: &mut Outbox<Output>,
    ) -> Result<(), CloseCode> {
        let peer = self.links[&link].peer;
        let chosen = self.chosen.get(&peer).copied();
        if let Some(chosen) = chosen.filter(|chosen| self.links[chosen].order >= order) {
            // Either the hello is late, or the peer restarted with its clock set back. Only in the
            // second case is the connection dead.
            if self.links[&chosen].order.0 > order.0 {
                self.challenge(env, chosen, out);
            }
            return Err(CloseCode::DUPLICATE);
        }
        if let Some(ours) = self.unanswered(&peer) {
            if self.me < peer {
                return Err(CloseCode::DUPLICATE);
            }
            self.close(env, ours, CloseCode::DUPLICATE, out);
        }
        if let Some(chosen) = chosen {
            self.replace(env, chosen, link, succession, out);
        }
        Ok(())
    }

    /// LINK-05: challenges a peer's connection if the catalog has the record of a later process.
    /// That process may never dial this node, so no hello would replace the connection.
    pub(super) fn check_restart(&mut self, env: Env<'_>, peer: &PeerId, out: &mut Outbox<Output>) {
        let Some(link) = self.paths.get(peer).map(|path| path.link) else { return };
        let Some(state) = self.links.get(&link) else { return };
        let Some(entry) = env.catalog.signed(peer) else { return };
        let is_later = entry.update_version().incarnation > state.order.0;
        // A running process can raise its incarnation too.
        let started = entry.started_at().timestamp_millis();
        if is_later && self.paths.process_start(peer) != Some(started) {
            // If the peer's clock was set back, the record is the old one and the connection works.
            self.challenge(env, link, out);
        }
    }

    /// LINK-26: makes the transport drop a connection unless its peer responds at once.
    fn challenge(&mut self, env: Env<'_>, link: LinkId, out: &mut Outbox<Output>) {
        self.timers.set(Timer::Challenge(link), Some(env.now.mono + limits::CHALLENGE));
        self.review_keep_alive(link, out);
    }

    /// Closes a connection in favour of a new one. If it still works, its calls finish first.
    fn replace(
        &mut self,
        env: Env<'_>,
        old: LinkId,
        new: LinkId,
        code: CloseCode,
        out: &mut Outbox<Output>,
    ) {
        let is_planned = code == CloseCode::MOVED && self.links[&new].trial_bytes.is_some();
        if !is_planned || !self.drain(env, old, out) {
            self.close(env, old, code, out);
        }
    }

    pub(super) fn admit(&mut self, env: Env<'_>, link: LinkId, out: &mut Outbox<Output>) {
        let Some(Link { phase: Phase::AwaitReady(entry), side, .. }) = self.links.get(&link) else {
            return;
        };
        let entry = entry.clone();
        // The dialler chooses when to send `READY`, and may have lost access since its hello.
        if *side == Side::Listener
            && let Err(code) = self.check_policy(env, entry.entry())
        {
            return self.refuse(env, link, code, out);
        }
        let Some(state) = self.links.get_mut(&link) else { return };
        state.phase = Phase::Admitted(entry.entry().clone());
        let (peer, side, rtt, binding) = (state.peer, state.side, state.rtt, state.binding);
        state.admitted_at = Some(env.now.mono);
        if side == Side::Listener {
            self.pending_handshakes -= 1;
        }
        assert_eq!(self.chosen.get(&peer), Some(&link), "INV-LINK-1");
        self.timers.cancel(&Timer::Handshake(link));
        self.timers.cancel(&Timer::Dial(peer));
        self.dialing.on_admitted(&peer);
        self.paths.set_dialling(peer, None);
        self.reached(&peer);
        self.paths.set(peer, Some(Path { link, rtt, side }));
        self.paths.set_process_start(peer, entry.started_at().timestamp_millis());
        tracing::debug!(?peer, ?link, ?side, "connection admitted");
        out.push(Output::Count(Counter::Admitted));
        out.push(Output::Path { peer, rtt: Some(rtt) });
        out.push(Output::Connected { peer, link, side, entry, binding });
        self.consider_idle(env, link);
    }

    pub(super) fn send_hello(&mut self, channel: ChannelId, head: Head, out: &mut Outbox<Output>) {
        let local = self
            .local
            .as_ref()
            .expect("the local peer record must be set before the first connection");
        let body = Hello::encode(&self.network, self.serial, local);
        self.serial += 1;
        let head = head.with(&header(hello::HELLO, body.len() as u32));
        out.push(Output::Write { channel, head, body });
    }
}
