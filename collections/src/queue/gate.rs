//! The gate that switches a queue or a store to the current job rules (QUE-23).

use std::{pin::pin, time::Duration};

use futures_util::future::select;
use mosaik_driver::{
    groups::{Group, GroupFuture},
    internal::WriteOptions,
};
use mosaik_proto::collections::queue::Command;

use super::Queue;
use crate::{
    Error, OpenError, Store, Value, When,
    content::queue::Jobs,
    handle::Handle,
    open::Creation,
    part_id::Part,
    store_machine::{self, StoreMachine},
    write::{WriteFuture, execute},
};

/// How long a write waits for the gate.
const ENABLE_TIMEOUT: Duration = Duration::from_secs(5);

impl Store<true> {
    /// Enables the current job rules for all queues of this store, permanently. It returns at once if
    /// they are enabled, and otherwise needs a quorum. A writer does this by itself once a queue is
    /// in use, so programs need not call it.
    ///
    /// From then on:
    ///
    /// - a delivery that could make a job a dead letter counts only if the job was started, whereas
    ///   before, every assignment to a lost worker counts;
    /// - a job that [keeps crashing](crate::Worker::with_max_crashes) its workers is set aside;
    /// - a worker leaves jobs that it cannot decode to other workers;
    /// - a dead letter cannot be confirmed;
    /// - [`postpone`](crate::Job::postpone), [`pause`](Queue::pause) and [`replace`](Queue::replace) work.
    ///
    /// Until then, `postpone`, `pause` and `replace` try it first, and so send nothing unless they are
    /// awaited. A `pause` or `replace` that is dropped then fails the next awaited write.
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
    /// Returns true if the local replica has applied [`enable_sessions`](Self::enable_sessions).
    #[must_use]
    pub fn has_sessions(&self) -> bool {
        self.0.has_sessions()
    }

    /// Enables the current job rules, as [`Store::enable_sessions`] describes. For a queue in a store,
    /// it enables them for the whole store.
    ///
    /// # Errors
    /// As [`Store::enable_sessions`].
    #[must_use = "the rules are enabled when the future is awaited"]
    pub fn enable_sessions(&self) -> GroupFuture<Result<(), OpenError>> {
        self.0.enable_sessions()
    }
}

async fn enable_in_store(store: Group<StoreMachine>) -> Result<(), OpenError> {
    let command = || Ok(store_machine::Command::EnableSessions);
    let creation = Creation {
        admin: store.admin(),
        when: &When::new(store.when()),
        exists: &|| store.read(StoreMachine::has_sessions),
        write: &|| Box::pin(execute(&store, store.scope(), command(), WriteOptions::default())),
    };
    creation.run().await
}

impl StoreMachine {
    pub(crate) fn has_sessions(&self) -> bool {
        self.has_data(&Part::SESSIONS)
    }
}

impl<T: Value> Handle<Jobs<T>> {
    /// Returns true if the local replica has passed the gate, so that gated commands may be sent.
    pub(super) fn has_sessions(&self) -> bool {
        match self.store() {
            Some((store, _)) => store.read(StoreMachine::has_sessions),
            None => self.read(|jobs| jobs.queue.is_gated()),
        }
    }

    fn enable_sessions(&self) -> GroupFuture<Result<(), OpenError>> {
        if let Some((group, _)) = self.store() {
            return Box::pin(enable_in_store(group.clone()));
        }
        let queue = self.clone();
        Box::pin(async move {
            let creation = Creation {
                admin: queue.admin(),
                when: queue.when(),
                exists: &|| queue.has_sessions(),
                write: &|| queue.write((), Ok(Command::EnableSessions)),
            };
            creation.run().await
        })
    }

    /// Starts a write that needs the gate. It first tries to pass the gate, because this may be the
    /// first use of the queue (QUE-32).
    pub(super) fn after_gate<I: 'static, R: 'static>(
        &self,
        write: impl FnOnce() -> WriteFuture<I, R> + Send + Sync + 'static,
    ) -> WriteFuture<I, R> {
        if self.has_sessions() {
            return write();
        }
        let admin = self.admin();
        let enabled = self.enable_sessions();
        let mut unsent = self.unsent_write();
        // A deadline counts from this call, although the write is queued later.
        _ = admin.time_left();
        Box::pin(async move {
            unsent.report();
            // Enabling waits for a new group without a time limit, which a write must not.
            if admin.sync_unless_new().await.is_ok() {
                let time = admin.time_left().map_or(ENABLE_TIMEOUT, |it| it.min(ENABLE_TIMEOUT));
                select(enabled, pin!(admin.pause(time))).await;
            }
            write().await
        })
    }

    /// Fails a write that needs the gate.
    pub(super) fn needs_sessions<I: Send + Sync + 'static, R: 'static>(
        &self,
        input: I,
    ) -> WriteFuture<I, R> {
        let why = "this call needs the current job rules, and no quorum has enabled them yet; retry when the queue is online";
        self.refuse(Error::Unavailable(input, why.into()))
    }
}
