//! The server side of calls: admission, running invocations and responses.

mod access;
mod call_queue;
mod invariants;

use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use self::{access::Callers, call_queue::Queue};
use super::{
    Flow, Form, HandlerConfig, Report, Returned,
    context::{Cx, Direction, Timer},
    frames::{Call, PROBE_FUNCTION, Streamed},
    idempotency_key::Key,
    response_cache::{KeyState, ResponseCache},
};
use crate::{
    authorization::Stage,
    discovery::{PeerEntry, Presence},
    ids::{ChannelId, FunctionId, InvocationId, PeerId},
    limits,
    schema::layouts::Layouts,
    support::{refusals::By, sorted::SortedMap, title::Title},
    time::Instant,
    wire::{CloseCode, slices::unpinned},
};

/// The functions that this node serves, and the calls that run.
#[derive(Debug, Default)]
pub(super) struct Server {
    served: SortedMap<FunctionId, Served>,
    running: SortedMap<InvocationId, Running>,
    /// The invocation that each pending call waits for, by channel and call number.
    waiting: SortedMap<(ChannelId, u64), InvocationId>,
    /// The number of pending calls on each channel.
    counts: SortedMap<ChannelId, usize>,
    callers: Callers,
    pub(super) responses: ResponseCache,
    queue: Queue,
    /// True once the node is shutting down.
    draining: bool,
    /// True while this node's own calls are exempt from draining.
    pub(super) serves_own: bool,
    last: u64,
}

#[derive(Debug)]
struct Served {
    config: HandlerConfig,
    running: usize,
    /// The channel that most recently got a slot from the queue, for round-robin fairness.
    turn: ChannelId,
}

/// A call that has arrived in full.
#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) channel: ChannelId,
    pub(super) peer: PeerId,
    pub(super) call: Call,
    pub(super) streamed: Option<Streamed>,
    pub(super) argument: Bytes,
}

impl Incoming {
    const fn number(&self) -> (ChannelId, u64) {
        (self.channel, self.call.number)
    }

    /// Returns the idempotency key, scoped to the caller and the function. Streaming calls have
    /// none, because their responses cannot be cached.
    fn key(&self) -> Option<Key> {
        let head = self.call.key.filter(|_| self.streamed.is_none())?;
        let scope = [*self.peer.as_bytes(), *self.call.function.as_bytes()];
        Some(
            Key { head, tail: self.call.options.tail.unwrap_or_default() }
                .scoped(scope.as_flattened()),
        )
    }
}

/// Where a call comes from when it is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Channel,
    /// Its types were compared when it arrived. The channel's declaration may have changed since.
    Queue,
}

/// A running invocation of a function.
#[derive(Debug)]
struct Running {
    function: FunctionId,
    key: Option<Key>,
    /// The types of a keyed call, whose response may outlive its handler.
    layouts: Option<Arc<Layouts>>,
    started: Instant,
    /// The calls waiting for its result; more than one if a keyed call was retried.
    waiting: Vec<(ChannelId, u64)>,
}

impl Server {
    pub(super) fn serve(&mut self, config: HandlerConfig) {
        self.served.insert(config.function, Served { config, running: 0, turn: ChannelId(0) });
    }

    /// Stops serving a function. Its queued calls are refused, so that their callers retry
    /// elsewhere, and its running calls are stopped.
    pub(super) fn withdraw(&mut self, function: &FunctionId, cx: &mut Cx<'_>) {
        self.served.remove(function);
        self.refuse_queued(*function, CloseCode::FUNCTION_NOT_FOUND, cx);
        let running = self.running.iter().filter(|(_, running)| running.function == *function);
        for id in running.map(|(id, _)| *id).collect::<Vec<_>>() {
            cx.report(Report::Abandoned(id));
            self.answer(id, Err(CloseCode::FUNCTION_STOPPED), cx);
        }
    }

