//! Handlers: functions that this node serves.

use std::{fmt, future::Future, marker::PhantomData, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use mosaik_proto::{
    discovery::PeerInfo,
    functions::{Demands, Returned},
    ids::FunctionId,
    limits,
    tickets::{TicketValidator, Zone},
    wire::CloseCode,
};

use super::{
    definition::{CallContext, Function, FunctionDef},
    flow::End,
    metrics::HandlerMetrics,
    registry::{Outcome, Registry, Run},
    stats::Counted,
};
use crate::{
    datum::Datum,
    guard::{Guarded, guarded, guarded_zone},
};

pub use super::{error::BuilderError, stats::Stats};

/// A function that this node serves. Dropping it ends that: calls that run are given to other handlers.
#[must_use = "the function is served as long as its handler lives"]
pub struct Handler<Req, Res, E = ()> {
    function: FunctionId,
    registry: Arc<Registry>,
    stats: Arc<Stats>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<Req, Res, E> Handler<Req, Res, E> {
    /// The id of the function.
    #[must_use]
    pub const fn function_id(&self) -> &FunctionId {
        &self.function
    }

    /// How many calls came, and what became of them.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.stats
    }
}

impl<Req, Res, E> Drop for Handler<Req, Res, E> {
    fn drop(&mut self) {
        self.registry.withdraw(&self.function);
    }
}

impl<Req, Res, E> fmt::Debug for Handler<Req, Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (function, stats) = (&self.function, &self.stats);
        f.debug_struct("Handler").field("function", function).field("stats", stats).finish()
    }
}

/// Configures a handler; [`serve`](Self::serve) begins it.
#[must_use = "a function is served by serve()"]
pub struct Builder<'a, Req, Res, E = ()> {
    registry: &'a Arc<Registry>,
    function: Option<FunctionId>,
    demands: Demands,
    max_concurrent: usize,
    keyed_timeout: Option<Duration>,
    zone: Option<Zone>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<'a, Req: Datum, Res: Datum, E: Datum> Builder<'a, Req, Res, E> {
    pub(super) fn new(registry: &'a Arc<Registry>, function: Option<FunctionId>) -> Self {
        let (demands, max_concurrent) = (Demands::default(), usize::MAX);
        let (keyed_timeout, zone) = (None, None);
        Self {
            registry,
            function,
            demands,
            max_concurrent,
            keyed_timeout,
            zone,
            types: PhantomData,
        }
    }

    /// The id of the function. Default: that of its types.
    pub fn with_function_id(mut self, id: impl Into<FunctionId>) -> Self {
        self.function = Some(crate::inspect::names::declare(id));
        self
    }

    /// Accepts only callers that pass this test; all must pass. It must not block; a panic refuses.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        let test = guarded(&self.registry.shared, test);
        self.demands.require = self.demands.require.and(test);
        self
    }

    /// Accepts only callers with a ticket that this validator accepts; all must pass.
    pub fn require_ticket(self, validator: impl TicketValidator) -> Self {
        self.require_caller_ticket(validator)
    }

    /// As [`require_ticket`](Self::require_ticket).
    pub fn require_caller_ticket(mut self, validator: impl TicketValidator) -> Self {
        let guarded = Guarded::new(validator, &self.registry.shared);
        self.demands.validators.push(Arc::new(guarded));
        self
    }

    /// Says that callers ask this node for such a ticket. Nothing is checked here.
    pub fn require_handler_ticket(self, _: impl TicketValidator) -> Self {
        self
    }

    /// Has the function in a zone: only callers with its tickets are accepted, and only members learn that the function exists. In
    /// a zone it is another function than the one of the same id outside. A later call takes the place of an earlier one.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.zone = Some(guarded_zone(zone, &self.registry.shared));
        self
    }

    /// Calls that may run at once; others go to other handlers, or queue until their timeout. Default: no limit.
    pub const fn with_max_concurrent(mut self, calls: usize) -> Self {
        self.max_concurrent = calls;
        self
    }

    /// How long a [keyed call](super::Caller::call_once) may run. It is then stopped at its next `await` and releases its
    /// slot; retries get an error and do not run it again. Default: three times the caller's timeout, and at least 3 s.
    pub const fn with_keyed_timeout(mut self, timeout: Duration) -> Self {
        self.keyed_timeout = Some(timeout);
        self
    }

    /// Serves a closure until the handler is dropped. Calls run beside each other, as tasks do, so none may block. A call stops
    /// at the next `await` when nobody waits for it any more.
    ///
    /// # Errors
    /// [`BuilderError`] if this node serves the function already, or cannot advertise it.
    pub fn serve<F, Fut>(self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Req, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Res, E>> + Send + 'static,
    {
        let call = move |request, context| -> BoxFuture<'static, Result<Res, E>> {
            Box::pin(function(request, context))
        };
        self.start(|stats| Arc::new(Typed { call: Box::new(call), stats }))
    }

    /// Serves a function that is a type, with its state.
    ///
    /// # Errors
    /// [`BuilderError`] if this node serves the function already, or cannot advertise it.
    pub fn serve_fn<F>(mut self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Function<Req = Req, Res = Res, Err = E>,
    {
        self.function = Some(self.function.unwrap_or_else(F::signature));
        let function = Arc::new(function);
        let call = move |request, context| -> BoxFuture<'static, Result<Res, E>> {
            let function = Arc::clone(&function);
            Box::pin(async move { function.call(request, context).await })
        };
        self.start(|stats| Arc::new(Typed { call: Box::new(call), stats }))
    }

    pub(super) fn start(
        mut self,
        run: impl FnOnce(Arc<Stats>) -> Arc<dyn Run>,
    ) -> Result<Handler<Req, Res, E>, BuilderError> {
        let mut function = self.function.unwrap_or_else(|| FunctionDef::<Req, Res, E>::new().id());
        if let Some(zone) = &self.zone {
            function = zone.id_of(&function);
            self.demands.validators.extend_from_slice(zone.validators());
        }
        let metrics = HandlerMetrics::new(&self.registry.shared.metrics, &function);
        let reported = self.zone.is_none().then(std::any::type_name::<fn(Req) -> Res>);
        let stats = Arc::new(Stats::new(metrics, reported));
        let run = run(Arc::clone(&stats));
        let registry = Arc::clone(self.registry);
        let terms = (self.demands, self.max_concurrent, self.keyed_timeout);
        registry.serve(function, run, terms, self.zone.as_ref())?;
        Ok(Handler { function, registry, stats, types: PhantomData })
    }
}

