//! Sends a write, and again where that cannot apply it twice (JSON-05, JSON-14).

use std::{num::NonZeroU32, sync::Arc, time::Duration};

use mosaik_driver::functions::{CallError, Caller};
use mosaik_proto::{PeerId, internal::Progress, wire::CloseCode};

use super::{
    Client, denials, publish,
    retries::{Effect, Event, Setback},
    router::Route,
    run::Run,
};
use crate::{
    arguments::Arguments,
    error::{Error, ErrorKind, KEY_FIELD, Reason, Result, unknown_outcome},
    operations::{Class, Verb},
    resource::once::is_recorded,
    wait::before,
    wire::{
        self, Failure, Frame, Function, KIND, REVOKE, Request, Stage, Validity, WRITE_TIME_MAX,
        WriteHeader, WriteId,
    },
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
    role: Role,
    /// The idempotency key of a `call`.
    once: Option<String>,
}

/// The writes whose refusal needs more than a retry.
enum Role {
    Plain,
    /// It cannot be repeated, and is revoked if its outcome is unknown.
    Revocable,
    /// It has to look for a node with consumers.
    Publication,
    /// Only a collection of a store takes it.
    NumberedBatch,
    /// It has an id, or a stage.
    WithHeader(WriteHeader),
}

impl<'a> Write<'a> {
    pub(super) fn new(verb: Verb, request: &'a Request) -> Self {
        let text = &request.arguments;
        let fields = ["\"dry_run\"", "\"entries\"", "\"values\"", "\"once\""];
        // Invalid arguments are left for the service to report.
        let arguments =
            Arguments::may_have(text, &fields).then(|| Arguments::parse(text).ok()).flatten();
        let has = |name| arguments.as_ref().is_some_and(|arguments| arguments.has(name));
        let is_dry_run = arguments.as_ref().is_some_and(Arguments::is_dry_run);
        let effect = if is_dry_run { Effect::None } else { effect_of(verb) };
        let is_call = verb.class() == Class::Call;
        let is_batch = effect == Effect::EachTime && (has("entries") || has("values"));
        let quick_bytes = if is_batch { QUICK_BATCH_BYTES } else { QUICK_WRITE_BYTES };
        let is_patient = is_call || request.arguments.len() > quick_bytes;
        let once = arguments.filter(|_| is_call).and_then(|it| it.optional("once").ok()?);
        Self { request, effect, is_patient, role: role_of(verb), once }
    }

    /// A request of the protocol itself, such as for the kind of a name from a client that may only write.
    pub(super) const fn plain(effect: Effect, request: &'a Request) -> Self {
        Self { request, effect, is_patient: false, role: Role::Plain, once: None }
    }

    /// A batch of an import that has a number (JSON-37).
    pub(super) fn of_numbered_batch(request: &'a Request) -> Self {
        let is_patient = request.arguments.len() > QUICK_WRITE_BYTES;
        Self { is_patient, role: Role::NumberedBatch, ..Self::plain(Effect::Once, request) }
    }

    /// A batch of an import that cannot be repeated.
    pub(super) fn of_plain_batch(verb: Verb, request: &'a Request) -> Self {
        Self { is_patient: true, role: role_of(verb), ..Self::plain(Effect::EachTime, request) }
    }

    /// Gives the write an id, so that it can be repeated (JSON-39).
    pub(super) fn with_id(self, id: WriteId) -> Self {
        self.with_header(WriteHeader { id: Some(id), ..WriteHeader::default() })
    }

    /// Makes a `renew` or `unlock` that of a provisional claim, or of further waiters.
    pub(super) fn with_claims(self, stage: Option<Stage>, waiters: Vec<u64>) -> Self {
        if stage.is_none() && waiters.is_empty() {
            return self;
        }
        self.with_header(WriteHeader { stage, waiters, ..WriteHeader::default() })
    }

    fn with_header(self, header: WriteHeader) -> Self {
        if self.effect == Effect::None {
            return self;
        }
        let header = WriteHeader { operation: self.request.operation.clone(), ..header };
        let is_patient = self.request.arguments.len() > QUICK_WRITE_BYTES;
        Self { effect: Effect::Once, is_patient, role: Role::WithHeader(header), ..self }
    }

