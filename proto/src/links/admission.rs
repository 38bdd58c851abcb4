//! Admission of connections: checking hellos and tickets, and resolving duplicate connections.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    Action, Counter, Env, Links, Path, Phase, Policy, Timer,
    hello::{self, Hello, Refusal},
};
use crate::{
    core::Outbox,
    discovery::PeerEntry,
    ids::{ChannelId, LinkId, PeerId, Side},
    limits,
    tickets::{self, TicketDeadlines},
    wire::{CloseCode, Head, header},
};

impl Links {
    pub(super) fn on_hello(
        &mut self,
        env: Env<'_>,
        link: LinkId,
        payload: &[u8],
        out: &mut Outbox<Action>,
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
        let order = (hello.entry.update_version().incarnation, hello.serial);
        let succession = self.succession(&hello.entry);
        if self.steering.answered(&peer, link)
            && let Some(old) = self.chosen.get(&peer).copied()
        {
            self.close(env, old, succession, out);
        }
        if side == Side::Listener {
            if let Err(code) = self.resolve_duplicate(env, peer, order, succession, out) {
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
            out.push(Action::Write { channel: control, head, body: Bytes::new() });
            self.admit(env, link, out);
        }
    }

    /// LINK-14: sets a new admission policy and applies it to the existing connections.
    pub(super) fn on_policy(&mut self, env: Env<'_>, policy: Policy, out: &mut Outbox<Action>) {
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
        out: &mut Outbox<Action>,
    ) {
        let Some(link) = self.paths.get(peer).map(|path| path.link) else { return };
        let admitted = match env.catalog.get(peer) {
            Some(entry) => self.check_policy(env, entry),
            None if self.policy.may_try(peer) => Ok(()),
            None => Err(CloseCode::NOT_ADMITTED),
        };
        if let Err(code) = admitted {
            self.refuse(env, link, code, out);
        }
    }

    /// TKT-06: revalidates the tickets of a connected peer.
    pub(super) fn check_tickets(&mut self, env: Env<'_>, peer: &PeerId, out: &mut Outbox<Action>) {
        if env.catalog.get(peer).is_some() {
            return self.on_entry_changed(env, peer, out);
        }
        // Without a current record there is no evidence that the peer's tickets are still valid.
        if let Some(link) = self.chosen.get(peer).copied() {
            let code = tickets::Refusal::Missing.code();
            match env.catalog.tombstone(peer) {
                // A peer that left gracefully must not be logged or reported as refused.
                Some(_) => self.close(env, link, code, out),
                None => self.refuse(env, link, code, out),
            }
        }
    }

    /// LINK-14, TKT-06: checks a peer's record against the admission policy, and schedules the next
    /// ticket check.
    fn check_policy(&mut self, env: Env<'_>, entry: &PeerEntry) -> Result<(), CloseCode> {
        if !self.policy.admits(entry) {
            return Err(CloseCode::NOT_ADMITTED);
        }
        let timer = Timer::Tickets(entry.id());
        if self.policy.validators().is_empty() {
            self.timers.cancel(&timer);
            return Ok(());
        }
        let verdict = self.ticket_deadlines.validate(self.policy.validators(), entry, env.now);
        let verdict = verdict.map_err(|why| why.code_for(entry, CloseCode::NOT_ADMITTED))?;
        self.timers.set(timer, TicketDeadlines::next_check(verdict, env.now));
        Ok(())
    }

    /// LINK-04, LINK-05: decides between an incoming connection and any existing one to the same
    /// peer.
    fn resolve_duplicate(
        &mut self,
        env: Env<'_>,
        peer: PeerId,
        order: (u64, u64),
        succession: CloseCode,
        out: &mut Outbox<Action>,
    ) -> Result<(), CloseCode> {
        let chosen = self.chosen.get(&peer).copied();
        if let Some(chosen) = chosen.filter(|chosen| self.links[chosen].order >= order) {
            // Either the hello is late, or the peer restarted with its clock set back. Only in the
            // second case is the connection dead.
            if self.links[&chosen].order.0 > order.0 {
                self.timers.set(Timer::Challenge(chosen), Some(env.now.mono + limits::CHALLENGE));
                self.review_keep_alive(chosen);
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
            self.close(env, chosen, succession, out);
        }
        Ok(())
    }

    pub(super) fn admit(&mut self, env: Env<'_>, link: LinkId, out: &mut Outbox<Action>) {
        let Some(state) = self.links.get_mut(&link) else { return };
        let phase = core::mem::replace(&mut state.phase, Phase::Admitted);
        let Phase::AwaitReady(entry) = phase else { return };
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
        out.push(Action::Count(Counter::Admitted));
        out.push(Action::Path { peer, rtt: Some(rtt) });
        out.push(Action::Connected { peer, link, side, entry, binding });
        self.consider_idle(env, link);
    }

    pub(super) fn send_hello(&mut self, channel: ChannelId, head: Head, out: &mut Outbox<Action>) {
        let local = self
            .local
            .as_ref()
            .expect("the local peer record must be set before the first connection");
        let body = Hello::encode(&self.network, self.serial, local);
        self.serial += 1;
        let head = head.with(&header(hello::HELLO, body.len() as u32));
        out.push(Action::Write { channel, head, body });
    }
}
