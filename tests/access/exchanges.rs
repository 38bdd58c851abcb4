//! Everything that stays open between a provider and its user, as programs for simulated nodes.

use std::{
    convert::Infallible,
    error::Error,
    future::pending,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{Stream, StreamExt as _, future::select, stream};
use mosaik::{
    collections::{Map, eventual},
    functions::{CallError, Caller},
    groups::{ApplyContext, Image, SnapshotMachine, StateMachine},
    *,
};
use mosaik_json::Document;
use mosaik_operator::internal::remote::{self, Administrators};
use mosaik_sim::level2::Host;

use super::{
    administrator::Administrator,
    creation,
    nodes::{Node, Rule, key},
    topics,
};
use crate::common::counter::{fast_elections, machine};

/// The name of every stream, function, group and collection.
pub(super) const NAME: &str = "guarded";
/// The interval at which the programs send something.
const TICK: Duration = Duration::from_millis(250);
/// Longer than any run, except that a call which waits for a handler reports its cause only then.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exchange {
    Stream,
    JobQueue,
    UnaryCall,
    StreamingCall,
    Upload,
    /// A call that waits for the slot of another.
    QueuedCall,
    KeyedCall,
    /// Retries of a keyed call that has finished.
    CachedResponse,
    Group,
    RaftCollection,
    EventualCollection,
    SnapshotTransfer,
    Inspection,
    /// The provider relays a stream from a third node to the user.
    Relaying,
    /// `groups`, `members`, `backup` and `remove-member`, in turn.
    Administration,
    /// `create` and `drop`, in turn.
    Creation,
    /// The user consumes the stream of a topic, and so bypasses the readers' audience.
    TopicConsumer,
    /// The user produces it, and so bypasses the writers'.
    TopicProducer,
}

/// What the programs of one exchange observe.
#[derive(Clone, Default)]
pub(super) struct Probe {
    /// Grows for as long as either side gets something from the other, or works for it.
    activity: Arc<AtomicU64>,
    /// The first error that the user got.
    error: Arc<Mutex<Option<String>>>,
}

impl Probe {
    pub(super) fn activity(&self) -> u64 {
        self.activity.load(Relaxed)
    }

    pub(super) fn error(&self) -> Option<String> {
        self.error.lock().expect("no panic").clone()
    }

    fn count(&self) {
        self.activity.fetch_add(1, Relaxed);
    }

    fn record<T>(&self, result: Result<T, CallError<()>>) {
        match result {
            Ok(_) => self.count(),
            Err(error) => _ = self.error.lock().expect("no panic").get_or_insert(error.to_string()),
        }
    }

    /// Counts as activity until it is dropped.
    async fn work(self, host: Host) -> Infallible {
        loop {
            self.count();
            host.sleep(TICK).await;
        }
    }
}

/// Adds a [`Rule`] to a builder.
macro_rules! restrict {
    ($builder:expr, $rule:expr) => {
        match $rule.clone() {
            Rule::None => $builder,
            Rule::Ticket(validator) => $builder.require_ticket(validator),
            Rule::Zone(zone) => $builder.in_zone(&zone),
            Rule::Predicate(test) => $builder.require(move |peer| test(peer)),
        }
    };
}

/// One node's part in an exchange.
pub(super) struct Part {
    network: driver::Network,
    host: Host,
    rule: Rule,
    probe: Probe,
}

impl Part {
    pub(super) fn new(node: &Node, rule: Rule, probe: &Probe) -> Self {
        Self { network: node.network.clone(), host: node.host.clone(), rule, probe: probe.clone() }
    }

    pub(super) fn start_provider(self, exchange: Exchange) {
        self.host.clone().spawn(async move {
            match exchange {
                Exchange::Stream | Exchange::JobQueue | Exchange::Relaying => self.produce().await,
                Exchange::Group | Exchange::SnapshotTransfer => self.lead(exchange).await,
                Exchange::RaftCollection => self.write_map().await,
                Exchange::EventualCollection => self.share_set(0).await,
                Exchange::Inspection => {}
                Exchange::Administration => self.serve_administration().await,
                Exchange::Creation => creation::serve(&self.network, self.rule).await,
                Exchange::TopicConsumer => self.publish().await,
                Exchange::TopicProducer => self.tail().await,
                _ => self.serve(exchange).await,
            }
        });
    }

    pub(super) fn start_user(self, exchange: Exchange) {
        self.host.clone().spawn(async move {
            match exchange {
                Exchange::Stream | Exchange::Relaying => self.consume().await,
                Exchange::JobQueue => self.take_jobs().await,
                Exchange::Group | Exchange::SnapshotTransfer => self.follow(exchange).await,
                Exchange::RaftCollection => self.read_map().await,
                Exchange::EventualCollection => self.share_set(1).await,
                Exchange::Inspection => self.inspect().await,
                Exchange::Administration => self.administer().await,
                Exchange::Creation => self.create_and_drop().await,
                Exchange::TopicConsumer => self.consume_topic().await,
                Exchange::TopicProducer => self.produce_topic().await,
                _ => self.call(exchange).await,
            }
        });
    }

