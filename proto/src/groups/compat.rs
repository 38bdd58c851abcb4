//! The released interface of the groups core.

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::{CoreInput, CoreOutput, Counter, Env, Fact, GroupsCore, Input, Output, Report};
use crate::{
    compat::{Adapter, frozen_enum, limit_backlog},
    core::{Core, Outbox},
    ids::{ChannelId, GroupId, LinkId, PeerId},
    limits,
    paths::DownReason,
    rng::Rng,
    time::Instant,
    wire::{CloseCode, Head},
};

/// A [`GroupsCore`] whose reports are polled.
#[derive(Debug)]
pub struct Groups {
    adapter: Adapter<GroupsCore>,
    reports: VecDeque<Report>,
}

impl Groups {
    /// See [`GroupsCore::new`].
    #[must_use]
    pub const fn new(me: PeerId, rng: Rng) -> Self {
        Self { adapter: Adapter::new(GroupsCore::new(me, rng)), reports: VecDeque::new() }
    }

    /// Handles a [`CoreInput::Fact`].
    pub fn learn(&mut self, env: Env<'_>, fact: Fact, out: &mut Outbox<Action>) {
        self.step(env, CoreInput::Fact(fact), out);
    }

    /// Returns the next report for the host. Call it after each step until it returns `None`.
    pub fn report(&mut self) -> Option<Report> {
        self.reports.pop_front()
    }

    #[inline]
    fn step(&mut self, env: Env<'_>, input: CoreInput, out: &mut Outbox<Action>) {
        limit_backlog(&mut self.reports, limits::GROUPS);
        self.adapter.handle(env, input, out, |output| {
            if let CoreOutput::Report(report) = output {
                self.reports.push_back(report);
            }
        });
    }
}

impl Core for Groups {
    type Env<'a> = Env<'a>;
    type Event = Event;
    type Action = Action;

    #[inline]
    fn handle(&mut self, env: Self::Env<'_>, event: Event, out: &mut Outbox<Action>) {
        self.step(env, event.into(), out);
    }

    fn deadline(&self) -> Option<Instant> {
        self.adapter.core.deadline()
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
