//! [`Caller`], the client side of a function (RPC), and its builder.

use std::{
    fmt,
    future::{self, Future, poll_fn},
    marker::PhantomData,
    mem::DropGuard,
    sync::{Arc, OnceLock},
    task::ready,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt as _,
    stream::{self, FuturesUnordered},
};
use mosaik_proto::{
    Digest, PeerId,
    discovery::{PeerEntry, PeerInfo},
    functions::{CallerConfig, Failure, Form, Ranking, Request, Returned, Target, Terms},
    ids::{CallerId, FunctionId, Tag},
    internal::Progress,
    limits,
    streams::Condition,
    tickets::{TicketValidator, Zone},
};

use super::{
    caller_state::CallerState,
    definition::{FunctionDef, Origin},
    payload,
    registry::Registry,
    wait_conditions::{HandlerConditions, When},
};
use crate::{
    datum::Datum,
    shared::{
        layouts::function_layouts,
        one_or_many::OneOrMany,
        rankings,
        requirements::{Requirements, Resolved},
    },
};

#[doc(hidden)]
pub use super::error::CallError;

/// The default timeout of a call.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A client for one function, which calls it on whichever nodes serve it. Calls can be made
/// concurrently. Clones share their queue and their response times. All callers of a function on
/// one node share which handlers fail or hang.
///
/// A caller avoids a handler whose recent rate of errors or panics is more than 25 percentage
/// points above that of another responsive handler. It sends a trial call at most once a second and
/// once in 20 calls, and one success readmits the handler. Panics and hangs override
/// [`prefer`](Builder::prefer); application errors do not.
///
/// When all handlers are full, calls queue here, oldest first. One that is still queued at its
/// timeout fails with [`CallError::Rejected`], and did not run. A streaming call has up to 512 KiB
/// in flight, or more on a long path.
///
/// If a handler's node answers no probes for 0.6 s plus eight round trips, new calls avoid it. Those
/// that it has wait for its response, and fail when the connection times out after about 5 s, unless
/// they are [idempotent](Builder::with_idempotent). The node answers probes, not the function.
///
/// # Limits
/// A request, a response or an item has at most 8 MiB. A node waits for at most 65,536 calls, and
/// further ones are rejected at once. Up to 16,384 calls of one node run at a handler's node, and
/// further ones queue. A node advertises as many functions as fit its entry, at most 1,024.
///
/// # Examples
/// ```no_run
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// let double = network.functions().caller::<u64, u64, ()>().with_function_id("double").build();
/// assert_eq!(double.call(21).await?, 42);
/// # Ok(())
/// # }
/// ```
pub struct Caller<Req, Res, E = ()> {
    function: FunctionId,
    pub(super) state: Arc<CallerState>,
    pub(super) open: Arc<Registration>,
    when: When,
    /// `None` unless the application has set one.
    timeout: Option<Duration>,
    hedge: Option<Duration>,
    is_idempotent: bool,
    pub(super) probed_until: Progress,
    origin: Option<Arc<Origin>>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

/// Keeps a caller registered with the core until its handles and all its calls are dropped.
#[derive(Debug)]
pub(super) struct Registration {
    pub(super) id: CallerId,
    pub(super) registry: Arc<Registry>,
    own: Own,
}

/// Which calls may go to the handler on the caller's own node.
#[derive(Debug)]
enum Own {
    Never,
    Always,
    /// Only those of `call_all`. They use a second caller with this configuration, opened on demand.
    InCallAll(CallerConfig, OnceLock<CallerId>),
}

impl Registration {
    /// FUN-30: returns the caller through which `call_all` reaches the handler on this node, if any.
    fn own_caller(&self, function: &FunctionId) -> Option<CallerId> {
        // The list of handlers would miss one that was served a moment ago.
        self.registry.served(function)?;
        match &self.own {
            Own::Never => None,
            Own::Always => Some(self.id),
            Own::InCallAll(config, id) => {
                Some(*id.get_or_init(|| self.registry.open_unlisted(config.clone())))
            }
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.close(self.id);
        if let Own::InCallAll(_, id) = &self.own
            && let Some(id) = id.get()
        {
            self.registry.outbox.post(Request::CloseCaller(*id));
        }
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Caller<Req, Res, E> {
    /// The id of the function.
    #[must_use]
    pub const fn function_id(&self) -> &FunctionId {
        &self.function
    }

    /// Returns futures that wait for handlers to become available.
    #[must_use]
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// Returns the peers whose handlers are available: each advertises the function, meets this
    /// caller's requirements and is connected, and has neither left probes unanswered nor refused a
    /// call because it is shutting down.
    ///
    /// A node that dies stays listed for 0.6 s if a call waits for it, and otherwise until its
    /// connection times out. A listed handler may be full, or may refuse this caller.
    #[must_use]
    pub fn handlers(&self) -> Vec<PeerEntry> {
        let handlers = self.state.status.read(|status| status.handlers.clone());
        if handlers.is_empty() {
            self.open.registry.shared.start_search();
        }
        handlers
    }

    /// Calls the function and resolves to its response.
    ///
    /// The call is sent when the future is first polled. If no handler is available, it waits for
    /// one, up to the caller's [timeout](Builder::with_call_timeout). **The function runs at most
    /// once:** the call moves to another handler only if it was refused or never sent. If its handler
    /// is lost, it fails, unless the caller is [idempotent](Builder::with_idempotent) or
    /// [hedges](Builder::with_hedging). To retry safely after an error, use [`call_once`](Self::call_once).
    ///
    /// The future does not borrow the caller, so it can be spawned, and may outlive the caller.
    ///
    /// # Cancel safety
    /// Dropping the future cancels the call. The function stops at its next `await`, but may
    /// already have run in part or completely.
    ///
    /// # Errors
    /// Returns [`CallError::Application`] if the function returns an error,
    /// [`CallError::Unavailable`] if no handler was found in time, and [`CallError::Timeout`] if a
    /// handler did not respond in time; see [`CallError`] for the others.
    /// [`CallError::may_have_run`] tells whether the call may have had effects.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: &mosaik_driver::Network) {
    /// let double = network.functions().caller::<u64, u64, ()>().with_function_id("double").build();
    /// match double.call(21).await {
    ///     Ok(response) => println!("{response}"),
    ///     Err(error) if error.may_have_run() => eprintln!("check before retrying: {error}"),
    ///     Err(error) => eprintln!("safe to retry: {error}"),
    /// }
    /// # }
    /// ```
    pub fn call(
        &self,
        request: Req,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + Send + use<Req, Res, E> {
        self.call_with_timeout(request, self.timeout.unwrap_or(TIMEOUT))
    }

    /// Like [`call`](Self::call), with a timeout for this call only. The timeout covers the whole
    /// call, including waiting for a handler and retries.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub fn call_with_timeout(
        &self,
        request: Req,
        timeout: Duration,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + Send + use<Req, Res, E> {
        let terms = Terms { timeout, hedge: self.hedge, ..self.terms(Form::PLAIN) };
        self.begin(self.open.id, &request, terms)
    }

    /// Calls the function with an idempotency key. A later call from this node with the same key
    /// does not run the function again, and gets the first response. All 32 bytes of the key count.
    ///
    /// Both nodes remember a key in memory for at least [ten minutes](limits::CALL_KEY_RETENTION), and
    /// the last [`KEYS_KEPT`](limits::KEYS_KEPT) for as long as they have room. A retry with a forgotten
    /// key runs again. A key takes about 200 bytes on each node.
    ///
    /// A retry goes to the handler that had the first call. That handler's node caches up to 65,536
    /// responses or 16 MiB, and evicts the oldest. After the caller restarts, a retry may go to
    /// another handler and run there.
    ///
    /// | state of the first call | the retry gets |
    /// |---|---|
    /// | running | its response, when it finishes |
    /// | finished | the cached response |
    /// | finished, response evicted | an error with `already_executed()` |
    /// | stopped by the keyed timeout | `Rejected`, with `may_have_run()` |
    /// | its handler is gone or has restarted | `Transport`, with `may_have_run()` |
    ///
    /// # Cancel safety
    /// The function continues if this future is dropped or times out, up to the handler's [keyed
    /// timeout](super::handler::Builder::with_keyed_timeout). Call again with the same key to get
    /// its response.
    ///
    /// # Errors
    /// As for [`call`](Self::call). Returns [`CallError::Transport`] if the handler that received
    /// the call is gone. [`CallError::already_executed`] is true if the first response is no longer
    /// cached. A call with a new key is [rejected](CallError::Rejected), and does not run, if this node
    /// or every handler has reached its memory limit. Retries still work then.
    ///
    /// # Examples
    /// ```no_run
    /// # use mosaik_driver::functions::{CallError, Caller};
    /// # async fn example(charge: &Caller<u64, String>) -> Result<(), CallError<()>> {
    /// let receipt = match charge.call_once("order 1041", 250).await {
    ///     Err(CallError::Timeout) => charge.call_once("order 1041", 250).await?,
    ///     result => result?,
    /// };
    /// println!("{receipt}");
    /// # Ok(())
    /// # }
    /// ```
    pub fn call_once<K: Into<Digest>>(
        &self,
        key: K,
        request: Req,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + Send + 'static + use<K, Req, Res, E>
    {
        self.begin(
            self.open.id,
            &request,
            Terms { key: Some(key.into()), ..self.terms(Form::PLAIN) },
        )
    }

    /// Calls the function on every [available handler](Self::handlers) (scatter-gather). That
    /// includes the one on this node if it meets the caller's requirements, unless the caller is built
    /// [`with_own(false)`](Builder::with_own).
    ///
    /// The stream yields one result per handler, in order of completion, and then ends. It is empty
    /// if there is no handler. The calls are sent when the stream is first polled, and dropping it
    /// cancels those that are still in flight.
    pub fn call_all(
        &self,
        request: &Req,
    ) -> impl Stream<Item = (PeerId, Result<Res, CallError<E>>)> + Send + use<Req, Res, E> {
        let me = self.open.registry.shared.me;
        let handlers = self.handlers();
        let others = handlers.iter().map(PeerEntry::id).filter(|peer| *peer != me);
        let own = self.open.own_caller(&self.function).map(|caller| (me, caller));
        let mut all: FuturesUnordered<_> = (others.map(|peer| (peer, self.open.id)))
            .chain(own)
            .map(|(peer, caller)| {
                let terms = Terms { target: Target::Peer(peer), ..self.terms(Form::PLAIN) };
                let result = self.begin(caller, request, terms);
                async move { (peer, result.await) }
            })
            .collect();
        let budget = Arc::clone(&self.open.registry.shared.budget);
        stream::poll_fn(move |cx| {
            // Without handlers the stream ends at once, and the application may try again.
            if all.is_empty() {
                ready!(budget.poll(cx));
            }
            all.poll_next_unpin(cx)
        })
        // Only the core knows whether this node's handler meets the requirements.
        .filter(move |(peer, result)| {
            future::ready(*peer != me || !matches!(result, Err(CallError::Unavailable)))
        })
    }

    /// Returns the options for a call to the best handler with the caller's default timeout.
    pub(super) fn terms(&self, form: Form) -> Terms {
        let Self { is_idempotent, probed_until, .. } = *self;
        Terms { form, is_idempotent, probed_until, ..Terms::new(self.timeout.unwrap_or(TIMEOUT)) }
    }

    pub(super) fn encode_request(&self, request: &Req) -> Result<Bytes, CallError<E>> {
        let argument =
            payload::encode(request).map_err(|error| CallError::Encode(Box::new(error)))?;
        match argument.len() {
            ..=limits::CALL_BYTES => Ok(argument),
            bytes => Err(CallError::Encode(Box::new(TooLarge { bytes }))),
        }
    }

    /// Raises the default timeout. One that the application has set stays.
    #[doc(hidden)]
    #[must_use]
    pub fn waiting_at_least(mut self, timeout: Duration) -> Self {
        self.timeout.get_or_insert_with(|| timeout.max(TIMEOUT));
        self
    }

    /// FUN-29: tells a handler on this node for which client of JSON access the calls are made.
    #[doc(hidden)]
    #[must_use]
    pub fn on_behalf_of(mut self, peer: PeerId, token_name: Option<String>) -> Self {
        self.origin = Some(Arc::new(Origin { peer, token_name }));
        self
    }

    /// Encodes the request immediately, so that the returned future does not borrow it.
    fn begin(
        &self,
        caller: CallerId,
        request: &Req,
        terms: Terms,
    ) -> impl Future<Output = Result<Res, CallError<E>>> + Send + use<Req, Res, E> {
        let argument = self.encode_request(request);
        let open = Arc::clone(&self.open);
        let state = Arc::clone(&self.state);
        let origin = self.origin.clone();
        async move {
            let registry = &open.registry;
            if argument.is_err() {
                registry.shared.budget.proceed().await;
            }
            registry.shared.budget.proceed_if_stopping().await;
            let argument = argument?;
            let call = registry.next_call_id();
            if let Some(origin) = origin {
                registry.set_origin(call, origin);
            }
            let pending = registry.call(call, caller, &state, argument, terms);
            // Dropping the future before the response arrives cancels the call.
            let guard = DropGuard::new(call, |call| registry.cancel(call));
            let result = poll_fn(|cx| pending.poll(cx)).await;
            // The call is complete, so there is nothing to cancel.
            DropGuard::dismiss(guard);
            decode_result(result)
        }
    }
}

/// Decodes the result of a call into the function's response or error type.
pub(super) fn decode_result<Res: Datum, E: Datum>(
    result: Result<Returned, Failure>,
) -> Result<Res, CallError<E>> {
    match result? {
        Returned::Ok(value) => {
            payload::decode(&value).map_err(|error| CallError::Decode(Box::new(error)))
        }
        Returned::Err(value) => Err(match payload::decode(&value) {
            Ok(error) => CallError::Application(error),
            Err(error) => CallError::Decode(Box::new(error)),
        }),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("its size of {bytes} bytes exceeds the limit of {} bytes", limits::CALL_BYTES)]
struct TooLarge {
    bytes: usize,
}

impl<Req, Res, E> Clone for Caller<Req, Res, E> {
    fn clone(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            open: Arc::clone(&self.open),
            when: self.when.clone(),
            origin: self.origin.clone(),
            ..*self
        }
    }
}

impl<Req, Res, E> fmt::Debug for Caller<Req, Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller").field("function", &self.function).finish_non_exhaustive()
    }
}

/// Configures a caller; [`build`](Self::build) creates it.
#[must_use = "the caller is not created until `build()` is called"]
pub struct Builder<'a, Req, Res, E = ()> {
    registry: &'a Arc<Registry>,
    /// `None` if the id is derived from the request and response types.
    function: Option<FunctionId>,
    requirements: Requirements<'a>,
    ranking: Ranking,
    online_when: Condition,
    /// `None` unless the application has set it.
    own: Option<bool>,
    /// `None` unless the application has set one.
    timeout: Option<Duration>,
    hedge: Option<Duration>,
    is_idempotent: bool,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<'a, Req: Datum, Res: Datum, E: Datum> Builder<'a, Req, Res, E> {
    pub(super) fn new(registry: &'a Arc<Registry>, function: Option<FunctionId>) -> Self {
        Self {
            registry,
            function,
            requirements: Requirements::new(&registry.shared),
            ranking: Ranking::default(),
            online_when: Condition::at_least(1),
            own: None,
            timeout: None,
            hedge: None,
            is_idempotent: false,
            types: PhantomData,
        }
    }

    /// Sets the function id. Default: an id derived from the names of the request and response
    /// types. A function needs an id if both consist of primitives and types of `std` or `bytes`.
    pub fn with_function_id(mut self, id: impl Into<FunctionId>) -> Self {
        self.function = Some(crate::telemetry::id_names::declare(id));
        self
    }

    /// Calls only handlers that satisfy this predicate and all earlier ones. The predicate must not
    /// block. If it panics, the handler is not used. It is evaluated again once a second, and the
    /// calls at a handler that fails it end.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        self.requirements.require(test);
        self
    }

    /// Calls only handlers with a ticket that this validator accepts. If called repeatedly, every
    /// validator must accept.
    pub fn require_ticket(self, validator: impl TicketValidator) -> Self {
        self.require_handler_ticket(validator)
    }

    /// An alias of [`require_ticket`](Self::require_ticket).
    #[doc(hidden)]
    pub fn require_handler_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.requirements.require_ticket(validator);
        self
    }

    /// Has no effect, and logs a warning: only a handler can check a caller's ticket.
    #[deprecated(note = "has no effect on a caller; use `require_ticket` to restrict its handlers")]
    pub fn require_caller_ticket(self, _: impl TicketValidator) -> Self {
        tracing::warn!(
            function = std::any::type_name::<fn(Req) -> Res>(),
            "`require_caller_ticket` has no effect on a caller; use `require_ticket` to restrict \
             its handlers"
        );
        self
    }

    /// Places the function in a zone: only handlers with the zone's tickets are called, and only
    /// zone members learn that the function exists. It is distinct from a function with the same id
    /// outside the zone. After several calls, it is in the last zone, and the
    /// tickets of all are required.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.requirements.in_zone(zone);
        self
    }

