//! Producers and consumers whose signals are checked against what all programs did.

use std::{
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::{
    FutureExt as _,
    future::{Either, join, select},
};
use mosaik_driver::{
    discovery::{Events, RecvError},
    streams::{
        ChannelInfo, StreamEvent, When,
        consumer::Consumer,
        producer::{Error, Producer},
    },
};
use mosaik_proto::{internal::sorted::SortedMap, streams::EndReason, time::Instant};

use crate::{
    checkers::{
        order::Stamp,
        short,
        stream_signals::{
            ConsumerSignals, HandleId, Opened, PeerSignals, StreamSignals, Subscriber,
        },
    },
    cluster::lock,
    executor::{Host, Item},
};

/// The time in which a waiting `when()` future must resolve after its condition is met.
const WAKE_UP: Duration = Duration::from_secs(3);
/// The number of items after which a busy handle is checked again.
const CHECK_EVERY: u64 = 16;

/// The facts that all hosts of a run share.
#[derive(Clone, Default)]
pub(super) struct Facts(Arc<Mutex<StreamSignals>>);

impl Facts {
    pub(super) fn lock(&self) -> MutexGuard<'_, StreamSignals> {
        lock(&self.0)
    }
}

/// A producer that records the items that it accepts.
pub(super) struct CheckedProducer {
    pub(super) producer: Producer<Item>,
    pub(super) monitor: Monitor,
}

impl CheckedProducer {
    pub(super) fn new(
        host: &Host,
        facts: &Facts,
        stream: usize,
        online_with: usize,
        producer: Producer<Item>,
    ) -> Self {
        let opened = Opened { peer: short(&host.peer_id()), stream, produces: true, online_with };
        let monitor = Monitor::new(host, facts, opened, producer.when(), || producer.events());
        Self { producer, monitor }
    }

    /// Returns the number of items accepted so far.
    pub(super) fn accepted(&self) -> u64 {
        self.monitor.facts.lock().items(self.monitor.id)
    }

    /// Sends the next item. Returns `false` if it was not accepted within `timeout`.
    pub(super) async fn send(
        &mut self,
        size: usize,
        timeout: Duration,
    ) -> Result<bool, Error<Item>> {
        let Monitor { host, facts, id, .. } = &self.monitor;
        let stamp = Stamp { peer: short(&host.peer_id()), start: *id, number: self.accepted() };
        let sent = within(host, timeout, self.producer.send(Item { stamp, size })).await;
        let sent = sent.transpose()?.is_some();
        if sent {
            facts.lock().accepted(*id);
        }
        if !sent || stamp.number.is_multiple_of(CHECK_EVERY) {
            self.check();
        }
        Ok(sent)
    }

    /// Flushes the producer. Returns `false` if that failed or took longer than `timeout`.
    pub(super) async fn flush(&self, timeout: Duration) -> bool {
        let (upto, mut consumers) = (self.accepted(), Vec::from_iter(self.producer.consumers()));
        let flushed = within(&self.monitor.host, timeout, self.producer.flush()).await;
        let flushed = flushed.is_some_and(|result| result.is_ok());
        consumers.retain(ChannelInfo::is_connected);
        if flushed {
            self.monitor.report(StreamSignals::check_flush(upto, &self.subscribers(&consumers)));
        }
        flushed
    }

    pub(super) fn check(&mut self) {
        let consumers = Vec::from_iter(self.producer.consumers());
        self.monitor.check(self.producer.is_online(), &consumers);
        let subscribers =
            self.subscribers(if self.monitor.tally.overlapped { &[] } else { &consumers });
        let (Monitor { facts, id, .. }, missed) = (&self.monitor, self.producer.missed());
        let checked = facts.lock().check_producer(*id, missed, &subscribers);
        self.monitor.report(checked);
    }

    fn subscribers(&self, consumers: &[ChannelInfo]) -> Vec<Subscriber> {
        let Monitor { host, id, .. } = &self.monitor;
        let one = |info: &ChannelInfo| {
            let received = host.items_received(info.consumer_id(), *id);
            Subscriber { first: info.first().unwrap_or(0), lag: info.lag().items, received }
        };
        consumers.iter().map(one).collect()
    }
}

/// A consumer that records the items that it returns.
pub(super) struct CheckedConsumer {
    pub(super) consumer: Consumer<Item>,
    pub(super) monitor: Monitor,
}

/// The result of waiting for an item.
pub(super) enum Received {
    Item(Item),
    Nothing,
    Ended,
}

impl CheckedConsumer {
    pub(super) fn new(
        host: &Host,
        facts: &Facts,
        stream: usize,
        online_with: usize,
        consumer: Consumer<Item>,
    ) -> Self {
        let monitor = Monitor::of_consumer(host, facts, stream, online_with, &consumer);
        Self { consumer, monitor }
    }