    fn ticks(&self) -> impl Stream<Item = u64> + Send + Unpin + use<> {
        ticks(self.host.clone())
    }

    /// Counts every change of a value.
    async fn watch(&self, value: impl Fn() -> u64) {
        let (mut ticks, mut last) = (self.ticks(), value());
        while ticks.next().await.is_some() {
            if std::mem::replace(&mut last, value()) != last {
                self.probe.count();
            }
        }
    }

    async fn produce(&self) {
        let builder = self.network.streams().producer::<u64>().with_stream_id(NAME);
        let producer = restrict!(builder, self.rule).build().expect("a producer");
        let mut ticks = self.ticks();
        while let Some(item) = ticks.next().await {
            producer.send(item).await.expect("the node runs");
        }
    }

    async fn consume(&self) {
        let builder = self.network.streams().consumer::<u64>().with_stream_id(NAME);
        let mut consumer = restrict!(builder, self.rule).build();
        while consumer.recv().await.is_some() {
            self.probe.count();
        }
    }

    async fn take_jobs(&self) {
        let builder = self.network.streams().consumer::<u64>().with_stream_id(NAME);
        let mut worker = restrict!(builder, self.rule).shared("workers").build();
        while let Some(job) = worker.next().await {
            job.confirm();
            self.probe.count();
        }
    }

    async fn serve(&self, exchange: Exchange) {
        let builder = self.network.functions().handler::<u64, u64, ()>().with_function_id(NAME);
        let builder = restrict!(builder, self.rule).with_max_concurrent(1);
        let (host, probe) = (self.host.clone(), self.probe.clone());
        let _handler = match exchange {
            Exchange::StreamingCall => builder.serve_stream(move |_, _| {
                let probe = probe.clone();
                ticks(host.clone()).inspect(move |_| probe.count()).map(Ok)
            }),
            Exchange::Upload => builder.serve_upload(move |requests, _| {
                let probe = probe.clone();
                async move { Ok(requests.inspect(|_| probe.count()).count().await as u64) }
            }),
            // FUN-10: the function is not stopped, so only its caller's wait counts.
            Exchange::KeyedCall => builder.serve(|_, _| pending()),
            Exchange::CachedResponse => builder.serve(|number, _| async move { Ok(number) }),
            _ => builder.serve(move |_, _| {
                let work = probe.clone().work(host.clone());
                async move { match work.await {} }
            }),
        }
        .expect("served");
        pending().await
    }

    async fn call(&self, exchange: Exchange) {
        let builder = self.network.functions().caller::<u64, u64, ()>().with_function_id(NAME);
        let caller = restrict!(builder, self.rule).with_call_timeout(CALL_TIMEOUT).build();
        caller.when().online().await;
        let call = self.one_call(exchange, &caller);
        if matches!(exchange, Exchange::QueuedCall | Exchange::CachedResponse) {
            call.await;
        } else {
            // A call that hangs is not over.
            select(Box::pin(call), Box::pin(self.probe.clone().work(self.host.clone()))).await;
        }
        // The caller stays, so that its node keeps the channel.
        pending().await
    }

    async fn one_call(&self, exchange: Exchange, caller: &Caller<u64, u64, ()>) {
        let probe = &self.probe;
        match exchange {
            Exchange::StreamingCall => {
                let mut responses = caller.stream(0);
                while let Some(response) = responses.next().await {
                    probe.record(response);
                }
            }
            Exchange::Upload => probe.record(caller.upload(self.ticks()).await),
            Exchange::QueuedCall => {
                let (_, queued) = futures::join!(caller.call(0), caller.call(1));
                probe.record(queued);
            }
            Exchange::KeyedCall => probe.record(caller.call_once("key", 0).await),
            Exchange::CachedResponse => loop {
                probe.record(caller.call_once("key", 0).await);
                self.host.sleep(TICK).await;
            },
            _ => probe.record(caller.call(0).await),
        }
    }

    async fn inspect(&self) {
        let builder = self.network.functions().caller::<_, Cbor<inspect::Report>, ()>();
        let builder = builder.with_function_id(inspect::FUNCTION);
        let caller = restrict!(builder, self.rule).with_call_timeout(CALL_TIMEOUT).build();
        caller.when().online().await;
        loop {
            self.probe.record(caller.call(Cbor(inspect::Request::BRIEF)).await);
            self.host.sleep(TICK).await;
        }
    }

    async fn serve_administration(&self) {
        let administrators = match self.rule.clone() {
            Rule::Ticket(validator) => Administrators::Ticket(Arc::new(validator)),
            _ => Administrators::Peers(Arc::new([key(1).public()].into())),
        };
        let _service = remote::serve(&self.network, administrators, None).expect("served");
        pending().await
    }

    async fn administer(&self) {
        let administrator = Administrator(self.host.clone());
        for number in 0..usize::MAX {
            match administrator.run(&self.network, number, CALL_TIMEOUT).await {
                Ok(()) => self.probe.count(),
                Err(remote::Error::Refused(why)) => {
                    self.probe.error.lock().expect("no panic").get_or_insert(why);
                }
                Err(_) => {}
            }
            self.host.sleep(TICK).await;
        }
    }

