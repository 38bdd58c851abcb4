//! Runs the polled QUIC transport without a node, so that tests can use it through [`Transport`].
//!
//! A task takes the place of the event loop. It makes the same calls as the loop does and stores
//! the resulting events for the link and channel handles.

use std::{
    collections::{BTreeSet, VecDeque},
    future::poll_fn,
    io,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    NetworkId, PeerId,
    crypto::SecretKey,
    discovery::{self, LocalEntry},
    ids::{ChannelId, LinkId, Side},
    internal::{Transports, address::Address, sorted::SortedMap},
    links::{DialError, DownReason, LinkLimits, Policy},
    node::Event,
    raft::Founders,
    time::Instant,
    wire::{CloseCode, Head},
};

use crate::{
    runtime::{DynRuntime, Runtime, clock::Clock},
    shared::{Shared, catalog::CatalogMirror},
    sync::watch::Watched,
    transport::{
        ChunkRead, ChunkWrite, Flow, Link, Refused, Transport,
        quic::{BulkTurn, LocalEndpoint, PolledDriver, Sockets, System, config::Settings},
    },
};

/// The number of unsent bytes on a channel at which a write waits.
const UNSENT_MAX: usize = 256 * 1024;

/// The transport that nodes use by default, driven by a task instead of an event loop.
///
/// As in a node, a channel closes as a whole: finishing, resetting or stopping it ends both
/// directions.
#[derive(Debug)]
pub struct StandaloneTransport {
    local: Arc<LocalEndpoint>,
    state: Arc<Watched<State>>,
}

/// A link of a [`StandaloneTransport`]. It closes when its last handle and channel are dropped.
#[derive(Clone, Debug)]
pub struct StandaloneLink(Arc<LinkGuard>);

/// One half of a channel of a [`StandaloneLink`]. The channel is reset when both are dropped.
#[derive(Debug)]
pub struct StandaloneChannel(Arc<ChannelGuard>);

#[derive(derive_more::Debug, Default)]
#[debug("State {{ .. }}")]
struct State {
    /// The transport, until it is closed.
    polled: Option<Box<PolledDriver>>,
    /// The transport after a graceful close, until the task takes it to notify the peers.
    leaving: Option<Box<PolledDriver>>,
    stopped: bool,
    task: Option<Waker>,
    /// The peer of each dial whose caller is still waiting.
    dialling: Vec<PeerId>,
    /// The results of dials that no caller has taken yet.
    dialled: Vec<(PeerId, Result<LinkId, DialError>)>,
    incoming: VecDeque<LinkId>,
    links: SortedMap<LinkId, LinkState>,
    channels: SortedMap<ChannelId, ChannelState>,
}

struct LinkState {
    peer: PeerId,
    binding: [u8; 32],
    rtt: Duration,
    incoming: VecDeque<ChannelId>,
    down: Option<DownReason>,
}

#[derive(Default)]
struct ChannelState {
    received: Vec<Bytes>,
    unsent: usize,
    down: Option<DownReason>,
}

/// Counts a dial as awaited until it is dropped.
struct DialGuard<'a> {
    state: &'a Watched<State>,
    peer: PeerId,
}

#[derive(Debug)]
struct LinkGuard {
    state: Arc<Watched<State>>,
    id: LinkId,
}

#[derive(Debug)]
struct ChannelGuard {
    link: StandaloneLink,
    id: ChannelId,
}

impl StandaloneTransport {
    /// Binds sockets like a node, and spawns the driving task on `quinn`.
    ///
    /// # Errors
    /// Fails if a socket cannot be bound.
    pub fn bind<R: Runtime>(
        runtime: R,
        quinn: &Arc<dyn quinn::Runtime>,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        let runtime = DynRuntime::new(runtime);
        let sockets =
            Sockets::bind(System::Real(Arc::clone(quinn)), key, addrs, &Settings::default())?;
        let polled = Box::new(PolledDriver::new(sockets, &node_state(&runtime, key)));
        let local = Arc::clone(polled.local());
        let state = Arc::new(Watched::new(State { polled: Some(polled), ..State::default() }));
        quinn.spawn(Box::pin(drive(runtime, Arc::clone(&state))));
        Ok(Self { local, state })
    }

