//! Connections that NAT traversal creates or replaces, such as hole-punched and relayed ones.

use crate::{
    ids::{LinkId, PeerId},
    wire::CloseCode,
};

/// A request from the NAT traversal core to the links core.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Steer {
    /// Keep a connection to this peer.
    Want(PeerId),
    /// The connection to this peer is no longer needed.
    Unwant(PeerId),
    /// Accept the next connection although it was not dialled here, and let it replace `replaces`.
    Invite { link: LinkId, replaces: Option<LinkId> },
    /// Like `Invite`, where `replaces` still works. With `trial`, the new connection must first
    /// carry data.
    Upgrade { link: LinkId, replaces: LinkId, trial: bool },
    /// Close the next connection that is reported.
    Refuse(LinkId),
    /// Sets whether this side closes the connection when it is idle.
    Own { link: LinkId, ours: bool },
    /// The relay tunnel that carries this connection has closed.
    Lose { link: LinkId, code: CloseCode },
    /// Reset all dial backoffs.
    Retry,
}
