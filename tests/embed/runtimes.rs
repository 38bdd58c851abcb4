//! Calls and dropped writes behave alike on tokio, on smol and in the program's own loop.

use std::{
    future::pending,
    pin::pin,
    sync::atomic::{AtomicU32, Ordering::SeqCst},
};

use futures::{
    FutureExt as _, StreamExt as _,
    channel::mpsc,
    future::{Either, select},
};
use mosaik::{
    NetworkId,
    collections::{Error, Vec as List},
    driver::Network,
    embed::Threads,
};
use mosaik_testkit::soon;

use super::own_loop::OwnLoop;

/// GRP-70, GRP-199: after a failure, a kept write keeps its place, and a cancelled one takes effect.
async fn writes_keep_their_order(network: &Network) {
    let rows = List::<u8>::new(network, "rows");
    rows.push_back(0).await.expect("committed");
    drop(rows.insert(99, 0));
    rows.sync().await.expect("a quorum");
    let kept = rows.push_back(1);
    assert!(matches!(rows.push_back(2).await, Err(Error::Unknown(2))));
    drop(kept);
    rows.push_back(3).now_or_never();
    rows.push_back(4).await.expect("the failure is reported once");
    assert!(rows.iter().eq(0..=4));
}

/// FUN-06: a handler is replaced while it runs a call. Only an idempotent call runs again.
async fn calls_run_once(network: &Network) {
    for is_idempotent in [false, true] {
        let name = format!("idempotent {is_idempotent}");
        let handler = || network.functions().handler::<(), u32, ()>().with_function_id(&*name);
        let (started, mut starts) = mpsc::unbounded();
        let first = handler().serve(move |(), _| {
            started.unbounded_send(()).expect("the test waits");
            pending()
        });
        let caller = network.functions().caller::<(), u32, ()>().with_function_id(&*name);
        let caller = caller.with_own(true).with_idempotent(is_idempotent).build();
        let mut call = pin!(caller.call(()));
        assert!(matches!(select(&mut call, starts.next()).await, Either::Right(_)));
        drop(first);
        let runs = AtomicU32::new(0);
        let _second = handler().serve(move |(), _| {
            let earlier = runs.fetch_add(1, SeqCst);
            async move { Ok(earlier) }
        });
        assert_eq!(
            call.await.map_err(|it| it.may_have_run()).err(),
            (!is_idempotent).then_some(true)
        );
        assert_eq!(caller.call(()).await.expect("served"), u32::from(is_idempotent));
    }
}

async fn check(network: &Network) {
    writes_keep_their_order(network).await;
    calls_run_once(network).await;
}

#[tokio::test]
async fn on_tokio() {
    soon(check(&soon(mosaik::Network::new(NetworkId::random())).await.expect("a node"))).await;
}

#[cfg(feature = "smol")]
#[tokio::test]
async fn on_smol() {
    let network = soon(mosaik::smol::Network::new(NetworkId::random())).await.expect("a node");
    soon(check(&network)).await;
}

#[test]
fn in_an_own_loop() {
    let mut own = OwnLoop::new(Threads::None);
    let network = own.finish(own.builder().build()).expect("a node");
    own.finish(async move { check(&network).await });
}
