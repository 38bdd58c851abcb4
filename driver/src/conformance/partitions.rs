//! A transport wrapper that can simulate network partitions.

use std::{
    collections::BTreeSet,
    future::Future,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, Mutex},
    task::Waker,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::{Either, select};
use mosaik_proto::{
    PeerId,
    ids::LinkId,
    internal::sorted::{SortedMap, SortedSet},
    links::{DialError, DownReason, LinkLimits},
    wire::{CloseCode, Head},
};

use crate::{
    sync::watch::{Watched, lock},
    transport::{
        ChunkRead, ChunkWrite, Link, Refused, Transport,
        quic::{Sockets, direct::LinkHook},
    },
};

/// The registry of all connection endpoints and partitions of a bench. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Partitions(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    cut: SortedSet<(PeerId, PeerId)>,
    ends: SortedMap<u64, Arc<End>>,
    last: u64,
    /// Wakers of event loops that poll their transport directly and must notice new partitions.
    loops: Vec<Waker>,
}

/// One endpoint of a connection, which a partition can close.
#[derive(Debug)]
struct End {
    local: PeerId,
    remote: PeerId,
    cut: Watched<bool>,
}

impl Partitions {
    /// Partitions two nodes: closes their connections and blocks new ones.
    pub(super) fn cut(&self, a: PeerId, b: PeerId) {
        let (broken, loops): (Vec<_>, _) = {
            let mut state = lock(&self.0);
            state.cut.extend([(a, b), (b, a)]);
            let broken = state.ends.values().filter(|end| end.is_of(a, b)).cloned().collect();
            (broken, state.loops.clone())
        };
        broken.iter().for_each(|end| end.cut.change(|cut| *cut = true));
        loops.iter().for_each(Waker::wake_by_ref);
    }

    /// Heals the partition between two nodes.
    pub(super) fn heal(&self, a: PeerId, b: PeerId) {
        lock(&self.0).cut.retain(|pair| *pair != (a, b) && *pair != (b, a));
    }

    /// Counts the open connection endpoints between two nodes. Each connection has two.
    pub(super) fn ends(&self, a: PeerId, b: PeerId) -> usize {
        lock(&self.0).ends.values().filter(|end| end.is_of(a, b)).count()
    }

    fn is_cut(&self, a: PeerId, b: PeerId) -> bool {
        lock(&self.0).cut.contains(&(a, b))
    }

    /// Registers a connection endpoint, or returns `None` if the nodes are partitioned.
    fn add(&self, local: PeerId, remote: PeerId) -> Option<Entry> {
        let mut state = lock(&self.0);
        if state.cut.contains(&(local, remote)) {
            return None;
        }
        state.last += 1;
        let end = Arc::new(End { local, remote, cut: Watched::new(false) });
        let number = state.last;
        state.ends.insert(number, Arc::clone(&end));
        Some(Entry { partitions: self.clone(), number, end })
    }
}

impl End {
    fn is_of(&self, a: PeerId, b: PeerId) -> bool {
        (self.local, self.remote) == (a, b) || (self.local, self.remote) == (b, a)
    }
}

/// A guard that keeps a connection endpoint registered until it is dropped.
#[derive(Debug)]
struct Entry {
    partitions: Partitions,
    number: u64,
    end: Arc<End>,
}

impl Entry {
    fn forget(&self) {
        lock(&self.partitions.0).ends.remove(&self.number);
    }

    /// Awaits the future, or fails with `DownReason::Lost` if the nodes are partitioned first.
    async fn or_cut<T>(
        &self,
        what: impl Future<Output = Result<T, DownReason>>,
    ) -> Result<T, DownReason> {
        let cut = pin!(self.end.cut.until(|cut| cut.then_some(())));
        match select(cut, pin!(what)).await {
            Either::Left(_) => Err(DownReason::Lost),
            Either::Right((result, _)) => result,
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.forget();
    }
}

/// Registers the connections of an event loop that polls its transport directly.
#[derive(Debug)]
struct PolledLinks {
    me: PeerId,
    partitions: Partitions,
    links: SortedMap<LinkId, Entry>,
}

impl PolledLinks {
    fn new(me: PeerId, partitions: &Partitions, waker: Waker) -> Self {
        lock(&partitions.0).loops.push(waker);
        Self { me, partitions: partitions.clone(), links: SortedMap::new() }
    }
}

impl LinkHook for PolledLinks {
    fn on_link_up(&mut self, link: LinkId, peer: PeerId) -> bool {
        let entry = self.partitions.add(self.me, peer);
        entry.map(|entry| self.links.insert(link, entry)).is_some()
    }

    fn on_link_down(&mut self, link: LinkId) {
        self.links.remove(&link);
    }

