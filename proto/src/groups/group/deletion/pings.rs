//! The pings by which a driver learns that the holders of locks would hear of a deletion (GRP-136).

use alloc::vec::Vec;
use core::time::Duration;

use crate::{
    groups::{OperatorError, context::Cx, member::LocalMember},
    ids::{PeerId, RequestId},
    time::Instant,
};

const TIMEOUT: Duration = Duration::from_secs(1);

/// The pending pings. The driver limits their number.
#[derive(Debug, Default)]
pub(super) struct Pings(Vec<Ping>);

#[derive(Debug)]
struct Ping {
    request: RequestId,
    peer: PeerId,
    /// `None` if the peer is not connected.
    number: Option<u64>,
    deadline: Instant,
}

impl Pings {
    pub(super) fn send(
        &mut self,
        member: &mut LocalMember,
        request: RequestId,
        peer: PeerId,
        cx: &mut Cx<'_>,
    ) {
        let number = member.bonds.ping(&peer, cx);
        self.0.push(Ping { request, peer, number, deadline: cx.now() + TIMEOUT });
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.first().map(|ping| ping.deadline)
    }

    /// Replies to the requests whose pings were answered, or have timed out.
    pub(super) fn settle(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        self.0.retain(|ping| {
            let is_answered = ping.number.is_some_and(|it| member.bonds.has_pong(&ping.peer, it));
            let has_ended = is_answered || ping.deadline <= cx.now();
            if has_ended {
                let result = is_answered.then_some(()).ok_or(OperatorError::TimedOut);
                member.reply(ping.request, result, cx);
            }
            !has_ended
        });
    }

    /// Removes and returns all requests.
    pub(super) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        core::mem::take(&mut self.0).into_iter().map(|ping| ping.request)
    }
}
