//! The registry of a node's handlers, callers and pending calls, shared with the event loop.

mod inspect;

use std::{
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use mosaik_proto::{
    functions::{CallerConfig, Failure, Flow, Form, HandlerConfig, Request, Returned, Terms},
    ids::{CallId, CallerId, FunctionId},
    inspect::{FUNCTION, LOCAL_FUNCTION},
    internal::sorted::SortedMap,
    streams::Condition,
    tickets::Zone,
    wire::CloseCode,
};

use super::{
    byte_pipe::{Pipe, PipeEnd, Pipes},
    caller_state::CallerState,
    definition::{CallContext, Origin},
    error::BuilderError,
    metrics::CallerMetrics,
    outbox::Outbox,
    stats::{InFlightGuard, Stats},
};
use crate::{
    shared::{Shared, zones::ZoneResource},
    sync::watch::{lock, set_waker},
    telemetry::{
        id_names,
        trace::{Operation, Span},
    },
};

/// The encoded result of running a function, or the code for why it produced none.
pub(super) type Outcome = Result<Returned, CloseCode>;

/// Returns the error of a call, if any, to record in its tracing span.
pub(super) fn error_of(result: &Result<Returned, impl fmt::Debug>) -> Option<&dyn fmt::Debug> {
    match result {
        Ok(Returned::Ok(_)) => None,
        Ok(Returned::Err(_)) => Some(&"the function returned an error"),
        Err(error) => Some(error),
    }
}

/// A type-erased function that takes and returns encoded bytes. It runs in a task of its own, and
/// gets a pipe end unless its form is plain.
pub(super) type Run =
    Box<dyn Fn(Bytes, CallContext, Option<PipeEnd>) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// A function that this node serves.
pub(super) struct Served {
    pub(super) run: Run,
    pub(super) form: Form,
    pub(super) stats: Arc<Stats>,
}

impl Served {
    /// Runs the function, and counts the call.
    pub(super) async fn invoke(
        &self,
        argument: Bytes,
        context: CallContext,
        end: Option<PipeEnd>,
    ) -> Outcome {
        let mut in_flight = InFlightGuard::begin(&self.stats);
        let outcome = (self.run)(argument, context, end).await;
        in_flight.on_outcome(&outcome);
        outcome
    }
}

/// The handlers, callers and pending calls of one node.
pub(crate) struct Registry {
    pub(super) shared: Arc<Shared>,
    pub(super) outbox: Arc<Outbox>,
    served: Mutex<SortedMap<FunctionId, Arc<Served>>>,
    callers: Mutex<SortedMap<CallerId, Arc<CallerState>>>,
    calls: Mutex<SortedMap<CallId, Arc<Pending>>>,
    /// Kept until the core has ended the call. One that its caller has just dropped can still start.
    origins: Mutex<SortedMap<CallId, Arc<Origin>>>,
    pub(super) pipes: Arc<Pipes>,
    last: AtomicU64,
    /// True once the loop handles no more requests, which is some time before the node has stopped.
    ended: AtomicBool,
}

/// An outgoing call that is waiting for its response.
#[derive(Debug)]
pub(super) struct Pending {
    waiting: Mutex<Waiting>,
    metrics: Arc<CallerMetrics>,
    span: Span,
}

#[derive(Debug, Default)]
struct Waiting {
    result: Option<Result<Returned, Failure>>,
    waker: Option<Waker>,
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.metrics.active.decrement(1.0);
    }
}

impl Pending {
    fn new(state: &CallerState) -> Self {
        let (metrics, span) = (&state.metrics, state.tracer.begin(Operation::Call));
        metrics.calls.increment(1);
        metrics.active.increment(1.0);
        Self { waiting: Mutex::default(), metrics: Arc::clone(metrics), span }
    }

    fn answer(&self, result: Result<Returned, Failure>, took: Duration) {
        self.metrics.ended(&result, took);
        let waker = {
            let state = &mut *lock(&self.waiting);
            state.result.get_or_insert(result);
            state.waker.take()
        };
        waker.into_iter().for_each(Waker::wake);
    }

    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<Result<Returned, Failure>> {
        let mut state = lock(&self.waiting);
        match state.result.take() {
            Some(result) => {
                drop(state);
                self.span.end(error_of(&result));
                Poll::Ready(result)
            }
            None => {
                set_waker(state, |state| &mut state.waker, cx);
                Poll::Pending
            }
        }
    }
}

