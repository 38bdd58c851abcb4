//! Chooses the node for a request, and explains why there is none.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use futures::{
    StreamExt,
    future::{Either, pending, select},
    stream::FuturesUnordered,
};
use mosaik_driver::{
    Datum, LocalNode,
    functions::{CallError, Caller, Rejection, caller::Builder},
};
use mosaik_operator::internal::remote::SHUT_OUT;
use mosaik_proto::{
    Digest, PeerId, functions::Ranking, internal::sorted, tickets::Refusal, wire::CloseCode,
};

use super::{retries::Setback, scope::Scope};
use crate::{
    error::{Error, ErrorKind, Reason, Result},
    wait::{SECOND, before, lock},
    wire::{self, Failure, Frame, Function, LISTINGS, Request},
};

/// The time in which a node must accept a request. It exceeds `CALL_GRACE`, after which a refusal is final.
const ATTEMPT: Duration = Duration::from_secs(2);
/// The routes that a client keeps. All are forgotten when there would be more.
const ROUTES: usize = 2_048;
/// The requests after the last failure at which a route treats all nodes alike again.
const FORGIVE_AFTER: u32 = 1_024;
/// The time after which a read is hedged, besides four round trips.
const HEDGE_AFTER: Duration = Duration::from_millis(50);
/// The requests that pay for one hedge, so that nodes which are all slow get little more load.
const HEDGE_COST: u32 = 10;
/// The hedges that a route may send before they are paid for, as when a node dies with many reads.
const HEDGE_BURST: u32 = 1_024;

pub(super) struct Router {
    pub(super) scope: Scope,
    pub(super) clock: LocalNode,
    routes: Mutex<BTreeMap<Target, Arc<Route>>>,
    pub(super) lock_waiters: super::lock::Waiters,
}

/// The name of a function, and the only node to call it on.
type Target = (String, Option<PeerId>);

/// The way to the reads or the writes of one name.
pub(super) struct Route {
    scope: Scope,
    target: Target,
    /// True once a node was known to serve the name, so that its absence is an outage.
    was_served: AtomicBool,
    /// True if the name may have been created at run time, and so may be dropped.
    is_created: AtomicBool,
    /// How often a node has fallen silent since the last line of a response.
    pub(super) silences: AtomicU32,
    /// The uptime from which a `pub` avoids nodes that are cut off.
    pub(super) next_search: Mutex<Duration>,
    state: Mutex<State>,
}

struct State {
    caller: Caller<Request, Frame, Failure>,
    /// The nodes that have failed, the latest last. The caller prefers all others, and then the earlier ones.
    failed: Vec<PeerId>,
    /// The requests since the last failure.
    requests: u32,
    /// The requests that have yet to pay for hedges.
    hedge_debt: u32,
}

impl Router {
    pub(super) fn new(scope: Scope) -> Self {
        let clock = scope.network.local().clone();
        Self {
            scope,
            clock,
            routes: Mutex::default(),
            lock_waiters: super::lock::Waiters::default(),
        }
    }

    /// Returns the route for an attempt, or `None` if no node could have the key `once`.
    pub(super) fn choose(
        &self,
        name: &str,
        function: Function,
        once: Option<&str>,
    ) -> Option<Arc<Route>> {
        let id = function.of(name);
        let node = match (self.scope.node, once) {
            // JSON-12: only the node that has seen a key remembers it.
            (None, Some(key)) => {
                let weight = |node: &PeerId| Digest::from_parts(&[key, &node.to_string()]);
                Some(self.scope.nodes(&id).into_iter().max_by_key(weight)?)
            }
            (node, _) => node,
        };
        Some(self.route((id, node)))
    }

    /// Records that a node has had an attempt on this route.
    pub(super) fn mark_served(&self, route: &Route) {
        if !route.was_served.swap(true, Ordering::Relaxed) {
            route.is_created.store(self.has_created(route.function()), Ordering::Relaxed);
        }
    }

    /// JSON-35: the check is polled first, so that no write is completed once it fails.
    pub(super) async fn checking_members<T>(
        &self,
        function: &str,
        work: impl Future<Output = T>,
    ) -> Result<T> {
        match select(pin!(self.scope.lacks_members(function)), pin!(work)).await {
            Either::Left((error, _)) => Err(error),
            Either::Right((output, _)) => Ok(output),
        }
    }

    /// Fails if waiting for a node that serves the name would not help. Otherwise returns why there is
    /// none, if it has learned more than the `last` error says.
    pub(super) async fn check_name(
        &self,
        name: &str,
        function: Function,
        route: &Route,
        last: Option<Error>,
    ) -> Result<Option<Error>> {
        let error = last.unwrap_or_else(|| self.unanswered(name, function));
        // JSON-32: a created name can be dropped, and a member that is behind does not serve it yet.
        if (error.kind() == ErrorKind::UnknownName || route.is_created.load(Ordering::Relaxed))
            && let Some(exists) = self.exists(name).await
        {
            let reason = match exists {
                Ok(false) => return Err(self.unknown_name(name)),
                Ok(true) => self.unreachable(name),
                Err(error) => error,
            };
            route.is_created.store(true, Ordering::Relaxed);
            return Ok(Some(reason));
        }
        if error.kind() == ErrorKind::Unavailable { Ok(None) } else { Err(error) }
    }

