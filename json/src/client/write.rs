//! Sends a write, and again where that cannot apply it twice (JSON-05, JSON-14).

use mosaik_driver::functions::{CallError, Caller};
use mosaik_proto::wire::CloseCode;

use super::{
    Client, publish,
    retries::{Effect, Event, Setback, unknown_outcome},
    router::Route,
    run::Run,
};
use crate::{
    arguments::Arguments,
    error::{Error, Result},
    wire::{Failure, Frame, Function, KIND, Request},
};

/// The size up to which a write gives up on a silent node. Converting a larger one can keep a node silent.
const QUICK_WRITE_BYTES: usize = 2 << 20;
/// The same for `entries` or `values` that cannot be repeated, whose unknown outcome is costly to resolve.
const QUICK_BATCH_BYTES: usize = 4 << 10;

/// A write, and how it treats a node that does not answer.
pub(super) struct Write<'a> {
    request: &'a Request,
    effect: Effect,
    /// True if it waits for a silent node that has started it, until the connection is lost.
    is_patient: bool,
    /// The idempotency key of a `call`.
    once: Option<String>,
}

impl<'a> Write<'a> {
    pub(super) fn new(request: &'a Request) -> Self {
        // Invalid arguments are left for the service to report.
        let arguments = Arguments::parse(&request.arguments).ok();
        let has = |name| arguments.as_ref().is_some_and(|arguments| arguments.has(name));
        let effect = match &*request.operation {
            KIND => Effect::None,
            _ if arguments.as_ref().is_some_and(Arguments::is_dry_run) => Effect::None,
            // These name one delivery of a job or one claim on a lock.
            "confirm" | "release" | "reject" | "postpone" | "extend" | "renew" | "unlock" => {
                Effect::Once
            }
            _ => Effect::EachTime,
        };
        let is_call = request.operation == "call";
        let is_batch = effect == Effect::EachTime && (has("entries") || has("values"));
        let quick_bytes = if is_batch { QUICK_BATCH_BYTES } else { QUICK_WRITE_BYTES };
        let is_patient = is_call || request.arguments.len() > quick_bytes;
        let once = arguments.filter(|_| is_call).and_then(|it| it.optional("once").ok()?);
        Self { request, effect, is_patient, once }
    }

    /// A batch of an import. With `Effect::Once` it has a number (JSON-37).
    pub(super) fn of_import(request: &'a Request, effect: Effect) -> Self {
        let is_patient = effect != Effect::Once || request.arguments.len() > QUICK_WRITE_BYTES;
        Self { request, effect, is_patient, once: None }
    }

    pub(super) async fn send(self, client: &Client, name: &str) -> Result<String> {
        let may_choose_node = client.router.scope.node.is_none();
        let mut publishing = (self.request.operation == "pub")
            .then(|| publish::Attempts::new(client.timeout, may_choose_node));
        let mut run = Run::new(client, name, Function::Write, self.effect);
        loop {
            let route = run.route(self.once.as_deref()).await?;
            let mut request = self.request.clone();
            if let Some(attempts) = &mut publishing {
                request.cursor = attempts.cursor(&route, client.uptime());
            }
            let result = match self.attempt(&mut run, &route, request).await? {
                Err(Setback::Refused(error, node))
                    if let Some(attempts) = &mut publishing
                        && attempts.is_final(&error, node, client.uptime()) =>
                {
                    Err(Setback::Final(error))
                }
                result => result,
            };
            if let Some(line) = run.conclude(&route, result).await? {
                return Ok(line);
            }
        }
    }

    async fn attempt(
        &self,
        run: &mut Run<'_>,
        route: &Route,
        request: Request,
    ) -> Result<Result<String, Setback>> {
        let caller = self.caller(route);
        let response = match run.step(route, caller.offer(request)).await? {
            Ok(offer) => {
                run.report(Event::Sent);
                run.step(route, offer.complete()).await?
            }
            Err(error) => Err(error),
        };
        Ok(match response {
            Ok(Frame::Line(line, _)) => Ok(line),
            Ok(_) => Err(unknown_outcome("the response is malformed").into()),
            // A request that has caused a panic would cause one on other nodes too.
            Err(CallError::Rejected(why)) if why.error_code == CloseCode::FUNCTION_FAILED => {
                return Err(run.abort(Error::unavailable(why)));
            }
            Err(error) => Err(route.on_error(error)),
        })
    }

    fn caller(&self, route: &Route) -> Caller<Request, Frame, Failure> {
        if self.is_patient {
            route.caller().probing_until_start()
        } else {
            route.caller().probing_until_response()
        }
    }
}
