//! Gives the writes of a client's request its deadline, and abandons them when it leaves (GRP-159).
//!
//! A request can write through any method of any collection. So the deadline applies to whatever is
//! submitted while its future is polled, as a tracing span does.

use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use mosaik_proto::groups::Fact;

use super::current_request::{Entered, Request};
use crate::groups::{admin::Admin, member::LocalMember};

/// The future of [`with_deadline`].
pub struct WithDeadline<'a, T> {
    work: BoxFuture<'a, T>,
    member: Arc<LocalMember>,
    /// `None` during a poll, and once the work has ended.
    request: Option<Request>,
}

/// Runs `work`, which awaits its writes one at a time. No leader of this group appends one after the
/// node's uptime `until`. If the future is dropped, the member stops sending the pending write.
pub fn with_deadline<'a, T>(
    admin: &Admin,
    until: Option<Duration>,
    work: BoxFuture<'a, T>,
) -> WithDeadline<'a, T> {
    let member = Arc::clone(&admin.member);
    let deadline =
        until.map(|until| member.clock.mono() + until.saturating_sub(member.clock.uptime()));
    WithDeadline {
        work,
        request: Some(Request { group: member.out.group, deadline, last: None }),
        member,
    }
}

impl<T> Future for WithDeadline<'_, T> {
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

impl<T> Drop for WithDeadline<'_, T> {
    fn drop(&mut self) {
        if let Some(Request { group, last: Some(command), .. }) = self.request.take()
            && !self.member.callers.commands.abandon(command)
        {
            self.member.out.fact(Fact::Abandoned { group, command });
        }
    }
}

impl<T> fmt::Debug for WithDeadline<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WithDeadline").finish_non_exhaustive()
    }
}
