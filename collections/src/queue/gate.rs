//! The gate that switches a queue from the job rules of older logs to the current ones (QUE-23).

use mosaik_driver::{
    groups::{Group, GroupFuture},
    internal::WriteOptions,
};
use mosaik_proto::collections::{queue::Command, store::Part};

use super::Queue;
use crate::{
    OpenError, Store, Value, When,
    content::queue::Jobs,
    handle::Handle,
    open::Creation,
    store_machine::{self, StoreMachine},
    write::execute,
};

impl Store<true> {
    /// Makes the nodes of release 0.1.7 use the current job rules for all queues of this store,
    /// permanently. Later ones always do, so programs need not call it. It returns at once if that
    /// has been done, and otherwise needs a quorum.
    ///
    /// # Cancel safety
    /// If the future is dropped, the rules may or may not be enabled.
    ///
    /// # Errors
    /// [`OpenError`] without a quorum.
    #[must_use = "the rules are enabled when the future is awaited"]
    pub fn enable_sessions(&self) -> GroupFuture<Result<(), OpenError>> {
        Box::pin(enable_in_store(self.group().clone()))
    }
}

impl<T: Value> Queue<T, true> {
    /// Returns true, because this node's workers and writes always follow the current job rules.
    #[must_use]
    pub const fn has_sessions(&self) -> bool {
        true
    }

    /// See [`Store::enable_sessions`]. For a queue in a store, it applies to the whole store.
    ///
    /// # Errors
    /// As [`Store::enable_sessions`].
    #[must_use = "the rules are enabled when the future is awaited"]
    pub fn enable_sessions(&self) -> GroupFuture<Result<(), OpenError>> {
        if let Some((group, _)) = self.0.store() {
            return Box::pin(enable_in_store(group.clone()));
        }
        let queue = self.0.clone();
        Box::pin(async move {
            let creation = Creation {
                member: queue.member(),
                when: queue.when(),
                exists: &|| queue.read(|jobs| jobs.queue.is_gated()),
                write: &|| queue.write((), Ok(Command::EnableSessions)),
            };
            creation.run().await
        })
    }
}

async fn enable_in_store(store: Group<StoreMachine>) -> Result<(), OpenError> {
    let command = || Ok(store_machine::Command::EnableSessions);
    let creation = Creation {
        member: store.member(),
        when: &When::new(store.when()),
        exists: &|| store.read(|machine| machine.has_data(&Part::SESSIONS)),
        write: &|| Box::pin(execute(&store, store.scope(), command(), WriteOptions::default())),
    };
    creation.run().await
}

impl<T: Value> Handle<Jobs<T>> {
    /// QUE-32: queues the gate ahead of a command that depends on it, and does not pass it by itself.
    pub(super) fn pass_gate(&self) {
        if !self.read(|jobs| jobs.queue.is_gated()) {
            self.write_in_background(&Command::EnableSessions);
        }
    }
}
