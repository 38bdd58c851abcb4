//! What the cores of one node draw on together.

use alloc::sync::Arc;

use spin::mutex::SpinMutex;

use crate::{ids::ChannelId, support::budget::Budget, tickets::TicketDeadlines, wire::Protocol};

/// The memory budget, ticket deadlines and channel ids of one node.
///
/// Clones refer to the same resources. Pass them to the `with_resources` method of every core of a
/// node, before its first input. A core that runs alone needs none.
#[derive(Clone, Debug)]
pub struct Resources {
    pub(crate) budget: Budget,
    tables: Tables,
}

#[derive(Clone, Debug)]
enum Tables {
    Own(State),
    /// The cores take turns, so the lock is never contended. It keeps them `Send` and `Sync`.
    Shared(Arc<SpinMutex<State>>),
}

#[derive(Clone, Debug, Default)]
struct State {
    ticket_deadlines: TicketDeadlines,
    next_channel: u64,
}

impl Resources {
    /// Creates resources without a memory budget, so that all buffers keep their configured sizes.
    #[must_use]
    pub fn new() -> Self {
        Self { budget: Budget::NONE, tables: Tables::Shared(Arc::default()) }
    }

    /// Adds a memory budget; see [`NodeCore::with_memory_budget`](crate::node::NodeCore::with_memory_budget).
    #[must_use]
    pub fn with_memory_budget(mut self, bytes: u64) -> Self {
        self.budget = Budget::new(bytes);
        self
    }

    /// Returns true if a buffer got less memory than it wanted, until the streams core has been told.
    #[must_use]
    pub fn is_memory_short(&self) -> bool {
        self.budget.is_short()
    }

    /// Creates the resources of a core that runs alone, and numbers its channels from `first`.
    pub(crate) const fn unshared(first: u64) -> Self {
        let state = State { ticket_deadlines: TicketDeadlines::new(), next_channel: first };
        Self { budget: Budget::NONE, tables: Tables::Own(state) }
    }

    /// Allocates the id of an outgoing channel.
    pub(crate) fn next_channel(&mut self, protocol: Protocol) -> ChannelId {
        self.with_state(|state| {
            state.next_channel += 1;
            protocol.channel(state.next_channel - 1)
        })
    }

    /// Lends the ticket deadlines. A ticket has one, whichever core sees it first (TKT-02).
    pub(crate) fn with_deadlines<R>(&mut self, act: impl FnOnce(&mut TicketDeadlines) -> R) -> R {
        self.with_state(|state| act(&mut state.ticket_deadlines))
    }

    fn with_state<R>(&mut self, act: impl FnOnce(&mut State) -> R) -> R {
        match &mut self.tables {
            Tables::Own(state) => act(state),
            Tables::Shared(state) => act(&mut state.lock()),
        }
    }
}

impl Default for Resources {
    fn default() -> Self {
        Self::new()
    }
}
