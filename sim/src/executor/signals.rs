//! Awaits every signal of a group's handles again and again, and checks each when it fires.

use std::future::pending;

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, join_all},
};
use mosaik_driver::groups::{Admin, GroupFuture, SyncError};
use mosaik_proto::{
    groups::{Blocked, Index, Outcome, Output, Status},
    internal::sorted::SortedMap,
    node::Action,
    raft::Role,
    rng::Rng,
    time::Instant,
};

use super::{Host, World};
use crate::{
    checkers::signals::{CutSince, MemberId, Signals, explain},
    net::HostId,
    swarm::millis,
};

/// The handle of a group or collection. Collections have their own versions of these signals.
pub(crate) trait Handle: Sync {
    fn admin(&self) -> Admin;
    /// The last write that local reads show.
    fn applied(&self) -> Index;
    fn online(&self) -> GroupFuture<()>;
    fn offline(&self) -> GroupFuture<()>;
    fn loaded(&self) -> GroupFuture<()>;
    fn updated(&self) -> GroupFuture<Index>;
    fn reaches(&self, index: Index) -> GroupFuture<()>;
    fn sync(&self) -> GroupFuture<Result<Index, SyncError>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Signal {
    Status,
    Online,
    Loaded,
    Sync,
    Redundant,
    Updated,
    Reaches,
    LogAdvanced,
    LeaderElected,
    Offline,
    LeaderChanged,
    IsLeader,
    IsFollower,
    Closed,
}

impl Signal {
    /// The signals that fire on every member of a healthy group that is being written to.
    const LIVE: [Self; 9] = [
        Self::Status,
        Self::Online,
        Self::Loaded,
        Self::Sync,
        Self::Redundant,
        Self::Updated,
        Self::Reaches,
        Self::LogAdvanced,
        Self::LeaderElected,
    ];
    const OTHERS: [Self; 5] =
        [Self::Offline, Self::LeaderChanged, Self::IsLeader, Self::IsFollower, Self::Closed];

    /// The longest time between firing and being awaited again, in milliseconds.
    const fn pause_ms(self) -> u64 {
        match self {
            Self::Status | Self::Online => 300,
            _ => 2_000,
        }
    }
}

/// The oracles of a world that checks signals.
#[derive(Debug, Default)]
pub(super) struct Oracles {
    pub(super) signals: Signals,
    /// When each signal last fired on each host.
    fired: SortedMap<(HostId, Signal), Instant>,
    /// True once the watchers should stop.
    over: bool,
}

impl Oracles {
    pub(super) fn action(&mut self, now: Instant, host: HostId, action: &Action) {
        self.signals.action(now, host, action);
        if let Action::Group { group, output: Output::Outcome { count, outcome, .. } } = action
            && let Outcome::Committed { index } = outcome
            && let Some(lineage) = self.signals.published((host, *group)).and_then(|it| it.lineage)
        {
            self.signals.acknowledged(now, lineage, Index(index.0 + u64::from(*count) - 1));
        }
    }
}

impl World {
    /// Records what the oracles of [`watch`] need. Call it before any node runs.
    pub(crate) fn check_signals(&mut self) {
        self.kernel().with(|state| state.oracles = Some(Oracles::default()));
    }

    /// Succeeds once the signals of a healthy group have fired on every host from `since` on, which
    /// stops the watchers.
    pub(crate) fn have_signals_fired(&self, since: Instant) -> Result<(), String> {
        let hosts = self.hosts();
        self.kernel().with(|state| {
            let oracles = state.oracles.as_mut().ok_or("signals are not checked")?;
            let mut all = hosts.flat_map(|host| Signal::LIVE.map(|it| (host, it)));
            let silent = all.find(|it| oracles.fired.get(it).is_none_or(|at| *at < since));
            oracles.over = silent.is_none();
            silent.map_or(Ok(()), |(host, it)| Err(format!("{it:?} does not fire on {host}")))
        })
    }
}

/// Watches the signals of a handle. Never resolves.
pub(crate) async fn watch(host: &Host, handle: &dyn Handle, rng: &Rng) {
    let admin = handle.admin();
    let watcher = Watcher { host, handle, id: (host.id(), *admin.id()), admin };
    let signals = Signal::LIVE.into_iter().chain(Signal::OTHERS);
    join_all(signals.map(|it| watcher.repeat(it, rng.fork(&format!("{it:?}"))))).await;
    pending().await
}

struct Watcher<'a> {
    host: &'a Host,
    handle: &'a dyn Handle,
    admin: Admin,
    id: MemberId,
}

/// Resolves to the oracle's verdict when a signal fires, or to `None` if the call failed.
type Firing<'a> = BoxFuture<'a, Option<Result<(), String>>>;

