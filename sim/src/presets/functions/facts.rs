//! What the simulation knows about handlers and paths, to judge callers by (FUN-15, FUN-16).

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use mosaik_proto::{
    internal::sorted::{SortedMap, SortedSet},
    time::Instant,
};

use crate::{
    cluster::lock,
    executor::{Host, World},
    net::HostId,
    world::Fault,
};

/// The time within which a change reaches a caller if no fault concerns either host.
const PROMPTLY: Duration = Duration::from_secs(2);
/// The time within which a caller that runs notices a lost node: the idle time before a ping, the
/// connection timeout, and a margin for packets in flight.
const DETECTION: Duration = Duration::from_secs(8);
/// The interval at which values that are read rather than awaited are checked.
pub(super) const SAMPLING: Duration = Duration::from_millis(50);

/// The hosts that serve the function, and the paths that are cut.
#[derive(Default)]
pub(super) struct Facts(Mutex<State>);

#[derive(Default)]
struct State {
    /// Whether each host serves the function, and since when that has been so.
    serving: SortedMap<HostId, (bool, Instant)>,
    cut_since: SortedMap<(HostId, HostId), Instant>,
    /// When each host's last freeze ends.
    thaw: SortedMap<HostId, Instant>,
    /// The hosts whose connections a fault may have affected.
    disturbed: SortedSet<HostId>,
    /// The calls that run, with their hosts.
    running: Vec<(u64, HostId)>,
    /// Whether each signal was last met, and the handlers that were listed then, by host and name.
    signals: SortedMap<(HostId, String), (bool, SortedSet<HostId>)>,
}

impl Facts {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    /// Records a fault that is about to be injected.
    pub(super) fn before(&self, fault: &Fault, world: &World) {
        let state = &mut *self.state();
        match fault {
            Fault::Cut(paths) => state.disturbed.extend(paths.iter().flat_map(|(a, b)| [*a, *b])),
            Fault::Reset(a, b) => state.disturbed.extend([*a, *b]),
            Fault::Crash(host) | Fault::Shutdown(host) => state.disturbed.extend([*host]),
            Fault::Freeze(host, time) => {
                state.disturbed.insert(*host);
                let thaw = state.thaw.entry(*host).or_default();
                *thaw = (*thaw).max(world.now() + *time);
            }
            Fault::Loss(_) | Fault::DialFailures(_) => state.disturbed.extend(world.hosts()),
            _ => {}
        }
    }

    /// Records which paths are cut after a fault.
    pub(super) fn after(&self, world: &World) {
        let state = &mut *self.state();
        for path in world.hosts().flat_map(|from| world.hosts().map(move |to| (from, to))) {
            if world.is_cut(path.0, path.1) {
                state.cut_since.entry(path).or_insert_with(|| world.now());
            } else {
                state.cut_since.remove(&path);
            }
        }
    }

    /// Replaces the set of hosts whose connections may be affected by a fault.
    pub(super) fn set_disturbed(&self, hosts: impl IntoIterator<Item = HostId>) {
        self.state().disturbed = hosts.into_iter().collect();
    }

    pub(super) fn set_serving(&self, host: &Host, serving: bool) {
        self.state().serving.insert(host.id(), (serving, host.world_now()));
    }

    /// Returns true if a program has dropped or registered its handler since then.
    pub(super) fn has_replaced_handler(&self, since: Instant) -> bool {
        self.state().serving.values().any(|(_, at)| *at >= since)
    }

    pub(super) fn start(&self, call: u64, host: HostId) {
        self.state().running.push((call, host));
    }

    pub(super) fn stop(&self, call: u64, host: HostId) {
        let running = &mut self.state().running;
        if let Some(at) = running.iter().position(|run| *run == (call, host)) {
            running.swap_remove(at);
        }
    }

    /// Forgets the signals that fired in a host's previous process.
    pub(super) fn on_restart(&self, host: HostId) {
        self.state().signals.retain(|(at, _), _| *at != host);
    }

    /// Records a signal of a caller that has existed since `built`, and checks its handlers.
    pub(super) fn report(
        &self,
        caller: (&Host, Instant),
        name: &str,
        met: bool,
        listed: SortedSet<HostId>,
    ) -> Result<(), String> {
        let state = &mut *self.state();
        for handler in state.serving.keys().chain(&listed) {
            state.judge(caller, *handler, listed.contains(handler))?;
        }
        state.signals.insert((caller.0.id(), name.to_owned()), (met, listed));
        Ok(())
    }

    /// Succeeds if no function runs, and every caller lists exactly the hosts that serve. There must
    /// be some if `served`, and each signal must last have fired accordingly.
    pub(super) fn settled(&self, served: bool) -> Result<(), String> {
        let State { serving, running, signals, .. } = &*self.state();
        let serving: SortedSet<_> = serving.iter().filter(|(_, it)| it.0).map(|it| *it.0).collect();
        // An awaited signal does not fire again when only the list changes.
        let is_right = |name: &str, met, listed: &SortedSet<_>| {
            met == served && (!name.starts_with("is_") || *listed == serving)
        };
        let wrong = signals.iter().find(|((_, name), (met, listed))| !is_right(name, *met, listed));
        if serving.is_empty() == served || wrong.is_some() {
            Err(format!("{serving:?} serve, and a signal is at {wrong:?}"))
        } else if !running.is_empty() {
            Err(format!("these calls still run: {running:?}"))
        } else {
            Ok(())
        }
    }
}

impl State {
    /// Checks that a caller which has existed since `built` is right to list a handler, or not to.
    fn judge(
        &self,
        (caller, built): (&Host, Instant),
        handler: HostId,
        listed: bool,
    ) -> Result<(), String> {
        let (me, now) = (caller.id(), caller.world_now());
        let (serves, since) = self.serving.get(&handler).copied().unwrap_or_default();
        let calm = !self.disturbed.contains(&me) && !self.disturbed.contains(&handler);
        if calm && listed != serves && now.since(since.max(built)) > PROMPTLY {
            return Err(format!(
                "{handler} serves: {serves} since {since:?}, but listed: {listed}"
            ));
        }
        let cut = self.cut_since.get(&(handler, me)).copied();
        let lost = cut.into_iter().chain((!serves).then_some(since)).min();
        let running_since = self.thaw.get(&me).copied().unwrap_or_default();
        match lost.filter(|_| listed) {
            Some(lost) if lost + PROMPTLY < built || lost.max(running_since) + DETECTION < now => {
                Err(format!("{handler} is listed, but has been out of reach since {lost:?}"))
            }
            _ => Ok(()),
        }
    }
}
