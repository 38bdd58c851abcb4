//! Traces that cross nodes: processes send their spans to a collector of the test. Needs the feature `otel`.
#![cfg(feature = "otel")]

use std::{
    collections::BTreeSet,
    io::{BufRead as _, BufReader, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Mutex, mpsc},
    thread,
};

use ::tracing::{Instrument as _, info_span};
use mosaik::{
    groups::{ApplyContext, StateMachine},
    opentelemetry::{
        global,
        trace::{Status, TraceContextExt as _, TracerProvider as _},
    },
    *,
};
use mosaik_testkit::{Process, RuntimeDir, alone::in_own_process, eventually, soon, timeout};
use opentelemetry_sdk::{
    error::OTelSdkResult,
    trace::{SdkTracerProvider, SpanData, SpanExporter},
};
use serde::{Deserialize, Serialize};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::{layer::SubscriberExt as _, util::SubscriberInitExt as _};

use crate::{
    common::{
        counter::{self, machine, member},
        discover_all, nodes,
    },
    support::child_role,
};

/// A span that the test's collector has received.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Collected {
    process: u32,
    name: String,
    trace: String,
    id: String,
    parent: String,
    failed: bool,
}

#[derive(Debug)]
struct Exporter(Mutex<TcpStream>);

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        for span in batch {
            let span = Collected {
                process: std::process::id(),
                name: span.name.into(),
                trace: span.span_context.trace_id().to_string(),
                id: span.span_context.span_id().to_string(),
                parent: span.parent_span_id.to_string(),
                failed: matches!(span.status, Status::Error { .. }),
            };
            _ = writeln!(
                self.0.lock().expect("no panic"),
                "{}",
                serde_json::to_string(&span).expect("the value serializes to JSON")
            );
        }
        Ok(())
    }
}

/// Configures span export for this process, as described in `docs/guides/traces.md`.
fn export_to(collector: SocketAddr) {
    let exporter =
        Exporter(TcpStream::connect(collector).expect("the collector is listening").into());
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    global::set_tracer_provider(provider);
    tracing_subscriber::registry()
        .with(tracing_subscriber::filter::LevelFilter::INFO)
        .with(layer)
        .init();
}

struct Collector {
    addr: SocketAddr,
    arriving: mpsc::Receiver<Collected>,
    spans: Vec<Collected>,
}

impl Collector {
    fn start(processes: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let (addr, (tell, arriving)) =
            (listener.local_addr().expect("bound"), mpsc::sync_channel(65_536));
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take(processes) {
                let tell = tell.clone();
                thread::spawn(move || {
                    let lines = BufReader::new(stream).lines().map_while(Result::ok);
                    lines
                        .flat_map(|line| serde_json::from_str(&line))
                        .try_for_each(|span| tell.send(span))
                        .is_ok()
                });
            }
        });
        Self { addr, arriving, spans: Vec::new() }
    }

    /// Waits until exactly `N` spans have this name, and this parent if one is given.
    fn find<const N: usize>(&mut self, name: &str, parent: Option<&Collected>) -> [Collected; N] {
        let below = |span: &Collected| {
            parent.is_none_or(|it| (&it.id, &it.trace) == (&span.parent, &span.trace))
        };
        loop {
            let found: Vec<_> = self
                .spans
                .iter()
                .filter(|span| span.name == name && below(span))
                .cloned()
                .collect();
            if found.len() >= N {
                return found.try_into().expect("there are exactly N spans");
            }
            let next = self.arriving.recv_timeout(timeout());
            self.spans.push(next.unwrap_or_else(|_| {
                panic!("no {N} of {name} below {parent:?}: {:#?}", self.spans)
            }));
        }
    }
}

/// A state machine that opens a span named after each command.
struct Ledger;

impl StateMachine for Ledger {
    type Command = String;
    type QueryResult = ();
    machine!(LogReplaySync, "ledger");

    fn apply(&mut self, name: String, _: &dyn ApplyContext) {
        info_span!("", otel.name = name).in_scope(|| ());
    }

    fn query(&self, (): ()) {}

    fn fresh(&self) -> Option<Self> {
        Some(Self)
    }
}

/// Starts a node that finds the other members on this host.
async fn start<L: driver::Launch>(builder: driver::NetworkBuilder<L>) -> driver::Network {
    let eager = discovery::Config::builder().with_local_discovery(true);
    (*builder.with_discovery(eager).build().await.expect("starts")).clone()
}

/// The entry point of a member process, which executes one traced command between untraced ones.
#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        export_to(words[0].parse().expect("an address"));
        runtime.block_on(async {
            let node = match words[1] {
                "smol" => start(mosaik_driver_smol::Network::builder("traces")).await,
                _ => start(Network::builder("traces")).await,
            };
            let key = GroupKey::from_secret(id!("ledger"));
            let group = member(&node, key, Ledger).with_founders(3).join();
            group.when().online().await;
            child_role::say("online", ());
            told.recv().expect("the parent sends a line to start");
            let before = group.execute_many(["plain".to_owned(), "plain".to_owned()]);
            let traced = info_span!("order").in_scope(|| group.execute("booked".to_owned()));
            group.execute("plain".to_owned()).await.expect("the command commits");
            assert!(before.await.is_ok() && traced.await.is_ok());
            std::future::pending::<()>().await;
        });
    });
}