impl<Req, Res, E> fmt::Debug for Builder<'_, Req, Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("function", &self.function).finish_non_exhaustive()
    }
}

type Call<Req, Res, E> =
    Box<dyn Fn(Req, CallContext) -> BoxFuture<'static, Result<Res, E>> + Send + Sync>;

/// A function with its types.
struct Typed<Req, Res, E> {
    call: Call<Req, Res, E>,
    stats: Arc<Stats>,
}

impl<Req: Datum, Res: Datum, E: Datum> Run for Typed<Req, Res, E> {
    fn stats(&self) -> &Arc<Stats> {
        &self.stats
    }

    fn run(
        &self,
        bytes: Bytes,
        context: CallContext,
        _: Option<End>,
    ) -> BoxFuture<'static, Outcome> {
        let counted = Counted::begin(&self.stats);
        let request = match argument(&bytes, &context) {
            Ok(request) => request,
            Err(code) => return Box::pin(async move { Err(code) }),
        };
        let result = (self.call)(request, context);
        Box::pin(async move {
            let mut counted = counted;
            let returned = match result.await {
                Ok(value) => encode(&value).map(Returned::Ok),
                Err(error) => encode(&error).map(Returned::Err),
            };
            counted.served = returned.is_ok();
            returned
        })
    }
}

/// Decodes the argument of a call.
pub(super) fn argument<T: Datum>(bytes: &Bytes, context: &CallContext) -> Result<T, CloseCode> {
    T::decode(bytes).map_err(|error| {
        tracing::info!(
            caller = %context.caller.id(), %error,
            "a call is refused: its argument is not of this function's type"
        );
        CloseCode::FUNCTION_BAD_ARGUMENT
    })
}

pub(super) fn encode<T: Datum>(value: &T) -> Result<Bytes, CloseCode> {
    let refuse = |why: &dyn fmt::Display| {
        tracing::error!("a function's result cannot be sent, its caller is told: {why}");
        CloseCode::FUNCTION_FAILED
    };
    let bytes = value.encode().map_err(|error| refuse(&error))?;
    if bytes.len() > limits::CALL_BYTES {
        return Err(refuse(&format_args!("it has {} bytes", bytes.len())));
    }
    Ok(bytes)
}