    /// FUN-13: refuses all calls that have not started.
    pub(super) fn drain(&mut self, cx: &mut Cx<'_>) {
        self.draining = true;
        for function in self.served.keys().copied().collect::<Vec<_>>() {
            self.refuse_queued(function, CloseCode::FUNCTION_DRAINING, cx);
        }
    }

    pub(super) fn is_drained(&self) -> bool {
        self.running.is_empty()
    }

    pub(super) fn serves(&self, function: &FunctionId) -> bool {
        self.served.contains_key(function)
    }

    /// FUN-03: starts, queues or refuses an incoming call.
    pub(super) fn call(&mut self, incoming: Incoming, cx: &mut Cx<'_>) {
        self.offer(incoming, Origin::Channel, cx);
    }

    fn offer(&mut self, mut incoming: Incoming, origin: Origin, cx: &mut Cx<'_>) {
        let Call { function, number, left, options, .. } = incoming.call;
        let (channel, of) = (incoming.channel, (Direction::Served, function, incoming.peer));
        if function == PROBE_FUNCTION {
            return refuse(channel, number, CloseCode::FUNCTION_NOT_FOUND, cx);
        }
        let code = match self.admit(&incoming, origin, cx) {
            Ok(Some((entry, key))) => {
                cx.shared.refusals.forget(&of);
                return self.start(incoming, entry, key, cx);
            }
            Ok(None) => return,
            Err(code) => code,
        };
        if code == CloseCode::FUNCTION_NO_CAPACITY && options.queue && self.may_queue(&incoming) {
            // The refusal must reach the caller before its deadline.
            let wait = limits::CALL_QUEUE_WAIT.min(Duration::from_millis(left.into()) / 2);
            cx.shared.timers.set(Timer::Queued(channel, number), Some(cx.env.now.mono + wait));
            incoming.argument = unpinned(&incoming.argument, &incoming.argument);
            return self.queue.push(incoming, cx.now());
        }
        cx.refused(of, By::Us, code);
        // TKT-10: peers outside the zone must not learn that the function exists. These codes follow
        // the check of the caller, which may also have admitted a member's delegate.
        let is_admitted = matches!(
            code,
            CloseCode::FUNCTION_NO_CAPACITY
                | CloseCode::BUSY
                | CloseCode::FUNCTION_DRAINING
                | CloseCode::FUNCTION_NO_KEY_ROOM
        );
        let has = |zone: &Presence| zone.functions.contains(&function);
        let resources = &mut cx.shared.resources;
        let hides = !is_admitted
            && cx.env.catalog.conceals_from(&incoming.peer, has, resources, cx.env.now);
        refuse(channel, number, if hides { CloseCode::FUNCTION_NOT_FOUND } else { code }, cx);
    }

