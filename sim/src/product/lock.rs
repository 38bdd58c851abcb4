//! Processes that contend for a lock.

use std::{
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use mosaik_collections::{Lock, LockGuard};
use mosaik_proto::rng::Rng;

use super::{
    Draw,
    home::{Home, PART, outcome, watch_outsider},
    retry,
};
use crate::{CheckError, Collection, Node, Rule, Workload, cluster::lock};

/// The longest time of the few holds that can outlast every session timeout.
const LONG_HOLD: Duration = Duration::from_secs(12);

/// Takes the lock again and again, and checks its tokens and that it has one holder.
#[derive(Debug)]
pub(super) struct LockUsers {
    home: Home,
    pause: Duration,
    longest_hold: Duration,
    session_timeout: Duration,
    guards: Mutex<Vec<Weak<LockGuard>>>,
}

impl Draw for LockUsers {
    const KIND: &str = "lock";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        let longest_hold = Duration::from_millis(if rng.chance(500_000) { 4_000 } else { 300 });
        let session_timeout = Duration::from_secs(if rng.chance(250_000) { 10 } else { 3 });
        Self {
            home: Home::draw(name, rng),
            pause,
            longest_hold,
            session_timeout,
            guards: Mutex::default(),
        }
    }
}

impl Workload for LockUsers {
    async fn run(&self, node: Node) {
        let handle = self.open(&node).with_session_timeout(self.session_timeout);
        node.expect_progress();
        let mut rng = node.rng();
        loop {
            node.next_operation(self.pause).await;
            let request = node.begin_read();
            let result = handle.lock().await;
            node.note_outcome(outcome(&node, &result));
            let Ok(guard) = result.map(Arc::new) else { continue };
            // A process that was suspended can get a guard that has already been passed on.
            if !guard.is_lost() {
                request.check_token(guard.token());
                self.check_exclusion(&node, &guard);
                node.note_guard(&guard);
            }
            node.sleep_up_to(if rng.chance(50_000) { LONG_HOLD } else { self.longest_hold }).await;
            if let Some(guard) = Arc::into_inner(guard).filter(|_| rng.chance(500_000)) {
                // If this fails, the lock is released in the background.
                let _ = guard.unlock().await;
            }
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let handle = self.open(&node);
        loop {
            retry(&node, || handle.sync()).await;
            let Some(holder) = handle.holder() else { return Ok(()) };
            node.note_error(format_args!("{holder} has the lock"));
            node.host().sleep(Duration::from_secs(1)).await;
        }
    }

    async fn intrude(&self, node: Node) {
        let name = self.home.name.as_str();
        let handle = <Lock>::reader_with_config(node.network(), name, node.config());
        watch_outsider(&node, || handle.try_is_locked() == Ok(true)).await;
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }

    fn collection(&self) -> Option<Collection> {
        Some(self.home.collection())
    }
}

impl LockUsers {
    fn open(&self, node: &Node) -> Lock {
        match self.home.store(node) {
            Some(store) => store.lock(PART),
            None => {
                <Lock>::writer_with_config(node.network(), self.home.name.as_str(), node.config())
            }
        }
    }

    /// Checks that no other guard, on any host, believes that it holds the lock.
    fn check_exclusion(&self, node: &Node, guard: &Arc<LockGuard>) {
        let others: Vec<_> = lock(&self.guards).iter().filter_map(Weak::upgrade).collect();
        if let Some(other) = others.iter().find(|other| !other.is_lost()) {
            let tokens = [other.token(), guard.token()];
            node.fail(Rule::Fencing, format_args!("two guards hold the lock at once: {tokens:?}"));
        }
        *lock(&self.guards) = others.iter().chain([guard]).map(Arc::downgrade).collect();
    }
}
