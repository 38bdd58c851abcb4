//! Log lines for sends that wait and items that do not decode, each written once.

use mosaik_testkit::{alone::in_own_process, eventually, soon};

use crate::common::{
    Data1, Data2,
    log::{lines, record_info},
    nodes,
    streams::expect_range,
};

#[tokio::test]
async fn blocked_sends_and_undecodable_items_are_logged_once() -> anyhow::Result<()> {
    if !in_own_process(module_path!(), "blocked_sends_and_undecodable_items_are_logged_once") {
        return Ok(());
    }
    record_info();
    let [n0, n1] = nodes().await;

    // One stream has no consumer. The other has only a local consumer that ignores its own node.
    let alone = n0.streams().producer::<Data2>().with_stream_id("alone").build()?;
    let lone = tokio::spawn(async move { alone.send(Data2(1)).await });
    let own = n0.streams().producer::<Data2>().with_stream_id("own").build()?;
    let _deaf = n0.streams().consumer::<Data2>().with_stream_id("own").build();
    let deaf = tokio::spawn(async move { own.send(Data2(1)).await });
    // This consumer takes nothing.
    let slow = n0.streams().producer::<Data2>().with_buffer_size(1).with_tail(1, 1);
    let slow = slow.disconnect_lagging(false).build()?;
    let mut stuck = n1.streams().consumer::<Data2>().with_window(1, 1_000).build();
    soon(slow.when().subscribed()).await;
    let many = tokio::spawn(async move {
        for n in 0..100 {
            slow.send(Data2(n)).await.expect("the item is eventually accepted");
        }
    });
    eventually(|| lines("send is blocked: the stream has no consumers yet") == 1).await;
    eventually(|| lines("built with `with_own(true)`") == 1).await;
    let peer = n1.local().id().to_string();
    eventually(|| lines("send is blocked by backpressure") == 1 && lines(&peer) > 0).await;
    expect_range(&mut stuck, 0..100).await;
    soon(many).await?;

    // A thousand items that do not decode cause one line at each end.
    let texts = n0.streams().producer::<Data1>().with_stream_id("texts").build()?;
    let mut dates = n1.streams().consumer::<chrono::NaiveDate>().with_stream_id("texts").build();
    soon(texts.when().subscribed()).await;
    for _ in 0..1_000 {
        texts.send(Data1("no date".into())).await?;
    }
    let reader = tokio::spawn(async move { dates.next().await });
    eventually(|| texts.missed() == 1_000).await;
    assert_eq!(lines("cannot decode an item as"), 1);
    assert_eq!(lines("a consumer cannot decode our items"), 1);
    n0.shutdown().await;
    n1.shutdown().await;
    assert!(soon(reader).await?.is_none());
    assert!(soon(lone).await?.is_err() && soon(deaf).await?.is_err());
    assert_eq!(lines("send is blocked"), 3, "each once");
    assert_eq!(lines("WARN mosaik_driver::streams::stall_log"), 2, "backpressure is no fault");
    Ok(())
}
