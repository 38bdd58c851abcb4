//! The pool's own reactor, which polls the sockets of its nodes with `mio`.
//!
//! `async-io` re-arms its descriptors for each wait, which costs five extra system calls. These
//! stay armed.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake},
    time::Duration,
};

use futures_util::task::AtomicWaker;
use mio::{Events, Interest, Token, net::UdpSocket};
use mosaik_driver::{
    internal::lock,
    quic::udp::{Readiness, Received, SockRef},
};

/// Polls sockets for readiness. As a waker, it interrupts the leader's [`wait`](Self::wait).
#[derive(Debug)]
pub(crate) struct Reactor {
    poll: Mutex<(mio::Poll, Events)>,
    registry: mio::Registry,
    waker: mio::Waker,
    sockets: Mutex<BTreeMap<Token, Arc<Ready>>>,
    woken: AtomicBool,
    asleep: AtomicBool,
}

impl Reactor {
    pub(crate) fn new() -> io::Result<Self> {
        let poll = mio::Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let waker = mio::Waker::new(&registry, Token(0))?;
        let (sockets, woken, asleep) = Default::default();
        let poll = Mutex::new((poll, Events::with_capacity(256)));
        Ok(Self { poll, registry, waker, sockets, woken, asleep })
    }

    pub(crate) fn register(&'static self, socket: std::net::UdpSocket) -> io::Result<Socket> {
        let (mut io, ready) = (UdpSocket::from_std(socket), Arc::<Ready>::default());
        let mut sockets = lock(&self.sockets);
        let token = Token(sockets.last_key_value().map_or(1, |(last, _)| last.0 + 1));
        self.registry.register(&mut io, token, Interest::READABLE)?;
        sockets.insert(token, Arc::clone(&ready));
        Ok(Socket { io, ready, token, reactor: self })
    }

    /// Blocks until a socket is readable or the reactor is woken. The caller must check for tasks
    /// afterwards.
    pub(crate) fn wait(&self) {
        let mut poll = lock(&self.poll);
        self.asleep.store(true, SeqCst);
        self.poll_sockets(&mut poll, self.woken.load(SeqCst).then_some(Duration::ZERO));
        self.woken.store(false, SeqCst);
    }

    /// Polls the sockets for up to `longest`, unless another thread is already polling.
    pub(crate) fn try_poll(&self, longest: Duration) {
        if let Ok(mut poll) = self.poll.try_lock() {
            self.poll_sockets(&mut poll, Some(longest));
        }
    }

    fn poll_sockets(&self, (poll, events): &mut (mio::Poll, Events), longest: Option<Duration>) {
        // A signal ends the wait with an error and no events.
        let _ = poll.poll(events, longest);
        self.asleep.store(false, SeqCst);
        for event in &*events {
            let Some(ready) = lock(&self.sockets).get(&event.token()).cloned() else { continue };
            ready.empty.store(false, SeqCst);
            ready.reader.wake();
        }
    }
}

impl Wake for Reactor {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, SeqCst);
        if self.asleep.load(SeqCst) {
            self.waker.wake().expect("the reactor stays open");
        }
    }
}

#[derive(Debug, Default)]
struct Ready {
    /// True if the socket has no packets. Set before each receive, and cleared by each readiness
    /// event.
    empty: AtomicBool,
    reader: AtomicWaker,
}

/// A UDP socket that is registered with a [`Reactor`].
#[derive(Debug)]
pub(crate) struct Socket {
    io: UdpSocket,
    ready: Arc<Ready>,
    token: Token,
    reactor: &'static Reactor,
}

impl Readiness for Socket {
    fn socket(&self) -> SockRef<'_> {
        (&self.io).into()
    }

    fn poll_read(
        &self,
        cx: &mut Context<'_>,
        read: impl FnMut() -> io::Result<Received>,
    ) -> Poll<io::Result<usize>> {
        self.ready.reader.register(cx.waker());
        if self.ready.empty.swap(true, SeqCst) {
            return Poll::Pending;
        }
        match self.io.try_io(read) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
            Ok(Received { count, emptied: true }) => Poll::Ready(Ok(count)),
            more => {
                self.ready.empty.store(false, SeqCst);
                Poll::Ready(more.map(|received| received.count))
            }
        }
    }

    /// Waits until the socket is writable, using a duplicate descriptor. If the process is out of
    /// descriptors, sleeps for a millisecond instead.
    async fn writable(&self) -> io::Result<()> {
        match self.socket().try_clone().and_then(async_io::Async::new) {
            Ok(second) => second.writable().await?,
            Err(_) => drop(async_io::Timer::after(Duration::from_millis(1)).await),
        }
        Ok(())
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = self.reactor.registry.deregister(&mut self.io);
        lock(&self.reactor.sockets).remove(&self.token);
    }
}