    /// Waits up to `timeout` for the next item.
    pub(super) async fn recv(&mut self, timeout: Duration) -> Received {
        let received = within(&self.monitor.host, timeout, self.consumer.recv()).await;
        let Some(Some(item)) = received else {
            self.check(received.is_none(), received.is_some());
            return if received.is_some() { Received::Ended } else { Received::Nothing };
        };
        let (Stamp { start, number, .. }, size) = (item.stamp, item.size as u64);
        let skipped = self.monitor.facts.lock().read(self.monitor.id, start, number, size);
        if skipped || number.is_multiple_of(CHECK_EVERY) {
            self.check(false, false);
        }
        Received::Item(item)
    }

    fn check(&mut self, idle: bool, ended: bool) {
        let Self { consumer, monitor } = self;
        monitor.check_consumer(consumer);
        let says = ConsumerSignals {
            missed: consumer.missed(),
            unknown_gaps: consumer.unknown_gaps(),
            restarts: consumer.restarts(),
            stats: (consumer.stats().datums(), consumer.stats().bytes()),
            lag: consumer.producers().map(|it| it.lag().items).sum(),
            connected: consumer.producers().filter(ChannelInfo::is_connected).count() as u64,
            before_first: monitor.tally.firsts.values().sum(),
            idle,
            ended,
        };
        let now = monitor.host.world_now();
        let checked = monitor.facts.lock().check_consumer(now, monitor.id, &says);
        monitor.report(checked);
    }
}

/// Checks the `when()` conditions and the events of a producer, consumer or worker.
pub(super) struct Monitor {
    host: Host,
    facts: Facts,
    pub(super) id: HandleId,
    when: When,
    events: Events<StreamEvent>,
    pub(super) tally: Tally,
    awaited: Arc<Mutex<Awaited>>,
    /// What was awaited when it was first found to be out of date, and when that was.
    wrong: Option<(Awaited, Instant)>,
}

/// How often futures that wait for online or offline, and for subscribed or unsubscribed, have
/// resolved. They alternate, so an odd count means that the condition is met.
type Awaited = [u64; 2];

/// The sums of a handle's events.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The number of connected subscriptions of each peer.
    connected: SortedMap<u64, usize>,
    /// The first item of the first subscription of each peer.
    firsts: SortedMap<u64, u64>,
    gap_items: u64,
    unknown_gaps: u64,
    restarts: u64,
    /// True if a peer's subscriptions may have overlapped or been accepted out of order.
    pub(super) overlapped: bool,
    /// True if events were missed or have ended, so that the sums say nothing.
    incomplete: bool,
    closed: bool,
}

impl Monitor {
    fn new(
        host: &Host,
        facts: &Facts,
        opened: Opened,
        when: &When,
        events: impl Fn() -> Events<StreamEvent>,
    ) -> Self {
        let id = facts.lock().open(host.world_now(), opened);
        let awaited = Arc::default();
        let (host, facts, when) = (host.clone(), facts.clone(), when.clone());
        let waiter = Waiter { host: host.clone(), facts: facts.clone(), id, when: when.clone() };
        host.spawn(waiter.run(events(), Arc::clone(&awaited)));
        let (events, tally) = (events(), Tally::default());
        Self { host, facts, id, when, events, tally, awaited, wrong: None }
    }

    pub(super) fn of_consumer(
        host: &Host,
        facts: &Facts,
        stream: usize,
        online_with: usize,
        consumer: &Consumer<Item>,
    ) -> Self {
        let opened = Opened { peer: short(&host.peer_id()), stream, produces: false, online_with };
        Self::new(host, facts, opened, consumer.when(), || consumer.events())
    }

    /// Checks the conditions of a consumer or worker, and that its events add up to its counters.
    pub(super) fn check_consumer(&mut self, consumer: &Consumer<Item>) {
        self.check(consumer.is_online(), &Vec::from_iter(consumer.producers()));
        let (tally, unknown) = (&self.tally, consumer.unknown_gaps());
        let agree = tally.gap_items + unknown == consumer.missed()
            && tally.unknown_gaps >= unknown
            && tally.restarts == consumer.restarts();
        if !agree && !tally.incomplete {
            self.report(Err(format!(
                "missed() is {}, but events say {tally:?}",
                consumer.missed()
            )));
        }
    }

