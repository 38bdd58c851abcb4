//! Failover of calls whose handler's node answers no probes (FUN-15, FUN-22).

use alloc::vec::Vec;

use super::{Call, Client, Progress};
use crate::{
    functions::{Failure, Flow, Form, Target, context::Cx, handlers::Choice, health::Outcome},
    ids::{CallId, ChannelId, LinkId, PeerId},
};

impl Client {
    /// Handles data of a request stream or a response stream.
    pub(in crate::functions) fn on_stream_data(&mut self, flow: Flow, cx: &mut Cx<'_>) {
        if let Flow::Call(id) = flow
            && let Some(call) = self.calls.get_mut(&id)
            && call.progress < Progress::Responding
        {
            call.progress = Progress::Responding;
            if let Some(attempt) = call.attempts.first().and_then(|it| self.attempts.get_mut(it))
                && let Some(caller) = self.callers.get(&call.caller)
                && let Some(health) = self.health.handler_mut(&caller.function, &attempt.peer)
            {
                attempt.is_responding = true;
                health.end_wait(Outcome::Success, attempt.at, cx.now());
            }
            self.update_probes(id, cx);
        }
    }

    /// Starts or ends the probes for the attempts of a call.
    pub(super) fn update_probes(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        for number in &call.attempts {
            let Some(attempt) = self.attempts.get_mut(number) else { continue };
            let watched = call.is_probed() && !cx.is_me(&attempt.peer);
            match (core::mem::replace(&mut attempt.watched, watched), watched) {
                (false, true) => self.probes.watch(attempt.peer, cx),
                (true, false) => self.probes.unwatch(&attempt.peer),
                _ => {}
            }
        }
    }

    /// Handles data on an outgoing RPC channel or on a probe channel.
    pub(in crate::functions) fn on_channel_data(&mut self, channel: ChannelId, cx: &mut Cx<'_>) {
        self.rtt_probes.on_data(channel, cx);
        let rpc = cx.shared.channels.get(&channel).filter(|rpc| rpc.ours);
        let peer = rpc.map(|rpc| rpc.peer).or_else(|| self.probes.peer_of(channel));
        if let Some(peer) = peer
            && self.probes.on_response(&peer, cx.now())
        {
            tracing::info!(%peer, "a handler's node responds again");
            self.changed.insert(peer);
        }
    }

    /// Handles the end of a channel. If it carried probes, either the node closed it, which is a
    /// response, or the link is gone and the next one starts without suspicion.
    pub(in crate::functions) fn on_channel_down(&mut self, channel: ChannelId, cx: &Cx<'_>) {
        self.rtt_probes.on_channel_down(channel);
        let Some(peer) = self.probes.peer_of(channel) else { return };
        self.probes.forget_channel(&peer);
        if self.probes.on_response(&peer, cx.now()) {
            self.changed.insert(peer);
        }
    }

    pub(in crate::functions) fn on_packet(&mut self, link: LinkId, cx: &Cx<'_>) {
        self.probes.on_packet(link, cx.now());
    }

    /// Probes a node. While it is silent, each tick looks for other handlers for its calls, because
    /// one may have appeared since the last.
    pub(super) fn on_liveness_timer(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let was_silent = self.probes.is_silent(&peer);
        self.probes.on_timeout(peer, cx);
        if !self.probes.is_silent(&peer) {
            return;
        }
        if !was_silent {
            tracing::info!(%peer, "a handler's node answers no probes; calls avoid it until it does");
            self.changed.insert(peer);
        }
        let there = self.attempts.values().filter(|attempt| attempt.peer == peer);
        for id in there.map(|attempt| attempt.call).collect::<Vec<_>>() {
            let Some(call) = self.calls.get(&id) else { continue };
            let may_be_running = call.terms.form.fed && call.has_started();
            if self.needs_handler(call) {
                self.enqueue_or_dispatch(id, cx);
            } else if call.terms.form != Form::PLAIN
                && call.is_probed()
                && (!may_be_running || self.probes.is_overdue(&peer))
                && matches!(self.choose(call, false, cx), Choice::Handler(_))
            {
                // Only the application knows whether a streaming call may run again.
                self.end(id, Err(Failure::Lost), cx);
            }
        }
    }

    /// Returns `true` if a call has no attempt, or may run twice and waits only for silent nodes.
    pub(super) fn needs_handler(&self, call: &Call) -> bool {
        let may_repeat =
            call.may_resend() && call.key.is_none() && call.terms.target == Target::Best;
        let is_stuck = |number| may_repeat && self.probes.is_silent(&self.attempts[number].peer);
        call.attempts.iter().all(is_stuck)
    }
}