impl Registry {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let outbox = Arc::new(Outbox::new(Arc::clone(&shared.inbox)));
        let pipes = Arc::new(Pipes::new(Arc::clone(&outbox), Arc::clone(&shared.monitor)));
        Self {
            shared,
            served: Mutex::default(),
            callers: Mutex::default(),
            calls: Mutex::default(),
            origins: Mutex::default(),
            pipes,
            outbox,
            last: AtomicU64::new(0),
            ended: AtomicBool::new(false),
        }
    }

    fn next(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed)
    }

    // --- serving ---------------------------------------------------------------------------

    /// Serves a function and advertises it.
    pub(super) fn serve(
        &self,
        config: HandlerConfig,
        handler: Served,
        zone: Option<&Zone>,
    ) -> Result<(), BuilderError> {
        let function = config.function;
        let mut served = lock(&self.served);
        if served.contains_key(&function) {
            return Err(BuilderError::AlreadyExists);
        }
        if is_programs_own(&function) {
            self.shared.start_search();
        }
        served.insert(function, Arc::new(handler));
        self.outbox.post(Request::Serve(config));
        // INS-10: peers must not see a difference from a node without inspection.
        if function == LOCAL_FUNCTION {
            return Ok(());
        }
        // Advertise the function only once it can be called.
        if let Some(zone) = zone {
            self.shared.enter_zone(zone, ZoneResource::Function(function));
            return Ok(());
        }
        let listed = self.shared.edit(|entry| {
            entry.functions().insert(function);
        });
        if listed.is_err() {
            self.outbox.post(Request::Withdraw(function));
            let run = served.remove(&function);
            // The function may own other handlers, whose drop takes the lock.
            drop(served);
            drop(run);
        }
        listed.map_err(BuilderError::NotAdvertised)
    }

    pub(super) fn withdraw(&self, function: &FunctionId) {
        let mut served = lock(&self.served);
        let run = served.remove(function);
        if run.is_some() {
            self.unlist(function);
            self.outbox.post(Request::Withdraw(*function));
        }
        // The function may own other handlers or the node, whose drop takes the lock.
        drop(served);
        drop(run);
    }

    /// Stops advertising a function.
    pub(super) fn unlist(&self, function: &FunctionId) {
        if !self.shared.leave_zone(&ZoneResource::Function(*function)) {
            let unlisted = self.shared.edit(|entry| {
                entry.functions().remove(function);
            });
            if let Err(error) = unlisted {
                let function = id_names::title(function);
                tracing::warn!(%function, %error, "failed to stop advertising a stopped handler; calls to it are rejected");
            }
        }
    }

    /// Returns the handlers of the application.
    pub(super) fn handlers(&self) -> Vec<(FunctionId, Arc<Stats>)> {
        let served = lock(&self.served);
        let own = served.iter().filter(|(id, _)| is_programs_own(id));
        own.map(|(id, served)| (*id, Arc::clone(&served.stats))).collect()
    }

    pub(super) fn served(&self, function: &FunctionId) -> Option<Arc<Served>> {
        lock(&self.served).get(function).cloned()
    }

    // --- calling ---------------------------------------------------------------------------

    pub(super) fn open(
        &self,
        config: CallerConfig,
        online_when: Condition,
        type_path: Option<&'static str>,
        zone: Option<&Zone>,
    ) -> Arc<CallerState> {
        let caller = CallerId(self.next());
        let state = CallerState::new(caller, config.function, online_when, type_path, &self.shared);
        let state = Arc::new(state);
        lock(&self.callers).insert(caller, Arc::clone(&state));
        if let Some(zone) = zone {
            self.shared.enter_zone(zone, ZoneResource::Caller(caller));
        }
        self.outbox.post(Request::OpenCaller(caller, config));
        state
    }

    pub(super) fn close(&self, caller: CallerId) {
        // The state owns predicates, which may own other callers, so it outlives the lock.
        let state = lock(&self.callers).remove(&caller);
        if state.is_some() {
            self.shared.leave_zone(&ZoneResource::Caller(caller));
            self.outbox.post(Request::CloseCaller(caller));
        }
    }

    /// Opens a caller that exists only in the core. Its calls count as those of another one.
    pub(super) fn open_unlisted(&self, config: CallerConfig) -> CallerId {
        let caller = CallerId(self.next());
        self.outbox.post(Request::OpenCaller(caller, config));
        caller
    }

    pub(super) fn caller(&self, caller: CallerId) -> Option<Arc<CallerState>> {
        lock(&self.callers).get(&caller).cloned()
    }

    /// Allocates the id for a new call.
    pub(super) fn next_call_id(&self) -> CallId {
        CallId(self.next())
    }

    pub(super) fn set_origin(&self, call: CallId, origin: Arc<Origin>) {
        lock(&self.origins).insert(call, origin);
    }

    pub(super) fn origin(&self, call: CallId) -> Option<Arc<Origin>> {
        lock(&self.origins).get(&call).cloned()
    }

    pub(super) fn forget_origin(&self, call: CallId) {
        lock(&self.origins).remove(&call);
    }

    pub(super) fn call(
        &self,
        call: CallId,
        caller: CallerId,
        state: &CallerState,
        argument: Bytes,
        terms: Terms,
    ) -> Arc<Pending> {
        let pending = Arc::new(Pending::new(state));
        let terms = Terms { span: pending.span.id(), ..terms };
        self.submit(call, pending, Request::Call { call, caller, argument, terms })
    }

    /// FUN-28: repeats the call `first` on another node.
    pub(super) fn hedge(&self, call: CallId, state: &CallerState, first: CallId) -> Arc<Pending> {
        self.submit(call, Arc::new(Pending::new(state)), Request::Hedge { call, first })
    }

    fn submit(&self, call: CallId, pending: Arc<Pending>, request: Request) -> Arc<Pending> {
        lock(&self.calls).insert(call, Arc::clone(&pending));
        // Check after the insertion, so that a concurrent shutdown cannot miss the call.
        if self.ended.load(Ordering::SeqCst) {
            // Nothing is known any more about earlier calls with the key.
            let has_key = matches!(request, Request::Call { terms, .. } if terms.key.is_some());
            let failure = if has_key { Failure::Lost } else { Failure::Unavailable };
            self.answer(call, Err(failure), Duration::ZERO);
        } else {
            self.shared.start_search();
            self.outbox.post(request);
        }
        pending
    }

    pub(super) fn cancel(&self, call: CallId) {
        let pending = lock(&self.calls).remove(&call);
        if pending.is_some() {
            self.outbox.post(Request::GiveUp(call));
        }
    }

    pub(super) fn answer(&self, call: CallId, result: Result<Returned, Failure>, took: Duration) {
        self.forget_origin(call);
        let pending = lock(&self.calls).remove(&call);
        if let Some(pending) = pending {
            pending.answer(result, took);
        }
        self.pipes.with(Flow::Call(call), Pipe::end);
    }

    /// Returns the number of handlers and callers that the application holds.
    pub(crate) fn handles(&self) -> usize {
        self.handlers().len() + lock(&self.callers).len()
    }

    /// Fails every pending call, because the node has stopped.
    pub(crate) fn end(&self) {
        self.ended.store(true, Ordering::SeqCst);
        let calls = std::mem::take(&mut *lock(&self.calls));
        calls.into_values().for_each(|pending| pending.answer(Err(Failure::Lost), Duration::ZERO));
        self.pipes.end();
        let callers: Vec<_> = lock(&self.callers).values().cloned().collect();
        callers.iter().for_each(|state| state.set_handlers(Vec::new()));
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry")
            .field("served", &lock(&self.served).len())
            .finish_non_exhaustive()
    }
}

/// Returns false for the functions that serve inspection reports.
fn is_programs_own(function: &FunctionId) -> bool {
    ![FUNCTION, LOCAL_FUNCTION].contains(function)
}