    fn check(&mut self, is_online: bool, list: &[ChannelInfo]) {
        self.tally.update(&mut self.events);
        if self.tally.closed {
            return;
        }
        let (now, mut says) = (self.host.world_now(), peer_signals(&self.when));
        says.online[0] = is_online;
        let checked = self.facts.lock().check_peers(now, self.id, &says);
        self.report(checked);
        let listed = list.iter().filter(|it| it.is_connected()).map(|it| short(&it.peer().id()));
        let by_events = self.tally.connected.values().sum::<usize>();
        if !listed.eq(says.connected.iter().copied())
            || by_events != says.connected.len() && !self.tally.incomplete
        {
            self.report(Err(format!("the list or the events disagree with {says:?}")));
        }
        let awaited = *lock(&self.awaited);
        self.wrong = match self.wrong {
            _ if awaited.map(|count| count % 2 == 1) == [is_online, says.subscribed[0]] => None,
            Some((seen, since)) if seen == awaited => Some((seen, since)),
            _ => Some((awaited, now)),
        };
        if self.wrong.is_some_and(|(_, since)| since + WAKE_UP < now) {
            self.report(Err(format!("a `when()` future does not resolve: {says:?}")));
        }
    }

    fn report(&self, checked: Result<(), String>) {
        if let Err(what) = checked {
            self.host.fail(format_args!("stream handle {}: {what}", self.id));
        }
    }
}

impl Tally {
    fn update(&mut self, events: &mut Events<StreamEvent>) {
        while !self.closed {
            match events.try_recv() {
                Ok(Some(event)) => self.add(event),
                Ok(None) => return,
                Err(RecvError::Lagged(_)) => (self.incomplete, self.overlapped) = (true, true),
                Err(RecvError::Closed) => self.closed = true,
            }
        }
    }

    fn add(&mut self, event: StreamEvent) {
        match event {
            StreamEvent::Connected { peer, first } if !self.incomplete => {
                self.firsts.entry(short(&peer)).or_insert(first);
                let connected = self.connected.entry(short(&peer)).or_default();
                *connected += 1;
                self.overlapped |= *connected > 1;
            }
            StreamEvent::Disconnected { peer, reason } if !self.incomplete => {
                *self.connected.entry(short(&peer)).or_default() -= 1;
                self.overlapped |= matches!(reason, EndReason::TimedOut | EndReason::Cancelled);
            }
            StreamEvent::Gap { first, last, .. } => self.gap_items += last - first + 1,
            StreamEvent::UnknownGap { .. } => self.unknown_gaps += 1,
            StreamEvent::Restarted(_) => self.restarts += 1,
            _ => {}
        }
    }
}

/// A task that waits for each `when()` condition in turn, and checks the handle whenever one
/// fires. It lives as long as the handle's subscriptions can, so it also records their end.
struct Waiter {
    host: Host,
    facts: Facts,
    id: HandleId,
    when: When,
}

impl Waiter {
    async fn run(self, mut events: Events<StreamEvent>, awaited: Arc<Mutex<Awaited>>) {
        let when = &self.when;
        let closed = async { while events.recv().await != Err(RecvError::Closed) {} };
        let online = async {
            loop {
                when.online().await;
                self.fired(&awaited, 0, true);
                when.offline().await;
                self.fired(&awaited, 0, false);
            }
        };
        let subscribed = async {
            loop {
                when.subscribed().await;
                self.fired(&awaited, 1, true);
                when.unsubscribed().await;
                self.fired(&awaited, 1, false);
            }
        };
        select(pin!(closed), pin!(join(online, subscribed))).await;
    }

    fn fired(&self, awaited: &Mutex<Awaited>, condition: usize, met: bool) {
        lock(awaited)[condition] += 1;
        let mut says = peer_signals(&self.when);
        *[&mut says.online[1], &mut says.subscribed[0]][condition] = met;
        let checked = self.facts.lock().check_peers(self.host.world_now(), self.id, &says);
        if let Err(what) = checked {
            self.host.fail(format_args!("stream handle {}: {what}", self.id));
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.facts.lock().close(self.host.world_now(), self.id);
    }
}

fn peer_signals(when: &When) -> PeerSignals {
    let peers = Arc::new(Mutex::new(Vec::new()));
    let counted = Arc::clone(&peers);
    let all = when.subscribed().with_predicate(move |peer| {
        lock(&counted).push(short(&peer.id()));
        true
    });
    let subscribed = [all.is_condition_met(), !when.unsubscribed().is_condition_met()];
    let online = [
        when.is_online(),
        when.online().now_or_never().is_some(),
        when.offline().now_or_never().is_none(),
    ];
    let connected = std::mem::take(&mut *lock(&peers));
    PeerSignals { connected, online, subscribed }
}

/// Returns the output of a future, or `None` if it is not ready after `timeout`.
pub(super) async fn within<T>(
    host: &Host,
    timeout: Duration,
    future: impl Future<Output = T>,
) -> Option<T> {
    match select(pin!(future), pin!(host.sleep(timeout))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}
