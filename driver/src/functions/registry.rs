//! The functions that a node serves and calls, as handles and the loop share them.

mod inspect;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use mosaik_proto::{
    functions::{Demands, Failure, Flow, Form, Ranking, Request, Returned, Terms},
    ids::{CallId, CallerId, FunctionId},
    tickets::Zone,
    wire::CloseCode,
};

use super::{
    cell::CallerCell,
    definition::CallContext,
    flow::{End, Pipe, Pipes},
    metrics::CallerMetrics,
    outbox::Outbox,
    stats::Stats,
};
use crate::{
    shared::{Life, Shared},
    sync::cell::lock,
    trace::{Operation, Span},
    zones::Part,
};

/// What came of a function that ran.
pub(super) type Outcome = Result<Returned, CloseCode>;

/// The error of a call, for its span.
pub(super) fn error_of(result: &Result<Returned, impl fmt::Debug>) -> Option<&dyn fmt::Debug> {
    match result {
        Ok(Returned::Ok(_)) => None,
        Ok(Returned::Err(_)) => Some(&"the function returned an error"),
        Err(error) => Some(error),
    }
}

/// A function that can run, whatever its types.
pub(super) trait Run: Send + Sync {
    /// Runs the function, in a task of its own.
    fn run(
        &self,
        argument: Bytes,
        context: CallContext,
        end: Option<End>,
    ) -> BoxFuture<'static, Outcome>;

    /// The counts of its handler.
    fn stats(&self) -> &Arc<Stats>;

    /// The form of its calls: which of argument and answer are streams. With any, the function gets its end of them.
    fn form(&self) -> Form {
        Form::PLAIN
    }
}

/// The functions of one node.
pub(crate) struct Registry {
    pub(super) shared: Arc<Shared>,
    pub(super) outbox: Arc<Outbox>,
    served: Mutex<BTreeMap<FunctionId, Arc<dyn Run>>>,
    callers: Mutex<BTreeMap<CallerId, Arc<CallerCell>>>,
    calls: Mutex<BTreeMap<CallId, Arc<Pending>>>,
    pub(super) pipes: Arc<Pipes>,
    last: AtomicU64,
}

/// A call that waits for its answer.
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
    fn new(cell: &CallerCell) -> Self {
        let (metrics, span) = (&cell.metrics, cell.tracer.begin(Operation::Call));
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
        let state = &mut *lock(&self.waiting);
        match state.result.take() {
            Some(result) => {
                self.span.end(error_of(&result));
                Poll::Ready(result)
            }
            None => {
                state.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl Registry {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let outbox = Arc::new(Outbox::new(Arc::clone(&shared.inbox)));
        Self {
            shared,
            served: Mutex::default(),
            callers: Mutex::default(),
            calls: Mutex::default(),
            pipes: Arc::new(Pipes::new(Arc::clone(&outbox))),
            outbox,
            last: AtomicU64::new(0),
        }
    }

    fn next(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed)
    }

    fn has_ended(&self) -> bool {
        self.shared.life.read(|life| *life == Life::Stopped)
    }

    // --- serving ---------------------------------------------------------------------------

    /// Serves a function. False if this node does so already.
    pub(super) fn serve(
        &self,
        function: FunctionId,
        run: Arc<dyn Run>,
        (demands, max_concurrent): (Demands, usize),
        zone: Option<&Zone>,
    ) -> bool {
        let mut served = lock(&self.served);
        if served.contains_key(&function) {
            return false;
        }
        // A handler waits for calls. The inspection handler is not the program's own.
        if function != mosaik_proto::inspect::FUNCTION {
            self.shared.start_search();
        }
        let form = run.form();
        served.insert(function, run);
        self.outbox.post(Request::Serve { function, form, demands, max_concurrent });
        // Others learn of it when it can be called.
        if let Some(zone) = zone {
            self.shared.enter_zone(zone, Part::Function(function));
            return true;
        }
        let listed = self.shared.edit(|entry| {
            entry.functions().insert(function);
        });
        if let Err(error) = listed {
            tracing::error!(%function, %error, "the function is not listed in this node's entry, so nobody finds it");
        }
        true
    }

    pub(super) fn withdraw(&self, function: &FunctionId) {
        let mut served = lock(&self.served);
        if served.remove(function).is_some() {
            if !self.shared.leave_zone(&Part::Function(*function)) {
                let _ = self.shared.edit(|entry| {
                    entry.functions().remove(function);
                });
            }
            self.outbox.post(Request::Withdraw(*function));
        }
    }

    pub(super) fn served(&self, function: &FunctionId) -> Option<Arc<dyn Run>> {
        lock(&self.served).get(function).cloned()
    }

    // --- calling ---------------------------------------------------------------------------

    pub(super) fn open(
        &self,
        function: FunctionId,
        (demands, ranking): (Demands, Ranking),
        zone: Option<&Zone>,
        cell: impl FnOnce(CallerId) -> CallerCell,
    ) -> Arc<CallerCell> {
        let caller = CallerId(self.next());
        let cell = Arc::new(cell(caller));
        lock(&self.callers).insert(caller, Arc::clone(&cell));
        if let Some(zone) = zone {
            self.shared.enter_zone(zone, Part::Caller(caller));
        }
        self.outbox.post(Request::OpenCaller { caller, function, demands, ranking });
        cell
    }

    pub(super) fn close(&self, caller: CallerId) {
        if lock(&self.callers).remove(&caller).is_some() {
            self.shared.leave_zone(&Part::Caller(caller));
            self.outbox.post(Request::CloseCaller(caller));
        }
    }

    pub(super) fn caller(&self, caller: CallerId) -> Option<Arc<CallerCell>> {
        lock(&self.callers).get(&caller).cloned()
    }

    /// The number of a new call.
    pub(super) fn number(&self) -> CallId {
        CallId(self.next())
    }

    pub(super) fn call(
        &self,
        call: CallId,
        cell: &CallerCell,
        argument: Bytes,
        terms: Terms,
    ) -> Arc<Pending> {
        let (caller, pending) = (cell.id(), Arc::new(Pending::new(cell)));
        let terms = Terms { span: pending.span.id(), ..terms };
        lock(&self.calls).insert(call, Arc::clone(&pending));
        // Behind the insertion, so that the end of the node finds every call.
        if self.has_ended() {
            self.answer(call, Err(Failure::Unavailable), Duration::ZERO);
        } else {
            self.shared.start_search();
            self.outbox.post(Request::Call { call, caller, argument, terms });
        }
        pending
    }

    pub(super) fn give_up(&self, call: CallId) {
        if lock(&self.calls).remove(&call).is_some() {
            self.outbox.post(Request::GiveUp(call));
        }
    }

    pub(super) fn answer(&self, call: CallId, result: Result<Returned, Failure>, took: Duration) {
        let pending = lock(&self.calls).remove(&call);
        if let Some(pending) = pending {
            pending.answer(result, took);
        }
        self.pipes.with(Flow::Call(call), Pipe::end);
    }

    /// Ends every call, because the node has ended.
    pub(crate) fn end(&self) {
        let calls = std::mem::take(&mut *lock(&self.calls));
        calls.into_values().for_each(|pending| pending.answer(Err(Failure::Lost), Duration::ZERO));
        self.pipes.end();
        let callers: Vec<_> = lock(&self.callers).values().cloned().collect();
        callers.iter().for_each(|cell| cell.show(Vec::new()));
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry")
            .field("served", &lock(&self.served).len())
            .finish_non_exhaustive()
    }
}
