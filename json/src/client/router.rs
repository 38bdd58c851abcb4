//! Chooses the node for a request, and decides whether to try another.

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
    future::{Either, select},
    stream::FuturesUnordered,
};
use mosaik_driver::{
    Datum,
    functions::{CallError, Caller, caller::Builder},
};
use mosaik_proto::{Digest, PeerId, functions::Ranking, tickets::Refusal, wire::CloseCode};

use super::{scope::Scope, unknown_outcome};
use crate::{
    clock::{Clock, SECOND, before, lock},
    error::{Error, ErrorKind, Result},
    wire::{self, Failure, Frame, Function, LISTINGS, Request},
};

/// The time in which a node must accept a request. It exceeds `CALL_GRACE`, after which a refusal is final.
const ATTEMPT: Duration = Duration::from_secs(2);
/// The routes that a client keeps. All are forgotten when there would be more.
const ROUTES: usize = 2_048;
/// The requests after the last failure at which a route treats all nodes alike again.
const FORGIVE_AFTER: u32 = 1_024;

pub(super) struct Router {
    pub(super) scope: Scope,
    pub(super) clock: Clock,
    routes: Mutex<BTreeMap<Target, Arc<Route>>>,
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
}

/// Why an attempt failed.
pub(super) enum Setback {
    Final(Error),
    /// Nothing was applied. The node is known if it has answered.
    Retry(Error, Option<PeerId>),
    NoNode,
}

impl From<Error> for Setback {
    fn from(error: Error) -> Self {
        Self::Final(error)
    }
}

impl Router {
    pub(super) fn new(scope: Scope) -> Self {
        let clock = Clock::new(scope.network.local());
        Self { scope, clock, routes: Mutex::default() }
    }

