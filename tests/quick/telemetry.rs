//! Metrics and traces.

#[cfg(feature = "prometheus")]
#[tokio::test(flavor = "multi_thread")]
async fn metrics_are_served_over_http() -> anyhow::Result<()> {
    use std::{io::Write as _, net::TcpStream};

    use crate::nodes::{assert_delivers, isolated, start};

    if !mosaik_testkit::alone::in_own_process(module_path!(), "metrics_are_served_over_http") {
        return Ok(());
    }
    let (id, addr) = (mosaik::NetworkId::random(), mosaik_testkit::reserved_addr());
    let node = start(isolated(id).with_prometheus_addr(addr)).await;
    let peer = start(isolated(id).with_bootstrap(node.local().addr())).await;
    assert_delivers(&node, &peer).await;

    mosaik_testkit::eventually(|| {
        let mut stream = TcpStream::connect(addr).expect("the endpoint listens");
        write!(stream, "GET /metrics HTTP/1.0\r\n\r\n").expect("the request is sent");
        let response = std::io::read_to_string(stream).expect("a response");
        response.contains("mosaik_network_connections_opened_total")
    })
    .await;
    Ok(())
}

#[cfg(feature = "otel")]
#[tokio::test]
async fn an_item_carries_its_trace() -> anyhow::Result<()> {
    use mosaik::opentelemetry::{
        Context, global,
        trace::{FutureExt as _, TraceContextExt as _, Tracer as _},
    };
    use mosaik_testkit::soon;

    if !mosaik_testkit::alone::in_own_process(module_path!(), "an_item_carries_its_trace") {
        return Ok(());
    }
    global::set_tracer_provider(opentelemetry_sdk::trace::SdkTracerProvider::builder().build());
    let [a, b] = crate::nodes::connected().await;
    let producer = a.streams().produce::<u64>();
    let mut consumer = b.streams().consume::<u64>();
    let context = Context::current_with_span(global::tracer("test").start("order"));
    let trace = context.span().span_context().trace_id();
    soon(async { producer.send(7).await }.with_context(context)).await?;

    assert_eq!(soon(consumer.recv()).await, Some(7));
    assert_eq!(consumer.trace_context().span().span_context().trace_id(), trace);
    Ok(())
}
