//! Futures that wait for a state of a producer or consumer: online, offline, subscribed.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use event_listener::EventListener;
use mosaik_proto::{discovery::PeerEntry, ids::Tag, streams::Condition};

use super::subscriptions::Status;
use crate::{
    shared::{Shared, catch_panics::guard, one_or_many::OneOrMany},
    sync::{
        budget::Budget,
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
    budget: Arc<Budget>,
}

impl When {
    pub(crate) fn new(status: Arc<Watched<Status>>, shared: &Arc<Shared>) -> Self {
        Self { status, budget: Arc::clone(&shared.budget) }
    }

    /// Resolves when the handle is online, at once if it is already; never if it has ended. Cancel
    /// safe.
    ///
    /// A handle is online while its [subscriptions](Self::subscribed) meet its `online_when`
    /// condition. By default a lossless producer needs one consumer, and other handles need no peer.
    pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let Self { status, budget } = self.clone();
        async move {
            budget
                .until(&status, |status, is_stalled| (status.online && !is_stalled).then_some(()))
                .await;
        }
    }

    /// Resolves when the handle is offline, at once if it is already or has ended. Cancel safe.
    pub fn offline(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let Self { status, budget } = self.clone();
        async move {
            budget
                .until(&status, |status, is_stalled| (!status.online || is_stalled).then_some(()))
                .await
        }
    }

    /// True if the handle is online now.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.status.read(|status| status.online) && !self.budget.monitor().is_stalled()
    }

    /// Returns a future that resolves when at least one peer is subscribed. The condition can be
    /// refined.
    ///
    /// A peer counts from when its subscription is accepted until this node sees it end. One that
    /// crashed or is unreachable therefore counts until its connection times out, after about 5 s.
    #[must_use]
    pub fn subscribed(&self) -> ChannelConditions {
        ChannelConditions::any_of(Arc::clone(&self.status) as _, &self.budget)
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
///
/// While the node's event loop has not run for 3 s, its peers are unknown, and no condition is met.
pub struct ChannelConditions {
    condition: Condition,
    /// The source of the current peers. It is `None` in `online_when`, where the core evaluates the
    /// condition.
    peers: Option<Arc<dyn Peers>>,
    met: ConditionWaiter,
    budget: Option<Arc<Budget>>,
    /// Waits for the end of a stall.
    resumed: Option<EventListener>,
}

impl ChannelConditions {
    /// Passes the default condition, at least one peer, to the application's closure and returns
    /// the result.
    pub(crate) fn evaluate(make: impl FnOnce(Self) -> Self) -> Condition {
        make(Self::new(Condition::at_least(1), None, None)).condition
    }

    /// Returns the condition that there is at least one of these peers.
    pub(crate) fn any_of(peers: Arc<dyn Peers>, budget: &Arc<Budget>) -> Self {
        Self::new(Condition::at_least(1), Some(peers), Some(Arc::clone(budget)))
    }

    fn new(
        condition: Condition,
        peers: Option<Arc<dyn Peers>>,
        budget: Option<Arc<Budget>>,
    ) -> Self {
        Self { condition, peers, met: ConditionWaiter::default(), budget, resumed: None }
    }

    fn refine(self, refine: impl FnOnce(Condition) -> Condition) -> Self {
        Self { condition: refine(self.condition), met: ConditionWaiter::default(), ..self }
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
        self.holds() && !self.budget.as_ref().is_some_and(|budget| budget.monitor().is_stalled())
    }

    fn holds(&self) -> bool {
        let peers = self.peers.as_ref().map(|peers| peers.entries());
        self.condition.is_met(peers.iter().flatten())
    }
}

impl Future for ChannelConditions {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { condition, peers, met, budget, resumed } = &mut *self;
        let Some(peers) = peers else { return Poll::Pending };
        if budget.as_ref().is_some_and(|budget| budget.monitor().poll_stalled(resumed, cx)) {
            return Poll::Pending;
        }
        if let Some(budget) = budget.as_ref().filter(|_| !met.is_waiting()) {
            ready!(budget.poll(cx));
        }
        met.poll(cx, || peers.listen(), || condition.is_met(peers.entries().iter()))
    }
}

impl Clone for ChannelConditions {
    fn clone(&self) -> Self {
        Self::new(self.condition.clone(), self.peers.clone(), self.budget.clone())
    }
}

impl fmt::Debug for ChannelConditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChannelConditions({:?}: {})", self.condition, self.holds())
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
