//! Tests streaming requests and responses: flow control, completion, errors and cancellation.
#![allow(missing_docs, unreachable_pub, dead_code)]

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use mosaik::{
    declare::function,
    functions::{CallError, FunctionDef},
    *,
};
use mosaik_testkit::{eventually, size::pick, soon, timeout};

use crate::common::nodes;

function!(pub Count = u64 -> Result<u64, String>, "api.streams.count", timeout: timeout());

/// FUN-08: response items arrive in order, an error ends the stream, and a call of the wrong form
/// is refused with a reason.
#[tokio::test]
async fn streamed_responses_arrive_in_order() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let served = Count::stream_handler(&a, |n, _| {
        let last = if n == 13 { Some(Err("unlucky".to_owned())) } else { None };
        stream::iter((0..n).map(Ok).chain(last))
    })?;
    let count = soon(Count::online_caller(&b)).await;
    let all: Vec<u64> = soon(count.stream(100_000).try_collect()).await?;
    assert!(all.into_iter().eq(0..100_000));
    assert_eq!(soon(count.stream(0).count()).await, 0);
    let unlucky: Vec<_> = soon(count.stream(13).collect()).await;
    assert_eq!(unlucky.len(), 14);
    assert!(matches!(&unlucky[13], Err(CallError::Application(why)) if why == "unlucky"));
    let plain = soon(count.call(1)).await.expect_err("the function returns a stream");
    assert!(plain.to_string().contains("expects a stream"), "{plain}");
    assert!(!plain.may_have_run());
    assert_eq!((served.stats().served(), served.stats().inflight()), (3, 0));
    drop(served);
    let timely = Duration::from_millis(100);
    let nobody = b.functions().caller_of(FunctionDef::<u64, u64>::with_function_id(id!("nobody")));
    let nobody = nobody.with_call_timeout(timely).build();
    let [Err(error)] = &soon(nobody.stream(1).collect::<Vec<_>>()).await[..] else { panic!("one") };
    assert!(matches!(error, CallError::Unavailable));
    Ok(())
}

/// FUN-08: a streaming handler is subject to backpressure and stops when the caller drops the
/// stream. Small calls are not blocked.
#[tokio::test]
async fn response_streams_apply_backpressure() -> anyhow::Result<()> {
    const SIZE: usize = 100_000;
    let [a, b] = nodes().await;
    let made = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&made);
    let endless = a.functions().handler().with_function_id("endless");
    let endless = endless.serve_stream(move |(): (), _| {
        let count = Arc::clone(&count);
        stream::repeat_with(move || {
            count.fetch_add(1, Relaxed);
            Ok::<_, ()>(Bytes::from(vec![7; SIZE]))
        })
    })?;
    let _echo = a.functions().handler().with_function_id("echo");
    let _echo = _echo.serve(|n: u64, _| async move { Ok::<_, ()>(n) })?;
    let echo = b.functions().caller::<u64, u64, ()>().with_function_id("echo").build();
    let caller = b.functions().caller::<(), Bytes, ()>().with_function_id("endless").build();
    let mut items = caller.stream(());
    // The stream keeps working after its caller is dropped.
    drop(caller);
    assert_eq!(soon(items.next()).await.expect("endless")?.len(), SIZE);
    // Other calls proceed while the stream is paused, which also gives the handler time to fill the
    // window.
    for n in 0..pick(200, 1_000) {
        assert_eq!(soon(echo.call(n)).await?, n);
    }
    let ahead = made.load(Relaxed);
    assert!(
        ahead <= 2 + proto::limits::FLOW_WINDOW.div_ceil(SIZE as u64) + 1,
        "{ahead} items ahead"
    );
    for _ in 0..50 {
        assert_eq!(soon(items.next()).await.expect("endless")?.len(), SIZE);
    }
    assert_eq!(endless.stats().inflight(), 1);
    drop(items);
    eventually(|| endless.stats().inflight() == 0).await;
    Ok(())
}

/// FUN-08: an upload is sent as fast as the function reads it, and the function may respond before
/// its end.
#[tokio::test]
async fn uploads_are_sent_as_they_are_read() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let _sum = Count::upload_handler(&a, |mut numbers, _| async move {
        let mut sum = 0;
        while let Some(n) = numbers.next().await {
            if n == u64::MAX {
                return Err(format!("enough: {sum}"));
            }
            sum += n;
        }
        Ok(sum)
    })?;
    let sum = soon(Count::online_caller(&b)).await;
    assert_eq!(soon(sum.upload(stream::iter(1..=100_000))).await.expect("a sum"), 5_000_050_000);
    assert_eq!(soon(sum.upload(stream::empty())).await.expect("a sum"), 0);
    let endless = stream::iter([3, 4, u64::MAX]).chain(stream::pending());
    let error = soon(sum.upload(endless))
        .await
        .expect_err("the function stops reading and returns an error");
    assert!(matches!(error, CallError::Application(why) if why == "enough: 7"));
    // An item of the wrong type fails the call instead of ending the upload normally.
    let wrong = FunctionDef::<String, u64, String>::with_function_id(*sum.function_id());
    let wrong = b.functions().caller_of(wrong).build();
    let error = soon(wrong.upload(stream::iter(["\u{7f}".repeat(100)]))).await;
    assert!(matches!(error, Err(CallError::Rejected(_))), "{error:?}");
    Ok(())
}

/// FUN-08: a function that has read its upload may take its time, however many others do.
#[tokio::test]
async fn complete_uploads_leave_room_for_others() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let (read, mut reads) = futures::channel::mpsc::unbounded();
    let _handler = Count::upload_handler(&a, move |numbers, _| {
        let read = read.clone();
        async move {
            read.unbounded_send(numbers.count().await).expect("the test waits");
            std::future::pending().await
        }
    })?;
    let caller = soon(Count::online_caller(&b)).await;
    let mut uploads = stream::FuturesUnordered::new();
    for number in 0..=proto::limits::CALLS_HELD as u64 / proto::limits::FLOW_WINDOW {
        uploads.push(caller.upload(stream::iter([number])));
        tokio::select! {
            ended = uploads.next() => panic!("upload {number}: {ended:?}"),
            items = soon(reads.next()) => assert_eq!(items, Some(1)),
        }
    }
    Ok(())
}

/// A response stream ends with an error if its handler is lost.
#[tokio::test]
async fn a_lost_handler_ends_its_streams() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let _count = Count::stream_handler(&a, |n, _| stream::iter([Ok(n)]).chain(stream::pending()))?;
    let count = soon(Count::online_caller(&b)).await;
    let mut items = count.stream(5);
    assert_eq!(soon(items.next()).await.expect("one").expect("it"), 5);
    a.shutdown_within(Duration::from_millis(100)).await;
    let error = soon(items.next()).await.expect("an end").expect_err("the handler is lost");
    assert!(matches!(error, CallError::Transport(_)) && error.may_have_run(), "{error}");
    assert!(soon(items.next()).await.is_none());
    Ok(())
}
