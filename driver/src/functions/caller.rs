//! Callers: functions that this node calls, wherever they are served.

use std::{
    fmt,
    future::{Future, poll_fn},
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream::FuturesUnordered};
use mosaik_proto::{
    Digest, PeerId,
    discovery::{PeerEntry, PeerInfo},
    functions::{Demands, Failure, Form, Ranking, Request, Returned, Target, Terms},
    ids::{CallId, CallerId, FunctionId, Tag},
    limits,
    streams::Condition,
    tickets::{TicketValidator, Zone},
};

use super::{
    cell::CallerCell,
    metrics::CallerMetrics,
    registry::{Pending, Registry},
    when::{HandlerConditions, When},
};
use crate::{
    datum::Datum,
    guard::{Guarded, guarded, guarded_zone},
    one_or_many::OneOrMany,
    shared::SearchTrigger,
    trace::Tracer,
};

pub use super::error::CallError;

/// Time for a call, unless the caller says otherwise.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Calls one function, wherever it is served. Calls may be made at the same time.
pub struct Caller<Req, Res, E = ()> {
    function: FunctionId,
    pub(super) cell: Arc<CallerCell>,
    pub(super) open: Arc<Open>,
    when: When,
    timeout: Duration,
    hedge: Option<Duration>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

/// A caller that the core knows, until its handle and its streams are dropped.
#[derive(Debug)]
pub(super) struct Open {
    pub(super) id: CallerId,
    pub(super) registry: Arc<Registry>,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.registry.close(self.id);
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Caller<Req, Res, E> {
    /// The id of the function.
    #[must_use]
    pub const fn function_id(&self) -> &FunctionId {
        &self.function
    }

    /// Futures that wait for handlers.
    #[must_use]
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// The handlers that can be called now.
    #[must_use]
    pub fn handlers(&self) -> Vec<PeerEntry> {
        self.cell.status.read(|status| status.handlers.clone())
    }

    /// Calls the function, within the caller's time limit. Waits for a handler if there is none. Dropping the future
    /// stops the function.
    ///
    /// # Errors
    /// [`CallError`] says what went wrong, and whether the function may have run.
    pub fn call(
        &self,
        request: Req,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + Send + use<'_, Req, Res, E> {
        self.call_with_timeout(request, self.timeout)
    }

    /// Calls the function within this time, for all of it.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub fn call_with_timeout(
        &self,
        request: Req,
        timeout: Duration,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + Send + use<'_, Req, Res, E> {
        let terms = Terms { timeout, hedge: self.hedge, ..self.terms(Form::PLAIN) };
        self.begin(&request, terms, None)
    }

    /// Calls the function with an idempotency key. A later call of this node with the same key does not run it again,
    /// and gets the first response. All 32 bytes of the key count.
    ///
    /// The function continues if this future is dropped or times out, up to the handler's
    /// [keyed timeout](super::handler::Builder::with_keyed_timeout). A node remembers its last
    /// [`KEYS_KEPT`](limits::KEYS_KEPT) keys, in memory; a retry with an older key runs again.
    ///
    /// # Errors
    /// As [`call`](Self::call). [`CallError::Transport`] if the handler that had the call is gone.
    /// [`CallError::already_executed`] if the first response is no longer cached.
    pub fn call_once<K: Into<Digest>>(
        &self,
        key: K,
        request: Req,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + Send + use<'_, K, Req, Res, E> {
        self.begin(&request, self.terms(Form::PLAIN), Some(key.into()))
    }

    /// Calls the function at every handler that is there now. The stream has one result for each, in the order in which
    /// they come, and ends behind the last.
    pub fn call_all(
        &self,
        request: &Req,
    ) -> impl Stream<Item = (PeerId, Result<Res, CallError<E>>)> + Send + use<'_, Req, Res, E> {
        let all: FuturesUnordered<_> = self
            .handlers()
            .iter()
            .map(|handler| {
                let peer = handler.id();
                let terms = Terms { target: Target::Peer(peer), ..self.terms(Form::PLAIN) };
                let result = self.begin(request, terms, None);
                async move { (peer, result.await) }
            })
            .collect();
        all.map(|one| one)
    }

    /// The terms of a call to the best handler, in the caller's time.
    pub(super) const fn terms(&self, form: Form) -> Terms {
        Terms {
            form,
            timeout: self.timeout,
            target: Target::Best,
            key: None,
            hedge: None,
            span: None,
        }
    }

    pub(super) fn argument(&self, request: &Req) -> Result<Bytes, CallError<E>> {
        let argument = request.encode().map_err(|error| CallError::Encode(Box::new(error)))?;
        match argument.len() {
            ..=limits::CALL_BYTES => Ok(argument),
            bytes => Err(CallError::Encode(Box::new(TooLarge { bytes }))),
        }
    }

    /// Encodes the argument now, so that the future needs no request.
    fn begin(
        &self,
        request: &Req,
        terms: Terms,
        key: Option<Digest>,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + Send + use<'_, Req, Res, E> {
        let argument = self.argument(request);
        async move {
            let registry = &self.open.registry;
            let call = registry.number();
            let pending = registry.call(call, &self.cell, argument?, terms, key);
            let waits = Waits { call, pending: &pending, registry };
            let result = poll_fn(|cx| waits.pending.poll(cx)).await;
            // There is nothing left to be given up.
            std::mem::forget(waits);
            returned(result)
        }
    }
}