    async fn create_and_drop(&self) {
        let client = creation::client(&self.network, &self.rule, CALL_TIMEOUT / 3);
        loop {
            match creation::create_and_drop(&client).await {
                Ok(()) => self.probe.count(),
                // A request that was in flight does not learn the cause, but the next one does.
                Err(error) => *self.probe.error.lock().expect("no panic") = Some(error.to_string()),
            }
            self.host.sleep(TICK).await;
        }
    }

    async fn publish(&self) {
        topics::serve(&self.network, &self.rule, self.config(), |client| async move {
            loop {
                client.request_one(NAME, "pub", r#"{"value":1}"#).await.expect("published");
                self.host.sleep(TICK).await;
            }
        })
        .await;
    }

    async fn consume_topic(&self) {
        let builder = self.network.streams().consumer::<Document>().with_stream_id(topics::STREAM);
        let mut consumer = restrict!(builder, self.rule).build();
        while consumer.recv().await.is_some() {
            self.probe.count();
        }
    }

    async fn tail(&self) {
        topics::serve(&self.network, &self.rule, self.config(), |client| async move {
            let mut lines = client.request(NAME, "tail", "").await.expect("open");
            while let Some(line) = lines.next().await {
                if line.is_ok_and(|line| line.contains("value")) {
                    self.probe.count();
                }
            }
        })
        .await;
    }

    async fn produce_topic(&self) {
        let builder = self.network.streams().producer::<Document>().with_stream_id(topics::STREAM);
        let producer = restrict!(builder, self.rule).build().expect("a producer");
        let mut ticks = self.ticks();
        while let Some(item) = ticks.next().await {
            producer.send(Document::new(&item).expect("JSON")).await.expect("the node runs");
        }
    }

    fn join(&self, exchange: Exchange, votes: bool) -> Group<Ballast> {
        let groups = self.network.groups();
        let builder = groups.with_key(GroupKey::from_secret(NAME)).with_state_machine(Ballast);
        let mut builder = restrict!(builder, self.rule).with_consensus_config(fast_elections());
        if exchange == Exchange::SnapshotTransfer {
            builder = builder.with_log_bytes(1_000, 0);
        }
        if votes { builder.join() } else { builder.non_voting().join() }
    }

    async fn lead(&self, exchange: Exchange) {
        let group = self.join(exchange, true);
        group.when().online().await;
        if exchange == Exchange::SnapshotTransfer {
            for _ in 0..5 {
                group.execute_many(0..200).await.expect("committed");
            }
            pending::<()>().await;
        }
        let mut ticks = self.ticks();
        while let Some(command) = ticks.next().await {
            group.execute(command).await.expect("committed");
        }
    }

    async fn follow(&self, exchange: Exchange) {
        let group = self.join(exchange, false);
        self.watch(|| group.status().committed.into()).await;
    }

    fn config(&self) -> CollectionConfig {
        match self.rule.clone() {
            Rule::None => CollectionConfig::default(),
            Rule::Ticket(validator) => CollectionConfig::default().require_ticket(validator),
            Rule::Zone(zone) => CollectionConfig::default().in_zone(&zone),
            Rule::Predicate(test) => CollectionConfig::default().require(move |peer| test(peer)),
        }
    }

    async fn write_map(&self) {
        let map = Map::<u64, u64>::new_with_config(&self.network, NAME, self.config());
        map.when().online().await;
        let mut ticks = self.ticks();
        while let Some(key) = ticks.next().await {
            map.insert(key, key).await.expect("committed");
        }
    }

    async fn read_map(&self) {
        let map = Map::<u64, u64>::reader_with_config(&self.network, NAME, self.config());
        self.watch(|| map.try_len().unwrap_or(0) as u64).await;
    }

    /// Inserts the numbers with one parity, and watches those with the other.
    async fn share_set(&self, parity: u64) {
        let set = eventual::Set::<u64>::new_with_config(&self.network, NAME, self.config());
        let write = async {
            let mut ticks = self.ticks();
            while let Some(number) = ticks.next().await {
                set.insert(2 * number + parity).await.expect("written");
            }
        };
        futures::join!(
            write,
            self.watch(|| set.try_iter().flatten().filter(|it| it % 2 != parity).count() as u64)
        );
    }
}

fn ticks(host: Host) -> impl Stream<Item = u64> + Send + Unpin {
    Box::pin(stream::iter(0..).then(move |number| {
        let pause = host.sleep(TICK);
        async move {
            pause.await;
            number
        }
    }))
}

/// A state machine without state, whose snapshots are large.
#[derive(Clone, Debug, Default)]
struct Ballast;

impl StateMachine for Ballast {
    type Command = u64;
    type QueryResult = ();
    machine!(SnapshotSync, "ballast");

    fn apply(&mut self, _: u64, _: &dyn ApplyContext) {}

    fn query(&self, (): ()) {}
}

impl SnapshotMachine for Ballast {
    fn freeze(&self) -> Image {
        Image::later(|bytes| bytes.extend(vec![7_u8; 1 << 20]))
    }

    fn restore(&self, _: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self)
    }
}
