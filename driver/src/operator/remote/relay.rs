//! The console of a command that runs in a node.

use std::{
    collections::VecDeque,
    future::{poll_fn, ready},
    sync::{Arc, Mutex},
    task::Poll,
    time::Duration,
};

use futures_util::{
    Stream,
    future::{BoxFuture, FutureExt as _},
    stream,
};
use mosaik_proto::time::Instant;

use super::wire::Frame;
use crate::{
    backup::Progress, groups::control::Responder, operator::console::Console, sync::watch::lock,
};

/// Turns what a command prints into the frames of its response.
pub(super) struct Relay {
    pub(super) node: Arc<Responder>,
    /// The plan that the administrator has confirmed.
    approved: Option<Vec<String>>,
    /// The frames of one step of the command, which does not continue until they are sent.
    frames: Mutex<VecDeque<Frame>>,
}

/// Ends the announcement of a wait when it is dropped.
struct Waiting<'a>(&'a Relay);

impl Relay {
    pub(super) fn new(node: Arc<Responder>, approved: Option<Vec<String>>) -> Arc<Self> {
        Arc::new(Self { node, approved, frames: Mutex::default() })
    }

    /// Returns the response. Polling it runs `command`, and dropping it cancels the command.
    pub(super) fn respond(
        self: Arc<Self>,
        command: BoxFuture<'static, ()>,
    ) -> impl Stream<Item = Frame> + Send {
        let mut command = Some(command);
        stream::poll_fn(move |cx| {
            if lock(&self.frames).is_empty() {
                command.take_if(|command| command.poll_unpin(cx).is_ready());
            }
            match lock(&self.frames).pop_front() {
                None if command.is_some() => Poll::Pending,
                frame => Poll::Ready(frame),
            }
        })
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
        self.node.shared().clock.mono().since(Instant::ZERO)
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
        Box::new(Waiting(self))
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

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.send(Frame::Resumed);
    }
}
