//! The loop's side of functions: requests of handles for the core, and the core's reports.

use std::{
    any::Any,
    collections::{BTreeMap, VecDeque},
    panic::AssertUnwindSafe,
    sync::Arc,
};

use futures_util::{
    FutureExt as _,
    future::{AbortHandle, Aborted, BoxFuture, abortable},
};
use mosaik_proto::{
    functions::{Flow, Form, Report, Request},
    ids::{FunctionId, InvocationId},
    node::Event,
    wire::CloseCode,
};

use super::{
    definition::CallContext,
    flow::End,
    registry::{Outcome, Registry, error_of},
    stats::Stats,
};
use crate::{
    runtime::Runtime,
    trace::{Operation, Tracer},
};

/// The functions of the node, and those that run.
pub(crate) struct Side<R> {
    runtime: Arc<R>,
    registry: Arc<Registry>,
    /// Requests taken from handles; empty between turns.
    requests: VecDeque<Request>,
    running: BTreeMap<InvocationId, AbortHandle>,
    /// Functions that are to run when the step is over.
    invoked: Vec<Invoked>,
    drained: bool,
}

impl<R: Runtime> Side<R> {
    pub(crate) fn new(runtime: &Arc<R>, registry: Arc<Registry>) -> Self {
        let (requests, running, invoked) = Default::default();
        Self { runtime: Arc::clone(runtime), registry, requests, running, invoked, drained: false }
    }

    /// Starts the drain, after the requests that handles have made so far.
    pub(crate) fn drain(&self) {
        self.registry.outbox.post(Request::Drain);
    }

    /// True once the calls that were in flight at [`drain`](Self::drain) have ended.
    pub(crate) const fn is_drained(&self) -> bool {
        self.drained
    }

    /// Begins a turn: there are requests.
    pub(crate) fn turn(&mut self) {
        self.requests.extend(self.registry.outbox.take());
    }

    /// The next request, as an event for the node.
    pub(crate) fn next(&mut self) -> Option<Event> {
        let request = self.requests.pop_front()?;
        if let Request::Answer { invocation, .. } = &request {
            self.running.remove(invocation);
        }
        Some(Event::Functions(request))
    }

    /// Runs the functions that a step invoked, each in a task of its own. Only those that have been quick share one at
    /// first: answers that come together travel together.
    pub(crate) fn run(&mut self) {
        if self.invoked.is_empty() {
            return;
        }
        let invoked = std::mem::take(&mut self.invoked);
        let (quick, slow): (Vec<_>, Vec<_>) =
            invoked.into_iter().partition(|one| !one.stats.is_slow());
        let alone = slow.into_iter().map(|one| vec![one]);
        for together in alone.chain([quick]).filter(|together| !together.is_empty()) {
            let (runtime, registry) = (Arc::clone(&self.runtime), Arc::clone(&self.registry));
            self.runtime.spawn(async move { begin(together, &*runtime, &registry) });
        }
    }

    /// Carries out a report of the core.
    pub(crate) fn report(&mut self, report: Report) {
        match report {
            Report::Invoke { invocation, function, peer, argument, left, span } => {
                let Some(run) = self.registry.served(&function) else {
                    let outcome = Err(CloseCode::FUNCTION_NOT_FOUND);
                    return self.registry.outbox.post(Request::Answer { invocation, outcome });
                };
                let stats = Arc::clone(run.stats());
                let streams = run.form() != Form::PLAIN;
                // The core's next report may be about its stream.
                let end =
                    streams.then(|| End::new(&self.registry.pipes, Flow::Invocation(invocation)));
                let context = CallContext { caller: peer, left };
                let me = self.registry.shared.me;
                // Not even its argument is decoded in the loop.
                let run = async move {
                    let span = Tracer::new(me, function).follow(Operation::Serve, span);
                    let outcome =
                        span.around(async { run.run(argument, context, end).await }).await;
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
            Report::Came(flow, bytes) => self.registry.pipes.with(flow, |pipe| pipe.come(bytes)),
            Report::Room(flow, bytes) => self.registry.pipes.with(flow, |pipe| pipe.allow(bytes)),
            Report::Answered { call, result, took } => self.registry.answer(call, result, took),
            Report::Handlers { caller, peers } => {
                if let Some(cell) = self.registry.caller(caller) {
                    cell.show(peers);
                }
            }
            Report::Drained => self.drained = true,
            _ => {}
        }
    }
}

impl<R> Side<R> {
    /// Ends every call and everything that runs, because the node has ended.
    pub(crate) fn end(&mut self) {
        std::mem::take(&mut self.running).into_values().for_each(|handle| handle.abort());
        self.registry.end();
    }
}

/// A call that runs, or is about to.
struct Invoked {
    invocation: InvocationId,
    function: FunctionId,
    stats: Arc<Stats>,
    run: BoxFuture<'static, Result<Result<Outcome, Panic>, Aborted>>,
}

type Panic = Box<dyn Any + Send>;

/// Begins with functions, one after the other. Each that does not answer at once goes on in a task of its own, as do all
/// behind one that was slow.
fn begin<R: Runtime>(together: Vec<Invoked>, runtime: &R, registry: &Arc<Registry>) {
    let (mut answers, mut waiting) = (Vec::new(), Vec::new());
    let mut together = together.into_iter();
    for mut one in together.by_ref() {
        let begun = runtime.mono();
        let outcome = (&mut one.run).now_or_never();
        let is_slow = one.stats.took(runtime.mono().since(begun));
        match outcome {
            Some(outcome) => answers.extend(one.answer(outcome, registry)),
            None => waiting.push(one),
        }
        if is_slow {
            break;
        }
    }
    registry.outbox.post_all(answers);
    for mut one in waiting.into_iter().chain(together) {
        let registry = Arc::clone(registry);
        runtime.spawn(async move {
            let outcome = (&mut one.run).await;
            registry.outbox.post_all(one.answer(outcome, &registry));
        });
    }
}

impl Invoked {
    /// The answer for the core. Whoever stopped the function does not wait for one.
    fn answer(
        &self,
        outcome: Result<Result<Outcome, Panic>, Aborted>,
        registry: &Registry,
    ) -> Option<Request> {
        let outcome = outcome.ok()?.unwrap_or_else(|_| {
            tracing::error!(function = %self.function, "a function panicked; its caller is told");
            registry.shared.metrics.panics.increment(1);
            Err(CloseCode::FUNCTION_FAILED)
        });
        Some(Request::Answer { invocation: self.invocation, outcome })
    }
}