    /// Checks a call. Returns its caller and key if it may start, and `None` if it is dealt
    /// with: a retry, which needs no slot, or a call with other types.
    fn admit<'a>(
        &mut self,
        incoming: &Incoming,
        origin: Origin,
        cx: &mut Cx<'a>,
    ) -> Result<Option<(&'a PeerEntry, Option<Key>)>, CloseCode> {
        let Incoming { channel, peer, call, streamed, .. } = incoming;
        let entry = cx.entry(peer).ok_or(CloseCode::UNKNOWN_PEER)?;
        let key = incoming.key();
        if let Some(known) = key.and_then(|key| self.responses.find(key)) {
            self.retried(incoming, entry, known, cx);
            return Ok(None);
        }
        let served = self.served.get(&call.function).ok_or(CloseCode::FUNCTION_NOT_FOUND)?;
        cx.check_caller(&served.config.demands, entry, Stage::New)?;
        if served.config.form != streamed.map_or(Form::PLAIN, |streamed| streamed.form) {
            return Err(CloseCode::FUNCTION_OTHER_FORM);
        }
        if let Some(ours) = served.config.layouts.as_ref().filter(|_| origin == Origin::Channel)
            && let Some(difference) = cx.difference(*channel, &call.function, Some(ours))
        {
            cx.refused_type((Direction::Served, call.function, *peer), ours, &difference);
            cx.with_channel(Some(incoming.number()), |rpc, number| {
                rpc.refuse_type(number, call.function, Arc::clone(ours));
            });
            return Ok(None);
        }
        if self.draining && !(self.serves_own && *peer == cx.env.catalog.local_id()) {
            return Err(CloseCode::FUNCTION_DRAINING);
        }
        (key.is_none() || self.responses.has_room()).ok_or(CloseCode::FUNCTION_NO_KEY_ROOM)?;
        (served.running < served.config.max_concurrent).ok_or(CloseCode::FUNCTION_NO_CAPACITY)?;
        let no_room =
            || cx.shared.channels.get(channel).is_some_and(|rpc| !rpc.has_room_for_flow());
        if self.counts.get(channel).is_some_and(|count| *count >= limits::CALLS_PER_PEER)
            || served.config.form.fed && no_room()
        {
            return Err(CloseCode::BUSY);
        }
        Ok(Some((entry, key)))
    }

    /// FUN-09: answers a retry from the key table, or lets it wait for the call that runs.
    fn retried(
        &mut self,
        incoming: &Incoming,
        entry: &PeerEntry,
        known: KeyState,
        cx: &mut Cx<'_>,
    ) {
        let ((channel, number), function) = (incoming.number(), incoming.call.function);
        let (served, of) =
            (self.served.get(&function), (Direction::Served, function, incoming.peer));
        if let Some(Err(code)) =
            served.map(|it| cx.check_caller(&it.config.demands, entry, Stage::Open))
        {
            cx.refused(of, By::Us, code);
            cx.deny((channel, number), code);
            return;
        }
        cx.shared.refusals.forget(&of);
        // FUN-25: the response has the types of the handler that ran the call.
        let layouts = match &known {
            KeyState::Finished { layouts, .. } => layouts.as_deref(),
            KeyState::InProgress(id) => self.running.get(id).and_then(|it| it.layouts.as_deref()),
            KeyState::Executed => None,
        };
        let is_misread = cx.difference(channel, &function, layouts).is_some();
        match if is_misread { KeyState::Executed } else { known } {
            KeyState::Finished { outcome, restricted, .. } if served.is_some() || !restricted => {
                reply((channel, number), function, *outcome, cx);
            }
            // The requirements of a function that is no longer served cannot be checked.
            KeyState::Finished { .. } | KeyState::Executed => {
                reply((channel, number), function, Err(CloseCode::FUNCTION_ALREADY_EXECUTED), cx);
            }
            KeyState::InProgress(id) => {
                if let Some(running) = self.running.get_mut(&id) {
                    running.waiting.push((channel, number));
                    self.wait((channel, number), id);
                    self.limit_keyed(id, &incoming.call, cx);
                }
            }
        }
    }

    fn start(&mut self, incoming: Incoming, entry: &PeerEntry, key: Option<Key>, cx: &mut Cx<'_>) {
        let Incoming { channel, call, streamed, argument, .. } = incoming;
        if let Some(streamed) = &streamed {
            cx.with_channel(Some((channel, call.number)), |rpc, _| rpc.take_stream(streamed));
        }
        self.served.get_mut(&call.function).into_iter().for_each(|served| served.running += 1);
        self.last += 1;
        let id = InvocationId(self.last);
        let (started, waiting) = (cx.now(), alloc::vec![(channel, call.number)]);
        let layouts = key.and_then(|_| self.served.get(&call.function)?.config.layouts.clone());
        self.running
            .insert(id, Running { function: call.function, key, layouts, started, waiting });
        self.wait((channel, call.number), id);
        if let Some(key) = key {
            self.responses.start(key, id);
            self.limit_keyed(id, &call, cx);
        }
        cx.report(Report::Invoke {
            invocation: id,
            function: call.function,
            peer: entry.as_authorized().clone(),
            argument,
            left: Duration::from_millis(call.left.into()),
            span: call.span,
        });
        if let Some(streamed) = streamed {
            cx.report(Report::Room(Flow::Invocation(id), streamed.window));
        }
    }

    /// FUN-10: sets the time limit of a call with an idempotency key. It counts from the call's
    /// start, so retries cannot keep a hung call alive.
    fn limit_keyed(&self, id: InvocationId, call: &Call, cx: &mut Cx<'_>) {
        let Some(running) = self.running.get(&id) else { return };
        let timeout = Duration::from_millis(call.options.timeout.max(call.left).into());
        let default = (timeout * limits::KEYED_TIMEOUTS).max(limits::KEYED_TIMEOUT_MIN);
        let limit = self.served.get(&call.function).and_then(|served| served.config.keyed_timeout);
        let (timer, at) = (Timer::Keyed(id), running.started + limit.unwrap_or(default));
        cx.shared.timers.set(timer, cx.shared.timers.at(&timer).max(Some(at)));
    }

    /// Stops a keyed call that has run for too long. Its key stays, so it does not run again.
    pub(super) fn keyed_timeout(&mut self, id: InvocationId, cx: &mut Cx<'_>) {
        let Some(Running { function, started, .. }) = self.running.get(&id) else { return };
        let ran_for = cx.now().since(*started);
        tracing::warn!(function = %Title(*function), ?ran_for, "stopped a call with an idempotency key because it ran for too long; `with_keyed_timeout` allows more time");
        cx.report(Report::Abandoned(id));
        self.answer(id, Err(CloseCode::FUNCTION_TIMED_OUT), cx);
    }

    fn may_queue(&self, incoming: &Incoming) -> bool {
        let slots =
            self.served.get(&incoming.call.function).map_or(0, |it| it.config.max_concurrent);
        slots > 0 && self.queue.has_room(incoming, slots.max(limits::CALLS_QUEUED))
    }

    /// FUN-11: gives the free slots of a function to queued calls.
    fn start_queued(&mut self, function: FunctionId, cx: &mut Cx<'_>) {
        while !self.queue.is_empty()
            && let Some(served) = self.served.get_mut(&function)
            && served.running < served.config.max_concurrent
            && let Some(next) = self.queue.next(function, served.turn)
        {
            served.turn = next.0;
            let Some((mut incoming, since)) = self.dequeue(next, cx) else { return };
            let waited = u32::try_from(cx.now().since(since).as_millis()).unwrap_or(u32::MAX);
            incoming.call.left = incoming.call.left.saturating_sub(waited);
            self.offer(incoming, Origin::Queue, cx);
        }
    }

    fn dequeue(&mut self, call: (ChannelId, u64), cx: &mut Cx<'_>) -> Option<(Incoming, Instant)> {
        let queued = self.queue.remove(call)?;
        cx.shared.timers.cancel(&Timer::Queued(call.0, call.1));
        Some(queued)
    }

    /// Removes a call from the queue and refuses it with `code`.
    pub(super) fn reject_queued(
        &mut self,
        call: (ChannelId, u64),
        code: CloseCode,
        cx: &mut Cx<'_>,
    ) {
        if self.dequeue(call, cx).is_some() {
            refuse(call.0, call.1, code, cx);
        }
    }

    fn refuse_queued(&mut self, function: FunctionId, code: CloseCode, cx: &mut Cx<'_>) {
        for call in self.queue.of_function(function) {
            self.reject_queued(call, code, cx);
        }
    }

    /// Returns the channel and the call number of a streaming invocation.
    pub(super) fn channel_of(&self, flow: Flow) -> Option<(ChannelId, u64)> {
        let Flow::Invocation(id) = flow else { return None };
        self.running.get(&id)?.waiting.first().copied()
    }

    /// Returns the flow of the invocation that serves a streaming call.
    pub(super) fn flow_of(&self, call: (ChannelId, u64)) -> Option<Flow> {
        self.waiting.get(&call).copied().map(Flow::Invocation)
    }

    /// Sends an invocation's result to every call that waits for it.
    pub(super) fn answer(
        &mut self,
        id: InvocationId,
        outcome: Result<Returned, CloseCode>,
        cx: &mut Cx<'_>,
    ) {
        let Some(running) = self.stop(id) else { return };
        if let Some(key) = running.key {
            let served = self.served.get(&running.function);
            let restricted =
                outcome.is_ok() && served.is_none_or(|it| it.config.demands.can_refuse());
            self.responses.finish(key, outcome.clone(), restricted, running.layouts, cx.now());
            cx.shared.timers.cancel(&Timer::Keyed(id));
        }
        for call in running.waiting {
            reply(call, running.function, outcome.clone(), cx);
        }
        self.start_queued(running.function, cx);
    }

    fn stop(&mut self, id: InvocationId) -> Option<Running> {
        let running = self.running.remove(&id)?;
        for call in &running.waiting {
            self.leave(*call);
        }
        if let Some(served) = self.served.get_mut(&running.function) {
            served.running = served.running.saturating_sub(1);
        }
        Some(running)
    }

    fn wait(&mut self, call: (ChannelId, u64), id: InvocationId) {
        if self.waiting.insert(call, id).is_none() {
            *self.counts.entry(call.0).or_insert(0) += 1;
        }
    }

    /// Removes a pending call, and returns the invocation that it was waiting for.
    fn leave(&mut self, call: (ChannelId, u64)) -> Option<InvocationId> {
        let id = self.waiting.remove(&call)?;
        if let Some(count) = self.counts.get_mut(&call.0) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&call.0);
            }
        }
        Some(id)
    }

    /// Cancels a call, and stops its invocation unless it is keyed or other calls wait for it.
    pub(super) fn cancel(&mut self, call: (ChannelId, u64), cx: &mut Cx<'_>) {
        self.dequeue(call, cx);
        let Some(id) = self.leave(call) else { return };
        let Some(running) = self.running.get_mut(&id) else { return };
        running.waiting.retain(|other| *other != call);
        // A keyed call continues, so that a retry finds its response.
        if running.waiting.is_empty()
            && running.key.is_none()
            && let Some(stopped) = self.stop(id)
        {
            cx.report(Report::Abandoned(id));
            self.start_queued(stopped.function, cx);
        }
    }

    /// Cancels all calls that arrived on a channel that has closed.
    pub(super) fn on_closed(&mut self, peer: &PeerId, channel: ChannelId, cx: &mut Cx<'_>) {
        self.callers.remove(peer, channel);
        for call in self.calls_on(channel) {
            self.cancel(call, cx);
        }
    }

    /// Returns the calls of a channel. The queued ones come first, so that they do not start in the
    /// slots of the others when all are ended.
    fn calls_on(&self, channel: ChannelId) -> Vec<(ChannelId, u64)> {
        let mut calls = self.queue.of_channel(channel);
        calls.extend(self.waiting.range((channel, 0)..=(channel, u64::MAX)).map(|(call, _)| *call));
        calls
    }

    /// Stops serving all functions, because the node is shutting down.
    pub(super) fn shutdown(&mut self, cx: &mut Cx<'_>) {
        for function in self.served.keys().copied().collect::<Vec<_>>() {
            self.withdraw(&function, cx);
        }
    }
}

fn reply(
    call: (ChannelId, u64),
    function: FunctionId,
    outcome: Result<Returned, CloseCode>,
    cx: &mut Cx<'_>,
) {
    cx.with_channel(Some(call), |rpc, number| rpc.respond(number, function, outcome));
}

fn refuse(channel: ChannelId, number: u64, code: CloseCode, cx: &mut Cx<'_>) {
    cx.with_channel(Some((channel, number)), |rpc, number| rpc.refuse(number, code));
}
