//! Ends the calls of a caller that no longer meets a function's requirements (FUN-21).

use alloc::vec::Vec;

use super::Server;
use crate::{
    authorization::Stage,
    discovery::PeerEntry,
    functions::{
        Env,
        context::{Cx, Direction, LOOPBACK},
    },
    ids::{ChannelId, FunctionId, PeerId},
    support::{
        refusals::By,
        sorted::{SortedMap, SortedSet},
    },
    wire::CloseCode,
};

/// The peers that have an RPC channel to this node.
#[derive(Debug, Default)]
pub(super) struct Callers(SortedMap<PeerId, Caller>);

#[derive(Debug, Default)]
struct Caller {
    channels: SortedSet<ChannelId>,
    /// The last known record, which is checked while the catalog has none.
    record: Option<PeerEntry>,
}

impl Callers {
    pub(super) fn remove(&mut self, peer: &PeerId, channel: ChannelId) {
        let Some(caller) = self.0.get_mut(peer) else { return };
        caller.channels.remove(&channel);
        if caller.channels.is_empty() {
            self.0.remove(peer);
        }
    }

    /// Stores a caller's current record, and returns the record to check and its channels.
    fn update(&mut self, peer: &PeerId, cx: &Cx<'_>) -> Option<(PeerEntry, Vec<ChannelId>)> {
        let current = cx.entry(peer);
        if cx.is_me(peer) {
            return Some((current?.clone(), alloc::vec![LOOPBACK[1]]));
        }
        let caller = self.0.get_mut(peer)?;
        if current.is_some() {
            caller.record = current.cloned();
        }
        Some((caller.record.clone()?, caller.channels.iter().copied().collect()))
    }
}

impl Server {
    pub(in crate::functions) fn on_opened(
        &mut self,
        peer: PeerId,
        channel: ChannelId,
        env: Env<'_>,
    ) {
        let caller = self.callers.0.entry(peer).or_default();
        caller.channels.insert(channel);
        caller.record = env.catalog.get(&peer).cloned().or_else(|| caller.record.take());
    }

    /// Checks a peer once for each function for which it has a call that is queued, runs or has an
    /// unsent response, and ends the calls that it may no longer make.
    pub(in crate::functions) fn recheck(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some((record, channels)) = self.callers.update(peer, cx) else { return };
        let calls: Vec<_> = channels.into_iter().flat_map(|it| self.open_calls(it, cx)).collect();
        let mut outcomes = SortedMap::new();
        for (call, function) in calls {
            let Some(served) = self.served.get(&function) else { continue };
            let check = || cx.check_caller(&served.config.demands, &record, Stage::Open);
            let Err(code) = *outcomes.entry(function).or_insert_with(check) else { continue };
            cx.refused((Direction::Served, function, *peer), By::Us, code);
            if self.queue.function_of(call).is_some() {
                self.reject_queued(call, code, cx);
            } else {
                cx.deny(call, code);
                self.cancel(call, cx);
            }
        }
    }

    /// Handles a call that its caller has ended because this node lost access.
    pub(in crate::functions) fn on_denied(
        &mut self,
        peer: PeerId,
        call: (ChannelId, u64),
        code: CloseCode,
        cx: &mut Cx<'_>,
    ) {
        if let Some(function) = self.function_of(call) {
            cx.refused((Direction::Served, function, peer), By::Them, code);
        }
        self.cancel(call, cx);
    }

    fn open_calls(&self, channel: ChannelId, cx: &Cx<'_>) -> Vec<((ChannelId, u64), FunctionId)> {
        let Some(rpc) = cx.shared.channels.get(&channel) else { return Vec::new() };
        let pending = self.calls_on(channel).into_iter();
        let pending = pending.filter_map(|call| Some((call, self.function_of(call)?)));
        let unsent = rpc.unsent_responses().map(|(number, function)| ((channel, number), function));
        pending.chain(unsent).collect()
    }

    fn function_of(&self, call: (ChannelId, u64)) -> Option<FunctionId> {
        let running = self.waiting.get(&call).and_then(|id| self.running.get(id));
        running.map(|running| running.function).or_else(|| self.queue.function_of(call))
    }
}