impl Watcher<'_> {
    async fn repeat(&self, signal: Signal, mut rng: Rng) {
        while self.with_oracles(|oracles| !oracles.over) {
            let firing = self.call(signal);
            // A slow watcher polls its future long after creating it.
            let pause = self.host.pause();
            if !pause.is_zero() {
                self.host.sleep(pause).await;
            }
            if let Some(verdict) = firing.await {
                let (now, host) = (self.host.world_now(), self.host.id());
                self.with_oracles(|oracles| oracles.fired.insert((host, signal), now));
                if let Err(what) = verdict {
                    self.host.fail(what);
                }
            }
            self.host.sleep(millis(&mut rng, 1, signal.pause_ms())).await;
        }
    }

    fn call(&self, signal: Signal) -> Firing<'_> {
        let (handle, when, id) = (self.handle, self.admin.when(), self.id);
        let (called, before) = (self.host.world_now(), handle.applied());
        match signal {
            Signal::Status => self.then(when.status_is(|_| Some(())), |it, ()| it.status()),
            Signal::Online => self.then(handle.online(), |it, ()| it.online()),
            Signal::Offline => self.then(handle.offline(), |it, ()| {
                holds("offline", it.handle.online().now_or_never().is_none())
            }),
            Signal::Loaded => self.then(handle.loaded(), move |it, ()| {
                it.ask(|signals| signals.loaded(id, handle.applied()))
            }),
            Signal::Sync => {
                let sync = handle.sync();
                Box::pin(async move { Some(self.synced(called, sync.await.ok()?)) })
            }
            Signal::Redundant => self.then(self.admin.redundant(), move |it, ()| {
                it.ask(|signals| signals.redundant(called, id))
            }),
            Signal::Updated => self.then(handle.updated(), move |_, at| {
                holds("updated", at != before && handle.applied() >= at)
            }),
            Signal::Reaches => self.then(handle.reaches(before.next()), move |_, ()| {
                holds("reaches", handle.applied() > before)
            }),
            Signal::LogAdvanced => self.then(when.log().advanced(), move |it, at| {
                it.ask(|signals| signals.logged(id, at.index()))
            }),
            Signal::LeaderElected => self.then(when.leader_elected(), move |it, leader| {
                it.ask(|signals| signals.leader(id, leader))?;
                holds("leader_is", when.leader_is(leader).now_or_never().is_some())
            }),
            Signal::LeaderChanged => {
                let former = self.admin.status().leader;
                self.then(when.leader_changed(), move |it, leader| {
                    it.ask(|signals| signals.leader(id, leader))?;
                    holds("leader_changed", Some(leader) != former)
                })
            }
            Signal::IsLeader => {
                self.then(when.is_leader(), |it, ()| holds("is_leader", it.leads()))
            }
            Signal::IsFollower => {
                self.then(when.is_follower(), |it, ()| holds("is_follower", !it.leads()))
            }
            Signal::Closed => self.then(when.closed(), |it, ()| {
                holds("closed", it.host.stopping().now_or_never().is_some())
            }),
        }
    }

    /// Runs an oracle in the poll in which a future resolves.
    fn then<'a, T: 'static>(
        &'a self,
        future: GroupFuture<T>,
        oracle: impl FnOnce(&Self, T) -> Result<(), String> + Send + 'a,
    ) -> Firing<'a> {
        Box::pin(future.map(move |value| Some(oracle(self, value))))
    }

    fn status(&self) -> Result<(), String> {
        let (status, applied) = (self.admin.status(), self.handle.applied());
        self.unless_thawing(|signals, now, cut| signals.status(now, self.id, &status, applied, cut))
    }

    fn online(&self) -> Result<(), String> {
        let applied = self.handle.applied();
        self.unless_thawing(|signals, now, _| signals.online(now, self.id, applied))
    }

    fn synced(&self, called: Instant, index: Index) -> Result<(), String> {
        holds("in sync", self.handle.applied() >= index)?;
        let Some(lineage) = self.admin.status().lineage else { return Ok(()) };
        self.ask(|signals| signals.synced(called, lineage, index))
    }

    /// Returns true if the core was elected, and is online or only waits for its state machine.
    fn leads(&self) -> bool {
        self.with_oracles(|oracles| {
            let status = oracles.signals.published(self.id);
            let serves = |it: &Status| it.online || it.blocked == Some(Blocked::Lagging);
            status.is_some_and(|status| status.role == Role::Leader && serves(status))
        })
    }

    /// Runs an oracle with time bounds, unless the event loop may not have run since a freeze.
    fn unless_thawing(
        &self,
        oracle: impl FnOnce(&Signals, Instant, CutSince<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        self.host.kernel.with(|state| match &state.oracles {
            Some(oracles) if state.hosts[self.id.0.0].frozen_until < state.now => {
                oracle(&oracles.signals, state.now, &|a, b| state.net.cut_since(a, b))
            }
            _ => Ok(()),
        })
    }

    fn ask(&self, oracle: impl FnOnce(&Signals) -> Result<(), String>) -> Result<(), String> {
        self.with_oracles(|oracles| oracle(&oracles.signals))
    }

    fn with_oracles<R>(&self, with: impl FnOnce(&mut Oracles) -> R) -> R {
        self.host.kernel.with(|state| with(state.oracles.get_or_insert_default()))
    }
}

fn holds(signal: &str, is_true: bool) -> Result<(), String> {
    explain(signal, || is_true.then_some(()).ok_or_else(|| "it fired too early".to_owned()))
}