    fn next_disconnect(&mut self) -> Option<LinkId> {
        let cut = self.links.iter().find(|(_, entry)| entry.end.cut.read(|cut| *cut));
        let link = cut.map(|(link, _)| *link)?;
        self.links.remove(&link);
        Some(link)
    }
}

/// A transport on a [`Bench`](super::Bench).
#[derive(derive_more::Debug)]
pub struct BenchTransport<T> {
    #[debug(skip)]
    inner: T,
    me: PeerId,
    #[debug(skip)]
    partitions: Partitions,
}

impl<T: Transport> BenchTransport<T> {
    pub(super) const fn new(inner: T, me: PeerId, partitions: Partitions) -> Self {
        Self { inner, me, partitions }
    }
}

impl<T: Transport> Transport for BenchTransport<T> {
    type Link = BenchLink<T::Link>;

    async fn dial(
        &self,
        peer: PeerId,
        addrs: Vec<SocketAddr>,
    ) -> Result<BenchLink<T::Link>, DialError> {
        if self.partitions.is_cut(self.me, peer) {
            return Err(DialError::Timeout);
        }
        let inner = self.inner.dial(peer, addrs).await?;
        match self.partitions.add(self.me, peer) {
            Some(entry) => Ok(BenchLink { inner, entry: Arc::new(entry) }),
            None => Err(DialError::Timeout),
        }
    }

    async fn accept(&self) -> Option<BenchLink<T::Link>> {
        loop {
            let inner = self.inner.accept().await?;
            if let Some(entry) = self.partitions.add(self.me, inner.peer()) {
                return Some(BenchLink { inner, entry: Arc::new(entry) });
            }
        }
    }

    fn polled(&self) -> Option<Sockets> {
        let sockets = self.inner.polled()?;
        Some(sockets.with_link_hook(|waker| PolledLinks::new(self.me, &self.partitions, waker)))
    }

    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        self.inner.local_addrs()
    }

    fn set_limits(&self, limits: LinkLimits) {
        self.inner.set_limits(limits);
    }

    fn on_refused(&self, callback: Refused) {
        self.inner.on_refused(callback);
    }

    fn close(&self, code: CloseCode) {
        self.inner.close(code);
    }

    async fn drained(&self) {
        self.inner.drained().await;
    }
}

/// A connection that both ends report as [lost](DownReason::Lost) when they are partitioned.
#[derive(Clone, Debug)]
pub struct BenchLink<L> {
    inner: L,
    entry: Arc<Entry>,
}

impl<L: Link> BenchLink<L> {
    fn halves(
        &self,
        (read, write): (L::Read, L::Write),
    ) -> (BenchRead<L::Read>, BenchWrite<L::Write>) {
        let entry = || Arc::clone(&self.entry);
        (BenchRead { inner: read, entry: entry() }, BenchWrite { inner: write, entry: entry() })
    }
}

impl<L: Link> Link for BenchLink<L> {
    type Read = BenchRead<L::Read>;
    type Write = BenchWrite<L::Write>;

    fn peer(&self) -> PeerId {
        self.inner.peer()
    }

    fn binding(&self) -> [u8; 32] {
        self.inner.binding()
    }

    fn rtt(&self) -> Duration {
        self.inner.rtt()
    }

    fn admitted(&self) {
        self.inner.admitted();
    }

    async fn open(&self) -> Result<(Self::Read, Self::Write), DownReason> {
        Ok(self.halves(self.entry.or_cut(self.inner.open()).await?))
    }

    async fn accept(&self) -> Result<(Self::Read, Self::Write), DownReason> {
        Ok(self.halves(self.entry.or_cut(self.inner.accept()).await?))
    }

    fn close(&self, code: CloseCode) {
        self.entry.forget();
        self.inner.close(code);
    }

    async fn closed(&self) -> DownReason {
        let closed = async { Ok(self.inner.closed().await) };
        let reason = self.entry.or_cut(closed).await.unwrap_or_else(|reason| {
            // The underlying connection is still open, so close it.
            self.inner.close(CloseCode::UNEXPECTED);
            reason
        });
        self.entry.forget();
        reason
    }
}

/// The receiving half of a channel of a [`BenchLink`].
#[derive(Debug)]
pub struct BenchRead<R> {
    inner: R,
    entry: Arc<Entry>,
}

impl<R: ChunkRead> ChunkRead for BenchRead<R> {
    async fn read(&mut self, into: &mut Vec<Bytes>) -> Result<bool, DownReason> {
        self.entry.or_cut(self.inner.read(into)).await
    }

    fn stop(&mut self, code: CloseCode) {
        self.inner.stop(code);
    }
}

/// The sending half of a channel of a [`BenchLink`].
#[derive(Debug)]
pub struct BenchWrite<W> {
    inner: W,
    entry: Arc<Entry>,
}

impl<W: ChunkWrite> ChunkWrite for BenchWrite<W> {
    async fn write(&mut self, head: Head, body: Bytes) -> Result<(), DownReason> {
        self.entry.or_cut(self.inner.write(head, body)).await
    }

    fn finish(&mut self) {
        self.inner.finish();
    }

    async fn settled(&mut self) {
        let settled = async {
            self.inner.settled().await;
            Ok(())
        };
        // A cut ends the wait as well.
        let _ = self.entry.or_cut(settled).await;
    }

    fn reset(&mut self, code: CloseCode) {
        self.inner.reset(code);
    }
}
