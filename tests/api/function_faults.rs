//! Tests calls that are aborted, repeated or interrupted by a shutdown.

use std::{
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    channel::{mpsc, oneshot},
    future::{Either, join, join_all, select},
    stream,
};
use mosaik::{
    declare::function,
    functions::{CallError, Requests, UploadError},
    *,
};
use mosaik_testkit::{eventually, size::pick, soon, timeout};

use crate::common::{Pass, nodes};

function!(Own = u64 -> u64, "api.faults.own", own: true, timeout: timeout(), keyed_timeout: timeout());
function!(Work = u64 -> u64, "api.faults.work", timeout: timeout());

/// FUN-09: each numeric idempotency key runs once, even after its cached response is evicted.
#[tokio::test]
async fn numeric_keys_run_once_each_even_after_eviction() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let handler = a.functions().handler().with_function_id("fill");
    let handler =
        handler.serve(|n: usize, _| async move { Ok::<_, ()>(Bytes::from(vec![0; n])) })?;
    let fill = b.functions().caller::<usize, Bytes, ()>().with_function_id("fill");
    let fill = fill.with_call_timeout(timeout()).build();
    for n in [1, 2, 6 << 20, (6 << 20) + 1, (6 << 20) + 2] {
        assert_eq!(fill.call_once(Digest::from_usize(n), n).await?.len(), n);
    }
    let error = fill.call_once(Digest::from_usize(1), 1).await.expect_err("evicted");
    assert!(error.already_executed() && error.may_have_run(), "{error}");
    assert!(error.to_string().contains("already executed"), "{error}");
    assert_eq!(handler.stats().served(), 5);
    Ok(())
}

/// FUN-10: a call with an idempotency key that hangs is stopped after the keyed timeout.
#[tokio::test]
async fn a_hung_keyed_call_is_stopped() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let handler = Work::handler_builder(&a).with_keyed_timeout(Duration::from_millis(10));
    let handler = handler.serve(|_, _| std::future::pending())?;
    let error = Work::caller(&b).call_once("key", 0).await.expect_err("the function hangs");
    assert!(error.may_have_run() && error.to_string().contains("with_keyed_timeout"), "{error}");
    eventually(|| handler.stats().inflight() == 0).await;
    Ok(())
}

#[derive(serde::Serialize, serde::Deserialize)]
enum Row {
    Good,
    Unknown,
    #[serde(skip)]
    Unencodable,
}

/// FUN-08: an upload whose second item fails, at either end, reports that the function may have
/// run.
#[tokio::test]
async fn a_broken_upload_may_have_run() -> anyhow::Result<()> {
    #[derive(serde::Serialize, serde::Deserialize)]
    enum OldRow {
        Good,
    }
    let [a, b] = nodes().await;
    let handler = a.functions().handler::<OldRow, (), ()>().with_function_id("import");
    let _handler = handler.serve_upload(|mut rows, _| async move {
        while let Ok(Some(_)) = rows.recv().await {}
        Ok(())
    })?;
    let import = b.functions().caller::<Row, (), ()>().with_function_id("import").build();
    for last in [Row::Unknown, Row::Unencodable] {
        let error = soon(import.upload(stream::iter([Row::Good, last]))).await.expect_err("broken");
        assert!(error.may_have_run(), "{error}");
    }
    Ok(())
}

/// Cancels an upload after its first item, and returns the handler's stream of the remaining items.
async fn cancelled_upload() -> anyhow::Result<Requests<u64>> {
    let [a, b] = nodes().await;
    let (hand_over, mut readers) = mpsc::unbounded();
    let handler = Work::upload_handler(&a, move |mut items, _| {
        let hand_over = hand_over.clone();
        async move {
            assert_eq!(items.next().await, Some(1));
            hand_over.unbounded_send(items).expect("the test waits");
            std::future::pending().await
        }
    })?;
    let work = Work::caller(&b);
    let upload = Box::pin(work.upload(stream::iter([1]).chain(stream::pending())));
    let Either::Right((Some(items), upload)) = soon(select(upload, readers.next())).await else {
        anyhow::bail!("the upload ended");
    };
    drop(upload);
    eventually(|| handler.stats().inflight() == 0).await;
    a.shutdown().await;
    Ok(items)
}

