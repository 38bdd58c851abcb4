//! Exercises the functions (RPC) API: the builders, the handles and every form of `function!`.
#![allow(missing_docs, unreachable_pub, dead_code, missing_debug_implementations)]

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use futures::{StreamExt as _, future::join_all};
use mosaik::{
    declare::function,
    functions::{CallError, FunctionId, Handler, status::HandlerConditions},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{soon, timeout};
use serde::{Deserialize, Serialize};

use crate::common::{Pass, nodes, simulated_nodes::Nodes};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    pub items: Vec<u64>,
}

const ID: FunctionId = unique_id!("api.functions.const");

function!(Plain = u64 -> u64);
function!(
    /// Adds the items of an order.
    pub Total = Order -> Result<u64, String>, "api.functions.total", timeout: timeout()
);
function!(pub handler OnlyServed = u64 -> u64, ID);
function!(pub(crate) caller OnlyCalled = u64 -> u64, ID,
    require: |_| true, timeout: timeout(), max_concurrent: 3);

/// A function with state.
struct Counter(AtomicU64);

impl Function for Counter {
    type Req = u64;
    type Res = u64;
    type Err = String;

    async fn call(&self, by: u64, context: CallContext) -> Result<u64, String> {
        assert!(
            context.time_left() > Duration::ZERO && !context.caller().id().to_string().is_empty()
        );
        match by {
            0 => Err("nothing to add".into()),
            by => Ok(self.0.fetch_add(by, Relaxed) + by),
        }
    }

    fn signature() -> UniqueId {
        id!("api.functions.counter")
    }
}

#[tokio::test]
async fn closures_types_and_declarations() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let double = a
        .functions()
        .handler()
        .with_function_id("double")
        .serve(|n: u64, _| async move { Ok::<_, ()>(2 * n) })?;
    let calls = b.functions().caller::<u64, u64, ()>().with_function_id("double").build();
    assert_eq!(calls.function_id(), double.function_id());
    soon(calls.when().online()).await;
    assert!(calls.when().is_online() && calls.when().available() == true);
    assert_eq!(calls.call(21).await?, 42);
    let many = join_all((0..100).map(|n| calls.call(n))).await;
    assert!(many.into_iter().zip(0..).all(|(result, n)| matches!(result, Ok(m) if m == 2 * n)));
    assert_eq!((double.stats().served(), double.stats().failed()), (101, 0));

    let counter: Handler<u64, u64, String> =
        a.functions().handler().serve_fn(Counter(AtomicU64::new(0)))?;
    let count = b.functions().caller_for::<Counter>().build();
    assert_eq!(count.function_id(), counter.function_id());
    assert_eq!(count.call(3).await.expect("counted"), 3);
    let refused = count.call_with_timeout(0, timeout()).await;
    assert!(matches!(refused, Err(CallError::Application(why)) if why == "nothing to add"));

    let total: HandlerOf<Total> = Total::handler(&a, |order, _| async move {
        if order.items.is_empty() { Err("empty".to_owned()) } else { Ok(order.items.iter().sum()) }
    })?;
    assert!(Total::handler(&a, |_, _| async { Ok(0) }).is_err(), "one handler per node");
    let caller: CallerOf<Total> = soon(Total::online_caller(&b)).await;
    assert_eq!(caller.call(Order { items: vec![1, 2, 3] }).await.expect("added"), 6);
    drop(total);
    soon(caller.when().offline()).await;
    let nobody =
        caller.call_with_timeout(Order { items: vec![] }, Duration::from_millis(100)).await;
    let error = nobody.expect_err("the function has no handler");
    assert!(matches!(error, CallError::Unavailable) && !error.may_have_run());
    Ok(())
}

#[tokio::test]
async fn call_all_reaches_every_handler_and_call_once_runs_once() -> anyhow::Result<()> {
    let [a, b, c] = nodes().await;
    let runs = std::sync::Arc::new(AtomicU64::new(0));
    let serve = |node: &Network| {
        let (runs, id) = (runs.clone(), node.local().id());
        node.functions().handler().with_function_id("who").with_max_concurrent(10).serve(
            move |(): (), _| {
                runs.fetch_add(1, Relaxed);
                async move { Ok::<_, ()>(id.to_string()) }
            },
        )
    };
    let handlers = [serve(&a)?, serve(&b)?];
    let who = c.functions().caller::<(), String, ()>().with_function_id("who");
    let who = who.online_when(|c: HandlerConditions| c.minimum_of(2)).build();
    soon(who.when().online()).await;
    soon(who.when().available().minimum_of(2)).await;
    let mut all = std::pin::pin!(who.call_all(&()));
    let mut answered = 0;
    while let Some((peer, answer)) = soon(all.next()).await {
        assert_eq!(answer?, peer.to_string());
        answered += 1;
    }
    assert_eq!(answered, 2);
    let first = who.call_once("payment 7", ()).await?;
    assert_eq!(who.call_once("payment 7", ()).await?, first);
    assert_eq!(runs.load(Relaxed), 3, "the retry gets the cached response");
    drop(handlers);
    Ok(())
}

