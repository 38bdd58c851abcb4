//! [`Handler`], the server side of a function (RPC), and its builder.

use std::{fmt, future::Future, marker::PhantomData, sync::Arc, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    discovery::PeerInfo,
    functions::{Form, HandlerConfig, Returned},
    ids::FunctionId,
    limits,
    tickets::{TicketValidator, Zone},
    wire::CloseCode,
};

use super::{
    caller::{self, Caller},
    definition::{CallContext, Function, FunctionDef},
    metrics::HandlerMetrics,
    payload,
    registry::{Outcome, Registry, Run, Served},
};
use crate::{
    datum::Datum,
    shared::{
        layouts::function_layouts,
        requirements::{Requirements, Resolved},
    },
};

pub use super::{error::BuilderError, stats::Stats};

/// A function that this node serves. Dropping the handler stops serving it, and running calls are
/// retried on other handlers.
///
/// # Examples
/// ```no_run
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// let double = network.functions().handler().with_function_id("double");
/// let _handler = double.serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) })?;
/// network.closed().await; // Serves for as long as `_handler` is alive.
/// # Ok(())
/// # }
/// ```
#[must_use = "dropping the handler stops serving the function"]
pub struct Handler<Req, Res, E = ()> {
    function: FunctionId,
    /// The id outside the zone.
    declared: FunctionId,
    zone: Option<Zone>,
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

    /// Returns the counts of running, served and failed calls.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.stats
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Handler<Req, Res, E> {
    /// Returns a caller of this handler, and of no other.
    #[doc(hidden)]
    #[must_use]
    pub fn own_caller(&self) -> Caller<Req, Res, E> {
        let me = self.registry.shared.me;
        let caller = caller::Builder::new(&self.registry, Some(self.declared)).with_own(true);
        let caller = caller.require(move |peer| peer.id() == me);
        self.zone.iter().fold(caller, caller::Builder::in_zone).build()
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

/// Configures a handler; [`serve`](Self::serve) starts it.
#[must_use = "the function is not served until `serve()` is called"]
pub struct Builder<'a, Req, Res, E = ()> {
    registry: &'a Arc<Registry>,
    function: Option<FunctionId>,
    /// False if the id is derived from the request and response types alone.
    is_named: bool,
    requirements: Requirements<'a>,
    max_concurrent: usize,
    keyed_timeout: Option<Duration>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<'a, Req: Datum, Res: Datum, E: Datum> Builder<'a, Req, Res, E> {
    pub(super) fn new(
        registry: &'a Arc<Registry>,
        function: Option<FunctionId>,
        is_named: bool,
    ) -> Self {
        Self {
            registry,
            function,
            is_named,
            requirements: Requirements::new(&registry.shared),
            max_concurrent: usize::MAX,
            keyed_timeout: None,
            types: PhantomData,
        }
    }

    /// Sets the function id. Default: an id derived from the names of the request and response
    /// types. A function needs an id if both consist of primitives and types of `std` or `bytes`.
    pub fn with_function_id(mut self, id: impl Into<FunctionId>) -> Self {
        self.function = Some(crate::telemetry::id_names::declare(id));
        self.is_named = true;
        self
    }

    /// Accepts only callers that satisfy this predicate and all earlier ones. The predicate must
    /// not block. If it panics, the caller is rejected. It is evaluated again once a second while a
    /// call is open, and the call ends if it fails.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        self.requirements.require(test);
        self
    }

    /// Accepts only callers with a ticket that this validator accepts. If called repeatedly, every
    /// validator must accept. A caller's open calls end when its ticket expires or is revoked.
    pub fn require_ticket(self, validator: impl TicketValidator) -> Self {
        self.require_caller_ticket(validator)
    }

    /// An alias of [`require_ticket`](Self::require_ticket).
    #[doc(hidden)]
    pub fn require_caller_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.requirements.require_ticket(validator);
        self
    }

    /// Has no effect, and logs a warning: only a caller can check a handler's ticket.
    #[deprecated(note = "has no effect on a handler; use `require_ticket` to restrict its callers")]
    pub fn require_handler_ticket(self, _: impl TicketValidator) -> Self {
        tracing::warn!(
            function = std::any::type_name::<fn(Req) -> Res>(),
            "`require_handler_ticket` has no effect on a handler; use `require_ticket` to restrict \
             its callers"
        );
        self
    }

    /// Places the function in a zone: only callers with the zone's tickets are accepted, and only
    /// zone members learn that the function exists. It is distinct from a function with the same id
    /// outside the zone. After several calls, it is in the last zone, and the
    /// tickets of all are required.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.requirements.in_zone(zone);
        self
    }

    /// Limits the number of calls that run concurrently. Further calls go to other handlers, or
    /// queue until their timeout. Default: no limit.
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

