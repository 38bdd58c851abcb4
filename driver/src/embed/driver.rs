//! [`Driver`], the interface between a node and the program's loop.

use std::{
    fmt,
    net::SocketAddr,
    sync::Arc,
    task::{Wake, Waker},
    time::{Duration, Instant},
};

use mosaik_proto::NetworkId;

use super::{
    current_thread::{self, Owner},
    launch::{Embedded, Host, NetworkBuilder},
    pauses::Pauses,
    runtime::{LoopRuntime, Threads},
    sockets::Packet,
    task::{self, Task},
};
use crate::runtime::Runtime as _;

/// The longest [`Driver::timeout`].
const TIMEOUT_MAX: Duration = Duration::from_secs(1);
/// The turns that each task gets after the node has stopped. One that is still ready then would
/// probably never end.
const LAST_ROUNDS: u32 = 256;

/// Runs one node in the program's own loop, on the program's UDP socket.
///
/// Each iteration of the loop does the following, in this order:
///
/// 1. It waits for a datagram or for [`on_wake`](Self::on_wake), for at most
///    [`timeout`](Self::timeout). A loop with a fixed tick can wait for its tick instead.
/// 2. It passes all datagrams to [`receive`](Self::receive).
/// 3. It uses the node's handles through methods that do not wait, such as `try_recv`, and
///    [`spawn`](Self::spawn)s the futures of the others.
/// 4. It calls [`run`](Self::run).
/// 5. It sends all datagrams of [`poll_transmit`](Self::poll_transmit).
///
/// The node makes progress only in `run`. After a pause of 3 s its peers consider it gone, and it
/// loses its locks and jobs. Other threads may use the handles, and [`Wait`](super::Wait) for them.
///
/// Dropping the driver stops the node without telling its peers. All pending operations of its
/// handles resolve, and its tasks are cancelled. For a graceful shutdown, call
/// [`shutdown`](crate::Network::shutdown) or drop the last `Network`, and continue the loop until
/// [`is_finished`](Self::is_finished).
///
/// # The socket
/// Use the socket for nothing else. The node has no TCP: `build` fails with a TCP address or seed,
/// and a network that blocks UDP isolates the node. It sends packets of 1,200 bytes, one per system
/// call, so bulk transfer is slower than on tokio. In a loop with a fixed tick, the socket's buffers
/// must hold a whole tick's packets. Linux's default holds about 100 kB, so raise `SO_RCVBUF` to
/// receive more per tick, and `SO_SNDBUF` to send more to other hosts.
///
/// # Examples
/// A loop with a fixed tick:
///
/// ```no_run
/// use std::{net::UdpSocket, time::Duration};
///
/// use mosaik::{Wait, embed::{Driver, Threads}};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let socket = UdpSocket::bind("0.0.0.0:0")?;
/// socket.set_nonblocking(true)?;
/// let mut driver = Driver::new(socket.local_addr()?, Threads::Pool);
/// let network = driver.builder("my-app").build().wait()?;
/// let mut readings = network.streams().consume::<f64>();
///
/// let mut buffer = [0; 1_500];
/// while !driver.is_finished() {
///     while let Ok((length, from)) = socket.recv_from(&mut buffer) {
///         driver.receive(from, &buffer[..length]);
///     }
///     while let Ok(reading) = readings.try_recv() {
///         println!("{reading}");
///     }
///     driver.run(Duration::from_millis(2));
///     while let Some(packet) = driver.poll_transmit() {
///         let _ = socket.send_to(&packet.data, packet.to);
///     }
///     std::thread::sleep(Duration::from_millis(16));
/// }
/// # Ok(())
/// # }
/// ```
pub struct Driver {
    pub(super) host: Arc<Host>,
    on_wake: Option<Waker>,
    /// True if the last `run` polled a task, which may have left results in handles.
    has_polled: bool,
    pauses: Pauses,
    last_rounds: LastRounds,
    owner: Owner,
}

impl Driver {
    /// Creates a driver for the socket that is bound to `local_addr`, as the socket reports it.
    ///
    /// With an unspecified IP address, the node advertises the addresses of the host's interfaces.
    /// `[::]` stands for a dual-stack socket, which also sends and receives IPv4.
    ///
    /// Windows needs `IPV6_V6ONLY` turned off for that. The operating system chooses the source
    /// address of such a socket, so if peers dial a secondary address of the host, bind to that
    /// one.
    #[must_use]
    pub fn new(local_addr: SocketAddr, threads: Threads) -> Self {
        let host = Arc::new(Host::new(local_addr, LoopRuntime::new(threads)));
        Self {
            host,
            on_wake: None,
            has_polled: false,
            pauses: Pauses::new(Instant::now()),
            last_rounds: LastRounds::default(),
            owner: Owner::current(),
        }
    }

    /// Returns the builder of this driver's node. Its `build` resolves without [`run`](Self::run),
    /// so the program can [`wait`](super::Wait::wait) for it before the loop.
    ///
    /// `build` fails with [`Error::Unsupported`](crate::Error::Unsupported) if the driver has
    /// already started a node, or if a setting needs another socket, or a thread that [`Threads`]
    /// forbids.
    pub fn builder(&self, network: impl Into<NetworkId>) -> NetworkBuilder {
        Embedded::builder(&self.host, network.into())
    }

