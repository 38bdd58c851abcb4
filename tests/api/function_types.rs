//! Tests that no request, response or error is read as another value (FUN-25 to FUN-27).

use std::{fmt::Debug, future::ready, time::Duration};

use futures::{StreamExt as _, stream};
use mosaik::{
    CloseCode, Datum,
    driver::Network,
    functions::{CallError, Caller, Handler},
    proto::inspect::Cause,
};
use mosaik_sim::Cluster;
use mosaik_testkit::soon;

use crate::common::{log::warnings, nodes, simulated_nodes::Nodes};

fn caller<Req: Datum, Res: Datum, E: Datum>(node: &Network, name: &str) -> Caller<Req, Res, E> {
    node.functions().caller().with_function_id(name).with_own(true).build()
}

fn echo<T: Datum>(node: &Network, name: &str) -> Handler<T, T, u64> {
    let handler = node.functions().handler().with_function_id(name);
    handler.serve(|value, _| ready(Ok(value))).expect("the only handler")
}

#[track_caller]
fn assert_refused<T: Debug, E: Debug>(result: Result<T, CallError<E>>, part: &str) {
    let error = result.expect_err("the types differ");
    let code = CloseCode::FUNCTION_OTHER_TYPE;
    assert!(matches!(&error, CallError::Rejected(why) if why.error_code == code), "{error}");
    let text = error.to_string();
    let difference = format!("`{part}` is `i64` in this program but `u64` at the peer");
    assert!(text.contains(&difference) && text.contains("use the same type"), "{text}");
    assert!(text.contains("did not run") && !error.may_have_run(), "{text}");
}

#[tokio::test]
async fn fun_27_both_ends_explain_the_difference_once() {
    let name = "explained-echo";
    let [a, b] = nodes().await;
    let handler = echo::<u64>(&a, name);
    let (signed, unsigned) = (caller::<i64, u64, u64>(&b, name), caller::<u64, u64, u64>(&b, name));
    for _ in 0..2 {
        assert_eq!(soon(unsigned.call(7)).await.expect("the types match"), 7);
        assert_refused(soon(signed.call(7)).await, "request");
    }
    assert_eq!((handler.stats().served(), handler.stats().failed()), (2, 0));

    let log = warnings();
    let logged: Vec<_> = log.lines().filter(|it| it.contains("function=explained-echo")).collect();
    assert_eq!(logged.len(), 2, "{logged:?}");
    for (line, (node, peer)) in logged.iter().zip([(&a, &b), (&b, &a)]) {
        assert!(line.contains(&peer.local().id().to_string()) && line.contains("`i64`"), "{line}");
        assert!(node.why(name).await.to_string().contains("`i64`"));
        let report = node.inspect().await.expect("the node runs");
        let mut problems = report.topics.iter().flat_map(|topic| &topic.obstacles);
        assert!(problems.any(|it| it.cause == Cause::OtherType && it.text.contains("`i64`")));
    }
}

#[test]
fn fun_25_each_type_and_form_is_checked_also_in_local_calls() {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.connected();
    let unary = echo::<u64>(&a, "unary");
    let handler = |name| a.functions().handler::<u64, u64, u64>().with_function_id(name);
    let streaming = handler("stream").serve_stream(|n, _| stream::iter([Ok(n)])).expect("new");
    let upload = handler("upload").serve_upload(|_, _| ready(Ok(0))).expect("new");
    for node in [&a, &b] {
        assert_refused(sim.wait(caller::<i64, u64, u64>(node, "unary").call(7)), "request");
        assert_refused(sim.wait(caller::<u64, i64, u64>(node, "unary").call(7)), "response");
        assert_refused(sim.wait(caller::<u64, u64, i64>(node, "unary").call(7)), "error");
        let mut items = caller::<u64, i64, u64>(node, "stream").stream(7);
        assert_refused(sim.wait(items.next()).expect("an error"), "response");
        let signed = caller::<i64, u64, u64>(node, "upload");
        assert_refused(sim.wait(signed.upload(stream::iter([7]))), "request");
    }
    for stats in [unary.stats(), streaming.stats(), upload.stats()] {
        assert_eq!((stats.served(), stats.failed()), (0, 0));
    }
    let narrow = caller::<u32, u32, u16>(&b, "unary");
    assert_eq!(sim.wait(narrow.call(7)).expect("the encoding is the same"), 7);
}

#[test]
fn fun_26_a_call_finds_the_handler_that_matches() {
    let mut sim = Cluster::empty(1);
    let [a, b, c] = sim.connected();
    let signed = caller::<i64, i64, u64>(&c, "echo");
    let unsigned = [&a, &b].map(|node| echo::<u64>(node, "echo"));
    sim.wait(signed.when().available().minimum_of(2));
    assert_refused(sim.within(Duration::from_secs(2), signed.call(-7)).expect("soon"), "request");

    let [first, _second] = unsigned;
    drop(first);
    let replaced = echo::<i64>(&a, "echo");
    for number in -20..0 {
        assert_eq!(sim.wait(signed.call(number)).expect("one handler matches"), number);
    }
    assert_eq!(replaced.stats().served(), 20);
}

#[test]
fn fun_25_a_cached_response_of_a_replaced_handler_is_not_misread() {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.connected();
    let unsigned = echo::<u64>(&a, "echo");
    assert_eq!(sim.wait(caller::<u64, u64, u64>(&b, "echo").call_once("key", 7)).ok(), Some(7));
    drop(unsigned);
    let _signed = echo::<i64>(&a, "echo");
    let retry = sim.wait(caller::<i64, i64, u64>(&b, "echo").call_once("key", 7));
    assert!(retry.expect_err("the response is unsigned").already_executed());
}
