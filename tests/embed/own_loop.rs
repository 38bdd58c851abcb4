//! A loop with a fixed tick and without `on_wake`, and a peer for it.

use std::{
    net::{SocketAddr, UdpSocket},
    thread,
    time::{Duration, Instant},
};

use mosaik::{
    driver::book::Books,
    embed::{Driver, NetworkBuilder, Threads},
};

pub(super) const BUDGET: Duration = Duration::from_millis(2);
const TICK: Duration = Duration::from_millis(2);

pub(super) struct OwnLoop {
    pub(super) driver: Driver,
    pub(super) socket: UdpSocket,
}

impl OwnLoop {
    pub(super) fn new(threads: Threads) -> Self {
        Self::on(UdpSocket::bind("127.0.0.1:0").expect("a socket"), threads)
    }

    pub(super) fn on(socket: UdpSocket, threads: Threads) -> Self {
        socket.set_nonblocking(true).expect("a non-blocking socket");
        Self { driver: Driver::new(socket.local_addr().expect("an address"), threads), socket }
    }

    pub(super) fn addr(&self) -> SocketAddr {
        self.socket.local_addr().expect("an address")
    }

    /// Returns the builder of a node that finds no peers by itself.
    pub(super) fn builder(&self) -> NetworkBuilder {
        self.driver.builder("embed").with_books(Books::isolated())
    }

    pub(super) fn tick(&mut self) {
        let mut buffer = [0; 1_500];
        while let Ok((length, from)) = self.socket.recv_from(&mut buffer) {
            self.driver.receive(from, &buffer[..length]);
        }
        self.driver.run(BUDGET);
        while let Some(packet) = self.driver.poll_transmit() {
            assert_eq!(packet.to.is_ipv6(), self.addr().is_ipv6());
            let _ = self.socket.send_to(&packet.data, packet.to);
        }
    }

    /// Runs the loop until `check` returns a value.
    #[track_caller]
    pub(super) fn until<T>(&mut self, mut check: impl FnMut(&Driver) -> Option<T>) -> T {
        let deadline = Instant::now() + mosaik_testkit::timeout();
        loop {
            self.tick();
            if let Some(value) = check(&self.driver) {
                return value;
            }
            assert!(Instant::now() < deadline, "timed out");
            thread::sleep(TICK);
        }
    }

    /// Runs the loop until a future has resolved in it.
    #[track_caller]
    pub(super) fn finish<F>(&mut self, future: F) -> F::Output
    where
        F: IntoFuture<IntoFuture: Send + 'static, Output: Send + 'static>,
    {
        let mut task = self.driver.spawn(future);
        self.until(|_| task.try_take())
    }
}

/// A node on tokio, whose runtime has its own thread.
pub(super) struct TokioPeer {
    pub(super) network: mosaik::Network,
    _runtime: tokio::runtime::Runtime,
}

impl TokioPeer {
    pub(super) fn new(
        configure: impl FnOnce(mosaik::NetworkBuilder) -> mosaik::NetworkBuilder,
    ) -> Self {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().expect("a runtime");
        let builder = mosaik::Network::builder("embed")
            .with_books(Books::isolated())
            .with_addresses(([127, 0, 0, 1], 0));
        let network = runtime.block_on(configure(builder).build()).expect("a node");
        Self { network, _runtime: runtime }
    }
}