    /// Sets whether a handler on this node may be called too, under the same rules as remote ones.
    /// Default: only by [`call_all`](Caller::call_all).
    pub const fn with_own(mut self, yes: bool) -> Self {
        self.own = Some(yes);
        self
    }

    /// Sets the timeout of each call, including waiting for a handler and retries. Default: 30 s.
    pub const fn with_call_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Declares that the function is safe to run twice, so that [`call`](Caller::call) fails over: a
    /// call is sent to another handler too if its handler stops or disconnects, or its node answers no
    /// probes (for 0.6 s on a local network). The first response wins. Default: a call runs at most once.
    #[doc(alias = "failover", alias = "retry")]
    pub const fn with_idempotent(mut self, yes: bool) -> Self {
        self.is_idempotent = yes;
        self
    }

    /// Enables hedged requests: if the first handler has not responded after this delay, the call
    /// is also sent to a second one. The first response wins, and the other call is cancelled. It
    /// implies [`with_idempotent`](Self::with_idempotent), so the function may run twice. Default: off.
    pub const fn with_hedging(mut self, after: Duration) -> Self {
        self.hedge = Some(after);
        self
    }

    /// Ranks handlers by priority. Calls go to the fastest handler with the lowest rank, and to
    /// higher ranks only if those handlers reject the call, disconnect, answer no probes, panic or
    /// hang. A later preference replaces this one.
    ///
    /// A handler hangs if two of its last four calls timed out or were dropped while overdue, or if
    /// it answers nothing while three calls wait four times as long as usual, and at least 1 s. A
    /// stream is answered by its first item. At most one call in 20 then tries the handler, and one
    /// response readmits it. After a trial that hangs, the next waits twice as long, at most 30 s.
    ///
    /// `rank` is called again when a handler's entry changes and once a second, so it may depend on
    /// the application's state. If it depends on [`rtt`](PeerInfo::rtt), handlers are measured as for
    /// [`prefer_lowest_rtt`](Self::prefer_lowest_rtt). To find that out and to apply the margin, it
    /// is also called with other round-trip times. It must not block. If it panics, the handler
    /// ranks last.
    pub fn prefer(self, rank: impl Fn(&PeerInfo) -> u32 + Send + Sync + 'static) -> Self {
        self.with_ranking(rankings::by_function(rank))
    }

