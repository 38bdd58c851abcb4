//! Tests that functions and consumer groups of common types need a name.

use std::panic::{AssertUnwindSafe, catch_unwind};

use futures::stream;
use mosaik::{
    functions::{FunctionDef, handler::BuilderError},
    prelude::*,
};
use mosaik_sim::Cluster;
use serde::{Deserialize, Serialize};

use crate::common::simulated_nodes::Nodes;

#[derive(Serialize, Deserialize)]
struct Account(u64);

mosaik::function!(Balance = u64 -> u64);
mosaik::stream!(Pictures = String);

fn panic_of<T>(build: impl FnOnce() -> T) -> String {
    let panic = catch_unwind(AssertUnwindSafe(build)).err().expect("a panic");
    *panic.downcast().expect("a message")
}

#[test]
fn fun_31_a_function_of_common_types_needs_a_name() {
    let mut sim = Cluster::empty(1);
    sim.allow_panics("needs a name");
    let [node] = sim.connected();
    let functions = node.functions();
    // The error type is not a part of the id.
    let handler = || functions.handler::<u64, u64, Account>();
    let derived = FunctionDef::<u64, u64, Account>::new();
    let advice = r#"`with_function_id("u64u64")`"#;
    for result in [
        handler().serve(|n, _| async move { Ok(n) }),
        handler().serve_stream(|n, _| stream::iter([Ok(n)])),
        handler().serve_upload(|_, _| async { Ok(0) }),
        functions.handler_of(derived).serve(|n, _| async move { Ok(n) }),
    ] {
        let error = result.expect_err("no name");
        assert!(matches!(error, BuilderError::Unnamed { .. }));
        assert!(error.to_string().contains(advice) && format!("{error:?}").contains(advice));
    }
    assert!(panic_of(|| functions.caller::<u64, u64, Account>().build()).contains(advice));
    assert!(panic_of(|| functions.caller_of(derived).build()).contains(advice));

    let named = handler().with_function_id("u64u64").serve(|n, _| async move { Ok(n) });
    assert_eq!(*named.expect("it has a name").function_id(), derived.id());
}

#[test]
fn fun_31_a_type_of_the_program_identifies_a_function() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [server, client] = sim.connected();
    let _declared = Balance::handler(&server, |n, _| async move { Ok(n) })?;
    assert_eq!(sim.wait(Balance::caller(&client).call(1))?, 1);
    let count = |accounts: Vec<Account>, _| async move { Ok::<_, ()>(accounts.len()) };
    let _typed = server.functions().handler().serve(count)?;
    let count = client.functions().caller::<Vec<Account>, usize, ()>().build();
    assert_eq!(sim.wait(count.call(vec![Account(7)]))?, 1);
    Ok(())
}

#[test]
fn str_72_a_consumer_group_of_a_common_type_needs_a_name() {
    let mut sim = Cluster::empty(1);
    sim.allow_panics("needs a name");
    let [node] = sim.connected();
    let consumer = || node.streams().consumer::<String>();
    let advice = r#"`with_stream_id("alloc::string::String")`"#;
    assert!(panic_of(|| consumer().shared("resizers").build()).contains(advice));
    assert!(panic_of(|| Pictures::worker(&node, "resizers")).contains(advice));

    let named = consumer().with_stream_id("alloc::string::String").shared("resizers").build();
    assert_eq!(named.stream_id(), consumer().build().stream_id());
    let _typed = node.streams().consumer::<Account>().shared("auditors").build();
}