/// FUN-08: the reader of a cancelled upload sees an error instead of a normal end.
#[tokio::test]
async fn a_cancelled_upload_is_an_error_to_its_reader() -> anyhow::Result<()> {
    let rest: Vec<_> = soon(cancelled_upload().await?.results().collect()).await;
    assert_eq!(rest, [Err(UploadError::Aborted)]);
    let reader = tokio::spawn(cancelled_upload().await?.count());
    let payload =
        soon(reader).await.expect_err("a cancelled upload does not end normally").into_panic();
    assert_eq!(payload.downcast_ref(), Some(&UploadError::Aborted));
    Ok(())
}

/// FUN-08: an upload without items waits for a handler like any other call.
#[tokio::test]
async fn an_empty_upload_waits_for_a_handler() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let work = Work::caller(&b);
    let mut upload = pin!(work.upload(stream::empty()));
    assert!(upload.as_mut().now_or_never().is_none());
    let _count = Work::upload_handler(&a, |items, _| async { Ok(items.count().await as u64) })?;
    assert_eq!(soon(upload).await?, 0);
    Ok(())
}

/// FUN-13: calls of every form finish during a shutdown, and may still send items.
#[tokio::test]
async fn shutdown_drains_calls_of_every_form() -> anyhow::Result<()> {
    let [a, b, spare] = nodes().await;
    let (open, gate) = oneshot::channel::<()>();
    let (gate, log) = (gate.map(drop).shared(), a.streams().produce::<u64>());
    let mut logged = b.streams().consume::<u64>();
    soon(log.when().subscribed()).await;
    let (started, log) = (Arc::new(AtomicU64::new(0)), Arc::new(log));
    let count = Arc::clone(&started);
    let work = move |n: u64| {
        count.fetch_add(1, SeqCst);
        let (gate, log) = (gate.clone(), Arc::clone(&log));
        async move {
            gate.await;
            log.send(n).await.map(|()| n).map_err(drop)
        }
    };
    let (streamed, fed, functions) = (work.clone(), work.clone(), a.functions());
    let named = |name: &str| functions.handler::<u64, u64, ()>().with_function_id(name);
    let _handlers = [
        named("plain").serve(move |n, _| work(n))?,
        named("stream").serve_stream(move |n, _| stream::once(streamed(n)))?,
        named("upload").serve_upload(move |_, _| fed(4))?,
    ];
    let (functions, first) = (b.functions(), a.local().id());
    let [plain, streams, uploads] = ["plain", "stream", "upload"].map(|name| {
        let caller = functions.caller::<u64, u64, ()>().with_function_id(name);
        caller
            .prefer(move |peer| u32::from(peer.id() != first))
            .with_call_timeout(timeout())
            .build()
    });
    let calls = join_all([
        plain.call(1).boxed(),
        plain.call_once("key", 2).boxed(),
        streams.stream(3).try_fold(0, |sum, n| async move { Ok(sum + n) }).boxed(),
        uploads.upload(stream::empty()).boxed(),
    ]);
    let stop = async {
        eventually(|| started.load(SeqCst) == 4).await;
        let other = spare.functions().handler().with_function_id("plain");
        let _other = other.serve(|_: u64, _| async { Ok::<_, ()>(0_u64) }).expect("served");
        let ended = a.shutdown_within(timeout());
        // `inspect` resolves only after the event loop has handled the request above.
        a.inspect().await;
        assert_eq!(plain.call_once("new", 9).await.expect("another handler"), 0);
        drop(open);
        ended.await;
    };
    let (results, ()) = soon(join(calls, stop)).await;
    assert_eq!(results.into_iter().collect::<Result<Vec<_>, _>>()?, [1, 2, 3, 4]);
    assert_eq!(soon(logged.by_ref().take(4).fold(0, async |a, b| a + b)).await, 10);
    let late =
        soon(Work::caller(&a).call_once("key", 0)).await.expect_err("the node has shut down");
    assert!(late.may_have_run());
    Ok(())
}