    /// Returns true if a node with created names serves this function.
    fn has_created(&self, function: &str) -> bool {
        let members = self.scope.nodes(wire::EXISTS);
        self.scope.nodes(function).iter().any(|node| members.contains(node))
    }

    /// Asks the nodes with created names whether one exists. Returns `None` if there are no such nodes.
    async fn exists(&self, name: &str) -> Option<Result<bool>> {
        let ask = |node| {
            let target = (wire::EXISTS.to_owned(), Some(node));
            let caller = builder::<_, bool, String>(&self.scope, &target);
            let caller = caller.build();
            async move { caller.call(name.to_owned()).await }
        };
        let mut answers: FuturesUnordered<_> =
            self.scope.nodes(wire::EXISTS).into_iter().map(ask).collect();
        let mut failure = (!answers.is_empty()).then(|| Err(self.unreachable(name)));
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(exists) => return Some(Ok(exists)),
                Err(CallError::Application(json)) => failure = Some(Err(Error::from_json(&json))),
                Err(_) => {}
            }
        }
        failure
    }

    pub(super) async fn is_connected(&self) -> bool {
        let mut listings = (0..LISTINGS).map(wire::listing_name);
        let served = listings.find(|function| !self.scope.nodes(function).is_empty());
        let route = self.route((served.unwrap_or_else(|| wire::listing_name(0)), self.scope.node));
        let online = route.caller().when().online();
        before(self.clock.sleep(SECOND), online).await.is_some()
    }

    /// Explains why no node has served a request.
    pub(super) fn unanswered(&self, name: &str, function: Function) -> Error {
        let target = (function.of(name), self.scope.node);
        let (other, access) = match function {
            Function::Read => (Function::Write, "writing"),
            _ => (Function::Read, "reading"),
        };
        let route = lock(&self.routes).get(&target).cloned();
        let is_served = |function: String| !self.scope.nodes(&function).is_empty();
        let place = self.place();
        if route.is_some_and(|route| route.was_served()) || is_served(target.0) {
            self.unreachable(name)
        } else if is_served(other.of(name)) {
            let why = format_args!("`{name}` is served only for {access}{place}; nothing changed");
            Error::new(ErrorKind::NotPermitted, why)
        } else if (0..LISTINGS).map(wire::listing_name).any(is_served) {
            self.unknown_name(name)
        } else {
            self.no_api()
        }
    }

    /// Explains why a node that responds has not begun a read.
    pub(super) fn unconfirmed(&self, name: &str) -> Error {
        let place = self.place();
        Error::unavailable(format_args!(
            "`{name}` could not confirm in time that it is up to date{place}: it has no quorum, or \
             is behind. A `stale` read does not wait for that"
        ))
    }

    fn unreachable(&self, name: &str) -> Error {
        let place = self.place();
        Error::unavailable(format_args!("`{name}` cannot be reached{place}; nothing changed"))
    }

    fn unknown_name(&self, name: &str) -> Error {
        let place = self.place();
        let why =
            format_args!("`{name}` is not served{place}; `mosaik ls` lists the names that are");
        Error::new(ErrorKind::UnknownName, why)
    }

    fn place(&self) -> String {
        self.scope.node.map_or_else(String::new, |node| format!(" on the node {node}"))
    }

    pub(super) fn no_api(&self) -> Error {
        let none =
            if self.scope.members.is_some() { "none of the named members" } else { "no node" };
        let who = self.scope.node.map_or_else(
            || format!("{none} serves"),
            |node| format!("the node {node} is down or does not serve"),
        );
        Error::unavailable(format_args!(
            "{who} JSON access; nothing changed. Check that the service runs, and that it serves a `mosaik::json::Api`"
        ))
    }

    fn route(&self, target: Target) -> Arc<Route> {
        if let Some(route) = lock(&self.routes).get(&target) {
            return Arc::clone(route);
        }
        // Building and dropping a route can run the zone's validators, so neither holds the lock.
        let caller = builder(&self.scope, &target).build();
        let route = Arc::new(Route {
            scope: self.scope.clone(),
            target: target.clone(),
            was_served: AtomicBool::new(false),
            is_created: AtomicBool::new(false),
            silences: AtomicU32::new(0),
            next_search: Mutex::default(),
            state: Mutex::new(State { caller, failed: Vec::new(), requests: 0, hedge_debt: 0 }),
        });
        let mut routes = lock(&self.routes);
        let evicted = (routes.len() >= ROUTES).then(|| std::mem::take(&mut *routes));
        let first = Arc::clone(routes.entry(target).or_insert_with(|| Arc::clone(&route)));
        drop(routes);
        drop(evicted);
        first
    }
}

