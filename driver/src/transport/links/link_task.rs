//! The task of a connection, which accepts and opens channels and spawns their read and write
//! tasks.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::Arc,
    task::Poll,
};

use mosaik_proto::{ids::Side, links::DownReason};

use super::{channel::Channel, link_state::SharedLink, registry::Registry};
use crate::{
    runtime::DynRuntime,
    transport::{Link, Transport},
};

/// Registers a new connection with the event loop and spawns its task.
pub(crate) fn start<L: Link>(runtime: &DynRuntime, registry: &Arc<Registry>, link: L, side: Side) {
    let slot = registry.add(&link, side);
    let task = Task { runtime: runtime.clone(), registry: Arc::clone(registry), link, slot };
    runtime.spawn(task.run());
}

struct Task<L> {
    runtime: DynRuntime,
    registry: Arc<Registry>,
    link: L,
    slot: Arc<SharedLink>,
}

impl<L: Link> Task<L> {
    /// Accepts and opens channels until the link is down.
    async fn run(self) {
        let reason = {
            let mut closed = pin!(self.link.closed());
            let mut accepting = pin!(self.accept());
            let mut opening = pin!(self.open());
            poll_fn(|cx| {
                if let Some(code) = self.slot.poll_closed(cx) {
                    self.link.close(code);
                    return Poll::Ready(DownReason::Local(code));
                }
                let _ = accepting.as_mut().poll(cx);
                let _ = opening.as_mut().poll(cx);
                closed.as_mut().poll(cx)
            })
            .await
        };
        self.slot.down(reason, &self.registry.inbox);
    }

    async fn accept(&self) {
        while let Ok((read, write)) = self.link.accept().await {
            let channel = Arc::new(Channel::new(self.registry.channel(), self.slot.id, None));
            self.slot.accepted(Arc::clone(&channel), &self.registry.inbox);
            self.spawn_io_tasks(channel, read, write);
        }
        std::future::pending().await
    }

    async fn open(&self) {
        loop {
            let next = poll_fn(|_| match self.slot.next_open() {
                Some(channel) => Poll::Ready(channel),
                None => Poll::Pending,
            });
            let channel = next.await;
            match self.link.open().await {
                Ok((read, write)) => self.spawn_io_tasks(channel, read, write),
                // The link is going down, and its end tells the core more than the channel could.
                Err(_) => std::future::pending().await,
            }
        }
    }

    fn spawn_io_tasks(&self, channel: Arc<Channel>, read: L::Read, write: L::Write) {
        let inbox = &self.registry.inbox;
        self.runtime.spawn(Arc::clone(&channel).read_task(read, Arc::clone(inbox)));
        self.runtime.spawn(channel.write_task(write, Arc::clone(inbox)));
    }
}

/// Accepts incoming connections until the transport is closed.
pub(crate) async fn accept<T: Transport>(
    runtime: DynRuntime,
    transport: Arc<T>,
    registry: Arc<Registry>,
) {
    while let Some(link) = transport.accept().await {
        start(&runtime, &registry, link, Side::Listener);
    }
}
