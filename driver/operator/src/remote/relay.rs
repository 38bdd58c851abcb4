//! The console of a command that runs in a node.

use std::{
    collections::VecDeque,
    future::{poll_fn, ready},
    mem::DropGuard,
    sync::{Arc, Mutex, Weak},
    task::{Poll, Waker},
    time::Duration,
};

use futures_util::{
    Stream,
    future::{BoxFuture, FutureExt as _},
    stream,
};
use mosaik_driver::{backup::Progress, groups::control::Responder};
use mosaik_os::internal::watch::lock;
use mosaik_proto::time::Instant;

use super::wire::Frame;
use crate::console::Console;

/// The time without room for a frame after which a command is cancelled.
pub const IDLE: Duration = Duration::from_secs(60);
/// The interval at which a response is checked for [`IDLE`].
const IDLE_CHECK: Duration = Duration::from_secs(1);

/// Turns what a command prints into the frames of its response.
pub(super) struct Relay {
    pub(super) node: Arc<Responder>,
    /// The plan that the administrator has confirmed.
    approved: Option<Vec<String>>,
    /// The frames of one step of the command, which does not continue until they are sent.
    frames: Mutex<VecDeque<Frame>>,
}

/// A command, which runs only while its response is polled.
struct Running {
    /// `None` once it has ended.
    command: Option<BoxFuture<'static, ()>>,
    /// The time since the response was last polled.
    idle: Duration,
    /// The task that polls the response.
    task: Waker,
}

impl Relay {
    pub(super) fn new(node: Arc<Responder>, approved: Option<Vec<String>>) -> Arc<Self> {
        Arc::new(Self { node, approved, frames: Mutex::default() })
    }

    /// Returns the response. Polling it runs `command`, and dropping it cancels the command.
    pub(super) fn respond(
        self: Arc<Self>,
        command: BoxFuture<'static, ()>,
    ) -> impl Stream<Item = Frame> + Send {
        let running =
            Running { command: Some(command), idle: Duration::ZERO, task: Waker::noop().clone() };
        let running = Arc::new(Mutex::new(running));
        let watchdog = Arc::clone(&self).cancel_when_idle(Arc::downgrade(&running));
        self.node.background().spawn(watchdog);
        stream::poll_fn(move |cx| {
            let mut running = lock(&running);
            running.idle = Duration::ZERO;
            running.task.clone_from(cx.waker());
            if lock(&self.frames).is_empty() {
                running.command.take_if(|command| command.poll_unpin(cx).is_ready());
            }
            match lock(&self.frames).pop_front() {
                None if running.command.is_some() => Poll::Pending,
                frame => Poll::Ready(frame),
            }
        })
    }

    /// ADM-09: a response that is not read is not polled, so another task has to release what its command holds.
    async fn cancel_when_idle(self: Arc<Self>, running: Weak<Mutex<Running>>) {
        loop {
            self.node.sleep(IDLE_CHECK).await;
            let Some(running) = running.upgrade() else { return };
            let mut running = lock(&running);
            running.idle += IDLE_CHECK;
            if running.idle >= IDLE {
                if running.command.take().is_some() {
                    let why = format!(
                        "the node has cancelled the command, because its output was not read for {IDLE:?}"
                    );
                    self.send(Frame::Done(Err(why.into())));
                }
                return;
            }
            // This polls a response that waits for its command, but not one that waits for room.
            let task = running.task.clone();
            drop(running);
            task.wake();
        }
    }

    pub(super) fn send(&self, frame: Frame) {
        lock(&self.frames).push_back(frame);
    }

    /// Resolves when the administrator has had room for all frames.
    pub(super) async fn flush(&self) {
        // No waker is needed: the response has a frame to return, so it is polled again.
        poll_fn(|_| if lock(&self.frames).is_empty() { Poll::Ready(()) } else { Poll::Pending })
            .await;
    }
}

impl Console for Relay {
    fn now(&self) -> Duration {
        self.node.background().now().since(Instant::ZERO)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.node.sleep(duration))
    }

    fn entropy(&self) -> [u8; 32] {
        unreachable!("only requests through the control channel have an id")
    }

    fn out(&self, line: &str) {
        self.send(Frame::Out(line.into()));
    }

    fn err(&self, line: &str) {
        self.send(Frame::Err(line.into()));
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(ready(Err("the plan awaits confirmation; nothing was changed".into())))
    }

    fn waiting(&self, what: &str) -> Box<dyn Send + '_> {
        self.send(Frame::Waiting(what.into()));
        Box::new(DropGuard::new(self, |relay| relay.send(Frame::Resumed)))
    }

    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_> {
        // The frames of a backup carry its progress.
        Box::new(drop)
    }

    /// ADM-05: the node keeps nothing while the administrator decides.
    fn approve(&self, plan: Vec<String>) -> BoxFuture<'_, Result<(), String>> {
        let Some(approved) = &self.approved else {
            self.send(Frame::Plan(plan));
            return self.confirm();
        };
        let changed = "the groups have changed since the plan was shown; nothing was changed. Repeat the command";
        Box::pin(ready(if *approved == plan { Ok(()) } else { Err(changed.into()) }))
    }

    fn node(&self) -> Option<&Responder> {
        Some(&self.node)
    }
}