impl Route {
    pub(super) fn function(&self) -> &str {
        &self.target.0
    }

    pub(super) fn was_served(&self) -> bool {
        self.was_served.load(Ordering::Relaxed)
    }

    pub(super) fn caller(&self) -> Caller<Request, Frame, Failure> {
        let mut state = lock(&self.state);
        state.requests = state.requests.saturating_add(1);
        state.hedge_debt = state.hedge_debt.saturating_sub(1);
        if state.requests > FORGIVE_AFTER && !state.failed.is_empty() {
            state.failed.clear();
            self.rank(&mut state);
        }
        state.caller.clone()
    }

    /// JSON-67: resolves when a read that begins now is to be hedged, which may be never.
    pub(super) async fn hedge_due(&self, clock: &LocalNode) {
        clock.sleep(HEDGE_AFTER).await;
        let handlers = lock(&self.state).caller.handlers();
        let catalog = self.scope.network.discovery().catalog();
        let mut rtts: Vec<_> =
            handlers.iter().map(|node| catalog.rtt(&node.id()).unwrap_or_default()).collect();
        sorted::sort(&mut rtts);
        // A read needs a quorum, so even a node on this host waits for the second nearest.
        let Some(rtt) = rtts.get(1) else { return pending().await };
        clock.sleep(4 * *rtt).await;
        if !self.take_hedge() {
            pending::<()>().await;
        }
    }

    fn take_hedge(&self) -> bool {
        let debt = &mut lock(&self.state).hedge_debt;
        let is_allowed = *debt + HEDGE_COST <= HEDGE_BURST * HEDGE_COST;
        *debt += if is_allowed { HEDGE_COST } else { 0 };
        is_allowed
    }

    /// Classifies the error of an attempt.
    pub(super) fn on_error(&self, error: CallError<Failure>) -> Setback {
        let error = match error {
            CallError::Application((node, json)) => {
                return self.on_answer(node, Error::from_json(&json));
            }
            CallError::Unavailable => return Setback::NoNode,
            CallError::Rejected(why) => explain(why),
            _ => Error::unavailable("the serving node was lost; nothing changed"),
        };
        self.avoid(None);
        Setback::Interrupted(error)
    }

    /// Classifies a node's answer.
    pub(super) fn on_answer(&self, node: PeerId, error: Error) -> Setback {
        if error.kind() != ErrorKind::Unavailable {
            return Setback::Final(error);
        }
        self.avoid(Some(node));
        Setback::Refused(error, node)
    }

    /// Records a failure, and makes later requests prefer other nodes than this one.
    pub(super) fn avoid(&self, node: Option<PeerId>) {
        let mut state = lock(&self.state);
        state.requests = 0;
        if let Some(node) = node.filter(|node| state.failed.last() != Some(node)) {
            state.failed.retain(|failed| *failed != node);
            state.failed.push(node);
            self.rank(&mut state);
        }
    }

    /// Replaces the caller, whose ranks are fixed. Its calls continue.
    fn rank(&self, state: &mut State) {
        let failed = state.failed.clone();
        let ranking = Ranking::by_record(move |peer| {
            (1..).zip(&failed).find(|(_, id)| **id == peer.id()).map_or(0, |(rank, _)| rank)
        });
        let builder = builder(&self.scope, &self.target).with_ranking(ranking);
        state.caller = builder.build();
    }
}

pub(super) fn builder<'a, Req: Datum, Res: Datum, E: Datum>(
    scope: &'a Scope,
    (function, node): &Target,
) -> Builder<'a, Req, Res, E> {
    scope.caller(function, *node).with_call_timeout(ATTEMPT)
}

fn explain(why: Rejection) -> Error {
    let denied = |reason, advice| {
        Error::new(ErrorKind::NotPermitted, format_args!("not permitted: {why}{advice}"))
            .because(reason)
    };
    let advice = "; check the `readers` and `writers` of the service";
    match Refusal::of(why.error_code) {
        Some(_) if why.is_by_caller() => {
            let text = format_args!(
                "not permitted: the ticket of a member is {why}. If it has one, check the \
                 --members, --require-ticket and --audience of this client"
            );
            Error::new(ErrorKind::NotPermitted, text).because(Reason::MemberRejected)
        }
        Some(Refusal::Missing | Refusal::Claim | Refusal::Unnamed) => {
            denied(Reason::TicketNeeded, advice)
        }
        Some(_) => denied(Reason::InvalidTicket, ""),
        None if SHUT_OUT.contains(&why.error_code) => denied(Reason::NotAdmitted, ""),
        None if why.error_code == CloseCode::FUNCTION_NOT_ALLOWED => {
            denied(Reason::NotInAudience, advice)
        }
        None => Error::unavailable(why).because(Reason::Refused),
    }
}
