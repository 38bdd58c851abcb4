//! Futures that wait for a state of a producer or consumer: online, offline, subscribed.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use event_listener::EventListener;
use mosaik_proto::{discovery::PeerEntry, ids::Tag, streams::Condition};

use super::subscriptions::Status;
use crate::{
    shared::{SearchTrigger, catch_panics::guard, one_or_many::OneOrMany},
    sync::{
        peer_condition::{ConditionWaiter, Peers},
        watch::Watched,
    },
};

/// Makes futures that resolve when a producer or consumer reaches a state.
///
/// The futures are detached: they hold no borrow of the handle and do not keep it alive.
#[derive(Clone, Debug)]
pub struct When {
    status: Arc<Watched<Status>>,
    search: SearchTrigger,
}

impl When {
    pub(crate) const fn new(status: Arc<Watched<Status>>, search: SearchTrigger) -> Self {
        Self { status, search }
    }

    /// Resolves when the handle is online, at once if it is already; never if it has ended. Cancel
    /// safe.
    ///
    /// A handle is online while its [subscriptions](Self::subscribed) meet its `online_when`
    /// condition. By default a lossless producer needs one consumer, and other handles need no peer.
    pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let Self { status, search } = self.clone();
        async move {
            if !status.read(|status| status.online) {
                search.start();
            }
            status.until(|status| status.online.then_some(())).await;
        }
    }

    /// Resolves when the handle is offline, at once if it is already or has ended. Cancel safe.
    pub fn offline(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let status = Arc::clone(&self.status);
        async move { status.until(|status| (!status.online).then_some(())).await }
    }

    /// True if the handle is online now.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.status.read(|status| status.online)
    }

    /// Returns a future that resolves when at least one peer is subscribed. The condition can be
    /// refined.
    ///
    /// A peer counts from when its subscription is accepted until this node sees it end. One that
    /// crashed or is unreachable therefore counts until its connection times out, after about 5 s.
    #[must_use]
    pub fn subscribed(&self) -> ChannelConditions {
        ChannelConditions::new(
            Condition::at_least(1),
            Some(Arc::clone(&self.status) as _),
            self.search.clone(),
        )
    }

    /// The opposite of [`subscribed`](Self::subscribed).
    #[must_use]
    pub fn unsubscribed(&self) -> ChannelConditions {
        self.subscribed().unmet()
    }
}

impl Peers for Watched<Status> {
    fn listen(&self) -> EventListener {
        self.listen()
    }

    fn entries(&self) -> Vec<PeerEntry> {
        self.read(|status| status.connected().cloned().collect())
    }
}

/// A condition on the connected peers of a stream, or on the handlers of a function. It is also a
/// future that resolves when the condition is met.
///
/// The future resolves at once if the condition is met when it is first polled. Polled again after
/// that (`(&mut condition).await`), it resolves the next time the condition *becomes* met, which it
/// notices if it was polled while the condition was not met. A clone starts afresh. Cancel safe.
pub struct ChannelConditions {
    condition: Condition,
    /// The source of the current peers. It is `None` in `online_when`, where the core evaluates the
    /// condition.
    peers: Option<Arc<dyn Peers>>,
    search: SearchTrigger,
    met: ConditionWaiter,
}

impl ChannelConditions {
    /// Passes the default condition, at least one peer, to the application's closure and returns
    /// the result.
    pub(crate) fn evaluate(make: impl FnOnce(Self) -> Self) -> Condition {
        make(Self::new(Condition::at_least(1), None, SearchTrigger::default())).into_condition()
    }

    pub(crate) fn new(
        condition: Condition,
        peers: Option<Arc<dyn Peers>>,
        search: SearchTrigger,
    ) -> Self {
        Self { condition, peers, search, met: ConditionWaiter::default() }
    }

    pub(crate) fn into_condition(self) -> Condition {
        self.condition
    }

    fn refine(self, refine: impl FnOnce(Condition) -> Condition) -> Self {
        Self::new(refine(self.condition), self.peers, self.search)
    }

    /// Requires at least this many peers, replacing the previous minimum.
    #[must_use]
    pub fn minimum_of(self, minimum: usize) -> Self {
        self.refine(|condition| condition.minimum_of(minimum))
    }

    /// Counts only peers with all these tags. May be repeated.
    #[must_use]
    pub fn with_tags<V>(self, tags: impl OneOrMany<Tag, V>) -> Self {
        let tags: Vec<Tag> = tags.into_items().collect();
        self.with_predicate(move |peer| tags.iter().all(|tag| peer.tags().contains(tag)))
    }

    /// Counts only peers that satisfy this predicate and all earlier ones. The predicate must not
    /// block. If it panics, the peer does not count.
    #[must_use]
    pub fn with_predicate(self, test: impl Fn(&PeerEntry) -> bool + Send + Sync + 'static) -> Self {
        // The core evaluates this test too, inside the event loop, which must survive a panic.
        self.refine(|condition| condition.with_predicate(guard(test)))
    }

    /// The opposite condition. Calling this twice has the same effect as calling it once.
    #[must_use]
    pub fn unmet(self) -> Self {
        self.refine(Condition::unmet)
    }

    /// Evaluates the condition now.
    #[must_use]
    pub fn is_condition_met(&self) -> bool {
        let peers = self.peers.as_ref().map(|peers| peers.entries());
        self.condition.is_met(peers.iter().flatten())
    }
}

impl Future for ChannelConditions {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { condition, peers, search, met } = &mut *self;
        let Some(peers) = peers else { return Poll::Pending };
        let poll = met.poll(cx, || peers.listen(), || condition.is_met(peers.entries().iter()));
        if poll.is_pending() {
            search.start();
        }
        poll
    }
}

impl Clone for ChannelConditions {
    fn clone(&self) -> Self {
        Self::new(self.condition.clone(), self.peers.clone(), self.search.clone())
    }
}

impl fmt::Debug for ChannelConditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChannelConditions({:?}: {})", self.condition, self.is_condition_met())
    }
}

impl PartialEq<bool> for ChannelConditions {
    fn eq(&self, other: &bool) -> bool {
        self.is_condition_met() == *other
    }
}

impl PartialEq<ChannelConditions> for bool {
    fn eq(&self, other: &ChannelConditions) -> bool {
        other == self
    }
}
