//! Decides which connections are admitted, and keeps at most one per peer (INV-LINK-1).
//!
//! A connection passes five steps, in this order:
//!
//! | step | when | question |
//! |---|---|---|
//! | [`Admission::screen`] | the transport has connected | is the key worth a handshake? |
//! | [`check_hello`] | the peer's hello arrives | does its record satisfy the policy? |
//! | [`Admission::resolve_duplicates`] | at once | does it win against the peer's other connections? |
//! | [`Admission::choose`] | the core has closed the losers | is there room for it? |
//! | [`Admission::admit`] | dialler: at once; listener: on `READY`, or a channel that overtakes it | does the listener's policy still hold? |
//!
//! The hello is checked before duplicates are resolved, so that a hello which is refused for its
//! record never costs its peer a working connection.
//!
//! A *chosen* connection keeps others of its peer out, but only an *admitted* one is visible to the
//! other cores. From then on, [`check_record`] and [`recheck`] keep applying the policy.
//!
//! Nothing here closes a connection, because that concerns every part of the core. A step returns
//! what must close. If the connection has passed screening, the core later reports its end to
//! [`Admission::on_link_down`].

use super::{
    Counter, DownReason, Output, Steer,
    context::{Close, Cx, Shared, Timer, Verdict},
    hello::Hello,
    link::{Link, LinkTable, Phase},
};
use crate::{
    authorization::Subject,
    discovery::{Abilities, PeerEntry},
    ids::{LinkId, PeerId, Side},
    limits,
    support::{invariants::Check, sorted::SortedMap},
    tickets,
    wire::CloseCode,
};

/// The chosen connection to each peer, and the handshake slots in use.
#[derive(Debug, Default)]
pub(super) struct Admission {
    /// A connection is listed from its accepted hello until it closes or begins to drain.
    chosen: SortedMap<PeerId, LinkId>,
    /// The incoming connections that have passed screening and are not admitted yet. Outgoing ones
    /// take no slot, so that unadmitted peers cannot block our dials (LINK-10).
    incoming_handshakes: usize,
}

impl Admission {
    pub(super) fn chosen(&self, peer: &PeerId) -> Option<LinkId> {
        self.chosen.get(peer).copied()
    }

    /// Decides whether a new connection may begin its handshake, when only the peer's key is known.
    /// An incoming one that may takes a handshake slot.
    ///
    /// `is_superfluous` marks a dial of ours that is no longer needed.
    pub(super) fn screen(
        &mut self,
        new: &Link,
        is_superfluous: bool,
        steer: Option<Steer>,
        cx: &Cx<'_>,
    ) -> Verdict {
        // These two come first, because they say nothing about the peer and are not refusals.
        if cx.shared.closed {
            return Err(Close::Normal(new.id, CloseCode::GRACEFUL_SHUTDOWN));
        }
        if is_superfluous {
            return Err(Close::Normal(new.id, CloseCode::DUPLICATE));
        }
        if new.peer == cx.shared.me || matches!(steer, Some(Steer::Refuse(it)) if it == new.id) {
            return Err(Close::Refusal(new.id, CloseCode::DUPLICATE));
        }
        // Before the limit, so that a denied peer learns the lasting reason instead of `BUSY`.
        cx.shared
            .policy
            .may_try(&new.peer)
            .ok_or(Close::Refusal(new.id, CloseCode::NOT_ADMITTED))?;
        if new.side == Side::Listener {
            if self.incoming_handshakes >= cx.shared.limits.handshakes {
                return Err(Close::Refusal(new.id, CloseCode::BUSY));
            }
            self.incoming_handshakes += 1;
        }
        Ok(())
    }

    /// LINK-04, LINK-05: decides between `new`, whose hello has passed its checks, and the other
    /// connections to its peer. The peer decides on its own, and must keep the same one.
    ///
    /// `own_dial` is our connection to the peer that is in its handshake. `is_invited` is true if
    /// NAT traversal has opened `new` (REACH-15).
    pub(super) fn resolve_duplicates(
        &self,
        new: &Link,
        hello: &Hello,
        own_dial: Option<LinkId>,
        is_invited: bool,
        links: &LinkTable,
        cx: &Cx<'_>,
    ) -> Resolution {
        let old = self.chosen(&new.peer).and_then(|link| links.get(&link));
        let replaces = old.map(|old| Replacement::of(old, new, hello, cx));
        if new.side == Side::Dialer {
            // The peer has connected to us since we dialled, and that connection may be in use.
            // Only NAT traversal dials in order to replace one.
            if old.is_some() && !is_invited {
                return Resolution::Loses { challenge: None };
            }
            return Resolution::Wins { own_dial: None, replaces };
        }
        // A peer dials only when it has no good connection, so its latest hello is the one to keep.
        if let Some(old) = old.filter(|old| old.version() >= hello.version) {
            // Either this hello is late, or the peer restarted with its clock set back and `old` is
            // dead. A challenge tells them apart: if it ends `old`, the peer's next dial succeeds.
            let may_be_dead = old.version().incarnation > hello.version.incarnation;
            return Resolution::Loses { challenge: may_be_dead.then_some(old.id) };
        }
        // Both ends have dialled. If each preferred its own dial, or the other's, both would close,
        // so that of the smaller id wins. A dial that has not connected yet may never do so: it
        // does not compete, and is superfluous when it connects.
        if own_dial.is_some() && cx.shared.me < new.peer {
            return Resolution::Loses { challenge: None };
        }
        Resolution::Wins { own_dial, replaces }
    }

