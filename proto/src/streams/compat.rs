//! The released interface of the streams core.

use super::*;
use crate::{
    ids::{LinkId, SubscriptionId},
    support::compat::*,
    wire::Head,
};

released_core!(Streams(StreamsCore));

impl Streams {
    /// See [`StreamsCore::new`].
    #[must_use]
    pub const fn new(me: PeerId, rng: Rng) -> Self {
        Self(Adapter::new(StreamsCore::new(me, rng)))
    }

    /// Handles [`Input::Request`].
    pub fn request(&mut self, env: Env<'_>, request: Request, out: &mut Outbox<Action>) {
        self.0.handle(env, Input::Request(request), out);
    }

    /// Returns the next report for the host. Call it after each step until it returns `None`.
    pub fn report(&mut self) -> Option<Report> {
        loop {
            if let Output::Report(report) = self.0.others.pop_front()? {
                return Some(report);
            }
        }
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
