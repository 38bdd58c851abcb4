//! Values of the application may use the node when they are called or dropped.

use std::{
    cell::RefCell,
    future::ready,
    sync::{Arc, mpsc},
    task::{Context, Wake, Waker},
    thread,
};

use futures::{FutureExt as _, StreamExt as _};
use mosaik::{
    discovery::PeerEntry,
    groups::{ApplyContext, StateMachine},
    inspect::Inspection,
    tickets::{Expiration, InvalidTicket, TicketValidator, Zone},
    *,
};
use mosaik_testkit::{eventually, soon};
use serde::{Deserialize, Serialize};

use crate::common::{
    counter::{join, join_with, machine, online_counters},
    no_auto_bootstrap, nodes,
};

/// Runs `work` on a thread of its own, so that a deadlock fails the test.
async fn assert_returns(work: impl FnOnce() + Send + 'static) {
    let thread = thread::spawn(work);
    eventually(|| thread.is_finished()).await;
    thread.join().expect("no panic");
}

/// Calls a function when it is dropped.
struct OnDrop(Box<dyn Fn() + Send + Sync>);

impl OnDrop {
    /// Also returns a receiver that gets a message after the call.
    fn new(call: impl Fn() + Send + Sync + 'static) -> (Self, mpsc::Receiver<()>) {
        let (sender, called) = mpsc::channel();
        let call = move || {
            call();
            sender.send(()).expect("the test waits");
        };
        (Self(Box::new(call)), called)
    }
}

impl Drop for OnDrop {
    fn drop(&mut self) {
        (self.0)();
    }
}

#[expect(clippy::manual_noop_waker, reason = "only its drop matters")]
impl Wake for OnDrop {
    fn wake(self: Arc<Self>) {}
}

impl TicketValidator for OnDrop {
    fn class(&self) -> UniqueId {
        "class".into()
    }

    fn signature(&self) -> UniqueId {
        "signature".into()
    }

    fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Err(InvalidTicket)
    }
}

#[tokio::test]
async fn a_handler_may_own_the_last_network() {
    let builder = Network::builder(NetworkId::random()).with_discovery(no_auto_bootstrap());
    let node = builder.with_inspection(Inspection::anybody()).build().await.expect("starts");
    let functions = node.functions().clone();
    let closed = node.closed();
    let whoami = move |(), _| ready(Ok(node.local().id().to_string()));
    let handler = functions
        .handler::<(), String, ()>()
        .with_function_id("whoami")
        .serve(whoami)
        .expect("new");
    assert_returns(move || drop(handler)).await;
    soon(closed).await;
}

#[tokio::test]
async fn a_callers_condition_may_own_another_caller() {
    let [node] = nodes().await;
    let inner = node.functions().caller::<u8, u8, ()>().with_function_id("inner").build();
    let outer = node.functions().caller::<(), (), ()>().with_function_id("outer");
    let outer =
        outer.online_when(|when| when.with_predicate(move |_| inner.when().is_online())).build();
    assert_returns(move || drop(outer)).await;
}

#[tokio::test]
async fn an_admission_validator_may_change_the_policy_when_it_is_dropped() {
    let [node] = nodes().await;
    let (admission, me) = (node.admission().clone(), node.local().id());
    let (validator, dropped) = OnDrop::new(move || admission.forgive(me));
    node.admission().require_ticket(validator);
    let admission = node.admission().clone();
    // The loop does not run in between, so it has no copy of the validator.
    let thread = thread::spawn(move || admission.forget_tickets());
    dropped.recv_timeout(mosaik_testkit::timeout()).expect("no deadlock");
    thread.join().expect("no panic");
}

