//! A peer id together with the socket addresses at which it can be reached.

use alloc::collections::BTreeSet;
use core::{fmt, net::SocketAddr, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::ids::{PeerId, trim};

/// A peer id and the socket addresses at which the peer may be reached. An id without addresses is
/// looked up in the node's address sources when it is dialled.
///
/// The text form is `id`, `id@addr` or `id@addr,addr`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EndpointAddr {
    /// The peer's id.
    pub id: PeerId,
    /// The peer's socket addresses.
    pub addrs: BTreeSet<SocketAddr>,
}

impl EndpointAddr {
    /// Returns an address that cannot be dialled because its port is 0, if there is one.
    #[must_use]
    pub fn undialable(&self) -> Option<SocketAddr> {
        self.addrs.iter().copied().find(has_no_port)
    }

    /// Creates an address from a peer id and its socket addresses.
    #[must_use]
    pub fn new(id: PeerId, addrs: impl IntoIterator<Item = SocketAddr>) -> Self {
        Self { id, addrs: addrs.into_iter().collect() }
    }
}

const fn has_no_port(addr: &SocketAddr) -> bool {
    addr.port() == 0
}

impl From<PeerId> for EndpointAddr {
    fn from(id: PeerId) -> Self {
        Self { id, addrs: BTreeSet::new() }
    }
}

impl From<(PeerId, SocketAddr)> for EndpointAddr {
    fn from((id, addr): (PeerId, SocketAddr)) -> Self {
        Self::new(id, [addr])
    }
}

impl From<&Self> for EndpointAddr {
    fn from(address: &Self) -> Self {
        address.clone()
    }
}

/// The error returned when text is not of the form `peer` or `peer@addr[,addr]`, or has port 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid endpoint address: expected <peer id> or <peer id>@<ip:port>[,<ip:port>], with ports \
     above 0"
)]
pub struct ParseEndpointAddrError;

impl FromStr for EndpointAddr {
    type Err = ParseEndpointAddrError;

    fn from_str(text: &str) -> Result<Self, ParseEndpointAddrError> {
        // A pasted address may end with a newline.
        let text = trim(text);
        let (id, addrs) = text.split_once('@').map_or((text, None), |(id, a)| (id, Some(a)));
        let id = id.parse().map_err(|_| ParseEndpointAddrError)?;
        let addrs = addrs.map_or_else(
            || Ok(BTreeSet::new()),
            |addrs| {
                let addr = |text: &str| trim(text).parse().ok().filter(|addr| !has_no_port(addr));
                addrs.split(',').map(|text| addr(text).ok_or(ParseEndpointAddrError)).collect()
            },
        )?;
        Ok(Self { id, addrs })
    }
}

impl fmt::Display for EndpointAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.id, f)?;
        self.addrs
            .iter()
            .enumerate()
            .try_for_each(|(i, addr)| write!(f, "{}{addr}", if i == 0 { '@' } else { ',' }))
    }
}

#[cfg(test)]
mod tests {
    use alloc::{format, string::ToString};

    use super::*;

    #[test]
    fn text_round_trips() {
        let id = PeerId::from_bytes([9; 32]);
        for text in [format!("{id}"), format!("{id}@1.2.3.4:5"), format!("{id}@1.2.3.4:5,[::1]:6")]
        {
            assert_eq!(text.parse::<EndpointAddr>().unwrap().to_string(), text);
        }
        for text in [format!("{id}@"), format!("{id}@1.2.3.4:0"), format!("{id}@1.2.3.4:5,[::1]:0")]
        {
            assert!(text.parse::<EndpointAddr>().is_err(), "{text}");
        }
        let pasted = format!(" {id}@1.2.3.4:5, [::1]:6\r\n").parse::<EndpointAddr>();
        assert_eq!(pasted.unwrap().to_string(), format!("{id}@1.2.3.4:5,[::1]:6"));
    }
}