    fn link(&self, id: LinkId) -> StandaloneLink {
        StandaloneLink(Arc::new(LinkGuard { state: Arc::clone(&self.state), id }))
    }
}

/// Creates the shared state of a node with default settings, which the transport depends on.
fn node_state(runtime: &DynRuntime, key: &SecretKey) -> Arc<Shared> {
    let (network, clock) = (NetworkId::from("standalone"), Clock::of(runtime));
    let entry = LocalEntry::new(network, key.clone(), runtime.now().wall);
    let config = discovery::Config::default();
    let catalog = CatalogMirror::new(entry.signed().clone(), &config, clock.clone(), 1);
    let host =
        (clock, runtime.machines(), runtime.background(), mosaik_proto::limits::MEMORY_BUDGET);
    let (policy, founders) = (Policy::default(), Founders::Anybody);
    Arc::new(Shared::new(entry, policy, network, host, catalog, None, founders))
}

/// Drives the transport until it is closed.
async fn drive(runtime: DynRuntime, state: Arc<Watched<State>>) {
    let mut timer = runtime.timer();
    poll_fn(|cx| {
        let Some(deadline) = state.change(|state| state.turn(cx, runtime.mono())) else {
            return Poll::Ready(());
        };
        timer.arm(deadline);
        if timer.poll_fired(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await;
    if let Some(polled) = state.change(|state| state.leaving.take()) {
        polled.shutdown(runtime).await;
    }
    state.change(|state| state.stopped = true);
}

impl State {
    /// Runs one iteration of the loop. Returns the next deadline, or `None` once closed.
    fn turn(&mut self, cx: &Context<'_>, now: Instant) -> Option<Option<Instant>> {
        self.task = Some(cx.waker().clone());
        let polled = self.polled.as_mut()?;
        polled.watch(cx.waker());
        let mut more = polled.receive(now);
        if polled.next_bulk_turn() != BulkTurn::Idle {
            more |= polled.receive_bulk();
        }
        while let Some(event) = self.polled.as_mut()?.next() {
            self.on_event(event);
        }
        let polled = self.polled.as_mut()?;
        if polled.flush(now) || more {
            cx.waker().wake_by_ref();
        }
        Some(polled.deadline())
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::LinkUp { link, peer, side, rtt, binding } => {
                let incoming = VecDeque::new();
                self.links.insert(link, LinkState { peer, binding, rtt, incoming, down: None });
                match side {
                    Side::Dialer => self.on_dialled(peer, Ok(link)),
                    Side::Listener => self.incoming.push_back(link),
                }
            }
            Event::DialFailed { peer, reason } => self.on_dialled(peer, Err(reason)),
            Event::LinkDown { link, reason } => _ = self.link(link).down.get_or_insert(reason),
            Event::ChannelUp { link, channel } => self.link(link).incoming.push_back(channel),
            Event::Data { channel, chunk } => self.channel(channel).received.push(chunk),
            Event::Drained { channel, bytes } => self.channel(channel).unsent -= bytes as usize,
            Event::ChannelDown { channel, reason } => {
                self.channel(channel).down.get_or_insert(reason);
            }
            _ => {}
        }
    }

    /// Keeps the result of a dial, unless its caller has given up. A later dial would take it for
    /// its own.
    fn on_dialled(&mut self, peer: PeerId, result: Result<LinkId, DialError>) {
        if self.dialling.contains(&peer) {
            self.dialled.push((peer, result));
        } else if let Ok(link) = result {
            self.act(|polled| polled.close_link(link, CloseCode::CANCELLED));
        }
    }

    /// Calls the transport, unless it is closed, and wakes the task to send the result.
    fn act(&mut self, action: impl FnOnce(&mut PolledDriver)) {
        self.polled.as_deref_mut().map(action);
        self.task.take().into_iter().for_each(Waker::wake);
    }

    fn link(&mut self, id: LinkId) -> &mut LinkState {
        self.links.get_mut(&id).expect("links are never removed")
    }

    fn channel(&mut self, id: ChannelId) -> &mut ChannelState {
        self.channels.entry(id).or_default()
    }
}

impl Transport for StandaloneTransport {
    type Link = StandaloneLink;

    async fn dial(&self, peer: PeerId, addrs: Vec<SocketAddr>) -> Result<Self::Link, DialError> {
        self.state.change(|state| state.dialling.push(peer));
        let _guard = DialGuard { state: &self.state, peer };
        self.state.read(|state| {
            state.polled.as_ref().ok_or(DialError::Transport)?.local().dial(
                peer,
                addrs.into_iter().map(Address::Udp).collect(),
                false,
                Transports::UdpFirst,
            )
        })?;
        let result = self.state.until(|state| {
            match state.dialled.iter().position(|(dialled, _)| *dialled == peer) {
                Some(at) => Some(state.dialled.remove(at).1),
                None => state.polled.is_none().then_some(Err(DialError::Transport)),
            }
        });
        result.await.map(|id| self.link(id))
    }

    async fn identify(&self, addr: SocketAddr) -> Result<PeerId, DialError> {
        self.local.identify(Address::Udp(addr), Flow::Usual).await
    }

    async fn accept(&self) -> Option<Self::Link> {
        let next = self.state.until(|state| match state.polled {
            Some(_) => state.incoming.pop_front().map(Some),
            None => Some(None),
        });
        next.await.map(|id| self.link(id))
    }

    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        self.local.local_addrs()
    }

    fn set_limits(&self, limits: LinkLimits) {
        self.local.set_limits(limits);
    }

    fn on_refused(&self, callback: Refused) {
        self.local.on_refused(callback);
    }

    /// Shuts down gracefully for `GRACEFUL_SHUTDOWN`. Any other code drops the transport.
    fn close(&self, code: CloseCode) {
        self.state.change(|state| {
            let Some(polled) = state.polled.take() else { return };
            state.leaving = (code == CloseCode::GRACEFUL_SHUTDOWN).then_some(polled);
            for link in state.links.values_mut() {
                link.down.get_or_insert(DownReason::Local(code));
            }
            state.act(|_| ());
        });
    }

    async fn drained(&self) {
        self.state.until(|state| state.stopped.then_some(())).await;
    }
}

impl Drop for StandaloneTransport {
    fn drop(&mut self) {
        self.close(CloseCode::CANCELLED);
    }
}

impl Drop for DialGuard<'_> {
    /// Dials of one peer cannot be told apart, so they are cancelled when the last caller is gone.
    fn drop(&mut self) {
        self.state.change(|state| {
            if let Some(at) = state.dialling.iter().position(|peer| *peer == self.peer) {
                state.dialling.swap_remove(at);
            }
            if !state.dialling.contains(&self.peer) {
                state.act(|polled| polled.abandon_dials(self.peer));
                for (peer, result) in std::mem::take(&mut state.dialled) {
                    state.on_dialled(peer, result);
                }
            }
        });
    }
}