#[tokio::test]
async fn a_zones_validator_may_open_a_stream_when_it_is_dropped() {
    let [node] = nodes().await;
    let streams = node.streams().clone();
    let (validator, dropped) = OnDrop::new(move || drop(streams.produce::<u8>()));
    let zone = Zone::new("zone", validator);
    let producer = node.streams().producer::<u32>().in_zone(&zone).build().expect("new");
    assert_returns(move || drop((zone, producer))).await;
    eventually(|| dropped.try_recv().is_ok()).await;
}

#[tokio::test]
async fn a_status_predicate_may_read_the_status() {
    let (_nodes, mut groups) = online_counters::<1>().await;
    let group = groups.remove(0);
    let waits = group.clone().when().status_is(move |_| group.is_online().then_some(()));
    assert_returns(move || assert_eq!(waits.now_or_never(), Some(()))).await;
}

#[tokio::test]
async fn a_waker_may_use_the_consumer_when_it_is_replaced() {
    let [from, to] = nodes().await;
    let _producer = from.streams().produce::<u32>();
    let mut consumer = to.streams().consume::<u32>();
    soon(consumer.when().subscribed()).await;
    let channel = consumer.producers().next().expect("subscribed");
    let (waker, dropped) = OnDrop::new(move || assert_eq!(channel.lag().items, 0));
    assert_returns(move || {
        let waker = Waker::from(Arc::new(waker));
        assert!(consumer.poll_next_unpin(&mut Context::from_waker(&waker)).is_pending());
        drop(waker);
        assert_eq!(consumer.recv().now_or_never(), None);
        dropped.try_recv().expect("the waker was dropped");
    })
    .await;
}

thread_local! {
    /// What the next [`Hooked`] value that this thread drops, or the next [`Opener`], calls.
    static HOOK: RefCell<Option<Box<dyn FnOnce()>>> = const { RefCell::new(None) };
}

fn call_hook() {
    if let Some(hook) = HOOK.take() {
        hook();
    }
}

/// Runs `work` on its own thread, and asserts that it calls `hook` without a deadlock.
async fn assert_reenters(
    hook: impl FnOnce() + Send + 'static,
    work: impl FnOnce() + Send + 'static,
) {
    assert_returns(move || {
        HOOK.set(Some(Box::new(hook)));
        work();
        assert!(HOOK.take().is_none(), "the hook was not called");
    })
    .await;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Hooked(u8);

impl Drop for Hooked {
    fn drop(&mut self) {
        call_hook();
    }
}

struct Opener;

impl StateMachine for Opener {
    type Command = Hooked;
    type QueryResult = ();
    machine!(LogReplaySync, "opener");

    fn apply(&mut self, _: Hooked, _: &dyn ApplyContext) {}

    fn query(&self, (): ()) {}

    fn fresh(&self) -> Option<Self> {
        call_hook();
        Some(Self)
    }
}

#[tokio::test]
async fn a_state_machine_may_join_a_group_while_it_is_joined() {
    let [node] = nodes().await;
    let other = node.clone();
    let hook = move || drop(join(&other, GroupKey::random()));
    assert_reenters(hook, move || drop(join_with(&node, GroupKey::random(), Opener))).await;
}

/// A command is decoded once more as a check, and that copy is dropped.
#[tokio::test]
async fn a_command_may_write_when_it_is_dropped() {
    let [node] = nodes().await;
    let group = join_with(&node, GroupKey::random(), Opener);
    let other = group.clone();
    let hook = move || drop(other.execute(Hooked(2)));
    assert_reenters(hook, move || drop(group.execute(Hooked(1)))).await;
}

/// So is the first item of a producer.
#[tokio::test]
async fn an_item_may_send_when_it_is_dropped() {
    let [from, to] = nodes().await;
    let producer = from.streams().produce::<Hooked>();
    let _consumer = to.streams().consume::<Hooked>();
    soon(producer.when().online()).await;
    let other = producer.clone();
    let hook = move || other.try_send(Hooked(2)).expect("sent");
    assert_reenters(hook, move || producer.try_send(Hooked(1)).expect("sent")).await;
}