    pub(super) async fn send(self, client: &Client, name: &str) -> Result<String> {
        let may_choose_node = client.router.scope.node.is_none();
        let mut publishing = matches!(self.role, Role::Publication)
            .then(|| publish::Attempts::new(client.timeout, may_choose_node));
        let until = client.uptime().saturating_add(client.timeout);
        let tag = matches!(self.role, Role::Revocable).then(|| client.new_tag());
        let mut run = Run::new(client, name, Function::Write, self.effect);
        loop {
            let route = run.route(self.once.as_deref()).await?;
            let mut request = self.request.clone();
            if let Some(attempts) = &mut publishing {
                request.cursor = attempts.cursor(&route, client.uptime());
            }
            if let Role::WithHeader(header) = &self.role {
                let mut header = header.clone();
                if let Some(id) = &mut header.id {
                    id.is_repeated |= run.is_in_doubt();
                    header.token = client.token().filter(|_| id.is_chosen);
                }
                request.operation = header.to_operation();
            } else if request.operation == Verb::Call.name() && client.token().is_some() {
                let operation = request.operation;
                let header =
                    WriteHeader { operation, token: client.token(), ..WriteHeader::default() };
                request.operation = header.to_operation();
            }
            let request = || self.with_time(request, until.saturating_sub(client.uptime()), tag);
            let result = match self.attempt(&mut run, &route, request).await? {
                Err(Setback::Refused(error, node))
                    if let Some(attempts) = &mut publishing
                        && attempts.is_final(&error, node, client.uptime()) =>
                {
                    Err(Setback::Final(error))
                }
                result => result,
            };
            match run.conclude(&route, result).await {
                Ok(Some(line)) => return Ok(line),
                Ok(None) => {}
                Err(error) => {
                    if self.may_land_after(&error) {
                        let time = until.saturating_sub(client.uptime()).min(WRITE_TIME_MAX);
                        Box::pin(invalidate(client, name, Validity { time, tag })).await;
                    }
                    if self.request.operation == KIND {
                        return Err(error);
                    }
                    return Err(denials::report(&client.router, name, self.request, error).await);
                }
            }
        }
    }

    /// Returns true if a leader could still accept the write, and it could then replace a later one.
    fn may_land_after(&self, error: &Error) -> bool {
        let is_open = error.kind() == ErrorKind::UnknownOutcome && !error.has(Reason::KeyUsedUp);
        match &self.role {
            Role::Revocable | Role::NumberedBatch => is_open,
            Role::WithHeader(header) => is_open && header.id.is_some(),
            Role::Plain | Role::Publication => false,
        }
    }

    /// JSON-38: adds the remaining time, unless the cursor has another meaning.
    fn with_time(&self, mut request: Request, time: Duration, tag: Option<NonZeroU32>) -> Request {
        if !matches!(self.role, Role::Publication) {
            request.cursor.get_or_insert_with(|| Validity { time, tag }.to_cursor());
        }
        request
    }

    async fn attempt(
        &self,
        run: &mut Run<'_>,
        route: &Route,
        request: impl FnOnce() -> Request,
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
            Err(CallError::Application((node, json)))
                if matches!(self.role, Role::NumberedBatch)
                    && let error = Error::from_json(&json)
                    && wire::refuses_batches(&error) =>
            {
                route.avoid(Some(node));
                Err(Setback::Unsupported(error, node))
            }
            Err(CallError::Application((node, json)))
                if let Role::WithHeader(header) = &self.role =>
            {
                Err(on_header_error(header, route, node, Error::from_json(&json)))
            }
            Err(error) => Err(route.on_error(error)),
        })
    }

    fn caller(&self, route: &Route) -> Caller<Request, Frame, Failure> {
        let progress = if self.is_patient { Progress::Started } else { Progress::Responding };
        route.caller().probing_until(progress)
    }
}

/// JSON-42: resolves when a write is revoked, or else when its time is over.
async fn invalidate(client: &Client, name: &str, validity: Validity) {
    let revoked = async {
        let cursor = Some(validity.to_cursor());
        let request = &Request { operation: REVOKE.into(), arguments: Arc::default(), cursor };
        let write = Write::plain(Effect::Once, request);
        if validity.tag.is_none() || write.send(client, name).await.is_err() {
            std::future::pending::<()>().await;
        }
    };
    before(client.router.clock.sleep(validity.time), revoked).await;
}

/// Classifies a node's answer to a write with a header.
fn on_header_error(header: &WriteHeader, route: &Route, node: PeerId, error: Error) -> Setback {
    if error.kind() == ErrorKind::UnknownOutcome {
        route.avoid(Some(node));
    }
    // A name that refuses the id has refused it in every earlier attempt too.
    if header.id.is_some() && (is_recorded(&error) || error.field() == Some(KEY_FIELD)) {
        return Setback::Recorded(error);
    }
    route.on_answer(node, error)
}

const fn effect_of(verb: Verb) -> Effect {
    match verb.class() {
        Class::Read | Class::Stream | Class::Follow => Effect::None,
        Class::IdempotentWrite => Effect::Once,
        Class::Write | Class::Take | Class::Lock | Class::Call | Class::Publish => Effect::EachTime,
    }
}

const fn role_of(verb: Verb) -> Role {
    match verb.class() {
        Class::Publish => Role::Publication,
        Class::Write | Class::Take | Class::Lock => Role::Revocable,
        Class::Read | Class::Stream | Class::Follow | Class::IdempotentWrite | Class::Call => {
            Role::Plain
        }
    }
}
