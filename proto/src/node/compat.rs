//! The released interface of the node.

use super::*;
use crate::{
    inspect::{Report, Topic},
    support::compat::forward_views,
};

/// The released interface of [`NodeCore`]. Its [`handle`](Core::handle) discards every output that
/// is not an [`Action`], such as those of functions and eventual collections.
#[derive(Debug)]
pub struct Node {
    core: NodeCore,
    outputs: Outbox<Output>,
}

impl Node {
    /// See [`NodeCore::new`].
    #[must_use]
    pub fn new(config: Config, network: NetworkId, me: PeerId, seed: [u8; 32], now: Now) -> Self {
        Self { core: NodeCore::new(config, network, me, seed, now), outputs: Outbox::new() }
    }

    /// See [`NodeCore::with_memory_budget`].
    #[must_use]
    pub fn with_memory_budget(self, bytes: u64) -> Self {
        Self { core: self.core.with_memory_budget(bytes), ..self }
    }

    /// See [`NodeCore::with_keep_alive_control`].
    #[must_use]
    pub const fn with_keep_alive_control(mut self) -> Self {
        self.core.router.controls_keep_alive = true;
        self
    }

    /// Handles an event, and returns all outputs, as [`NodeCore`] does.
    pub fn step(&mut self, now: Now, event: Event, out: &mut Outbox<Output>) {
        self.core.handle(now, event, out);
    }

    const fn core(&self) -> &NodeCore {
        &self.core
    }

    forward_views! { NodeCore:
        [const] date_correction() -> i64;
        [const] members_version() -> u64;
        [const] paths() -> &Paths;
        [] catalog() -> &Catalog;
        [] clock_ahead() -> i64;
        [] eventual(collection: &GroupId) -> Option<&Collection>;
        [] inspect(now: Now) -> Report;
        [] inspect_topic(now: Now, topic: &mut Topic);
        [] is_missing_member(peer: &PeerId) -> bool;
        [] members() -> impl Iterator<Item = EndpointAddr>;
        [] memory_reserved() -> u64;
        [] why(now: Now, question: &Question) -> Why;
    }
}

impl Core for Node {
    type Env<'a> = Now;
    type Event = Event;
    type Action = Action;

    fn handle(&mut self, now: Now, event: Event, out: &mut Outbox<Action>) {
        self.core.handle(now, event, &mut self.outputs);
        for output in self.outputs.drain() {
            if let Output::Action(action) = output {
                out.push(action);
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.core.deadline()
    }
}

impl Invariants for Node {
    fn check_invariants(&self, check: &Check) {
        self.core.check_invariants(check);
    }
}
