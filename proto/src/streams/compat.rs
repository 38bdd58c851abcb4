//! The released interface of the streams core.

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::{
    Change, ConsumerConfig, Counter, Delivery, Env, Input, Output, ProducerConfig, Report, Request,
    StreamsCore,
};
use crate::{
    compat::{Adapter, frozen_enum, limit_backlog},
    core::{Core, Outbox},
    ids::{ChannelId, ConsumerId, LinkId, PeerId, ProducerId, SubscriptionId},
    limits,
    paths::DownReason,
    rng::Rng,
    time::Instant,
    wire::{CloseCode, Head},
};

/// A [`StreamsCore`] whose reports are polled.
#[derive(Debug)]
pub struct Streams {
    adapter: Adapter<StreamsCore>,
    reports: VecDeque<Report>,
}

impl Streams {
    /// See [`StreamsCore::new`].
    #[must_use]
    pub const fn new(me: PeerId, rng: Rng) -> Self {
        Self { adapter: Adapter::new(StreamsCore::new(me, rng)), reports: VecDeque::new() }
    }

    /// Handles an [`Input::Request`].
    pub fn request(&mut self, env: Env<'_>, request: Request, out: &mut Outbox<Action>) {
        self.step(env, Input::Request(request), out);
    }

    /// Returns the next report for the host. Call it after each step until it returns `None`.
    pub fn report(&mut self) -> Option<Report> {
        self.reports.pop_front()
    }

    #[inline]
    fn step(&mut self, env: Env<'_>, input: Input, out: &mut Outbox<Action>) {
        limit_backlog(&mut self.reports, limits::STREAM_REPORTS);
        self.adapter.handle(env, input, out, |output| {
            if let Output::Report(report) = output {
                self.reports.push_back(report);
            }
        });
    }
}

impl Core for Streams {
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
    Event into Input {
        Timeout,
        Connected { peer: PeerId, link: LinkId },
        Disconnected { peer: PeerId, link: LinkId },
        PeerChanged(it: PeerId),
        Accepted { peer: PeerId, channel: ChannelId },
        Data { channel: ChannelId, chunk: Bytes },
        Drained { channel: ChannelId, bytes: u32 },
        ChannelDown { channel: ChannelId, reason: DownReason },
        OpenProducer { producer: ProducerId, config: ProducerConfig },
        CloseProducer(it: ProducerId),
        OpenConsumer { consumer: ConsumerId, config: ConsumerConfig },
        CloseConsumer(it: ConsumerId),
        Offer { producer: ProducerId, items: u32, payload: u64, data: Bytes },
        Consumed { consumer: ConsumerId, subscription: SubscriptionId, items: u64, bytes: u64 },
        Shutdown,
    }
}

frozen_enum! {
    Action from Output {
        Want(it: PeerId),
        Unwant(it: PeerId),
        Open { link: LinkId, channel: ChannelId },
        Write { channel: ChannelId, head: Head, body: Bytes },
        Close { channel: ChannelId, code: CloseCode },
        Deliver(it: Delivery),
        Window { producer: ProducerId, items: u64, bytes: u64 },
        Undelivered { producer: ProducerId, items: u32, data: Bytes },
        Finished(it: ProducerId),
        Publish(it: Change),
        Count(it: Counter),
    }
}
