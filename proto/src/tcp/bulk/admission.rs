//! Decides which links of a node may use TCP for bulk data, and how many at a time.
//!
//! A link's [`BulkCore`](super::BulkCore) asks here before it opens a connection. Records never
//! pass through this core.

use core::net::IpAddr;

use crate::{
    core::{Core, Outbox},
    ids::LinkId,
    limits,
    reach::Route,
    support::{
        invariants::{Check, Invariants},
        sorted::SortedSet,
    },
    time::Instant,
};

/// The links of a node that have a TCP connection for bulk data.
#[derive(Debug)]
pub struct Admission {
    is_enabled: bool,
    senders: Slots,
    receivers: Slots,
}

/// An input for [`Admission`].
#[derive(Clone, Copy, Debug)]
pub enum Request {
    /// The node has admitted the peer of a link.
    LinkAdmitted(LinkId, Path),
    /// A link sends enough for TCP, and wants to be measured.
    Measure(LinkId),
    /// A link wants to listen for the connection with this number.
    Listen(LinkId, u32),
    /// The peer of a link has sent an invitation.
    Connect(LinkId, Invitation),
    /// A link has closed its listener or its connection for sending.
    SenderClosed(LinkId),
    /// A link has closed its connection for receiving.
    ReceiverClosed(LinkId),
    /// A link has closed.
    LinkClosed(LinkId),
}

/// An output of [`Admission`]. It is exhaustive, so that the driver cannot ignore a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Give the link a `BulkCore`, and let its peer open a control stream.
    Enable(LinkId),
    /// Report the link's round-trip time and losses to its core.
    Measure(LinkId),
    /// Listen for the connection with this number.
    Listen(LinkId, u32),
    /// Follow the invitation.
    Connect(LinkId, Invitation),
    /// Tell the link's core that it has no listener.
    RefuseSender(LinkId),
    /// Tell the link's core that it has no connection for receiving.
    RefuseReceiver(LinkId),
}

/// How the packets of a link travel.
#[derive(Clone, Copy, Debug)]
pub struct Path {
    /// The link's addresses, or its relay.
    pub route: Route,
    /// True if a TCP connection carries the packets.
    pub is_over_tcp: bool,
    /// The address from which this host sends to the peer, if that is known.
    pub source: Option<IpAddr>,
}

/// A listener of the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The number of the connection.
    pub number: u32,
    /// The port, at the IP address of the link.
    pub port: u16,
}

impl Admission {
    /// Creates the core of a node with this memory budget in bytes. Unless `is_enabled`, no link
    /// uses TCP.
    #[must_use]
    pub const fn new(is_enabled: bool, memory_budget: u64) -> Self {
        // Each direction has its own share, so that peers cannot take the memory of our senders.
        let share = memory_budget / limits::BULK_BUDGET_SHARES;
        Self {
            is_enabled,
            senders: Slots::new(share / limits::BULK_WINDOW as u64),
            receivers: Slots::new(share / limits::BULK_RECEIVE_BUFFERS as u64),
        }
    }

    /// Iterates over the links that count as senders.
    pub fn senders(&self) -> impl Iterator<Item = LinkId> {
        self.senders.holders.iter().copied()
    }

    /// Iterates over the links that count as receivers.
    pub fn receivers(&self) -> impl Iterator<Item = LinkId> {
        self.receivers.holders.iter().copied()
    }
}

impl Core for Admission {
    type Env<'a> = ();
    type Event = Request;
    type Action = Decision;