/// Every member calls once, so commands of the leader and of followers are seen.
#[test]
fn trc_04_a_command_is_traced_through_three_processes() {
    let (mut collector, host) = (Collector::start(3), RuntimeDir::new());
    let mut members = ["tokio", "smol", "tokio"].map(|runtime| {
        let words = format!("{} {runtime}", collector.addr);
        host.start(runtime, &mut child_role::command(module_path!(), None, &words))
    });
    members.iter().for_each(|member| child_role::answer(member, "online"));
    members.iter_mut().for_each(|member| member.say("begin"));
    let all: BTreeSet<_> = members.iter().map(Process::pid).collect();
    for order in collector.find::<3>("order", None) {
        let [execute] = collector.find("mosaik.execute", Some(&order));
        let applied = collector.find::<3>("mosaik.apply", Some(&execute));
        assert_eq!(applied.iter().map(|span| span.process).collect::<BTreeSet<_>>(), all);
        for apply in &applied {
            collector.find::<1>("booked", Some(apply));
        }
        assert!(collector.find::<27>("plain", None).iter().all(|span| span.trace != order.trace));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trc_02_items_and_jobs_carry_their_spans() {
    if !in_own_process(module_path!(), "trc_02_items_and_jobs_carry_their_spans") {
        return;
    }
    let mut collector = Collector::start(1);
    export_to(collector.addr);
    let [a, b, c] = &nodes().await;
    discover_all([a, b, c]).await;
    let producer = a.streams().produce::<String>();
    let mut consumer = b.streams().consume::<String>();
    let mut worker = c
        .streams()
        .consumer::<String>()
        .with_stream_id("alloc::string::String")
        .shared("workers")
        .build();
    eventually(|| producer.consumers().count() == 2).await;
    // Each item names the trace that it is sent in; every third is sent in none.
    let trace_of =
        |context: opentelemetry::Context| context.span().span_context().trace_id().to_string();
    let send = async {
        for number in 0..900 {
            let span = if number % 3 == 0 { ::tracing::Span::none() } else { info_span!("sent") };
            let item = trace_of(span.context());
            async { producer.send(item).await }.instrument(span).await.expect("accepted");
        }
    };
    let take = async {
        for number in 0..900 {
            assert_eq!(soon(consumer.recv()).await, Some(trace_of(consumer.trace_context())));
            assert_eq!(consumer.trace_context().has_active_span(), number % 3 != 0);
            let job = soon(worker.next()).await.expect("a job");
            assert_eq!(trace_of(job.trace_context()), job.confirm());
        }
    };
    tokio::join!(send, take);
    let [.., sent] = collector.find::<600>("sent", None);
    collector.find::<1>("mosaik.receive", Some(&sent));
    assert!(!collector.find::<1>("mosaik.process", Some(&sent))[0].failed);
}

#[tokio::test(flavor = "multi_thread")]
async fn trc_03_a_functions_spans_are_children_of_the_call() {
    if !in_own_process(module_path!(), "trc_03_a_functions_spans_are_children_of_the_call") {
        return;
    }
    let mut collector = Collector::start(1);
    export_to(collector.addr);
    let nodes: [_; 2] = nodes().await;
    discover_all(&nodes).await;
    let groups = counter::counters(&nodes);
    let group = groups[0].clone();
    soon(group.when().online()).await;
    let add = move |text: String, _| {
        let group = group.clone();
        async move {
            tokio::task::yield_now().await;
            group.execute(text.trim().parse().map_err(drop)?).await.map(drop).map_err(drop)
        }
    };
    let _handler =
        nodes[0].functions().handler().with_function_id("add").serve(add).expect("served");
    let caller = nodes[1].functions().caller::<String, (), ()>().with_function_id("add").build();
    caller.call("1".into()).await.expect("answered without a trace");
    let in_parts = "2".to_owned() + &" ".repeat(100_000);
    caller.call(in_parts).instrument(info_span!("good")).await.expect("answered");
    caller.call("x".into()).instrument(info_span!("bad")).await.expect_err("no number");
    for (name, fails) in [("good", false), ("bad", true)] {
        let [root] = collector.find(name, None);
        let [call] = collector.find("mosaik.call", Some(&root));
        let [serve] = collector.find("mosaik.serve", Some(&call));
        assert_eq!((call.failed, serve.failed), (fails, fails));
        if !fails {
            collector.find::<1>("mosaik.execute", Some(&serve));
        }
    }
    collector.find::<2>("mosaik.serve", None);
}
