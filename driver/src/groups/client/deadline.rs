//! Gives writes a deadline: those of a program, and those of a client's request, which are also
//! abandoned when the client leaves (GRP-159, GRP-177).
//!
//! A request can write through any method of any collection. So the deadline applies to whatever is
//! submitted while its future is polled, as a tracing span does.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use mosaik_proto::groups::CommandInput;

use super::current_request::{Entered, Request};
use crate::groups::{admin::Admin, member::LocalMember};

/// Makes a write that fails after `timeout`, and that no leader accepts later.
///
/// Use it in place of a timer around a write that must not land late. A timer makes the node stop
/// sending the write, but a copy that is already on its way can still reach the leader, and replace
/// a value that was written in the meantime.
///
/// `write` is called at once. The deadline applies to every write that it or its future makes, to any
/// collection or group, and the time starts with the first of them. It does not extend `command_timeout`.
/// It does not limit other waits, such as that for a lock's holder, or the writes of spawned tasks.
///
/// # Errors
/// An expired write fails as it does after `command_timeout`:
///
/// - with `Offline` or another rejection if no leader can have it. Nothing has changed.
/// - with `Unknown` if it was sent. It may be applied, but then before any write that is made after
///   the deadline.
///
/// The error can be late for a write that waits in the node's queue, behind more than
/// [`COMMANDS_IN_FLIGHT`](mosaik_proto::limits::COMMANDS_IN_FLIGHT) others or while the node waits
/// for its data directory. Such a write is not sent late either.
///
/// # Cancel safety
/// Dropping the future drops that of the write, which keeps its deadline.
///
/// # Examples
/// ```
/// use std::time::Duration;
///
/// use mosaik::collections::{Error, Map, with_deadline};
///
/// async fn rename(names: &Map<u64, String>, user: u64, name: String) -> &'static str {
///     match with_deadline(Duration::from_secs(1), || names.insert(user, name)).await {
///         Ok(_) => "saved",
///         Err(Error::Offline(_)) => "not saved",
///         Err(_) => "perhaps not saved",
///     }
/// }
/// ```
#[doc(alias = "timeout")]
pub fn with_deadline<W: IntoFuture>(
    timeout: Duration,
    write: impl FnOnce() -> W,
) -> WithDeadline<W::IntoFuture> {
    let mut request = Some(Request::Program { timeout, start: None });
    let entered = Entered::new(&mut request);
    let write = Box::pin(write().into_future());
    drop(entered);
    WithDeadline { write, request }
}

/// The future of [`with_deadline`].
#[must_use = "await it to learn whether the write succeeded"]
#[derive(derive_more::Debug)]
#[debug("WithDeadline {{ .. }}")]
pub struct WithDeadline<F> {
    write: Pin<Box<F>>,
    /// `None` during a poll.
    request: Option<Request>,
}

impl<F: Future> Future for WithDeadline<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Self { write, request } = &mut *self;
        let _entered = Entered::new(request);
        write.as_mut().poll(cx)
    }
}

/// The future of [`for_client`].
#[derive(derive_more::Debug)]
#[debug("ForClient {{ .. }}")]
pub struct ForClient<'a, T> {
    work: BoxFuture<'a, T>,
    member: Arc<LocalMember>,
    /// `None` during a poll, and once the work has ended.
    request: Option<Request>,
}

/// Runs `work`, which awaits its writes one at a time. No leader of this group appends one after the
/// node's uptime `until`. If the future is dropped, the member stops sending the pending write.
pub fn for_client<'a, T>(
    admin: &Admin,
    until: Option<Duration>,
    work: BoxFuture<'a, T>,
) -> ForClient<'a, T> {
    let member = Arc::clone(&admin.member);
    let deadline =
        until.map(|until| member.clock.mono() + until.saturating_sub(member.clock.uptime()));
    ForClient {
        work,
        request: Some(Request::Client { group: member.out.group, deadline, last: None }),
        member,
    }
}

impl<T> Future for ForClient<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let Self { work, request, .. } = &mut *self;
        let polled = {
            let _entered = Entered::new(request);
            work.as_mut().poll(cx)
        };
        request.take_if(|_| polled.is_ready());
        polled
    }
}

impl<T> Drop for ForClient<'_, T> {
    fn drop(&mut self) {
        if let Some(Request::Client { last: Some(command), .. }) = self.request.take()
            && !self.member.callers.commands.abandon(command)
        {
            self.member.out.report(CommandInput::Abandoned { command });
        }
    }
}