/// A refusal carries a reason, and a refused call is retried on another handler.
#[tokio::test]
async fn refusals_have_reasons_and_fail_over() -> anyhow::Result<()> {
    let [strict, open, calling] = nodes().await;
    let pass = Pass::new("api.functions.pass");
    let one = strict.functions().handler().with_function_id("f").require_ticket(pass);
    let one = one.serve(|n: u64, _| async move { Ok::<_, ()>(n) })?;
    let f = calling.functions().caller::<u64, u64, ()>().with_function_id("f").build();
    soon(f.when().online()).await;
    let refused = soon(f.call(1)).await.expect_err("no ticket");
    assert!(refused.to_string().contains("no ticket of the required"), "{refused}");
    assert!(matches!(refused, CallError::Rejected(why) if why.error_code.code() == 40_400));
    let other = open.functions().handler().with_function_id("f");
    let other = other.serve(|n: u64, _| async move { Ok::<_, ()>(n + 1) })?;
    soon(f.when().available().minimum_of(2)).await;
    assert_eq!(f.call(1).await?, 2);
    drop(other);
    calling.discovery().add_ticket(pass.ticket())?;
    soon(f.when().available().minimum_of(2).unmet()).await;
    assert_eq!(f.call(1).await?, 1, "the ticket takes effect immediately");
    assert_eq!(one.stats().inflight(), 0);
    // A handler's panic fails only that call.
    let bad = open.functions().handler().with_function_id("panics");
    let _bad = bad.serve(|n: u64, _| {
        // This must not run in the event loop, which the panic would stop.
        assert!(n != 1, "deliberate");
        async move { if n == 0 { panic!("deliberate") } else { Ok::<_, ()>(n) } }
    })?;
    let panics = calling.functions().caller::<u64, u64, ()>().with_function_id("panics").build();
    assert!(matches!(soon(panics.call(0)).await, Err(CallError::Rejected(_))));
    assert!(matches!(soon(panics.call(1)).await, Err(CallError::Rejected(_))));
    assert_eq!(soon(panics.call(7)).await?, 7);
    Ok(())
}

/// TKT-10: only zone members can find and call a function in the zone. Others are told that it does
/// not exist.
#[test]
fn only_members_call_in_a_zone() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [serving, member, outside] = sim.connected();
    let pass = Pass::new("api.functions.zone");
    let zone = tickets::Zone::new("api", pass);
    pass.grant([&serving, &member]);
    let secret = serving.functions().handler().with_function_id("secret").in_zone(&zone);
    let secret = secret.serve(|n: u64, _| async move { Ok::<_, ()>(n + 1) })?;
    let caller = |of: &driver::Network| {
        of.functions().caller::<u64, u64, ()>().with_function_id("secret").in_zone(&zone).build()
    };
    let inside = caller(&member);
    assert_eq!(sim.wait(inside.call(1))?, 2);
    assert!(
        serving.discovery().me().functions().is_empty(),
        "nothing in the zone is advertised to outsiders"
    );
    let short = Duration::from_millis(300);
    let out = caller(&outside);
    assert!(matches!(sim.wait(out.call_with_timeout(1, short)), Err(CallError::Unavailable)));
    outside.discovery().add_ticket(pass.ticket())?;
    assert_eq!(sim.wait(out.call(1))?, 2);
    drop(secret);
    sim.wait(inside.when().offline());
    Ok(())
}

/// TKT-10: what a zone hides from outsiders is no secret to its members.
#[test]
fn a_member_of_a_zone_learns_why_it_is_refused() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [serving, member] = sim.connected();
    let (pass, right) = (Pass::new("api.functions.member"), Pass::new("api.functions.right"));
    let zone = tickets::Zone::new("api", pass);
    pass.grant([&serving, &member]);
    let handler = serving.functions().handler().with_function_id("f").in_zone(&zone);
    let _handler =
        handler.require_ticket(right).serve(|n: u64, _| async move { Ok::<_, ()>(n) })?;
    let _producer = serving
        .streams()
        .producer::<u64>()
        .with_stream_id("numbers")
        .in_zone(&zone)
        .require_ticket(right)
        .build()?;
    let caller =
        member.functions().caller::<u64, u64, ()>().with_function_id("f").in_zone(&zone).build();
    let _consumer =
        member.streams().consumer::<u64>().with_stream_id("numbers").in_zone(&zone).build();
    let error = sim.wait(caller.call_with_timeout(1, Duration::from_secs(5))).unwrap_err();
    assert!(error.to_string().contains("ticket"), "{error}");
    let why = sim.wait(member.why("numbers")).to_string();
    assert!(why.contains("ticket"), "{why}");
    Ok(())
}

/// `network.why` reports which handlers serve a function, which refused a call, and why.
#[tokio::test]
async fn why_explains_failing_calls() -> anyhow::Result<()> {
    let [serving, calling] = nodes().await;
    assert!(calling.why("price").await.to_string().contains("no stream, function or group"));
    let price = calling.functions().caller::<u64, u64, ()>().with_function_id("price").build();
    let short = Duration::from_millis(100);
    assert!(price.call_with_timeout(1, short).await.is_err());
    let text = calling.why("price").await.to_string();
    assert!(text.contains("is called here, and there is no handler"), "{text}");
    let full = serving.functions().handler().with_function_id("price").with_max_concurrent(0);
    let full = full.serve(|n: u64, _| async move { Ok::<_, ()>(n) })?;
    soon(price.when().online()).await;
    assert!(price.call_with_timeout(1, short).await.is_err());
    for (node, by) in [(&calling, "refused by the peer"), (&serving, "refused by this node")] {
        let explained = |text: String| text.contains(by) && text.contains("concurrent calls");
        soon(async {
            // A call may time out before it reaches the handler.
            while !explained(node.why("price").await.to_string()) {
                assert!(price.call_with_timeout(1, 5 * short).await.is_err());
            }
        })
        .await;
    }
    drop(full);
    let other = serving.functions().handler().with_function_id("price");
    let _other = other.serve(|narrow: u16, _| async move { Ok::<_, ()>(narrow) })?;
    let error = soon(price.call(u64::MAX)).await;
    let text = calling.why("price").await.to_string();
    assert!(text.contains("not of the function's type"), "{error:?}: {text}");
    Ok(())
}