    fn handle(&mut self, (): (), request: Request, out: &mut Outbox<Decision>) {
        match request {
            Request::LinkAdmitted(link, path) => {
                if self.is_enabled && path.is_udp_to_other_host() {
                    out.push(Decision::Enable(link));
                }
            }
            // Waiting for a slot is no failure: the link asks again after its next sample.
            Request::Measure(link) => {
                if self.senders.has_room() {
                    out.push(Decision::Measure(link));
                }
            }
            Request::Listen(link, number) => out.push(match self.senders.take(link) {
                true => Decision::Listen(link, number),
                false => Decision::RefuseSender(link),
            }),
            Request::Connect(link, invitation) => out.push(match self.receivers.take(link) {
                true => Decision::Connect(link, invitation),
                false => Decision::RefuseReceiver(link),
            }),
            Request::SenderClosed(link) => self.senders.release(link),
            Request::ReceiverClosed(link) => self.receivers.release(link),
            Request::LinkClosed(link) => {
                self.senders.release(link);
                self.receivers.release(link);
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

impl Path {
    /// TCP-07
    fn is_udp_to_other_host(&self) -> bool {
        let Route::Direct { remote, .. } = self.route else { return false };
        let remote = remote.ip().to_canonical();
        !self.is_over_tcp && !remote.is_loopback() && self.source != Some(remote)
    }
}

/// The connections of one direction that fit into the memory budget (TCP-08).
#[derive(Debug)]
struct Slots {
    holders: SortedSet<LinkId>,
    capacity: u64,
}

impl Slots {
    const fn new(capacity: u64) -> Self {
        Self { holders: SortedSet::new(), capacity }
    }

    fn has_room(&self) -> bool {
        (self.holders.len() as u64) < self.capacity
    }

    fn take(&mut self, link: LinkId) -> bool {
        self.has_room() && self.holders.insert(link)
    }

    fn release(&mut self, link: LinkId) {
        self.holders.remove(&link);
    }
}

impl Invariants for Admission {
    fn check_invariants(&self, _: &Check) {
        for slots in [&self.senders, &self.receivers] {
            assert!(slots.holders.len() as u64 <= slots.capacity, "{slots:?} exceed the budget");
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::ids::ChannelId;

    const INVITATION: Invitation = Invitation { number: 1, port: 7 };

    fn step(core: &mut Admission, request: Request) -> Vec<Decision> {
        let mut out = Outbox::new();
        core.handle((), request, &mut out);
        out.drain().collect()
    }

    #[test]
    fn tcp_07_only_direct_udp_links_to_other_hosts_are_enabled() {
        let to = |remote: &str| Path {
            route: Route::Direct { remote: remote.parse().expect("an address"), local: None },
            is_over_tcp: false,
            source: Some([10, 0, 0, 1].into()),
        };
        let enables = |is_enabled, path| {
            let mut core = Admission::new(is_enabled, limits::MEMORY_BUDGET);
            step(&mut core, Request::LinkAdmitted(LinkId(1), path)) == [Decision::Enable(LinkId(1))]
        };
        let lan = to("10.0.0.2:9");
        assert!(enables(true, lan));
        assert!(!enables(false, lan));
        assert!(!enables(true, Path { is_over_tcp: true, ..lan }));
        assert!(!enables(true, Path { route: Route::Tunnel(ChannelId(1)), ..lan }));
        for own in ["10.0.0.1:9", "127.0.0.1:9", "[::ffff:127.0.0.1]:9"] {
            assert!(!enables(true, to(own)), "{own}");
        }
    }

    #[test]
    fn tcp_08_senders_and_receivers_each_have_an_eighth_of_the_budget() {
        let core = &mut Admission::new(true, 32 << 20);
        let [a, b, c] = [1, 2, 3].map(LinkId);
        assert_eq!(step(core, Request::Connect(a, INVITATION)), [Decision::Connect(a, INVITATION)]);
        assert_eq!(step(core, Request::Connect(b, INVITATION)), [Decision::RefuseReceiver(b)]);
        for link in [a, b] {
            assert_eq!(step(core, Request::Measure(link)), [Decision::Measure(link)]);
            assert_eq!(step(core, Request::Listen(link, 1)), [Decision::Listen(link, 1)]);
        }
        assert_eq!(step(core, Request::Measure(c)), []);
        assert_eq!(step(core, Request::Listen(c, 1)), [Decision::RefuseSender(c)]);

        // The refused links close connections that they never had, which frees nothing.
        step(core, Request::ReceiverClosed(b));
        step(core, Request::SenderClosed(c));
        assert!(core.senders().eq([a, b]) && core.receivers().eq([a]));
        step(core, Request::LinkClosed(a));
        assert_eq!(step(core, Request::Listen(c, 2)), [Decision::Listen(c, 2)]);
        assert_eq!(step(core, Request::Connect(b, INVITATION)), [Decision::Connect(b, INVITATION)]);
    }
}
