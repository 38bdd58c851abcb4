//! The callers of this node, and which peers are their handlers.

use alloc::{collections::BTreeSet, vec::Vec};

use super::Client;
use crate::{
    authorization::Stage,
    discovery::PeerEntry,
    functions::{
        CallerConfig, Output, Report,
        context::{Cx, Timer},
        handlers::{Caller, Handler},
        key_bindings::process_start,
    },
    ids::{CallerId, FunctionId, PeerId},
    inspect::LOCAL_FUNCTION,
    limits,
    support::{paths::DownReason, sorted::SortedSet},
    wire::CloseCode,
};

impl Client {
    pub(in crate::functions) fn open(
        &mut self,
        id: CallerId,
        config: CallerConfig,
        cx: &mut Cx<'_>,
    ) {
        let CallerConfig { function, own, .. } = config;
        self.callers.insert(id, Caller::new(config));
        self.by_function.insert((function, id));
        self.health.on_caller_opened(function);
        for peer in cx.env.catalog.peers().filter(|entry| may_serve(entry, &function)) {
            self.update_handler(id, &peer.id(), Some(peer), cx);
        }
        if own {
            let me = cx.env.catalog.local_id();
            self.update_handler(id, &me, cx.entry(&me), cx);
        }
    }

    pub(in crate::functions) fn close(&mut self, id: CallerId, cx: &mut Cx<'_>) {
        let calls = self.calls.iter().filter(|(_, call)| call.caller == id);
        for call in calls.map(|(call, _)| *call).collect::<Vec<_>>() {
            self.cancel(call, cx);
        }
        let Some(caller) = self.callers.remove(&id) else { return };
        self.by_function.remove(&(caller.function, id));
        if self.callers_of(caller.function).next().is_none() {
            self.health.on_last_caller_closed(caller.function);
        }
        self.former.retain(|(_, of), _| *of != id);
        cx.shared.timers.cancel(&Timer::Probe(id));
        cx.shared.timers.cancel(&Timer::Rank(id));
        for peer in caller.handlers.keys() {
            if self.known.remove(peer, &id) && !cx.is_me(peer) {
                cx.out.push(Output::Unwant(*peer));
                // A monitoring client calls many nodes in turn, and each open channel would keep
                // its connection alive.
                let visits = cx.env.catalog.local().is_some_and(|ours| ours.is_guest());
                if let Some(rpc) = cx.shared.ours.get(peer).copied().filter(|_| visits) {
                    cx.close(rpc, CloseCode::SUCCESS);
                }
            }
        }
    }

    /// Records whether this node serves a function.
    pub(in crate::functions) fn set_own(
        &mut self,
        function: FunctionId,
        served: bool,
        cx: &mut Cx<'_>,
    ) {
        if served {
            self.own.insert(function);
        } else {
            self.own.remove(&function);
        }
        let me = cx.env.catalog.local_id();
        let all = (function, CallerId(0))..=(function, CallerId(u64::MAX));
        for id in self.by_function.range(all).map(|(_, id)| *id).collect::<Vec<_>>() {
            self.update_handler(id, &me, cx.entry(&me), cx);
        }
    }

    /// Re-evaluates a peer: its entry, its tickets or its link changed.
    pub(in crate::functions) fn on_peer_changed(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.draining.get(peer).is_some_and(|link| *link != cx.link(peer)) {
            self.draining.remove(peer);
        }
        let entry = cx.entry(peer);
        if entry.is_none() {
            self.draining.remove(peer);
        }
        let mut concerned: SortedSet<CallerId> = self.known.of(peer).collect();
        let former = self.former.range((*peer, CallerId(0))..=(*peer, CallerId(u64::MAX)));
        concerned.extend(former.map(|((_, id), _)| *id));
        let served: Vec<FunctionId> = match entry {
            Some(_) if cx.is_me(peer) => self.own.iter().copied().collect(),
            Some(it) => it.functions().iter().chain(it.hidden_functions()).copied().collect(),
            None => Vec::new(),
        };
        for function in served.into_iter().chain([LOCAL_FUNCTION]) {
            let all = (function, CallerId(0))..=(function, CallerId(u64::MAX));
            concerned.extend(self.by_function.range(all).map(|(_, id)| *id));
        }
        for id in concerned {
            self.update_handler(id, peer, entry, cx);
        }
        if cx.is_me(peer) {
            // Distances are measured from this node's location.
            for id in self.callers.keys().copied().collect::<Vec<_>>() {
                self.rank_handlers(id, cx);
            }
        }
    }

