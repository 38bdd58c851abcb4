//! Remote calls.

use futures::{TryStreamExt as _, stream};
use mosaik::{declare::function, functions::CallError, *};
use mosaik_testkit::{eventually_async, soon, timeout};

use crate::nodes::connected;

function!(Halve = u64 -> Result<u64, String>, "halve", timeout: timeout());
function!(Count = u64 -> Result<u64, String>, "count", timeout: timeout());

#[tokio::test]
async fn a_call_returns_the_result_or_the_error() -> anyhow::Result<()> {
    let [a, b] = connected().await;
    let _handler = Halve::handler(&a, |number: u64, _| async move {
        if number.is_multiple_of(2) { Ok(number / 2) } else { Err("odd".to_owned()) }
    })?;
    let halve = soon(Halve::online_caller(&b)).await;
    assert_eq!(soon(halve.call(42)).await?, 21);
    assert!(matches!(soon(halve.call(1)).await, Err(CallError::Application(why)) if why == "odd"));
    Ok(())
}

#[tokio::test]
async fn a_response_can_be_a_stream() -> anyhow::Result<()> {
    let [a, b] = connected().await;
    let _handler = Count::stream_handler(&a, |end, _| stream::iter((0..end).map(Ok)))?;
    let count = soon(Count::online_caller(&b)).await;
    let numbers: Vec<u64> = soon(count.stream(100).try_collect()).await?;
    assert!(numbers.into_iter().eq(0..100));
    Ok(())
}

#[tokio::test]
async fn a_caller_uses_the_handler_that_it_prefers() -> anyhow::Result<()> {
    let [a, b, client] = connected().await;
    let serve = |node: &Network| {
        let id = node.local().id();
        let handler = node.functions().handler().with_function_id("who");
        handler.serve(move |(), _| async move { Ok::<_, ()>(id) })
    };
    let _handlers = [serve(&a)?, serve(&b)?];
    let preferred = b.local().id();
    let caller = client.functions().caller::<(), PeerId, ()>().with_function_id("who");
    let caller = caller.prefer(move |peer| u32::from(peer.id() != preferred)).build();
    eventually_async(async || {
        let calls = futures::future::join_all((0..10).map(|_| caller.call(()))).await;
        calls.into_iter().all(|response| response.ok() == Some(preferred))
    })
    .await;
    Ok(())
}