/// Decodes what came of a call.
pub(super) fn returned<Res: Datum, E: Datum>(
    result: Result<Returned, Failure>,
) -> Result<Res, CallError<E>> {
    match result? {
        Returned::Ok(value) => {
            Res::decode(&value).map_err(|error| CallError::Decode(Box::new(error)))
        }
        Returned::Err(value) => Err(match E::decode(&value) {
            Ok(error) => CallError::Application(error),
            Err(error) => CallError::Decode(Box::new(error)),
        }),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("it has {bytes} bytes, above the limit of {}", limits::CALL_BYTES)]
struct TooLarge {
    bytes: usize,
}

/// A call under way. Dropped before its answer it is given up.
struct Waits<'a> {
    call: CallId,
    pending: &'a Pending,
    registry: &'a Registry,
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.registry.give_up(self.call);
    }
}

impl<Req, Res, E> fmt::Debug for Caller<Req, Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller").field("function", &self.function).finish_non_exhaustive()
    }
}

/// Configures a caller; [`build`](Self::build) opens it.
#[must_use = "a caller is opened by build()"]
pub struct Builder<'a, Req, Res, E = ()> {
    registry: &'a Arc<Registry>,
    zone: Option<Zone>,
    function: FunctionId,
    demands: Demands,
    ranking: Ranking,
    online_when: Condition,
    own: bool,
    timeout: Duration,
    hedge: Option<Duration>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<'a, Req: Datum, Res: Datum, E: Datum> Builder<'a, Req, Res, E> {
    pub(super) fn new(registry: &'a Arc<Registry>, function: FunctionId) -> Self {
        Self {
            registry,
            zone: None,
            function,
            demands: Demands::default(),
            ranking: Ranking::default(),
            online_when: Condition::at_least(1),
            own: false,
            timeout: TIMEOUT,
            hedge: None,
            types: PhantomData,
        }
    }

    /// The id of the function. Default: that of its types.
    pub fn with_function_id(mut self, id: impl Into<FunctionId>) -> Self {
        self.function = crate::inspect::names::declare(id);
        self
    }

    /// Calls only handlers that pass this test; all must pass. It must not block; a panic refuses.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        let test = guarded(&self.registry.shared, test);
        self.demands.require = self.demands.require.and(test);
        self
    }

    /// Calls only handlers with a ticket that this validator accepts; all must pass.
    pub fn require_ticket(self, validator: impl TicketValidator) -> Self {
        self.require_handler_ticket(validator)
    }

    /// As [`require_ticket`](Self::require_ticket).
    pub fn require_handler_ticket(mut self, validator: impl TicketValidator) -> Self {
        let guarded = Guarded::new(validator, &self.registry.shared);
        self.demands.validators.push(Arc::new(guarded));
        self
    }

    /// Says that handlers ask this node for such a ticket. Nothing is checked here.
    pub fn require_caller_ticket(self, _: impl TicketValidator) -> Self {
        self
    }

    /// Has the function in a zone: only handlers with its tickets are called, and only members learn that the function exists. In
    /// a zone it is another function than the one of the same id outside. A later call takes the place of an earlier one.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.zone = Some(guarded_zone(zone, &self.registry.shared));
        self
    }

    /// Uses a handler on this node too, under the same rules as any other. Default: only other nodes.
    pub const fn with_own(mut self, yes: bool) -> Self {
        self.own = yes;
        self
    }

    /// Time for a call, for all of it. Default: 30 s.
    pub const fn with_call_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Asks a second handler as well when the first has not answered after this time; the first answer counts, and the
    /// other one is stopped. For functions that may run twice. Default: off.
    pub const fn with_hedging(mut self, after: Duration) -> Self {
        self.hedge = Some(after);
        self
    }

    /// Calls the handlers with the lowest number first, whoever of them is the quickest, and the next ones only if these refuse
    /// or are lost. Asked again when a handler's entry changes. It must not block; a panic puts the handler last.
    pub fn prefer(mut self, rank: impl Fn(&PeerInfo) -> u32 + Send + Sync + 'static) -> Self {
        self.ranking = Ranking::new(move |peer| {
            catch_unwind(AssertUnwindSafe(|| rank(peer))).unwrap_or(u32::MAX)
        });
        self
    }

    /// Prefers handlers with all these tags, such as those of the own rack.
    pub fn prefer_tags<V>(self, tags: impl OneOrMany<Tag, V>) -> Self {
        let tags: Vec<Tag> = tags.into_items().collect();
        self.prefer(move |peer| u32::from(!tags.iter().all(|tag| peer.tags().contains(tag))))
    }

    /// Online while this condition over the handlers is met. Default: at least one.
    pub fn online_when(
        mut self,
        condition: impl FnOnce(HandlerConditions) -> HandlerConditions,
    ) -> Self {
        self.online_when = HandlerConditions::evaluate(condition);
        self
    }

    /// Opens the caller, which begins to look for handlers.
    #[must_use]
    pub fn build(mut self) -> Caller<Req, Res, E> {
        if let Some(zone) = &self.zone {
            self.function = zone.id_of(&self.function);
            self.demands.validators.extend_from_slice(zone.validators());
        }
        let Self { function, online_when, timeout, hedge, zone, .. } = self;
        let registry = Arc::clone(self.registry);
        let cell = registry.open(function, (self.demands, self.ranking), zone.as_ref(), |id| {
            CallerCell::new(
                id,
                online_when,
                CallerMetrics::new(&registry.shared.metrics, &function),
                zone.is_none().then(|| (function, std::any::type_name::<fn(Req) -> Res>())),
                Tracer::new(registry.shared.me, function),
            )
        });
        if self.own {
            registry.outbox.post(Request::IncludeOwn(cell.id()));
        }
        let when = When::new(Arc::clone(&cell.status), SearchTrigger::of(&registry.shared));
        let open = Arc::new(Open { id: cell.id(), registry });
        Caller { function, cell, open, when, timeout, hedge, types: PhantomData }
    }
}

impl<Req, Res, E> fmt::Debug for Builder<'_, Req, Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("function", &self.function).finish_non_exhaustive()
    }
}
