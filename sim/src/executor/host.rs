//! A host, as the program that runs on it sees it.

use std::{
    cell::RefCell,
    fmt,
    future::{Future, poll_fn},
    io,
    net::SocketAddr,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use mosaik_driver::{
    Config, Error, Launch, Network as Running, internal::start_simulated, runtime::Timer, start,
};
use mosaik_proto::{
    NetworkId, PeerId,
    crypto::SecretKey,
    discovery::EndpointAddr,
    rng::Rng,
    time::{Instant, Now},
};
use tokio::runtime::Handle;

use super::{
    observer::Recorder,
    quic_host::QuicHost,
    runtime::SimRuntime,
    shared_state::{Due, Kernel, Owner, TASK_EXIT_TIMEOUT},
    timer::SimTimer,
    transport::SimTransport,
};
use crate::net::{HostId, Process};

/// Configures a node on the host of the caller, as `mosaik::NetworkBuilder` does on a real one.
pub type NetworkBuilder = mosaik_driver::NetworkBuilder<Sim>;

/// A running node on a simulated host.
pub type Network = mosaik_driver::NetworkOn<Sim>;

/// Starts nodes on the simulated host whose program calls it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sim;

impl Launch for Sim {
    const BINDS_REAL_PORTS: bool = false;
    const READS_ENVIRONMENT: bool = false;

    fn launch(self, config: Config) -> Result<Running, Error> {
        Host::current().launch(config)
    }

    fn prepare_data_dir(&self) {
        let host = Host::current();
        host.kernel.read(|state| state.hosts[host.id.0].system.simulate_at_once());
    }
}

thread_local! {
    /// The host whose task is being polled.
    static CURRENT: RefCell<Option<Host>> = const { RefCell::new(None) };
}

/// A host of a [`World`](super::World), as the program on it sees the machine.
#[derive(Clone)]
pub struct Host {
    pub(super) kernel: Kernel,
    pub(super) id: HostId,
}

impl Host {
    /// The host of the program that calls this.
    ///
    /// # Panics
    /// Outside of a world.
    #[must_use]
    pub fn current() -> Self {
        let current = CURRENT.with_borrow(Clone::clone);
        current.expect("`Host::current` must be called from a simulated program")
    }

    /// Runs `task` as a part of the program of a host.
    pub(super) fn enter<R>(host: Option<Self>, task: impl FnOnce() -> R) -> R {
        struct Leave(Option<Host>);
        impl Drop for Leave {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }
        let _span = host.as_ref().map(Self::enter_span);
        let _leave = Leave(CURRENT.replace(host));
        task()
    }

    /// Adds the host and the virtual time to log lines. The span has the highest level, so that a
    /// subscriber that shows only warnings keeps it.
    fn enter_span(&self) -> tracing::span::EnteredSpan {
        tracing::error_span!("sim", host = %self.id, time = ?self.world_now()).entered()
    }

    /// The number of the host.
    #[must_use]
    pub const fn id(&self) -> HostId {
        self.id
    }

    /// The name of the host.
    #[must_use]
    pub fn name(&self) -> String {
        self.kernel.with(|state| state.hosts[self.id.0].name.clone())
    }

    /// The id of the host's node, unless the program gives it another key.
    #[must_use]
    pub fn peer_id(&self) -> PeerId {
        self.kernel.with(|state| state.hosts[self.id.0].key.public())
    }

    /// The key of the host's node, unless the program gives it another one.
    #[must_use]
    pub fn key(&self) -> SecretKey {
        self.kernel.with(|state| state.hosts[self.id.0].key.clone())
    }

    /// The address and id at which the host's node can be reached.
    #[must_use]
    pub fn endpoint(&self) -> EndpointAddr {
        self.endpoint_of(self.id)
    }

    /// The address and id at which the node of another host can be reached.
    #[must_use]
    pub fn endpoint_of(&self, host: HostId) -> EndpointAddr {
        self.kernel.with(|state| {
            let host = &state.hosts[host.0];
            EndpointAddr::new(host.key.public(), [host.addr])
        })
    }

    /// The address of the host. Over QUIC, its port is the first that the latest node has bound.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.kernel.with(|state| state.hosts[self.id.0].addr)
    }

    /// Configures a node with the host's own key. A host has one node at a time.
    pub fn network(&self, network: impl Into<NetworkId>) -> NetworkBuilder {
        let carrier = self.kernel.with(|state| state.tcp.carrier);
        carrier.configure(self, NetworkBuilder::new(network).with_secret_key(self.key()))
    }

    /// Starts a node.
    pub(super) fn launch(&self, config: Config) -> Result<Running, Error> {
        let (runtime, transport) = self.boot(config.key().public()).map_err(Error::Bind)?;
        let process = runtime.process;
        let config = self.wired(process, config);
        let network = if self.kernel.with(|state| state.packets.is_some()) {
            start_simulated(runtime, QuicHost::new(transport, config.key().public()), config)?
        } else {
            start(runtime, transport, config)?
        };
        self.sweep(process, &network);
        self.call_launch_hook(&network);
        Ok(network)
    }

    /// Creates a runtime and a transport for programs that wrap them before calling
    /// [`start`](Self::start).
    ///
    /// # Errors
    /// Fails if a node is already running on this host.
    pub fn boot(&self, peer: PeerId) -> io::Result<(SimRuntime, SimTransport)> {
        let in_use = || io::Error::from(io::ErrorKind::AddrInUse);
        let process = self.kernel.boot(self.id, peer).ok_or_else(in_use)?;
        let kernel = self.kernel.clone();
        Ok((SimRuntime { kernel: kernel.clone(), process }, SimTransport { kernel, process }))
    }

    /// Starts a node on the runtime and transport from [`boot`](Self::boot), or on wrappers of
    /// them. The node uses the simulation's address sources, trace and checkers.
    ///
    /// # Errors
    /// See [`mosaik_driver::start`].
    pub fn start<R, T>(&self, runtime: R, transport: T, config: Config) -> Result<Running, Error>
    where
        R: mosaik_driver::runtime::Runtime,
        T: mosaik_driver::transport::Transport,
    {
        let boot = self.kernel.with(|state| state.hosts[self.id.0].boots);
        let process = Process { host: self.id, boot };
        let network = start(runtime, transport, self.wired(process, config))?;
        self.sweep(process, &network);
        self.call_launch_hook(&network);
        Ok(network)
    }

    fn wired(&self, process: Process, config: Config) -> Config {
        let (books, observes) = self.kernel.with(|state| (state.books.clone(), state.observes));
        let (config, kernel) = (config.without_real_host().or_books(books), self.kernel.clone());
        config.or_tap(Arc::new(Recorder { kernel, process, observes }))
    }

    /// Schedules a check that no driver task outlives the network.
    fn sweep(&self, process: Process, network: &Running) {
        let (closed, kernel) = (network.closed(), self.kernel.clone());
        self.kernel.spawn(Owner::World, async move {
            closed.await;
            kernel.with(|state| {
                state.checkers.ended(process);
                state.queue.push(state.now + TASK_EXIT_TIMEOUT, Due::Swept(process));
            });
        });
    }

    /// Reads the host's monotonic and wall clocks.
    #[must_use]
    pub fn now(&self) -> Now {
        self.kernel.read_clock(self.id)
    }

    /// Returns true while the tasks of the host's node do not run, but those of its program do.
    pub(crate) fn is_stalled(&self) -> bool {
        self.kernel.read(|state| state.hosts[self.id.0].stalled_until > state.now)
    }

    /// Returns the global simulation time, which a real program could not observe.
    #[must_use]
    pub fn world_now(&self) -> Instant {
        self.kernel.now()
    }

    /// Resolves after this time by the host's clock.
    pub fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send + use<> {
        let mut timer = SimTimer::new(&self.kernel, self.id);
        timer.arm(Some(self.now().mono + time));
        poll_fn(move |cx| timer.poll_fired(cx))
    }

    /// Runs a task beside the program; it ends with the program.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.kernel.with(|state| state.hosts[self.id.0].spawned_tasks += 1);
        self.kernel.spawn(Owner::Host(self.id), task);
    }

    /// Returns a number that rises during a poll with each task that the program spawns.
    pub(crate) fn spawned_tasks(&self) -> usize {
        let on_tokio = Handle::try_current().map_or(0, |tokio| tokio.metrics().num_alive_tasks());
        on_tokio + self.kernel.read(|state| state.hosts[self.id.0].spawned_tasks)
    }

    /// Random numbers of this host. The same label gives the same numbers.
    #[must_use]
    pub fn rng(&self, label: &str) -> Rng {
        self.kernel.with(|state| state.rng.fork(&format!("{} {label}", self.id)))
    }

    /// Resolves when the program is asked to shut down gracefully.
    pub async fn stopping(&self) {
        poll_fn(|cx| {
            self.kernel.with(|state| {
                let host = &mut state.hosts[self.id.0];
                if host.leaving {
                    return Poll::Ready(());
                }
                if !host.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
                    host.wakers.push(cx.waker().clone());
                }
                Poll::Pending
            })
        })
        .await;
    }

    /// Returns the remaining time of the current [`Fault::Pause`](crate::Fault::Pause).
    #[must_use]
    pub fn pause(&self) -> Duration {
        self.kernel.with(|state| {
            let until = state.hosts[self.id.0].paused_until;
            until.max(state.now).since(state.now)
        })
    }

    /// Adds a line to the trace.
    pub fn note(&self, what: fmt::Arguments<'_>) {
        self.kernel.with(|state| state.trace.note(state.now, format_args!("{} {what}", self.id)));
    }

    /// Fails the simulation with a safety violation.
    pub fn fail(&self, what: impl fmt::Display) {
        self.kernel.with(|state| {
            let failure = crate::Failure::Safety(format!("{}: {what}", self.id));
            state.fail(failure);
        });
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Host({})", self.id)
    }
}
