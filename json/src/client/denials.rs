//! Tells the nodes that have refused a call which operation it was, and asks them why (JSON-58).

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};

use super::router::{Router, builder};
use crate::{
    error::{Error, ErrorKind},
    wait::before,
    wire::{self, Function, LISTINGS, NAMES, Request},
};

/// How long a denial waits for the nodes. One that has crashed stays in the catalog for a while.
const REPORT_TIME: Duration = Duration::from_millis(500);

/// Reports a request that ended with `error`, if that is a denial. Returns the most precise error.
pub(super) fn report<'a>(
    router: &'a Router,
    name: &'a str,
    request: &'a Request,
    error: Error,
) -> BoxFuture<'a, Error> {
    async move {
        if !error.is_denial() {
            return error;
        }
        // Only these arguments have a name that the node logs. Others have data.
        let arguments = if name == NAMES { Arc::clone(&request.arguments) } else { Arc::default() };
        let request = Request { operation: request.operation.clone(), arguments, cursor: None };
        let serving = [Function::Read, Function::Write].map(|it| router.scope.nodes(&it.of(name)));
        let mut calls = FuturesUnordered::new();
        for function in (0..LISTINGS).map(wire::report_name) {
            let nodes = router.scope.nodes(&function).into_iter();
            for node in nodes.filter(|node| serving.iter().any(|it| it.contains(node))) {
                let target = (function.clone(), Some(node));
                let caller = builder::<_, Option<String>, ()>(&router.scope, &target).build();
                let report = (name.to_owned(), request.clone());
                calls.push(async move { caller.call(report).await });
            }
        }
        let mut missing = None;
        let answers = async {
            while let Some(answer) = calls.next().await {
                missing = missing.take().or_else(|| answer.ok().flatten());
            }
        };
        before(router.clock.sleep(REPORT_TIME), answers).await;
        // An invalid ticket lacks every right, which would hide the cause.
        let missing = missing.filter(|_| !error.is_shut_out());
        missing.map_or(error, |why| Error::new(ErrorKind::NotPermitted, why).with_stated_reason())
    }
    .boxed()
}
