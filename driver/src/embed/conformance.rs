//! Runs the conformance suite on drivers, with and without threads. One loop runs all nodes of a
//! scenario, and sleeps as `timeout` and `on_wake` allow.

use std::{
    collections::BTreeSet,
    marker::PhantomData,
    net::SocketAddr,
    sync::{Arc, Mutex},
    thread::{self, Thread},
    time::Duration,
};

use mosaik_proto::{
    PeerId,
    links::{DialError, LinkLimits},
    wire::CloseCode,
};

use super::{Driver, Threads, launch::Host, runtime::LoopRuntime};
use crate::{
    conformance::Harness,
    network::config::Config,
    sync::watch::lock,
    transport::{
        Refused, Transport,
        quic::{QuicLink, Sockets, System, config::Settings},
    },
};

trait Mode: Send + Sync + 'static {
    const THREADS: Threads;
}

struct WithPool;

impl Mode for WithPool {
    const THREADS: Threads = Threads::Pool;
}

struct WithoutThreads;

impl Mode for WithoutThreads {
    const THREADS: Threads = Threads::None;
}

/// Creates the drivers of a scenario. Their datagrams never reach a real socket.
struct Drivers<M> {
    hosts: Mutex<Vec<Arc<Host>>>,
    /// The drivers that the loop has not taken yet.
    added: Arc<Mutex<Vec<Driver>>>,
    thread: Thread,
    mode: PhantomData<M>,
}

impl<M: Mode> Drivers<M> {
    fn add(&self) -> Driver {
        let mut hosts = lock(&self.hosts);
        let port = u16::try_from(hosts.len() + 1).unwrap();
        let mut driver = Driver::new(([127, 0, 0, 1], port).into(), M::THREADS);
        let thread = self.thread.clone();
        driver.on_wake(move || thread.unpark());
        hosts.push(Arc::clone(&driver.host));
        driver
    }
}

impl<M: Mode> Harness for Drivers<M> {
    type Runtime = LoopRuntime;
    type Transport = PolledOnly;

    fn run<F: Future<Output = ()> + Send + 'static>(scenario: impl Fn(Self) -> F) {
        let added = Arc::<Mutex<Vec<Driver>>>::default();
        let harness = Self {
            hosts: Mutex::default(),
            added: Arc::clone(&added),
            thread: thread::current(),
            mode: PhantomData,
        };
        let mut drivers = vec![harness.add()];
        let mut task = drivers[0].spawn(scenario(harness));
        while task.try_take().is_none() {
            drivers.append(&mut lock(&added));
            thread::park_timeout(drivers.iter().map(Driver::timeout).min().unwrap());
            for sender in 0..drivers.len() {
                drivers[sender].run(Duration::from_millis(2));
                let from = drivers[sender].host.sockets.local_addr;
                while let Some(packet) = drivers[sender].poll_transmit() {
                    let is_there = |to: &&mut Driver| to.host.sockets.local_addr == packet.to;
                    if let Some(receiver) = drivers.iter_mut().find(is_there) {
                        receiver.receive(from, &packet.data);
                    }
                }
                drivers.append(&mut lock(&added));
            }
        }
    }

    fn runtime(&self) -> LoopRuntime {
        let driver = self.add();
        let runtime = driver.host.runtime.clone();
        lock(&self.added).push(driver);
        runtime
    }

    fn transport(&self, runtime: &LoopRuntime, config: &Config) -> PolledOnly {
        let hosts = lock(&self.hosts);
        let is_ours = |host: &&Arc<Host>| Arc::ptr_eq(&host.runtime.executor, &runtime.executor);
        let system = System::Queued(hosts.iter().find(is_ours).unwrap().sockets.queues.clone());
        let sockets = Sockets::bind(system, config.key(), config.addrs(), &Settings::default());
        PolledOnly(Mutex::new(Some(sockets.unwrap())))
    }
}

/// A transport that only hands its sockets to the event loop.
struct PolledOnly(Mutex<Option<Sockets>>);

impl Transport for PolledOnly {
    type Link = QuicLink;

    fn polled(&self) -> Option<Sockets> {
        lock(&self.0).take()
    }

    async fn dial(&self, _: PeerId, _: Vec<SocketAddr>) -> Result<QuicLink, DialError> {
        unreachable!()
    }

    async fn accept(&self) -> Option<QuicLink> {
        unreachable!()
    }

    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        unreachable!()
    }

    fn set_limits(&self, _: LinkLimits) {}

    fn on_refused(&self, _: Refused) {}

    fn close(&self, _: CloseCode) {}

    async fn drained(&self) {}
}

mod pool {
    crate::conformance!(super::Drivers<super::WithPool>);
}

mod no_threads {
    crate::conformance!(super::Drivers<super::WithoutThreads>);
}
