//! Opens an exposed collection again after it was deleted (JSON-15).

use std::sync::{Arc, Mutex};

use futures::{
    FutureExt, StreamExt,
    channel::mpsc,
    future::{BoxFuture, select},
};
use mosaik_collections::OpenError;
use mosaik_driver::LocalNode;

use super::{Context, Replica, Resource};
use crate::{
    error::Result,
    wait::{SECOND, lock},
};

/// Makes the resource of a new collection with the same name and settings.
pub(super) type Reopen =
    Arc<dyn Fn() -> BoxFuture<'static, Result<Resource, OpenError>> + Send + Sync>;

/// What a name shares with the task that keeps it open.
pub(super) struct Successor {
    /// `None` until the first deletion.
    latest: Mutex<Option<Arc<Resource>>>,
    /// Tells the task that a request has found the collection deleted.
    wake: Mutex<mpsc::Sender<()>>,
}

impl Resource {
    /// Records how the collection of `handle` is opened again.
    pub(super) fn reopens<H, F>(mut self, handle: H, reopen: fn(H) -> F) -> Self
    where
        H: Into<Self> + Clone + Send + Sync + 'static,
        F: Future<Output = Result<H, OpenError>> + Send + 'static,
    {
        self.reopen = Some(Arc::new(move || {
            let reopened = reopen(handle.clone());
            Box::pin(async { Ok(reopened.await?.into()) })
        }));
        self
    }

    /// Makes the name outlive deletions of its collection, for as long as the `Api` is served.
    pub(crate) fn kept_open(mut self, context: &Context) -> Self {
        let Some(reopen) = self.reopen.take() else { return self };
        let (wake, woken) = mpsc::channel(0);
        let successor = Arc::new(Successor { latest: Mutex::default(), wake: Mutex::new(wake) });
        let clock = context.clock.clone();
        let task = Arc::clone(&successor).run(self.replica.clone(), reopen, woken, clock);
        // The channel has room for more tasks than an `Api` has names.
        _ = lock(&context.tasks).try_send(task.boxed());
        self.successor = Some(successor);
        self
    }

    /// Returns this resource, or the one that has replaced it.
    ///
    /// # Errors
    /// `Unavailable` between a deletion and the next resource.
    pub(crate) fn current(self: &Arc<Self>) -> Result<Arc<Self>> {
        let Some(successor) = &self.successor else { return Ok(Arc::clone(self)) };
        let current = Arc::clone(lock(&successor.latest).as_ref().unwrap_or(self));
        if current.replica.is_deleted() {
            // A full channel wakes the task too.
            _ = lock(&successor.wake).try_send(());
            return Err(current.replica.why_offline());
        }
        Ok(current)
    }
}

impl Successor {
    async fn run(
        self: Arc<Self>,
        mut replica: Replica,
        reopen: Reopen,
        mut woken: mpsc::Receiver<()>,
        clock: LocalNode,
    ) {
        while let Replica::Raft(admin, when) = replica.clone() {
            // A new group needs its founders, so all members join it at once. A collection in a store
            // waits for a request (JSON-15).
            select(admin.when().deleted(), woken.next()).await;
            if !when.is_deleted() {
                continue;
            }
            when.deleted().await;
            match reopen().await {
                Ok(resource) => {
                    tracing::info!(group = %admin, "an exposed collection was deleted; it is served empty");
                    replica = resource.replica.clone();
                    let _previous = lock(&self.latest).replace(Arc::new(resource));
                }
                Err(error) => {
                    tracing::warn!(group = %admin, %error, "cannot open a deleted collection again yet");
                    if !clock.sleep(SECOND).await {
                        return;
                    }
                }
            }
        }
    }
}
