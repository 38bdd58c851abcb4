//! The state of a connection that the event loop shares with the connection's task.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    task::Context,
    time::Duration,
};

use futures_util::task::AtomicWaker;
use mosaik_proto::{ids::LinkId, links::DownReason, node::Event, wire::CloseCode};

use super::channel::Channel;
use crate::{
    sync::{
        event_source::{Inbox, Source},
        inbox::Queued,
        watch::lock,
    },
    transport::Link,
};

#[derive(Debug, Default)]
struct State {
    events: PendingEvents,
    /// Channels that the loop asks the link's task to open.
    opens: VecDeque<Arc<Channel>>,
    close: Option<CloseCode>,
    /// True once the event loop has ended, and takes no more channels.
    abandoned: bool,
}

/// A connection's pending events and commands, shared by the event loop and the connection's task.
#[derive(Debug)]
pub(crate) struct SharedLink {
    pub(crate) id: LinkId,
    queued: Queued,
    state: Mutex<State>,
    task: AtomicWaker,
    methods: LinkMethods,
    /// True once the transport knows that the link is admitted.
    admitted: AtomicBool,
}

/// Type-erased access to the connection methods that the event loop calls.
#[derive(derive_more::Debug)]
#[debug("LinkMethods")]
struct LinkMethods {
    rtt: Box<dyn Fn() -> Duration + Send + Sync>,
    admitted: Box<dyn Fn() + Send + Sync>,
}

impl LinkMethods {
    fn of(link: &impl Link) -> Self {
        let (one, other) = (link.clone(), link.clone());
        Self { rtt: Box::new(move || one.rtt()), admitted: Box::new(move || other.admitted()) }
    }
}

/// The events of a connection that the event loop has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct PendingEvents {
    pub(crate) up: Option<Event>,
    pub(crate) accepted: VecDeque<Arc<Channel>>,
    pub(crate) down: Option<DownReason>,
}

impl SharedLink {
    /// Creates the state for a new connection, with `up` as its first event.
    pub(crate) fn new(id: LinkId, up: Event, link: &impl Link) -> Self {
        let events = PendingEvents { up: Some(up), ..PendingEvents::default() };
        Self {
            id,
            queued: Queued::default(),
            state: Mutex::new(State { events, ..State::default() }),
            task: AtomicWaker::new(),
            methods: LinkMethods::of(link),
            admitted: AtomicBool::new(false),
        }
    }

    // --- called by the event loop ----------------------------------------------------------

    /// Takes all pending events of the connection.
    pub(crate) fn take(&self) -> PendingEvents {
        self.queued.clear();
        std::mem::take(&mut lock(&self.state).events)
    }

    /// Opens a channel; bytes may be written to it at once.
    pub(crate) fn open(&self, channel: Arc<Channel>) {
        lock(&self.state).opens.push_back(channel);
        self.task.wake();
    }

    pub(crate) fn close(&self, code: CloseCode) {
        lock(&self.state).close.get_or_insert(code);
        self.task.wake();
    }

    /// Closes the channels that the event loop has not taken, now or later.
    /// Their tasks would otherwise outlive the node.
    pub(crate) fn abandon(&self) {
        let mut state = lock(&self.state);
        state.abandoned = true;
        state.events.accepted.drain(..).for_each(|channel| _ = channel.close(CloseCode::CANCELLED));
    }

    /// The transport's present estimate of the round-trip time.
    pub(crate) fn rtt(&self) -> Duration {
        (self.methods.rtt)()
    }

    /// Tells the transport, once, that the core admitted the link.
    pub(crate) fn admitted(&self) {
        if !self.admitted.swap(true, Ordering::Relaxed) {
            (self.methods.admitted)();
        }
    }

    // --- called by the connection's task ---------------------------------------------------

    /// Adds a channel that the other end opened.
    pub(crate) fn accepted(&self, channel: Arc<Channel>, inbox: &Inbox) {
        let mut state = lock(&self.state);
        if state.abandoned {
            channel.close(CloseCode::CANCELLED);
            return;
        }
        state.events.accepted.push_back(channel);
        drop(state);
        self.notify_loop(inbox);
    }

    /// Takes the next channel that the event loop has asked to open.
    pub(crate) fn next_open(&self) -> Option<Arc<Channel>> {
        lock(&self.state).opens.pop_front()
    }

    /// Returns the close code if the event loop has closed the connection. Registers the task to be
    /// woken for that and for channels to open.
    pub(crate) fn poll_closed(&self, cx: &Context<'_>) -> Option<CloseCode> {
        self.task.register(cx.waker());
        lock(&self.state).close
    }

    /// Records that the connection has closed, and notifies the event loop.
    pub(crate) fn down(&self, reason: DownReason, inbox: &Inbox) {
        lock(&self.state).events.down = Some(reason);
        self.notify_loop(inbox);
    }

    /// Adds the connection to the event loop's ready queue, unless it is already there.
    pub(crate) fn notify_loop(&self, inbox: &Inbox) {
        if self.queued.set() {
            inbox.push(Source::Link(self.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, task::Waker};

    use bytes::Bytes;
    use mosaik_proto::{ids::ChannelId, wire::Head};

    use super::*;
    use crate::transport::ChunkWrite;

    struct IdleWriter;

    impl ChunkWrite for IdleWriter {
        async fn write(&mut self, _: Head, _: Bytes) -> Result<(), DownReason> {
            Ok(())
        }

        fn finish(&mut self) {}

        fn reset(&mut self, _: CloseCode) {}
    }

    #[test]
    fn link_12_channels_that_the_loop_never_takes_leave_no_task() {
        let link = SharedLink {
            id: LinkId(1),
            queued: Queued::default(),
            state: Mutex::default(),
            task: AtomicWaker::new(),
            methods: LinkMethods { rtt: Box::new(Duration::default), admitted: Box::new(|| ()) },
            admitted: AtomicBool::new(false),
        };
        let inbox = Arc::<Inbox>::default();
        let [early, late] = [1, 3].map(|id| Arc::new(Channel::new(ChannelId(id), link.id, None)));
        link.accepted(Arc::clone(&early), &inbox);
        link.abandon();
        link.accepted(Arc::clone(&late), &inbox);
        for channel in [early, late] {
            let task = pin!(channel.write_task(IdleWriter, Arc::clone(&inbox)));
            assert!(task.poll(&mut Context::from_waker(Waker::noop())).is_ready());
        }
    }
}
