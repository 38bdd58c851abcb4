//! Functions, calls and idempotency keys.

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::driver::Network;
use mosaik::functions::{Caller, Handler};

use super::{row::Operation, site::Site};

/// The argument of a call that never returns.
const HANG: u64 = 0;

pub(super) fn serve(node: &Network, name: &str) -> Handler<u64, u64, ()> {
    let echo = async |number, _| {
        if number == HANG {
            std::future::pending::<()>().await;
        }
        Ok(number)
    };
    node.functions().handler().with_function_id(name).serve(echo).expect("the name is new")
}

pub(super) fn caller(node: &Network, name: &str) -> Caller<u64, u64, ()> {
    let day = Duration::from_secs(24 * 3_600);
    node.functions().caller().with_function_id(name).with_call_timeout(day).build()
}

pub(super) fn functions(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    Box::new(move |site, number| {
        let name = format!("function {number}");
        let (_handler, caller) = (serve(&a, &name), caller(&b, &name));
        site.cluster.wait(caller.call(number)).expect("answered");
    })
}

/// One call returns and one is cancelled, both long before their timeout.
pub(super) fn long_timeouts(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    let (handler, caller) = (serve(&a, "echo"), caller(&b, "echo"));
    Box::new(move |site, number| {
        let _open = (&a, &b, &handler);
        let mut cancelled = Box::pin(caller.call(HANG));
        assert!((&mut cancelled).now_or_never().is_none());
        site.cluster.wait(caller.call(number)).expect("answered");
    })
}

pub(super) fn idempotency_keys(site: &mut Site) -> Operation {
    let [a, b] = [site.node(), site.node()];
    let (handler, caller) = (serve(&a, "echo"), caller(&b, "echo"));
    Box::new(move |site, number| {
        let _open = (&a, &b, &handler);
        site.cluster.wait(caller.call_once(format!("key {number}"), number)).expect("answered");
    })
}