    /// Returns the handlers known to this node's callers of a function, or `None` if it has no
    /// callers.
    pub(in crate::functions) fn handlers_of(
        &self,
        function: &FunctionId,
    ) -> Option<BTreeSet<PeerId>> {
        let mut callers = self.callers_of(*function).peekable();
        callers.peek()?;
        Some(callers.flat_map(|caller| caller.handlers.keys().copied()).collect())
    }

    /// Returns this node's callers of a function.
    pub(in crate::functions) fn callers_of(
        &self,
        function: FunctionId,
    ) -> impl Iterator<Item = &Caller> {
        let all = (function, CallerId(0))..=(function, CallerId(u64::MAX));
        self.by_function.range(all).filter_map(|(_, id)| self.callers.get(id))
    }

    /// Re-evaluates whether a peer is an acceptable handler for a caller, and updates the caller's
    /// list.
    fn update_handler(
        &mut self,
        id: CallerId,
        peer: &PeerId,
        entry: Option<&PeerEntry>,
        cx: &mut Cx<'_>,
    ) {
        let available = cx.rtt(peer).is_some() && !self.is_avoided(peer);
        let Some(caller) = self.callers.get_mut(&id) else { return };
        let remote = !cx.is_me(peer);
        let entry = entry.filter(|entry| match remote {
            true => may_serve(entry, &caller.function) && !entry.is_delegate(),
            false => self.own.contains(&caller.function),
        });
        if let Some(health) = self.health.get_mut(&caller.function) {
            health.on_peer_changed(peer, entry.map(|entry| process_start(entry, cx.env.paths)));
        }
        let entry = entry.filter(|_| remote || caller.own);
        let known = caller.handlers.contains_key(peer);
        let stage = Stage::open_if(known);
        let entry = entry.filter(|entry| cx.check_handler(&caller.demands, entry, stage).is_ok());
        let room = caller.handlers.len() < limits::HANDLERS;
        let was_available = caller.handlers.get(peer).is_some_and(|it| it.available);
        let changed = match (entry, caller.handlers.get_mut(peer)) {
            (Some(entry), Some(handler)) if handler.entry == *entry => false,
            (Some(entry), Some(handler)) => {
                handler.entry = entry.clone();
                true
            }
            (Some(entry), None) if room => {
                caller.handlers.insert(*peer, Handler::new(entry.clone()));
                true
            }
            (Some(_), None) => false,
            (None, _) => {
                let removed = caller.handlers.remove(peer).filter(|_| caller.demands.can_refuse());
                self.former.extend(removed.map(|handler| ((*peer, id), handler.entry)));
                known
            }
        };
        let knows = caller.handlers.contains_key(peer);
        if let Some(handler) = caller.handlers.get_mut(peer) {
            handler.available = available;
        }
        let has_turned = was_available != (knows && available);
        if has_turned || was_available && changed {
            let peers = caller.entries();
            cx.report(Report::Handlers { caller: id, peers });
        }
        if knows && !known && self.known.add(*peer, id) && remote {
            cx.out.push(Output::Want(*peer));
        } else if known && !knows && self.known.remove(peer, &id) && remote {
            cx.out.push(Output::Unwant(*peer));
        }
        if changed || has_turned {
            self.update_rank(id, peer, cx);
        }
        self.recheck_former(id, peer, cx);
        if knows || changed {
            self.wake(id, cx);
        }
    }

    /// Retries the calls that were waiting for a handler.
    fn wake(&mut self, id: CallerId, cx: &mut Cx<'_>) {
        let Some(caller) = self.callers.get_mut(&id) else { return };
        self.ready.insert(id);
        for call in core::mem::take(&mut caller.waiting) {
            self.dispatch(call, cx);
        }
    }

    /// Handles the end of a connection. One that moves to another path is back within a round
    /// trip, so its handlers stay available for a moment.
    pub(in crate::functions) fn disconnected(
        &mut self,
        peer: PeerId,
        reason: DownReason,
        cx: &mut Cx<'_>,
    ) {
        // Channels that are still open belong to a draining link, and get no further calls.
        if let Some(channel) = cx.shared.ours.remove(&peer) {
            cx.shared.timers.set(Timer::Idle(channel), Some(cx.env.now.mono));
        }
        if let Some(channel) = self.probes.channel_to(&peer) {
            self.on_channel_down(channel, cx);
            cx.out.push(Output::Close(channel, CloseCode::SUCCESS));
        }
        self.rtt_probes.close(&peer, cx);
        if reason.is_move() {
            cx.shared.timers.set(Timer::Moved(peer), Some(cx.env.now.mono + limits::CALL_GRACE));
        } else {
            self.on_peer_changed(&peer, cx);
        }
    }
}

/// INS-10: local inspection is served without being advertised.
fn may_serve(entry: &PeerEntry, function: &FunctionId) -> bool {
    entry.serves(function) || *function == LOCAL_FUNCTION
}