    /// Makes `new` the chosen connection to its peer, and answers its hello. A connection that it
    /// replaces must be gone, so that its place under the limit is free.
    pub(super) fn choose(&mut self, new: &mut Link, hello: Hello, cx: &mut Cx<'_>) -> Verdict {
        // Our own dials may exceed the limit, or strangers could keep us from the peers we need.
        // While they do, even a peer that has just replaced its connection is refused.
        if new.side == Side::Listener && self.chosen.len() >= cx.shared.limits.links {
            return Err(Close::Refusal(new.id, CloseCode::BUSY));
        }
        self.chosen.insert(new.peer, new.id);
        new.answer(hello, cx);
        Ok(())
    }

    /// Announces a chosen connection to the other cores.
    pub(super) fn admit(&mut self, link: &mut Link, cx: &mut Cx<'_>) -> Verdict {
        let Link { id, peer, side, binding, .. } = *link;
        let Phase::AwaitReady(entry) = link.phase() else { return Err(Close::Violation(id)) };
        let entry = entry.clone();
        if side == Side::Listener {
            // The dialler chooses when to send `READY`, and may have lost access since its hello.
            // The slot is freed only afterwards, because `on_link_down` frees a refused one's.
            check_policy(id, entry.entry(), cx)?;
            self.incoming_handshakes -= 1;
        }
        assert_eq!(self.chosen(&peer), Some(id), "INV-LINK-1");
        let path = link.on_admitted(entry.entry().clone(), cx);
        cx.shared.paths.set(peer, Some(path));
        cx.shared.paths.set_process_start(peer, entry.started_at().timestamp_millis());
        tracing::debug!(?peer, link = ?id, ?side, "connection admitted");
        cx.out.push(Output::Count(Counter::Admitted));
        cx.out.push(Output::Path { peer, rtt: Some(path.rtt) });
        cx.out.push(Output::Connected { peer, link: id, side, entry, binding });
        Ok(())
    }

    /// Undoes the steps that a connection had passed. Its channels must have closed (INV-LINK-2).
    pub(super) fn on_link_down(&mut self, link: &Link, reason: DownReason, cx: &mut Cx<'_>) {
        let peer = link.peer;
        // The entry and the timer are per peer, so a duplicate must leave them to the winner.
        if self.chosen(&peer) == Some(link.id) {
            self.chosen.remove(&peer);
            cx.shared.timers.cancel(&Timer::Recheck(peer));
        }
        if link.is_admitted() {
            cx.shared.paths.set(peer, None);
            cx.out.push(Output::Path { peer, rtt: None });
            cx.out.push(Output::Disconnected { peer, link: link.id, reason });
        } else if link.side == Side::Listener {
            self.incoming_handshakes -= 1;
        }
    }

    pub(super) fn check_invariants(&self, links: &LinkTable, check: &Check) {
        let incoming = check.each(links.values()).filter(|link| link.side == Side::Listener);
        let handshakes = incoming.filter(|link| !link.is_admitted()).count();
        assert_eq!(self.incoming_handshakes, handshakes, "incoming handshakes");
        for (peer, id) in check.each(&self.chosen) {
            let actual = links.get(id).map(|link| &link.peer);
            assert_eq!(actual, Some(peer), "the peer of the chosen {id:?}");
        }
    }
}

/// What becomes of a connection whose peer may have others.
pub(super) enum Resolution {
    /// It is refused as a duplicate. `challenge` is the winner, if that may be dead (LINK-26).
    Loses { challenge: Option<LinkId> },
    /// It stays. Our competing dial, and then the chosen connection, must end first.
    Wins { own_dial: Option<LinkId>, replaces: Option<Replacement> },
}

/// How a chosen connection ends in favour of a new one.
pub(super) struct Replacement {
    pub(super) old: LinkId,
    pub(super) code: CloseCode,
    /// True if `old` still works, so that its calls can finish on it (LINK-41).
    pub(super) may_drain: bool,
}

impl Replacement {
    fn of(old: &Link, new: &Link, hello: &Hello, cx: &Cx<'_>) -> Self {
        // REACH-16: `MOVED` lets work resume on the new connection. That needs the state of the
        // same process, and two ends that know the code.
        let is_move = old.version().incarnation == hello.version.incarnation
            && cx.shared.own.has_reach()
            && hello.entry.abilities().has(Abilities::REACH);
        let code = if is_move { CloseCode::MOVED } else { CloseCode::REPLACED };
        Self { old: old.id, code, may_drain: is_move && new.is_upgrade() }
    }
}

