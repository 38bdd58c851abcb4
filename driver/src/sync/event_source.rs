//! Identifies the sources of work for the event loop.

use mosaik_proto::ids::{ChannelId, ConsumerId, GroupId, LinkId, ProducerId};

use super::inbox;

/// The id of a source that has work for the event loop. The work itself stays in the source's own
/// bounded queue, which the feature's registry finds by this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A connection was established, opened a channel, or closed.
    Link(LinkId),
    /// A channel is readable, writable or closed.
    Channel(ChannelId),
    /// A producer was opened, has items, or was closed.
    Producer(ProducerId),
    /// A consumer was opened, took items, or was closed.
    Consumer(ConsumerId),
    /// A group was joined, has commands, reads or reports, or was left.
    Group(GroupId),
    /// An eventual collection was opened, has writes or news from its store, or was closed.
    Eventual(GroupId),
    /// The functions (RPC) module has new handlers, calls or responses.
    Functions,
    /// The node has requests, a new discovery record or new addresses, or is shutting down.
    Node,
}

/// The event loop's queue of ready sources.
pub(crate) type Inbox = inbox::Inbox<Source>;
