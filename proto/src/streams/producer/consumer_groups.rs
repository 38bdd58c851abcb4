//! A producer's consumer groups: opening and removing them, and assigning each item to one worker.

use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

use super::{
    Consumers, eviction::EvictedGroups, report_gap, retention::Retention, start::Start,
    undelivered::Unacknowledged,
};
use crate::{
    ids::{ProducerId, StreamId, SubscriptionId},
    limits,
    streams::{
        Change, Counter, DeadJob, Output, Owner, ProducerConfig,
        consumer_group::{Assignment, ConsumerGroup, DeadLetter, Vacancy, VacancyCause},
        context::{Cx, Timer},
        frames::{self, Credit, Order},
        log::{Cursor, Log},
        outgoing_subscription::Outgoing,
        reports::{Report, Work},
        spans,
    },
    support::{
        invariants::{Check, Invariants},
        sorted::SortedMap,
    },
    time::Instant,
    trace::SpanTable,
};

/// The consumer groups of a producer (STR-29).
#[derive(Debug)]
pub(super) struct ConsumerGroups {
    producer: ProducerId,
    stream: StreamId,
    groups: SortedMap<Arc<str>, ConsumerGroup>,
    evicted: EvictedGroups,
    /// The groups that have ended. A late worker must not start them again.
    ended: Vec<Arc<str>>,
    /// True if the jobs of a removed group return to the host (STR-20).
    returns_jobs: bool,
    disconnects_lagging: bool,
    job_silence: Option<Duration>,
    /// The job counts that were last reported to the host.
    work: Work,
    /// The total number of redeliveries.
    repeats: u64,
    /// The first item that a group left unconfirmed. Neither it nor a later one is reported as
    /// arrived.
    undone_from: u64,
}

impl ConsumerGroups {
    pub(super) fn new(producer: ProducerId, config: &ProducerConfig) -> Self {
        Self {
            producer,
            stream: config.stream,
            groups: SortedMap::new(),
            evicted: EvictedGroups::default(),
            ended: Vec::new(),
            returns_jobs: config.undelivered,
            disconnects_lagging: config.disconnect_lagging,
            job_silence: config.job_silence,
            work: Work::default(),
            repeats: 0,
            undone_from: u64::MAX,
        }
    }

