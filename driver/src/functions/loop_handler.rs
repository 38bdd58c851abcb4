//! The event loop's handler for functions: passes requests to the core and executes its reports.

use std::{
    any::Any,
    collections::VecDeque,
    panic::AssertUnwindSafe,
    sync::{Arc, LazyLock},
    task::{Context, Poll, Wake, Waker},
};

use futures_util::{
    FutureExt as _,
    future::{AbortHandle, Aborted, BoxFuture, abortable},
};
use mosaik_proto::{
    functions::{Flow, Form, HandlerConfig, Report, Request},
    ids::{FunctionId, InvocationId},
    internal::{admission::NodeRoom, sorted::SortedMap},
    node::{Event, NodeCore},
    wire::CloseCode,
};

use super::{
    byte_pipe::PipeEnd,
    definition::CallContext,
    differences,
    registry::{Outcome, Registry, error_of},
    stats::Stats,
};
use crate::{
    runtime::DynRuntime,
    telemetry::{
        id_names,
        trace::{Operation, Tracer},
    },
};

/// The event loop's state for functions: pending requests and running invocations.
pub(crate) struct LoopHandler {
    runtime: DynRuntime,
    registry: Arc<Registry>,
    /// Requests taken from handles; empty between turns.
    requests: VecDeque<Request>,
    running: SortedMap<InvocationId, AbortHandle>,
    /// Invocations to spawn at the end of the current step.
    invoked: Vec<Invoked>,
    drained: bool,
    /// The memory that the core believes to be left.
    room: Option<NodeRoom>,
}

impl LoopHandler {
    pub(crate) fn new(runtime: &DynRuntime, registry: Arc<Registry>) -> Self {
        let (requests, running, invoked) = Default::default();
        Self {
            runtime: runtime.clone(),
            registry,
            requests,
            running,
            invoked,
            drained: false,
            room: None,
        }
    }

    /// Starts draining: new calls are refused, after the requests that are already queued.
    pub(crate) fn drain(&self) {
        self.registry.outbox.post(Request::Drain);
    }

    /// True once the calls that were in flight at [`drain`](Self::drain) have ended.
    pub(crate) const fn is_drained(&self) -> bool {
        self.drained
    }

    /// Returns an event if the memory that is left for idempotency keys has changed.
    pub(crate) fn follow_memory(&mut self) -> Option<Event> {
        let room = self.registry.shared.memory.room();
        let has_changed = std::mem::replace(&mut self.room, room) != room;
        has_changed.then_some(Event::Functions(Request::MemoryRoom(room)))
    }

    /// Starts a turn by taking the requests that handles have queued.
    pub(crate) fn turn(&mut self) {
        self.requests.extend(self.registry.outbox.take());
    }

    /// Returns the next queued request as an event for the node.
    pub(crate) fn next(&mut self) -> Option<Event> {
        let request = self.requests.pop_front()?;
        if let Request::Answer { invocation, .. } = &request {
            self.running.remove(invocation);
        } else if let Request::GiveUp(call) = &request {
            self.registry.forget_origin(*call);
        } else if let Request::Serve(HandlerConfig { function, layouts: Some(layouts), .. }) =
            &request
            && let Some(served) = self.registry.served(function)
        {
            served.stats.on_registered(layouts);
        }
        Some(Event::Functions(request))
    }

    /// Spawns the functions that a step invoked. Slow functions get a task each. Fast ones start in
    /// a shared task, so that their responses are sent together.
    pub(crate) fn run(&mut self) {
        if self.invoked.is_empty() {
            return;
        }
        let invoked = std::mem::take(&mut self.invoked);
        let (quick, slow): (Vec<_>, Vec<_>) =
            invoked.into_iter().partition(|one| !one.stats.is_slow());
        let alone = slow.into_iter().map(|one| vec![one]);
        for batch in alone.chain([quick]).filter(|batch| !batch.is_empty()) {
            let (runtime, registry) = (self.runtime.clone(), Arc::clone(&self.registry));
            self.runtime.spawn(async move { begin(batch, &runtime, &registry) });
        }
    }

