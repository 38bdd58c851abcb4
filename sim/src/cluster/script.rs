//! The methods with which a test controls hosts and uses their handles by itself.

use std::{
    fmt,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use mosaik_driver::Network;
use mosaik_proto::time::Instant;
use tokio::runtime::Handle;

use super::{
    Cluster,
    builder::{production_world, seeded},
    clean_stop::CleanStop,
    deployment::{Deployment, Flow, TICK},
    environment::Factors,
    program::{boxed, plain_node},
    role::Role,
    stale_read::diagnose,
};
use crate::{
    executor::{Host, NetworkBuilder, Options, World},
    net::HostId,
    swarm::both_ways,
    world::Fault,
};

/// The time after which a wait fails.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The first and the longest interval at which a condition is checked.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(10));

/// # Scripts
///
/// These methods let a test decide what happens when, and use the handles of nodes from outside.
/// Nodes run only while the test waits. A wait panics, like an assertion, if it takes more than a
/// simulated minute or a promise is broken meanwhile.
///
/// ```
/// use mosaik_collections::Map;
/// use mosaik_sim::{Cluster, Role};
///
/// let mut cluster = Cluster::empty(7);
/// let host = cluster.add_node(Role::Server, |builder| builder);
/// let stock = Map::<u32, u32>::new(&cluster.start(host), "stock");
/// cluster.wait(stock.insert(1, 5)).expect("committed");
///
/// cluster.crash(host);
/// let stock = Map::<u32, u32>::new(&cluster.start(host), "stock");
/// cluster.wait(stock.when().loaded());
/// assert_eq!(stock.get(&1), Some(5));
/// ```
impl Cluster {
    /// Creates a cluster without hosts. It has no seeds, so the nodes that you add find each other
    /// as they do with mDNS.
    #[must_use]
    pub fn empty(seed: u64) -> Self {
        Self::with_world(production_world(seed, Options::default()))
    }

    /// Like [`empty`](Self::empty), in a world that you have configured. Unless it
    /// [speaks QUIC](World::speak_quic), nodes use a modelled transport, which is faster.
    #[must_use]
    pub fn with_world(mut world: World) -> Self {
        world.enable_tokio();
        // A script may check that such a panic refuses the peer.
        world.allow_panics_in_access_checks();
        Self::without_tokio(world)
    }

    /// Saves the cost of the runtimes, for a scenario that runs no application code.
    pub(crate) fn without_tokio(world: World) -> Self {
        let rng = seeded(world.seed(), "cluster");
        let deployment =
            Deployment::new(world, Factors::default(), 0, Vec::new(), boxed(plain_node));
        Self { deployment, backup: None, rng }
    }

    /// Adds a host that runs `program` once you [`start`](Self::start) it. The program is like that
    /// of [`ClusterBuilder::start`](super::ClusterBuilder::start).
    ///
    /// Only you control this host: it runs no workloads, and the supervisor, the operator and
    /// [`verify`](Self::verify) ignore it.
    pub fn add_host<F, E>(
        &mut self,
        role: Role,
        program: impl Fn(Host, NetworkBuilder) -> F + 'static,
    ) -> HostId
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        let Deployment { world, hosts, .. } = &mut self.deployment;
        let host = hosts.add(world, role, boxed(program));
        hosts.release(host);
        host
    }

    /// Like [`add_host`](Self::add_host), with a program that only builds its node. `configure` is
    /// called at each start.
    pub fn add_node(
        &mut self,
        role: Role,
        configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static,
    ) -> HostId {
        self.add_host(role, move |host, builder| plain_node(host, configure(builder)))
    }

    /// Starts the process of a host unless it runs, and waits until it has built its node. The
    /// node keeps running if you drop the result.
    ///
    /// # Panics
    /// Panics if the program exits first.
    #[track_caller]
    pub fn start(&mut self, host: HostId) -> Network {
        let Deployment { world, hosts, .. } = &mut self.deployment;
        hosts.start(world, host);
        self.run_while(|deployment| {
            deployment.world.is_running(host) && deployment.hosts.network(host).is_none()
        });
        let Some(network) = self.network(host) else {
            let why = self.deployment.hosts.last_error(host);
            panic!("the program of {host} has exited: {}", why.as_deref().unwrap_or("no error"));
        };
        network
    }

    /// Asks the process of a host to stop, as `SIGTERM` does, and waits until it has exited. It is
    /// killed after 30 s. The host stays down until you [`start`](Self::start) it.
    ///
    /// # Panics
    /// Panics if the program breaks [`Rule::CleanStop`](crate::Rule::CleanStop).
    #[track_caller]
    pub fn stop(&mut self, host: HostId) {
        let clean_stop = CleanStop::expect(&self.deployment, host);
        let Deployment { world, hosts, .. } = &mut self.deployment;
        hosts.stop(world, host);
        self.run_while(|deployment| deployment.world.is_running(host));
        self.deployment.hosts.leave_alone(host);
        self.require(clean_stop.check(&self.deployment));
    }

    /// Cuts the power of a host, which loses some of what it has not synced. The host stays down
    /// until you [`start`](Self::start) it.
    pub fn crash(&mut self, host: HostId) {
        self.deployment.hosts.leave_alone(host);
        self.deployment.world.inject(Fault::Crash(host));
    }

    /// Partitions a host from all present ones, and returns the fault to [inject](World::inject)
    /// to heal the partition.
    pub fn isolate(&mut self, host: HostId) -> Fault {
        let others: Vec<_> = self.world().hosts().filter(|other| *other != host).collect();
        let paths = both_ways(&[host], &others);
        self.world().inject(Fault::Cut(paths.clone()));
        Fault::Mend(paths)
    }

    /// Returns the simulated time.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.deployment.now()
    }

    /// Lets time pass until a future resolves, and returns its output.
    ///
    /// The future runs on no host, and can borrow from the test. Run one that names files, such
    /// as a backup, with [`World::run_on`].
    ///
    /// It can use tokio's tasks and timers, if it creates them when it is polled:
    /// `cluster.wait(async { timeout(limit, call).await })`.
    ///
    /// # Panics
    /// Panics if the future is still pending after a minute.
    #[track_caller]
    pub fn wait<F: IntoFuture>(&mut self, future: F) -> F::Output {
        let Some(output) = self.within(TIMEOUT, future) else {
            panic!("the future is still pending after {TIMEOUT:?}");
        };
        output
    }

    /// Like [`wait`](Self::wait), but returns `None` if the future is still pending after `time`.
    #[track_caller]
    pub fn within<F: IntoFuture>(&mut self, time: Duration, future: F) -> Option<F::Output> {
        match self.try_within(time, future) {
            Ok(output) => output,
            Err(failure) => panic!("{failure}"),
        }
    }

    /// Like [`within`](Self::within), but returns a broken promise.
    pub(crate) fn try_within<F: IntoFuture>(
        &mut self,
        time: Duration,
        future: F,
    ) -> Flow<Option<F::Output>> {
        let mut future = pin!(self.world().enter_test(|| future.into_future()));
        let mut output = None;
        self.drive(time, &mut |cx| future.as_mut().poll(cx).map(|value| output = Some(value)))?;
        Ok(output)
    }

    /// Polls a future until it completes or `time` has passed. Not generic, because tests have
    /// hundreds of types of futures.
    fn drive(
        &mut self,
        time: Duration,
        poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> Flow {
        let limit = self.now() + time;
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        // The test's own runtime keeps the waker of `yield_now`, so poll regularly inside one.
        let interval = if Handle::try_current().is_ok() { TICK } else { time };
        loop {
            woken.0.store(false, Relaxed);
            let poll = || poll(&mut Context::from_waker(&waker));
            if self.world().enter_test(poll).is_ready() {
                return self.proceed(|deployment, _| deployment.world.result());
            }
            let until = limit.min(self.now() + interval);
            self.proceed(|deployment, _| deployment.run_until_set(until, &woken.0))?;
            if !woken.0.load(Relaxed) && self.now() >= limit {
                return Ok(());
            }
        }
    }

    /// Lets time pass until `holds` returns true. It is called at least every 10 ms.
    ///
    /// # Panics
    /// Panics if it still returns false after a minute.
    #[track_caller]
    pub fn wait_until(&mut self, mut holds: impl FnMut() -> bool) {
        self.run_while(|_| !holds());
    }

    #[track_caller]
    fn run_while(&mut self, mut is_pending: impl FnMut(&Deployment) -> bool) {
        let start = self.now();
        while is_pending(&self.deployment) {
            let waited = self.now().since(start);
            assert!(waited < TIMEOUT, "still waiting after {TIMEOUT:?}");
            let flow = self.deployment.run_for((waited / 4).clamp(INTERVALS.0, INTERVALS.1));
            self.require(flow);
        }
    }

    #[track_caller]
    fn require(&mut self, flow: Flow) {
        if let Err(failure) = flow {
            panic!("{}", diagnose(&mut self.deployment, failure));
        }
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}