    pub(super) const fn by_name(&self) -> &SortedMap<Arc<str>, ConsumerGroup> {
        &self.groups
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn of(&self, worker: &Outgoing) -> Option<&ConsumerGroup> {
        self.groups.get(worker.group.as_ref()?)
    }

    pub(super) fn get_mut(&mut self, name: &Arc<str>) -> Option<&mut ConsumerGroup> {
        self.groups.get_mut(name)
    }

    /// Returns `true` if a group of this name exists or has ended.
    pub(super) fn has_served(&self, name: &Arc<str>) -> bool {
        self.groups.contains_key(name) || self.ended.contains(name)
    }

    /// Returns `true` if a worker of this group may still subscribe to a closing producer.
    pub(super) fn accepts_late(&self, name: &str) -> bool {
        self.ended.len() < limits::CONSUMER_GROUPS && self.ended.iter().all(|it| **it != *name)
    }

    /// Returns `true` if a flush of the items before `upto` need not wait for any group.
    pub(super) fn have_done(&self, upto: u64) -> bool {
        upto <= self.undone_from && self.groups.values().all(|group| group.has_done(upto))
    }

    /// STR-32: returns the earlier of `slowest` and the position of the slowest consumer group.
    #[inline(never)]
    pub(super) fn slowest(&self, slowest: Cursor) -> Cursor {
        let holding = self.groups.values().map(|group| group.cursor);
        holding.chain([slowest]).min_by_key(|cursor| cursor.seq).unwrap_or(slowest)
    }

    /// Returns the shared name of a group, creating the group if the limit allows.
    pub(super) fn open(
        &mut self,
        name: &str,
        start: Option<Start>,
        retention: Option<&mut Retention>,
        max_deliveries: Option<u32>,
        log: &Log,
        cx: &mut Cx<'_>,
    ) -> Option<Arc<str>> {
        if let Some((name, _)) = self.groups.get_key_value(name) {
            return Some(Arc::clone(name));
        }
        // Making room may forget the oldest evicted group, which may be this one.
        let lost_from = self.evicted.lost_from(name);
        if self.groups.len() >= limits::CONSUMER_GROUPS && !self.evict_one(log, cx) {
            return None;
        }
        self.evicted.remove(name);
        let start = start.filter(|_| lost_from.is_none());
        let (retains, next) = (retention.is_some(), log.next());
        let newcomer = || retention.map_or(next, |it| it.start_for_newcomer(cx.now()));
        let first = start.map_or_else(newcomer, |it| it.first);
        let mut group = ConsumerGroup::new(log.seek(first), max_deliveries, self.job_silence);
        group.withheld.insert(group.cursor.seq..first);
        group.lost_from = lost_from;
        if lost_from.is_none() {
            group.first_due = group.cursor.seq;
        }
        group.vacancy = vacancy(group.cursor.seq, VacancyCause::NoneAllowed, retains);
        let name: Arc<str> = name.into();
        self.groups.insert(Arc::clone(&name), group);
        Some(name)
    }

    /// Makes room for a new consumer group. Returns `false` if every group has workers or is still
    /// waited for.
    fn evict_one(&mut self, log: &Log, cx: &mut Cx<'_>) -> bool {
        let end = log.next();
        let is_overdue =
            |since| self.disconnects_lagging && since + limits::CONSUMER_GROUP_IDLE <= cx.now();
        let candidates = self.groups.iter().filter(|(_, group)| {
            group.is_empty() && (group.has_done(end) || group.empty_since.is_some_and(is_overdue))
        });
        let victim = candidates.min_by_key(|(_, group)| (!group.has_done(end), group.empty_since));
        let Some((name, _)) = victim else { return false };
        self.evict(Arc::clone(name), log, cx);
        true
    }

    fn evict(&mut self, name: Arc<str>, log: &Log, cx: &mut Cx<'_>) {
        let Some(group) = self.groups.remove(&name) else { return };
        self.evicted.add(name, &group, self.stream);
        self.report_undone(group, log.next(), cx);
    }

    /// Ends the open ranges of withheld items at the host's count. A worker may have brought its
    /// ranges to its group before that count.
    pub(super) fn on_accepted(&mut self, total: u64) {
        for group in self.groups.values_mut() {
            group.withheld.close_at(total);
        }
    }

    /// STR-29: assigns items to the workers of each group while there are items and capacity, and
    /// reports the groups' dead letters.
    #[inline(never)]
    pub(super) fn assign(
        &mut self,
        log: &Log,
        spans: &SpanTable,
        consumers: &mut Consumers,
        unacknowledged: &mut Option<Unacknowledged>,
        cx: &mut Cx<'_>,
    ) {
        let (producer, stream) = (self.producer, self.stream);
        let owner = Owner::Producer(producer);
        for (name, group) in &mut self.groups {
            for DeadLetter { number, deliveries, reason, item: data } in group.dead.drain(..) {
                let workers = Arc::clone(name);
                let job = DeadJob { producer, workers, number, deliveries, reason, data };
                cx.shared.reports.dead.push(job);
            }
            loop {
                if let Some((to, gap)) = group.skip_withheld(log) {
                    announce_skipped(producer, to, gap, consumers, cx);
                }
                let Some(assignment) = group.assign(log, cx.now()) else { break };
                let Assignment { to: subscription, deliveries, items, fresh, proceeds, gap } =
                    assignment;
                let Some(worker) = consumers.get_mut(&subscription) else { break };
                if let Some((first, last)) = gap {
                    if fresh {
                        cx.publish(Change::Gap { owner, subscription, first, last });
                    }
                    worker.notify(frames::SKIPPED, &(first, last), cx);
                }
                if let Some(unacknowledged) = unacknowledged {
                    unacknowledged.remove(items.first, items.items);
                }
                self.repeats += u64::from(deliveries > 1);
                spans::send(spans, (items.first, items.items), worker, cx);
                let head =
                    frames::jobs_head(items.first, items.items, deliveries, items.data.len());
                worker.add_undrained(head.len() + items.data.len());
                group.block(subscription, worker.is_channel_full());
                worker.cursor = group.cursor;
                worker.sent.items += u64::from(items.items);
                worker.sent.bytes += items.payload;
                cx.write(worker.channel, head, items.data);
                if proceeds {
                    order(worker, Order::Proceed(items.first), cx);
                }
                let (count, bytes) = (items.items, items.payload as u32);
                cx.out.push(Output::Count(Counter::Sent { stream, items: count, bytes }));
                // A worker never lags, because items that it has no room for go to other workers.
                let (Credit { items, bytes }, next, before) = (worker.sent, u64::MAX, u64::MAX);
                cx.publish(Change::Progress { owner, subscription, items, bytes, next, before });
            }
        }
    }

    /// Handles the groups' timer: recalls the jobs of stalled workers, and removes the groups
    /// that have been empty too long.
    pub(super) fn on_timer(
        &mut self,
        patience: Patience,
        log: &Log,
        consumers: &mut Consumers,
        cx: &mut Cx<'_>,
    ) {
        let now = cx.now();
        for stalled in self.groups.values_mut().flat_map(|group| group.check(now)) {
            if let Some(worker) = consumers.get_mut(&stalled) {
                order(worker, Order::Recall, cx);
            }
        }
        for name in self.groups.keys().cloned().collect::<Vec<_>>() {
            let deadline = self.groups.get(&name).and_then(|group| patience.deadline(group));
            match patience {
                _ if deadline.is_none_or(|at| now < at) => {}
                Patience::Sealed { total } => self.abandon(&name, total, cx),
                Patience::Closing => self.abandon(&name, log.next(), cx),
                Patience::Blocking { .. } | Patience::Unlimited => self.evict(name, log, cx),
            }
        }
    }

    /// STR-70: returns the workers that must be disconnected for their silence.
    pub(super) fn silent_workers(&mut self, now: Instant) -> Vec<SubscriptionId> {
        self.groups.values_mut().flat_map(|group| group.check_silence(now)).collect()
    }

    /// Returns `true` if [`settle`](Self::settle) has anything to do.
    pub(super) const fn are_active(&self) -> bool {
        !self.groups.is_empty() || self.work.unconfirmed > 0
    }

    /// Reports changed job counts to the host, and updates the groups' timer.
    #[inline(never)]
    pub(super) fn settle(
        &mut self,
        patience: Patience,
        is_shut: bool,
        log: &Log,
        consumers: &Consumers,
        cx: &mut Cx<'_>,
    ) {
        let unconfirmed = self.groups.values().map(|group| group.unconfirmed() as u64).sum();
        let slowest = self.slowest(log.end()).seq;
        let mut others = consumers.values().filter(|consumer| consumer.applies_backpressure());
        let waits = is_shut && others.all(|consumer| consumer.cursor.seq >= slowest);
        let work = Work { unconfirmed, repeated: self.repeats, waits };
        if work != self.work {
            self.work = work;
            cx.shared.reports.push(Report::Work { producer: self.producer, work });
        }
        let now = cx.now();
        let due = self.groups.values().filter(|group| !group.is_empty());
        let due = due
            .flat_map(|group| [group.next_due(now), group.check_at, group.silence_check_at])
            .flatten();
        let over = self.groups.values().filter_map(|group| patience.deadline(group));
        let (timer, next) = (Timer::ConsumerGroups(self.producer), due.chain(over).min());
        if cx.shared.timers.at(&timer) != next {
            cx.set_timer(timer, next);
        }
    }

    /// STR-33: gives disconnected workers time to reconnect to a closing producer.
    pub(super) fn on_closing(&mut self, now: Instant) {
        for group in self.groups.values_mut().filter(|group| group.is_empty()) {
            group.empty_since = Some(now);
        }
    }

    /// Permanently removes a group of a closing producer.
    pub(super) fn end(&mut self, name: &Arc<str>) -> Option<ConsumerGroup> {
        let group = self.groups.remove(name)?;
        self.ended.push(Arc::clone(name));
        Some(group)
    }

    /// STR-52: drops all groups without reporting their jobs.
    pub(super) fn clear(&mut self) {
        self.groups.clear();
    }

    /// STR-33: ends all consumer groups, because the node is shutting down.
    pub(super) fn abandon_all(&mut self, log: &Log, cx: &mut Cx<'_>) {
        for name in self.groups.keys().cloned().collect::<Vec<_>>() {
            self.abandon(&name, log.next(), cx);
        }
    }

    /// Removes a consumer group of a producer whose items stop at `end`. A flush fails if it leaves
    /// items unconfirmed.
    fn abandon(&mut self, name: &Arc<str>, end: u64, cx: &mut Cx<'_>) {
        let Some(group) = self.end(name) else { return };
        if !group.has_done(end) {
            self.undone_from = self.undone_from.min(group.first_unconfirmed());
        }
        self.report_undone(group, end, cx);
    }

    /// Reports the items before `end` that a removed consumer group has not confirmed.
    fn report_undone(&self, mut group: ConsumerGroup, end: u64, cx: &mut Cx<'_>) {
        let producer = self.producer;
        let items = group.unconfirmed() as u64 + end.saturating_sub(group.cursor.seq);
        if items > 0 {
            cx.shared.reports.push(Report::Undone { producer, items });
        }
        if self.returns_jobs {
            for (_, data) in group.take_jobs() {
                cx.out.push(Output::Undelivered { producer, items: 1, data });
            }
        }
    }

    pub(super) fn check_invariants(&self, end: u64, consumers: &Consumers, check: &Check) {
        for (name, group) in check.each(&self.groups) {
            group.check_invariants(check);
            let next = group.cursor.seq;
            assert!(next <= end, "group {name:?} is at item {next} of {end}");
            for worker in check.each(group.workers()) {
                let actual = consumers.get(&worker).and_then(|worker| worker.group.as_ref());
                assert_eq!(actual, Some(name), "the group of {worker:?}");
            }
        }
    }
}

/// How long a producer waits for a consumer group without workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Patience {
    Unlimited,
    /// Other consumers wait. A group is evicted after [`limits::CONSUMER_GROUP_IDLE`] if it is
    /// at the position that keeps the window shut, or holds up the flush of the items before
    /// `flushed`.
    Blocking {
        slowest: Option<u64>,
        flushed: Option<u64>,
    },
    /// The host has accepted its last item. The group ends after [`limits::CONSUMER_GROUP_IDLE`].
    Sealed {
        total: u64,
    },
    /// The group ends after [`limits::RETURN`].
    Closing,
}

