//! A function on every server, and callers on all hosts (`docs/reference/guarantees.md#functions`).

use std::{
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_driver::functions::{CallError, Caller, Handler, caller, handler};
use mosaik_proto::{Digest, rng::Rng};

use super::{Draw, processes::running_time, retry};
use crate::{CheckError, Node, Role, Rule, Workload, cluster::lock};

const TIMEOUT: Duration = Duration::from_secs(6);
/// The time in which a call with that timeout has finished.
const FINISH_TIME: Duration = Duration::from_secs(10);

/// The number of a request. The response and the application error repeat it.
type Id = usize;
type Response = Result<Id, CallError<Id>>;
/// All requests, by their ids.
type Requests = Arc<Mutex<Vec<Request>>>;

/// Makes plain and keyed calls, and compares their results with the runs of the function.
#[derive(Debug)]
pub(super) struct Calls {
    name: String,
    pause: Duration,
    longest_work: Duration,
    max_concurrent: usize,
    is_hedged: bool,
    requests: Requests,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    kind: Kind,
    runs: u32,
    /// True if the caller was last told that the function did not run.
    was_not_run: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    /// A plain call of a caller that hedges, which may run twice.
    Hedged,
    Keyed,
    Intrusion,
}

impl Draw for Calls {
    const KIND: &str = "calls";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        Self {
            name,
            pause,
            longest_work: Duration::from_millis(if rng.chance(400_000) { 3_000 } else { 50 }),
            max_concurrent: if rng.chance(300_000) { 1 } else { 64 },
            is_hedged: rng.chance(200_000),
            requests: Requests::default(),
        }
    }
}

impl Workload for Calls {
    async fn run(&self, node: Node) {
        node.expect_progress();
        let _handler = (node.role() == Role::Server).then(|| self.serve(&node));
        let caller = self.caller(&node);
        let mut rng = node.rng();
        loop {
            node.next_operation(self.pause).await;
            let kind = if rng.chance(500_000) { Kind::Keyed } else { Kind::Plain };
            let id = self.add_request(kind);
            let attempts = if kind == Kind::Keyed { 1 + rng.below(3) } else { 1 };
            for _ in 0..attempts {
                let call = pin!(self.call(&node, &caller, id));
                if rng.chance(150_000) {
                    select(call, pin!(node.sleep_up_to(self.longest_work))).await;
                } else {
                    // The result is checked, and keyed calls are repeated whatever it is.
                    let _ = call.await;
                }
            }
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let caller = self.caller(&node);
        retry(&node, || self.call(&node, &caller, self.add_request(Kind::Plain))).await;
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let caller = self.caller(&node);
        loop {
            node.next_operation(self.pause).await;
            let response = caller.call(self.add_request(Kind::Intrusion)).await;
            if matches!(response, Ok(_) | Err(CallError::Application(_))) {
                node.fail(Rule::Isolation, "an outsider has received a response");
            }
        }
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }
}

impl Calls {
    fn serve(&self, node: &Node) -> Handler<Id, Id, Id> {
        let builder = node.network().functions().handler().with_function_id(self.name.as_str());
        let builder = node.zone().iter().fold(builder, handler::Builder::in_zone);
        let node = node.clone();
        let requests = Arc::clone(&self.requests);
        let longest_work = self.longest_work;
        let function = move |id, _| work(node.clone(), Arc::clone(&requests), id, longest_work);
        let handler = builder.with_max_concurrent(self.max_concurrent).serve(function);
        handler.expect("a process opens a workload without a collection once")
    }

    fn caller(&self, node: &Node) -> Caller<Id, Id, Id> {
        let builder = node.network().functions().caller().with_function_id(self.name.as_str());
        let builder = node.zone().iter().fold(builder, caller::Builder::in_zone);
        let builder = builder.with_call_timeout(TIMEOUT);
        if self.is_hedged { builder.with_hedging(Duration::from_secs(1)) } else { builder }.build()
    }

    fn add_request(&self, kind: Kind) -> Id {
        let kind = if kind == Kind::Plain && self.is_hedged { Kind::Hedged } else { kind };
        let mut requests = lock(&self.requests);
        requests.push(Request { kind, runs: 0, was_not_run: false });
        requests.len() - 1
    }

    /// Makes one call, and checks its result. Succeeds if the function has responded.
    async fn call(
        &self,
        node: &Node,
        caller: &Caller<Id, Id, Id>,
        id: Id,
    ) -> Result<(), CallError<Id>> {
        lock(&self.requests)[id].was_not_run = false;
        let call = if lock(&self.requests)[id].kind == Kind::Keyed {
            Either::Left(caller.call_once(Digest::from_u64(id as u64), id))
        } else {
            Either::Right(caller.call(id))
        };
        let response = match select(pin!(call), pin!(running_time(node, FINISH_TIME))).await {
            Either::Left((response, _)) => response,
            Either::Right(((), call)) => {
                node.fail(Rule::Progress, format_args!("a call is pending after {FINISH_TIME:?}"));
                call.await
            }
        };
        if let Err(what) = lock(&self.requests)[id].on_response(id, &response) {
            node.fail(Rule::Durability, format_args!("call {id} {what}: {response:?}"));
        }
        match response {
            Ok(_) | Err(CallError::Application(_)) => {
                node.note_progress();
                Ok(())
            }
            Err(error) => {
                node.note_error(&error);
                Err(error)
            }
        }
    }
}

impl Request {
    fn on_start(&mut self) -> Result<(), (Rule, &'static str)> {
        self.runs += 1;
        match self.kind {
            Kind::Intrusion => Err((Rule::Isolation, "of an outsider runs")),
            Kind::Keyed if self.runs > 1 => Err((Rule::Durability, "has a key, but runs again")),
            Kind::Plain if self.runs > 1 => Err((Rule::Durability, "runs again")),
            _ if self.was_not_run => Err((Rule::Durability, "runs, but its error has denied that")),
            _ => Ok(()),
        }
    }

    fn on_response(&mut self, id: Id, response: &Response) -> Result<(), &'static str> {
        let has_run = self.runs > 0;
        match response {
            Ok(_) | Err(CallError::Application(_)) if !has_run => {
                Err("has not run, but a response")
            }
            Ok(found) if evaluate(id) != Ok(*found) => Err("has a wrong response"),
            Err(CallError::Application(found)) if evaluate(id) != Err(*found) => {
                Err("has a wrong error")
            }
            Err(error) if error.already_executed() && !has_run => Err("has not run"),
            Err(error) if !error.may_have_run() && !error.already_executed() => {
                self.was_not_run = true;
                if has_run { Err("has run, but its error denies that") } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }
}

async fn work(node: Node, requests: Requests, id: Id, longest: Duration) -> Result<Id, Id> {
    if let Err((rule, what)) = lock(&requests)[id].on_start() {
        node.fail(rule, format_args!("call {id} {what}"));
    }
    node.sleep_up_to(longest).await;
    evaluate(id)
}

const fn evaluate(id: Id) -> Result<Id, Id> {
    if id % 8 == 7 { Err(id) } else { Ok(id) }
}
