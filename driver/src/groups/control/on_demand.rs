//! The control channel of a node without a data directory. It exists only while a group is blocked, so
//! that a healthy node has neither files nor a timer for it (ADM-11).

use std::{mem, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use mosaik_proto::{Digest, limits};

use super::{
    channel_dir::{self, ChannelDir},
    responder::Responder,
    server::Polling,
};
use crate::{
    bootstrap::address_book::{Books, HostBook},
    groups::{audit::Eventual, member::problem::Problem, registry::Registry},
    runtime::DynRuntime,
};

/// How long a group is blocked before the channel opens. Most starts and elections are shorter.
pub const OPEN_DELAY: Duration = Duration::from_secs(1);
/// How long an unused channel stays open, so that an operator can see the result of a command.
const LINGER: Duration = Duration::from_secs(10);

/// Serves the channel whenever it is needed. Does nothing with a data directory, or without a runtime
/// directory.
pub(crate) fn spawn(
    runtime: &DynRuntime,
    registry: &Arc<Registry>,
    eventual: Arc<dyn Eventual>,
    books: &Books,
) {
    let applies = registry.shared.data_dir.is_none();
    let Some(book) = books.host_book().filter(|_| applies).cloned() else { return };
    let responder = Responder::new(Arc::clone(registry), eventual);
    let task = OnDemand { responder, registry: Arc::clone(registry), book, id: Digest::random() };
    runtime.spawn(task.run());
}

struct OnDemand {
    responder: Responder,
    registry: Arc<Registry>,
    book: HostBook,
    /// Names the channel for the node's whole run, so that a logged command stays valid.
    id: Digest,
}

impl OnDemand {
    async fn run(self) {
        let shared = &self.registry.shared;
        let mut has_warned = false;
        while self.wanted().await && self.responder.pause(OPEN_DELAY).await {
            if !self.is_blocked() {
                continue;
            }
            let book = self.book.clone();
            let id = self.id;
            let me = shared.me;
            match shared.background.run_and_wait(move || ChannelDir::create(&book, id, me)).await {
                Ok(Some(channel)) => {
                    shared.control.change_quietly(|it| it.dir = Some(channel.path.clone()));
                    // Boxed, so that the task of a healthy node stays small.
                    Box::pin(self.serve(&channel)).await;
                    shared.control.change_quietly(|it| it.dir = None);
                    shared.background.run_and_wait(move || drop(channel)).await;
                }
                Err(error) if !has_warned => {
                    has_warned = true;
                    tracing::warn!(%error, "no control channel: the CLI cannot operate this node; set MOSAIK_RUNTIME_DIR to a private, writable directory");
                }
                _ => {}
            }
        }
    }

    /// Waits until a group is blocked, or returns false as soon as the node shuts down.
    async fn wanted(&self) -> bool {
        let control = &self.registry.shared.control;
        let wanted = pin!(control.until(|it| mem::take(&mut it.is_wanted).then_some(())));
        let stopping = pin!(self.responder.stopping());
        self.is_blocked() || matches!(select(stopping, wanted).await, Either::Right(_))
    }

    fn is_blocked(&self) -> bool {
        self.registry.members().iter().any(|member| {
            let problem = member.published.view.read(|view| Problem::of(&view.status));
            problem.is_some_and(|problem| problem.is_blocking())
        })
    }

    /// Responds until the channel is no longer needed, or has to be created again.
    async fn serve(&self, channel: &ChannelDir) {
        let background = &self.registry.shared.background;
        let mut polling = Polling::START;
        let mut needed_at = background.now();
        while self.responder.pause(polling.interval).await {
            if self.responder.poll(&channel.files, &mut polling).await || self.is_blocked() {
                needed_at = background.now();
            }
            if polling.interval < limits::CONTROL_POLL_MAX {
                continue;
            }
            let path = channel.path.clone();
            if background.now().since(needed_at) >= LINGER
                || !background.run_and_wait(move || channel_dir::is_complete(&path)).await
            {
                return;
            }
        }
    }
}