/// FUN-11, TKT-10: members of a zone are told that the handler is full, not that it is missing.
#[tokio::test]
async fn a_burst_queues_in_a_zone() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let pass = Pass::new("api.faults.zone");
    let zone = tickets::Zone::new("faults", pass);
    pass.grant([&a, &b]);
    let handler = Work::handler_builder(&a).in_zone(&zone).with_max_concurrent(1);
    let _handler = handler.serve_stream(|n, _| {
        stream::once(tokio::time::sleep(Duration::from_millis(25)).map(move |()| Ok(n)))
    })?;
    let work = b.functions().caller::<u64, u64, ()>().with_function_id("api.faults.work");
    let work = work.in_zone(&zone).with_call_timeout(timeout()).build();
    let all = soon(join_all((0..60).map(|n| work.stream(n).try_collect::<Vec<_>>()))).await;
    assert!(all.into_iter().collect::<Result<Vec<_>, _>>()?.concat().into_iter().eq(0..60));
    let own = a.functions().caller::<u64, u64, ()>().with_function_id("api.faults.work");
    let own = own.in_zone(&zone).with_own(true).build();
    assert_eq!(soon(own.stream(7).try_collect::<Vec<_>>()).await?, [7]);
    Ok(())
}

/// FUN-14: a node can call a handler that it runs itself.
#[tokio::test]
async fn a_node_calls_its_own_handler() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let callers = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&callers);
    let handler = Own::handler(&node, move |n, context| {
        seen.lock().expect("not poisoned").push(context.caller().id());
        async move { Ok(n + 1) }
    })?;
    let remote =
        node.functions().caller::<u64, u64, ()>().with_function_id("api.faults.own").build();
    let error = remote.call_with_timeout(1, Duration::from_millis(50)).await.expect_err("no peer");
    assert!(
        matches!(error, CallError::Unavailable) && error.to_string().contains("with_own(true)")
    );
    assert!(node.why("api.faults.own").await.to_string().contains("with_own(true)"));

    let own = soon(Own::online_caller(&node)).await;
    assert_eq!([own.call_once("key", 1).await?, own.call_once("key", 5).await?], [2, 2]);
    assert_eq!(*callers.lock().expect("not poisoned"), [node.local().id()]);
    assert!(node.why("api.faults.own").await.is_connected());
    drop(handler);
    let handler = Own::stream_handler(&node, |n, _| stream::iter((0..n).map(Ok)))?;
    assert_eq!(soon(own.stream(200_000).count()).await, 200_000);
    drop(handler);
    let _count = Own::upload_handler(&node, |items, _| async { Ok(items.count().await as u64) })?;
    assert_eq!(soon(own.upload(stream::iter(0..200_000))).await?, 200_000);
    Ok(())
}

#[tokio::test]
async fn a_function_that_cannot_be_advertised_is_refused() {
    let [node] = nodes().await;
    // Each function signs the whole entry, so the small size fills most of it with a ticket.
    let padding = vec![0; pick(proto::limits::ENTRY_BYTES - 2_048, 0)];
    node.discovery()
        .add_ticket(tickets::Ticket::new(id!("padding"), padding.into()))
        .expect("it fits");
    let serve = |n| {
        let handler = node.functions().handler().with_function_id(Digest::from_usize(n));
        handler.serve(|(): (), _| async { Ok::<_, ()>(()) })
    };
    let all: Result<Vec<_>, _> = (0..=proto::limits::ENTRY_LIST).map(serve).collect();
    assert!(matches!(all, Err(functions::handler::BuilderError::NotAdvertised(_))));
}