    /// Handles a report of the functions core, such as an incoming call or a response.
    pub(crate) fn report(&mut self, report: Report, node: &NodeCore) {
        match report {
            Report::Invoke { invocation, function, peer, argument, left, span } => {
                let served = self.registry.served(&function);
                let Some(served) = served.filter(|it| it.stats.takes_calls()) else {
                    let outcome = Err(CloseCode::FUNCTION_NOT_FOUND);
                    return self.registry.outbox.post(Request::Answer { invocation, outcome });
                };
                let stats = Arc::clone(&served.stats);
                // The core's next report may be about its stream.
                let end = (served.form != Form::PLAIN)
                    .then(|| PipeEnd::new(&self.registry.pipes, Flow::Invocation(invocation)));
                let me = self.registry.shared.me;
                let call = (peer.id() == me).then(|| node.own_call(invocation)).flatten();
                let origin = call.and_then(|call| self.registry.origin(call));
                let context = CallContext { caller: peer, left, origin };
                // Even the request is decoded outside the event loop.
                let run = async move {
                    let span = Tracer::new(me, function).follow(Operation::Serve, span);
                    let outcome = span.around(served.invoke(argument, context, end)).await;
                    span.end(error_of(&outcome));
                    outcome
                };
                let (run, handle) = abortable(AssertUnwindSafe(run).catch_unwind());
                self.running.insert(invocation, handle);
                self.invoked.push(Invoked { invocation, function, stats, run: Box::pin(run) });
            }
            Report::Abandoned(invocation) => {
                if let Some(handle) = self.running.remove(&invocation) {
                    handle.abort();
                }
            }
            Report::Came(flow, bytes) => {
                self.registry.pipes.with(flow, |pipe| pipe.on_received(bytes))
            }
            Report::Room(flow, bytes) => self.registry.pipes.with(flow, |pipe| pipe.allow(bytes)),
            Report::Answered { call, result, took } => self.registry.answer(call, result, took),
            Report::Handlers { caller, peers } => {
                if let Some(state) = self.registry.caller(caller) {
                    state.set_handlers(peers);
                }
            }
            Report::Difference(difference) => differences::remember(difference),
            Report::Drained => self.drained = true,
            // The event loop passes this one to the transport.
            Report::Probing(_) => {}
        }
    }

    /// Cancels all running functions and fails all pending calls, because the node has stopped.
    pub(crate) fn end(&mut self) {
        std::mem::take(&mut self.running).into_values().for_each(|handle| handle.abort());
        self.registry.end();
    }
}

/// An invocation of a function that is running or about to start.
struct Invoked {
    invocation: InvocationId,
    function: FunctionId,
    stats: Arc<Stats>,
    run: BoxFuture<'static, Result<Result<Outcome, Panic>, Aborted>>,
}

type Panic = Box<dyn Any + Send>;

/// The waker of an invocation's first poll. It does nothing, because a task polls the invocation
/// again. With `Waker::noop`, the handles that the function uses would not yield.
static FIRST_POLL: LazyLock<Waker> = LazyLock::new(|| Arc::new(FirstPoll).into());

struct FirstPoll;

#[expect(clippy::manual_noop_waker, reason = "see `FIRST_POLL`")]
impl Wake for FirstPoll {
    fn wake(self: Arc<Self>) {}

    fn wake_by_ref(self: &Arc<Self>) {}
}

/// Polls each invocation once, in order. Those that are not ready, and all that follow a slow one,
/// continue in their own tasks.
fn begin(batch: Vec<Invoked>, runtime: &DynRuntime, registry: &Arc<Registry>) {
    let (mut answers, mut waiting) = (Vec::new(), Vec::new());
    let mut batch = batch.into_iter();
    for mut one in batch.by_ref() {
        let begun = runtime.mono();
        let outcome = one.run.poll_unpin(&mut Context::from_waker(&FIRST_POLL));
        let is_slow = one.stats.took(runtime.mono().since(begun));
        match outcome {
            Poll::Ready(outcome) => answers.extend(one.answer(outcome, registry)),
            Poll::Pending => waiting.push(one),
        }
        if is_slow {
            break;
        }
    }
    registry.outbox.post_all(answers);
    for mut one in waiting.into_iter().chain(batch) {
        let registry = Arc::clone(registry);
        runtime.spawn(async move {
            let outcome = (&mut one.run).await;
            registry.outbox.post_all(one.answer(outcome, &registry));
        });
    }
}

impl Invoked {
    /// Converts the outcome into a response for the core; `None` if the invocation was cancelled.
    fn answer(
        &self,
        outcome: Result<Result<Outcome, Panic>, Aborted>,
        registry: &Registry,
    ) -> Option<Request> {
        let outcome = outcome.ok()?.unwrap_or_else(|_| {
            let function = id_names::title(&self.function);
            tracing::error!(%function, "a function panicked; the caller gets an error");
            registry.shared.metrics.panics.increment(1);
            Err(CloseCode::FUNCTION_FAILED)
        });
        Some(Request::Answer { invocation: self.invocation, outcome })
    }
}