/// Parses a hello, and checks everything that does not depend on the peer's other connections.
pub(super) fn check_hello(
    link: &Link,
    payload: &[u8],
    links: &LinkTable,
    cx: &mut Cx<'_>,
) -> Verdict<Hello> {
    // First, so that the application's predicate and validators see only records that the peer
    // has signed.
    let hello = match Hello::check(payload, &cx.shared.network, &link.peer) {
        Ok(hello) => hello,
        Err(CloseCode::PROTOCOL_VIOLATION) => {
            return Err(Close::Violation(link.id));
        }
        Err(code) => return Err(Close::Refusal(link.id, code)),
    };
    check_policy(link.id, hello.entry.entry(), cx)?;
    if hello.entry.is_delegate() && !has_room_for_delegate(&hello.entry, links, cx) {
        return Err(Close::Refusal(link.id, CloseCode::BUSY));
    }
    Ok(hello)
}

/// LINK-14: checks an admitted peer after its record or the policy has changed.
pub(super) fn check_record(link: &mut Link, cx: &mut Cx<'_>) -> Verdict {
    let id = link.id;
    link.refresh_record(cx.env).map_or(Ok(()), |record| check_policy(id, record, cx))
}

/// TKT-06, TKT-20: checks an admitted peer when its timer fires, because tickets expire and
/// predicates change their answers without an event.
pub(super) fn recheck(link: &mut Link, cx: &mut Cx<'_>) -> Verdict {
    if cx.env.catalog.get(&link.peer).is_some() || cx.shared.policy.validators().is_empty() {
        return check_record(link, cx);
    }
    // Without a current record there is no evidence that the peer's tickets are still valid.
    let code = tickets::Refusal::Missing.code();
    Err(match cx.env.catalog.tombstone(&link.peer) {
        // A peer that left gracefully must not be logged or reported as refused.
        Some(_) => Close::Normal(link.id, code),
        None => Close::Refusal(link.id, code),
    })
}

/// LINK-05: returns true if the catalog has the record of a later process than the connected one.
/// That process may never dial this node, so no hello would replace the connection.
///
/// This proves nothing: if the peer's clock was set back, the record is the old one and the connection
/// works.
pub(super) fn may_have_restarted(link: &Link, cx: &Cx<'_>) -> bool {
    cx.env.catalog.signed(&link.peer).is_some_and(|entry| {
        // A running process can raise its incarnation too, but keeps its start time.
        let started = entry.started_at().timestamp_millis();
        entry.update_version().incarnation > link.version().incarnation
            && cx.shared.paths.process_start(&link.peer) != Some(started)
    })
}

/// LINK-14, TKT-06: checks a peer's record against the admission policy, and schedules the next
/// check.
fn check_policy(link: LinkId, entry: &PeerEntry, cx: &mut Cx<'_>) -> Verdict {
    let Shared { policy, resources, timers, .. } = &mut *cx.shared;
    // LINK-45: a delegate is checked by its record with the id of its principal, and denying either
    // key keeps it out. For any other peer, the two records are the same.
    let authorized = entry.as_authorized();
    if !policy.may_try(&entry.id()) || !policy.may_try(&authorized.id()) {
        return Err(Close::Refusal(link, CloseCode::NOT_ADMITTED));
    }
    // The other cores go by the catalog, and must not take a delegate for an ordinary peer.
    let has_other_principal = |known: &PeerEntry| known.as_authorized().id() != authorized.id();
    if entry.is_delegate() && cx.env.catalog.get(&entry.id()).is_some_and(has_other_principal) {
        return Err(Close::Refusal(link, CloseCode::NOT_ADMITTED));
    }
    let decision =
        policy.requirements().check(Subject::of_record(authorized), resources, cx.env.now);
    // A refused peer needs no timer, because it is checked again when it reconnects.
    decision.with_code(CloseCode::NOT_ADMITTED).map_err(|code| Close::Refusal(link, code))?;
    timers.set(Timer::Recheck(entry.id()), decision.recheck);
    Ok(())
}

/// LINK-46: a principal can make any number of delegates, which must not use up the connections.
fn has_room_for_delegate(new: &PeerEntry, links: &LinkTable, cx: &Cx<'_>) -> bool {
    let principal = new.as_authorized().id();
    // A chosen connection counts before its `READY`, or concurrent handshakes would all find room.
    let records = links.values().filter_map(|link| match link.phase() {
        Phase::AwaitReady(entry) => Some(entry.entry()),
        Phase::Admitted(entry) => Some(entry),
        Phase::Trial | Phase::AwaitProof | Phase::AwaitHello => None,
    });
    // The delegate's own earlier connection does not count, because only one of the two stays.
    let siblings = records.filter(|it| {
        it.is_delegate() && it.id() != new.id() && it.as_authorized().id() == principal
    });
    siblings.count() < cx.shared.limits.links.div_ceil(limits::LINKS_PER_DELEGATE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{links::tests::core, support::invariants::Invariants as _};

    #[test]
    #[should_panic(expected = "incoming handshakes")]
    fn a_leaked_handshake_slot_is_detected() {
        let mut core = core();
        core.parts.admission.incoming_handshakes += 1;
        core.check_invariants(&Check::default());
    }
}