    /// Repeats `attempt` until its result is final. `last` has the reason of the last failure.
    pub(super) async fn retry<T, F: Future<Output = Result<T, Setback>>>(
        &self,
        name: &str,
        function: Function,
        once: Option<&str>,
        last: &mut Option<Error>,
        attempt: impl Fn(Arc<Route>) -> F,
    ) -> Result<T> {
        let mut tried = Vec::new();
        loop {
            let id = function.of(name);
            // JSON-12: only the node that has seen a key remembers it.
            let home = once.filter(|_| self.scope.node.is_none()).map(|key| {
                let weight = |node: &PeerId| Digest::from_parts(&[key, &node.to_string()]);
                self.scope.nodes(&id).into_iter().max_by_key(weight)
            });
            if home == Some(None) {
                self.clock.tick().await;
                continue;
            }
            let route = self.route((id, home.flatten().or(self.scope.node)));
            let attempt = attempt(Arc::clone(&route));
            let result = match route.was_served.load(Ordering::Relaxed) {
                true => attempt.await,
                false => self.checking_members(&route.target.0, attempt).await?,
            };
            if !matches!(result, Err(Setback::NoNode))
                && !route.was_served.swap(true, Ordering::Relaxed)
            {
                route.is_created.store(self.has_created(&route.target.0), Ordering::Relaxed);
            }
            match result {
                Ok(value) => return Ok(value),
                Err(Setback::Final(error)) => return Err(error),
                Err(Setback::Retry(error, node)) => {
                    *last = Some(error);
                    // A node that was lost is not known, and counts as one.
                    if !tried.contains(&node) {
                        tried.push(node);
                        continue;
                    }
                }
                Err(Setback::NoNode) => self.check_name(name, function, &route, last).await?,
            }
            if !self.clock.tick().await {
                return Err(Error::unavailable("this node has shut down; nothing changed"));
            }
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

    /// Fails if waiting for a node that serves the name would not help.
    async fn check_name(
        &self,
        name: &str,
        function: Function,
        route: &Route,
        last: &mut Option<Error>,
    ) -> Result<()> {
        let error = self.timed_out(name, function, last.clone());
        // JSON-32: a created name can be dropped, and a member that is behind does not serve it yet.
        if (error.kind() == ErrorKind::UnknownName || route.is_created.load(Ordering::Relaxed))
            && let Some(exists) = self.exists(name).await
        {
            *last = Some(match exists {
                Ok(false) => return Err(self.unknown_name(name)),
                Ok(true) => self.unreachable(name),
                Err(error) => error,
            });
            route.is_created.store(true, Ordering::Relaxed);
            return Ok(());
        }
        if error.kind() == ErrorKind::Unavailable { Ok(()) } else { Err(error) }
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
    pub(super) fn timed_out(&self, name: &str, function: Function, last: Option<Error>) -> Error {
        let target = (function.of(name), self.scope.node);
        let (other, access) = match function {
            Function::Read => (Function::Write, "writing"),
            _ => (Function::Read, "reading"),
        };
        let route = lock(&self.routes).get(&target).cloned();
        let is_served = |function: String| !self.scope.nodes(&function).is_empty();
        let place = self.place();
        if let Some(error) = last {
            error
        } else if route.is_some_and(|it| it.was_served.load(Ordering::Relaxed))
            || is_served(target.0)
        {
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
            state: Mutex::new(State { caller, failed: Vec::new(), requests: 0 }),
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
    pub(super) fn caller(&self) -> Caller<Request, Frame, Failure> {
        let mut state = lock(&self.state);
        state.requests = state.requests.saturating_add(1);
        if state.requests > FORGIVE_AFTER && !state.failed.is_empty() {
            state.failed.clear();
            self.rank(&mut state);
        }
        state.caller.clone()
    }

    /// Classifies the error of an attempt. `is_sent` is true if a node may have a whole write.
    pub(super) fn on_error(&self, error: CallError<Failure>, is_sent: bool) -> Setback {
        match error {
            CallError::Application((node, json)) => match Error::from_json(&json) {
                error if error.kind() == ErrorKind::Unavailable => self.on_lost(Some(node), error),
                error => error.into(),
            },
            CallError::Rejected(why) if is_sent => unknown_outcome(why).into(),
            _ if is_sent => unknown_outcome("the serving node was lost before it responded").into(),
            CallError::Rejected(why) if is_shut_out(why.error_code) => {
                Error::new(ErrorKind::NotPermitted, format_args!("not permitted: {why}")).into()
            }
            CallError::Rejected(why) if is_denial(why.error_code) => {
                let why = format_args!(
                    "not permitted: {why}; check the `readers` and `writers` of the service"
                );
                Error::new(ErrorKind::NotPermitted, why).into()
            }
            CallError::Rejected(why) => self.on_lost(None, Error::unavailable(why)),
            CallError::Unavailable => Setback::NoNode,
            _ => {
                self.on_lost(None, Error::unavailable("the serving node was lost; nothing changed"))
            }
        }
    }

    /// Makes later requests prefer other nodes.
    pub(super) fn on_lost(&self, node: Option<PeerId>, error: Error) -> Setback {
        let mut state = lock(&self.state);
        state.requests = 0;
        if let Some(node) = node.filter(|node| state.failed.last() != Some(node)) {
            state.failed.retain(|failed| *failed != node);
            state.failed.push(node);
            self.rank(&mut state);
        }
        Setback::Retry(error, node)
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

fn is_denial(code: CloseCode) -> bool {
    code == CloseCode::FUNCTION_NOT_ALLOWED || Refusal::of(code).is_some()
}

/// Returns true if the node refuses the connection, whatever its readers and writers are.
fn is_shut_out(code: CloseCode) -> bool {
    let codes = [
        CloseCode::NOT_ADMITTED,
        CloseCode::SECRET_MISMATCH,
        CloseCode::SECRET_REQUIRED,
        CloseCode::SECRET_UNEXPECTED,
    ];
    codes.contains(&code)
}