    /// Prefers handlers that have all these tags, such as those in the same rack.
    pub fn prefer_tags<V>(self, tags: impl OneOrMany<Tag, V>) -> Self {
        self.with_ranking(rankings::by_tags(tags.into_items().collect()))
    }

    /// Prefers the handler with the lowest round-trip time, which is measured once a second. Those
    /// within a fifth and 2 ms of it share the calls. Another one takes over when it has been faster
    /// by more than that for some seconds.
    pub fn prefer_lowest_rtt(self) -> Self {
        self.with_ranking(Ranking::by_rtt())
    }

    /// Prefers the handlers whose [location](crate::discovery::Discovery::set_location) is nearest
    /// to this node's, within 1 %. Those without one come last. If this node has none, all rank
    /// alike.
    pub fn prefer_nearest(self) -> Self {
        self.with_ranking(Ranking::by_distance())
    }

    /// Sets the condition on the available handlers under which the caller counts as online.
    /// Default: at least one handler.
    pub fn online_when(
        mut self,
        condition: impl FnOnce(HandlerConditions) -> HandlerConditions,
    ) -> Self {
        self.online_when = HandlerConditions::evaluate(condition);
        self
    }

    /// Creates the caller, which starts looking for handlers. This does not wait for one.
    ///
    /// # Panics
    /// If the function [needs an id](Self::with_function_id) and has none.
    #[must_use]
    #[track_caller]
    pub fn build(self) -> Caller<Req, Res, E> {
        if self.function.is_none()
            && let Err(error) = FunctionDef::<Req, Res, E>::check_derived_id()
        {
            panic!("{error}");
        }
        let declared = self.function.unwrap_or_else(|| FunctionDef::<Req, Res, E>::new().id());
        let layouts = Some(function_layouts::<Req, Res, E>(&declared));
        let Resolved { id: function, demands, zone, .. } = self.requirements.resolve(declared);
        let Self { ranking, own, online_when, timeout, hedge, is_idempotent, .. } = self;
        let config = CallerConfig { function, demands, ranking, own: own == Some(true), layouts };
        let own = match own {
            Some(true) => Own::Always,
            Some(false) => Own::Never,
            None => {
                // A preference would have the second caller measure the other handlers too.
                let ranking = Ranking::default();
                Own::InCallAll(
                    CallerConfig { own: true, ranking, ..config.clone() },
                    OnceLock::new(),
                )
            }
        };
        let registry = Arc::clone(self.registry);
        let type_path = zone.is_none().then(std::any::type_name::<fn(Req) -> Res>);
        let state = registry.open(config, online_when, type_path, zone.as_ref());
        let when = When::new(Arc::clone(&state.status), &registry.shared);
        let open = Arc::new(Registration { id: state.id, registry, own });
        Caller {
            function,
            state,
            open,
            when,
            timeout,
            hedge,
            is_idempotent,
            probed_until: Progress::Pending,
            origin: None,
            types: PhantomData,
        }
    }

    /// Sets a ranking that does not panic.
    #[doc(hidden)]
    pub fn with_ranking(mut self, ranking: Ranking) -> Self {
        self.ranking = ranking;
        self
    }
}

impl<Req, Res, E> fmt::Debug for Builder<'_, Req, Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("function", &self.function).finish_non_exhaustive()
    }
}
