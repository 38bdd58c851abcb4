//! The released interface of the groups core.

use super::*;
use crate::{
    ids::LinkId,
    support::{compat::*, paths::DownReason},
    wire::Head,
};

released_core!(Groups(GroupsCore));

impl Groups {
    /// See [`GroupsCore::new`].
    #[must_use]
    pub const fn new(me: PeerId, rng: Rng) -> Self {
        Self(Adapter::new(GroupsCore::new(me, rng)))
    }

    /// Handles [`CoreInput::Fact`].
    pub fn learn(&mut self, env: Env<'_>, fact: Fact, out: &mut Outbox<Action>) {
        self.0.handle(env, CoreInput::Fact(fact), out);
    }

    /// Returns the next report for the host. Call it after each step until it returns `None`.
    pub fn report(&mut self) -> Option<Report> {
        loop {
            if let CoreOutput::Report(report) = self.0.others.pop_front()? {
                return Some(report);
            }
        }
    }
}

frozen_enum! {
    Event into CoreInput {
        Timeout,
        Connected { peer: PeerId, link: LinkId, binding: [u8; 32] },
        Disconnected { peer: PeerId },
        PeerChanged(it: PeerId),
        Accepted { peer: PeerId, channel: ChannelId },
        Data { channel: ChannelId, chunk: Bytes },
        Drained { channel: ChannelId, bytes: u32 },
        ChannelDown { channel: ChannelId, reason: DownReason },
        Input { group: GroupId, input: Input },
        Shutdown,
    }
}

frozen_enum! {
    Action from CoreOutput {
        Want(it: PeerId),
        Unwant(it: PeerId),
        Open { link: LinkId, channel: ChannelId },
        Write { channel: ChannelId, head: Head, body: Bytes },
        Close { channel: ChannelId, code: CloseCode },
        Output { group: GroupId, output: Output },
        Count(it: Counter),
        Left,
    }
}
