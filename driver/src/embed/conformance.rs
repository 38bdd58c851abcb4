//! Runs the conformance suite on drivers, with and without threads. One loop runs all nodes of a
//! scenario, and sleeps as `timeout` and `on_wake` allow.

use std::{
    marker::PhantomData,
    sync::{Arc, Mutex},
    thread::{self, Thread},
    time::Duration,
};

use super::{Driver, Threads, launch::Host, runtime::LoopRuntime};
use crate::{
    conformance::{Harness, PolledTransport},
    network::config::Config,
    sync::watch::lock,
    transport::quic::System,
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
    type Transport = PolledTransport;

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

    fn transport(&self, runtime: &LoopRuntime, config: &Config) -> PolledTransport {
        let hosts = lock(&self.hosts);
        let is_ours = |host: &&Arc<Host>| Arc::ptr_eq(&host.runtime.executor, &runtime.executor);
        let system = System::Queued(hosts.iter().find(is_ours).unwrap().sockets.queues.clone());
        PolledTransport::bind_on(system, config.key(), config.addrs()).unwrap()
    }
}

mod pool {
    crate::conformance!(super::Drivers<super::WithPool>);
}

mod no_threads {
    crate::conformance!(super::Drivers<super::WithoutThreads>);
}