impl StandaloneLink {
    fn halves(&self, id: ChannelId) -> (StandaloneChannel, StandaloneChannel) {
        let guard = Arc::new(ChannelGuard { link: self.clone(), id });
        (StandaloneChannel(Arc::clone(&guard)), StandaloneChannel(guard))
    }

    fn view<R>(&self, view: impl FnOnce(&LinkState) -> R) -> R {
        self.0.state.read(|state| view(&state.links[&self.0.id]))
    }
}

impl Link for StandaloneLink {
    type Read = StandaloneChannel;
    type Write = StandaloneChannel;

    fn peer(&self) -> PeerId {
        self.view(|link| link.peer)
    }

    fn binding(&self) -> [u8; 32] {
        self.view(|link| link.binding)
    }

    fn rtt(&self) -> Duration {
        self.view(|link| link.rtt)
    }

    fn admitted(&self) {
        self.0.state.change(|state| state.act(|polled| polled.admitted(self.0.id)));
    }

    async fn open(&self) -> Result<(Self::Read, Self::Write), DownReason> {
        let id = self.0.state.change(|state| {
            if let Some(reason) = state.link(self.0.id).down {
                return Err(reason);
            }
            // These are the ids of stream channels; the transport uses odd ones for the peer's.
            let id = ChannelId(4 * state.channels.len() as u64 + 2);
            state.channel(id);
            state.act(|polled| {
                polled.open_channel(self.0.id, id, mosaik_proto::wire::Protocol::Stream)
            });
            Ok(id)
        });
        id.map(|id| self.halves(id))
    }