    /// Sets the function that interrupts the loop's wait, replacing an earlier one.
    ///
    /// It is called at most once between two calls of [`run`](Self::run), when the node gets work:
    /// a disk write has completed, or a handle was used. Any thread may call it, possibly with a
    /// lock held, so it must not block or use the node. A loop with a fixed tick does not need it.
    pub fn on_wake(&mut self, wake: impl Fn() + Send + Sync + 'static) {
        let waker = Waker::from(Arc::new(Callback(wake)));
        let ready = &self.host.runtime.executor.ready;
        ready.set_sleeper(Some(waker.clone()));
        if !ready.is_empty() {
            ready.wake_sleeper();
        }
        self.on_wake = Some(waker);
    }

    /// Queues a datagram that the socket has received, for the next [`run`](Self::run).
    ///
    /// A receive buffer of 1,500 bytes is large enough. Datagrams that are not for the node are
    /// ignored, and those that exceed a queue of 4,096 are dropped.
    pub fn receive(&mut self, from: SocketAddr, datagram: &[u8]) {
        self.host.sockets.deliver(from, datagram);
    }

    /// Runs a future during [`run`](Self::run). Dropping the [`Task`] leaves the future running.
    ///
    /// The future shares the thread with the node and the loop, so it must not block.
    pub fn spawn<F>(&self, future: F) -> Task<F::Output>
    where
        F: IntoFuture<IntoFuture: Send + 'static, Output: Send + 'static>,
    {
        let (task, work) = task::new(future.into_future());
        self.host.runtime.spawn(work);
        task
    }

    /// Runs the node and the spawned futures until they all wait, or `budget` is spent.
    ///
    /// The budget is checked between steps. So a step that blocks, such as a slow function handler,
    /// exceeds it, and a budget of zero runs one step.
    pub fn run(&mut self, budget: Duration) {
        let started = Instant::now();
        let _running = current_thread::enter_run();
        self.owner = Owner::current();
        self.pauses.on_run(started).catch_up(|| self.poll_tasks(started, budget));
        self.pauses.set_timeout(self.timeout());
    }

    fn poll_tasks(&mut self, started: Instant, budget: Duration) {
        let runtime = &self.host.runtime;
        runtime.executor.ready.set_sleeper(None);
        self.has_polled = false;
        loop {
            runtime.timers.fire_due();
            if !runtime.executor.poll_next() {
                break;
            }
            self.has_polled = true;
            if self.host.has_stopped() && self.last_rounds.on_poll(runtime.executor.ready.len()) {
                break;
            }
            if started.elapsed() >= budget {
                break;
            }
        }
        // `timeout` sees the tasks that became ready before this.
        runtime.executor.ready.set_sleeper(self.on_wake.clone());
    }

    /// Takes the next datagram for the socket. Call this after [`run`](Self::run) until it returns
    /// `None`.
    ///
    /// A datagram that cannot be sent may be dropped, because QUIC retransmits. While 1,024 have
    /// not been taken, the node sends no more.
    pub fn poll_transmit(&mut self) -> Option<Packet> {
        self.host.sockets.take_sent()
    }

    /// Returns how long the loop may wait before the next [`run`](Self::run): at most a second.
    ///
    /// It is zero while work remains, and after a `run` that did any, so that the loop reads its
    /// handles once more before it sleeps. `std`'s `set_read_timeout` rejects zero.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        let runtime = &self.host.runtime;
        if self.has_polled || !runtime.executor.ready.is_empty() {
            return Duration::ZERO;
        }
        runtime.timers.until_next().map_or(TIMEOUT_MAX, |time| time.min(TIMEOUT_MAX))
    }

    /// Returns true once the node has shut down and its last datagram has been taken.
    ///
    /// Tasks that are ready then get a bounded number of turns first.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        // The tasks that waited for the shutdown get their turn first.
        let runtime = &self.host.runtime;
        let is_idle = runtime.offloaded.is_idle() && runtime.executor.ready.is_empty();
        self.host.has_stopped()
            && (is_idle || self.last_rounds.are_over())
            && !self.host.sockets.has_sent()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.host.runtime.executor.close();
        self.host.runtime.offloaded.wait_until_idle();
    }
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver")
            .field("local_addr", &self.host.sockets.local_addr)
            .field("threads", &self.host.runtime.threads)
            .finish_non_exhaustive()
    }
}

/// Counts the rounds since the node has stopped. A round polls each ready task once.
#[derive(Default)]
struct LastRounds {
    count: u32,
    polls_left: usize,
}

impl LastRounds {
    /// Counts a poll, after which `ready` tasks are ready. Returns true if `run` should return.
    fn on_poll(&mut self, ready: usize) -> bool {
        self.polls_left = self.polls_left.saturating_sub(1);
        if self.polls_left > 0 {
            return false;
        }
        self.polls_left = ready;
        self.count = self.count.saturating_add(1);
        self.are_over()
    }

    const fn are_over(&self) -> bool {
        self.count > LAST_ROUNDS
    }
}

/// The program's function for [`Driver::on_wake`].
struct Callback<F>(F);

impl<F: Fn()> Wake for Callback<F> {
    fn wake(self: Arc<Self>) {
        (self.0)();
    }
}