impl Patience {
    fn deadline(self, group: &ConsumerGroup) -> Option<Instant> {
        let since = group.empty_since?;
        match self {
            Self::Unlimited => None,
            Self::Blocking { slowest, flushed } => {
                let blocks = slowest == Some(group.cursor.seq)
                    || flushed.is_some_and(|upto| !group.has_done(upto));
                blocks.then(|| since + limits::CONSUMER_GROUP_IDLE)
            }
            Self::Sealed { .. } => Some(since + limits::CONSUMER_GROUP_IDLE),
            Self::Closing => Some(since + limits::RETURN),
        }
    }
}

/// Reports a gap of a consumer group at both ends.
pub(super) fn announce_skipped(
    producer: ProducerId,
    to: SubscriptionId,
    gap: (u64, u64),
    consumers: &mut Consumers,
    cx: &mut Cx<'_>,
) {
    report_gap(producer, to, gap.0..gap.1 + 1, cx);
    if let Some(worker) = consumers.get_mut(&to) {
        worker.notify(frames::SKIPPED, &gap, cx);
    }
}

/// STR-51: returns the vacancy from this item on. Retained items wait for any worker (STR-53).
pub(super) fn vacancy(first: u64, cause: VacancyCause, retains: bool) -> Option<Vacancy> {
    (!retains).then_some(Vacancy { first, cause })
}

/// Sends an `ORDER` frame to a worker. There are at most three per delivery, so unsent bytes
/// stay bounded.
pub(super) fn order(worker: &mut Outgoing, order: Order, cx: &mut Cx<'_>) {
    worker.notify(frames::ORDER, &order, cx);
}
