//! The calls that the core has refused, until they are audited (JSON-58).
//!
//! The core refuses a call before its operation is known, and the client repeats it for a second. So
//! the line waits for the client's report, which has the operation and replaces it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures::FutureExt;
use mosaik_driver::LocalNode;
use mosaik_proto::{
    PeerId,
    discovery::PeerEntry,
    limits::{CALL_AGAIN_MAX, CALL_GRACE},
};

use crate::{
    memory::Spawn,
    wait::{SECOND, lock},
    wire::Function,
};

/// How long a refusal waits for a report. The last repetition can follow the grace by a whole backoff.
const PATIENCE: Duration = CALL_GRACE.saturating_add(CALL_AGAIN_MAX).saturating_add(SECOND);
/// The time after which a call that is still repeated was not just a request for the kind.
const PERSISTENCE: Duration = Duration::from_millis(500);
/// The refusals that wait. Further ones are logged at once.
const WAITING: usize = 1_024;

pub(super) struct Refusals {
    clock: LocalNode,
    spawn: Spawn,
    state: Mutex<State>,
}

/// The line for a refusal.
pub(super) struct Refusal {
    /// False if the caller may use the name's other function. A client asks both for the kind, and
    /// abandons the one that refuses.
    pub(super) is_certain: bool,
    pub(super) log: Box<dyn FnOnce() + Send>,
}

#[derive(Default)]
struct State {
    waiting: BTreeMap<Key, Waiting>,
    has_task: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    peer: PeerId,
    /// Tells apart the processes that use one key in turn.
    started_ms: i64,
    name: String,
    function: Function,
}

struct Waiting {
    refusal: Refusal,
    since: Duration,
}

impl Refusals {
    pub(super) fn new(clock: LocalNode, spawn: Spawn) -> Self {
        Self { clock, spawn, state: Mutex::default() }
    }

    /// Records a refused call.
    pub(super) fn note(
        self: &Arc<Self>,
        peer: &PeerEntry,
        name: &str,
        function: Function,
        describe: impl FnOnce() -> Refusal,
    ) {
        let key = Key::new(peer, name, function);
        let now = self.clock.uptime();
        if let Some(waiting) = lock(&self.state).waiting.get_mut(&key) {
            waiting.refusal.is_certain |= now >= waiting.since + PERSISTENCE;
            return;
        }
        // This runs the program's validators, so it holds no lock.
        let refusal = describe();
        let mut state = lock(&self.state);
        if state.waiting.len() >= WAITING {
            drop(state);
            return refusal.conclude();
        }
        state.waiting.insert(key, Waiting { refusal, since: now });
        if !std::mem::replace(&mut state.has_task, true) {
            drop(state);
            (self.spawn)(log_when_due(Arc::downgrade(self), self.clock.clone()).boxed());
        }
    }

    /// Drops the refusals of a peer at one function of a name, or at all of them.
    pub(super) fn forget(&self, peer: &PeerEntry, name: &str, only: Option<Function>) {
        let mut state = lock(&self.state);
        for function in [Function::Read, Function::Write, Function::Wait] {
            if !state.waiting.is_empty() && only.is_none_or(|only| only == function) {
                state.waiting.remove(&Key::new(peer, name, function));
            }
        }
    }

    /// Logs the refusals that have waited long enough, and returns true if others remain.
    fn log_due(&self) -> bool {
        let now = self.clock.uptime();
        let mut state = lock(&self.state);
        let is_due = |_: &Key, waiting: &mut Waiting| waiting.since + PATIENCE <= now;
        let due: Vec<_> = state.waiting.extract_if(.., is_due).collect();
        state.has_task = !state.waiting.is_empty();
        let has_task = state.has_task;
        drop(state);
        for (_, waiting) in due {
            waiting.refusal.conclude();
        }
        has_task
    }
}

impl Drop for Refusals {
    fn drop(&mut self) {
        for waiting in std::mem::take(&mut lock(&self.state).waiting).into_values() {
            waiting.refusal.conclude();
        }
    }
}

impl Refusal {
    fn conclude(self) {
        if self.is_certain {
            (self.log)();
        }
    }
}

impl Key {
    fn new(peer: &PeerEntry, name: &str, function: Function) -> Self {
        let started_ms = peer.started_at().timestamp_millis();
        Self { peer: peer.id(), started_ms, name: name.into(), function }
    }
}

async fn log_when_due(refusals: Weak<Refusals>, clock: LocalNode) {
    while clock.sleep(PERSISTENCE).await && refusals.upgrade().is_some_and(|it| it.log_due()) {}
}