    /// Serves a closure as the function until the returned handler is dropped. The function is
    /// advertised to peers immediately.
    ///
    /// Calls run concurrently as async tasks, so the closure must not block. If it panics, that
    /// call fails and the handler keeps serving.
    ///
    /// # Cancellation
    /// When the caller cancels, times out or disconnects, the call's future is dropped at its next
    /// `await`. Calls with an idempotency key continue up to the [keyed
    /// timeout](Self::with_keyed_timeout).
    ///
    /// # Errors
    /// Returns [`BuilderError`] if this node already serves the function or cannot advertise it, or if
    /// the function [needs an id](Self::with_function_id).
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: &mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let _handler = network
    ///     .functions()
    ///     .handler()
    ///     .with_function_id("halve")
    ///     .with_max_concurrent(64)
    ///     .serve(|n: u64, _context| async move {
    ///         if n % 2 == 0 { Ok(n / 2) } else { Err(format!("{n} is odd")) }
    ///     })?;
    /// network.closed().await; // Serves for as long as `_handler` is alive.
    /// # Ok(())
    /// # }
    /// ```
    pub fn serve<F, Fut>(self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Req, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Res, E>> + Send + 'static,
    {
        let run: Run = Box::new(move |bytes, context, _| {
            let result = decode_request(&bytes, &context).map(|request| function(request, context));
            Box::pin(async move { encode_result(result?.await) })
        });
        self.start(Form::PLAIN, run)
    }

    /// Like [`serve`](Self::serve), for a value that implements [`Function`] and can hold state.
    ///
    /// # Errors
    /// Returns [`BuilderError`] if this node already serves the function or cannot advertise it.
    pub fn serve_fn<F>(mut self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Function<Req = Req, Res = Res, Err = E>,
    {
        self.is_named |= self.function.is_none();
        self.function = Some(self.function.unwrap_or_else(F::signature));
        let function = Arc::new(function);
        self.serve(move |request, context| {
            let function = Arc::clone(&function);
            async move { function.call(request, context).await }
        })
    }

    pub(super) fn start(self, form: Form, run: Run) -> Result<Handler<Req, Res, E>, BuilderError> {
        if !self.is_named {
            FunctionDef::<Req, Res, E>::check_derived_id()?;
        }
        let declared = self.function.unwrap_or_else(|| FunctionDef::<Req, Res, E>::new().id());
        let layouts = function_layouts::<Req, Res, E>(&declared);
        let Resolved { id: function, demands, zone, .. } = self.requirements.resolve(declared);
        let reported = zone.is_none().then(std::any::type_name::<fn(Req) -> Res>);
        let metrics = HandlerMetrics::new(&self.registry.shared.metrics, &function, reported);
        let clock = self.registry.shared.clock.clone();
        let stats = Arc::new(Stats::new(metrics, reported, Arc::clone(&layouts), clock));
        let registry = Arc::clone(self.registry);
        let Self { max_concurrent, keyed_timeout, .. } = self;
        let layouts = Some(layouts);
        let config =
            HandlerConfig { function, form, demands, max_concurrent, keyed_timeout, layouts };
        registry.serve(config, Served { run, form, stats: Arc::clone(&stats) }, zone.as_ref())?;
        Ok(Handler { function, declared, zone, registry, stats, types: PhantomData })
    }
}

impl<Req, Res, E> fmt::Debug for Builder<'_, Req, Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("function", &self.function).finish_non_exhaustive()
    }
}

/// Decodes the argument of a call.
pub(super) fn decode_request<T: Datum>(
    bytes: &Bytes,
    context: &CallContext,
) -> Result<T, CloseCode> {
    payload::decode(bytes).map_err(|error| {
        tracing::info!(
            caller = %context.caller.id(), %error,
            "rejected a call: the request could not be decoded as the function's request type"
        );
        CloseCode::FUNCTION_BAD_ARGUMENT
    })
}

/// Encodes what a function has returned.
pub(super) fn encode_result<Res: Datum, E: Datum>(result: Result<Res, E>) -> Outcome {
    match result {
        Ok(value) => encode(&value).map(Returned::Ok),
        Err(error) => encode(&error).map(Returned::Err),
    }
}

pub(super) fn encode<T: Datum>(value: &T) -> Result<Bytes, CloseCode> {
    let refuse = |why: &dyn fmt::Display| {
        tracing::error!("a function's response cannot be sent, so the caller gets an error: {why}");
        CloseCode::FUNCTION_FAILED
    };
    let bytes = payload::encode(value).map_err(|error| refuse(&error))?;
    if bytes.len() > limits::CALL_BYTES {
        return Err(refuse(&format_args!(
            "its size of {} bytes exceeds the limit of {} bytes",
            bytes.len(),
            limits::CALL_BYTES
        )));
    }
    Ok(bytes)
}