    async fn accept(&self) -> Result<(Self::Read, Self::Write), DownReason> {
        let next = self.0.state.until(|state| {
            let link = state.link(self.0.id);
            link.incoming.pop_front().map(Ok).or_else(|| link.down.map(Err))
        });
        next.await.map(|id| self.halves(id))
    }

    fn close(&self, code: CloseCode) {
        self.0.close(code);
    }

    async fn closed(&self) -> DownReason {
        self.0.state.until(|state| state.link(self.0.id).down).await
    }
}

impl LinkGuard {
    fn close(&self, code: CloseCode) {
        self.state.change(|state| {
            state.link(self.id).down.get_or_insert(DownReason::Local(code));
            state.act(|polled| polled.close_link(self.id, code));
        });
    }
}

impl Drop for LinkGuard {
    fn drop(&mut self) {
        self.close(CloseCode::UNEXPECTED);
    }
}

impl ChannelGuard {
    fn state(&self) -> &Watched<State> {
        &self.link.0.state
    }

    /// Returns why the channel or its link has ended, if either has.
    fn down(&self, state: &mut State) -> Option<DownReason> {
        state.channel(self.id).down.or_else(|| state.link(self.link.0.id).down)
    }

    fn close(&self, code: CloseCode) {
        self.state().change(|state| {
            state.channel(self.id).down.get_or_insert(DownReason::Local(code));
            state.act(|polled| polled.close_channel(self.id, code));
        });
    }
}

impl Drop for ChannelGuard {
    fn drop(&mut self) {
        self.close(CloseCode::CANCELLED);
    }
}

impl ChunkRead for StandaloneChannel {
    async fn read(&mut self, into: &mut Vec<Bytes>) -> Result<bool, DownReason> {
        let read = self.0.state().until(|state| {
            let received = &mut state.channel(self.0.id).received;
            if !received.is_empty() {
                into.append(received);
                return Some(Ok(true));
            }
            match self.0.down(state)? {
                DownReason::Finished => Some(Ok(false)),
                reason => Some(Err(reason)),
            }
        });
        read.await
    }

    fn stop(&mut self, code: CloseCode) {
        self.0.close(code);
    }
}

impl ChunkWrite for StandaloneChannel {
    async fn write(&mut self, head: Head, body: Bytes) -> Result<(), DownReason> {
        let id = self.0.id;
        let room = self.0.state().until(|state| match self.0.down(state) {
            Some(reason) => Some(Err(reason)),
            None => (state.channel(id).unsent < UNSENT_MAX).then_some(Ok(())),
        });
        room.await?;
        self.0.state().change(|state| {
            state.channel(id).unsent += head.len() + body.len();
            state.act(|polled| polled.write(id, &head, body));
        });
        Ok(())
    }

    fn finish(&mut self) {
        self.0.close(CloseCode::SUCCESS);
    }

    fn reset(&mut self, code: CloseCode) {
        self.0.close(code);
    }
}
