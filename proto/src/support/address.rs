//! A socket address together with its transport protocol.

use core::{
    fmt,
    net::{AddrParseError, SocketAddr},
    str::FromStr,
};

/// The prefix of a TCP address in text.
pub const TCP_PREFIX: &str = "tcp://";

/// An address at which a node listens or is dialled. UDP and TCP ports with the same number may
/// belong to different nodes, so the two are never equal. UDP addresses sort first.
///
/// Its text is `host:port` for UDP, and `tcp://host:port` for TCP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// A UDP port.
    Udp(SocketAddr),
    /// A TCP port.
    Tcp(SocketAddr),
}

impl Address {
    /// Returns the IP address and the port.
    #[must_use]
    pub const fn socket(self) -> SocketAddr {
        match self {
            Self::Udp(addr) | Self::Tcp(addr) => addr,
        }
    }

    /// Returns the IP address and the port of a UDP address.
    #[must_use]
    pub const fn udp(self) -> Option<SocketAddr> {
        match self {
            Self::Udp(addr) => Some(addr),
            Self::Tcp(_) => None,
        }
    }

    /// Returns the IP address and the port of a TCP address.
    #[must_use]
    pub const fn tcp(self) -> Option<SocketAddr> {
        match self {
            Self::Udp(_) => None,
            Self::Tcp(addr) => Some(addr),
        }
    }

    /// Returns true for a TCP address.
    #[must_use]
    pub const fn is_tcp(self) -> bool {
        matches!(self, Self::Tcp(_))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Udp(addr) => write!(f, "{addr}"),
            Self::Tcp(addr) => write!(f, "{TCP_PREFIX}{addr}"),
        }
    }
}

impl FromStr for Address {
    type Err = AddrParseError;

    fn from_str(text: &str) -> Result<Self, AddrParseError> {
        match text.strip_prefix(TCP_PREFIX) {
            Some(rest) => rest.parse().map(Self::Tcp),
            None => text.parse().map(Self::Udp),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString as _;

    use super::*;

    #[test]
    fn the_text_of_an_address_keeps_its_transport() {
        let socket = "[::1]:4400".parse().unwrap();
        for (text, addr) in
            [("[::1]:4400", Address::Udp(socket)), ("tcp://[::1]:4400", Address::Tcp(socket))]
        {
            assert_eq!(text.parse(), Ok(addr));
            assert_eq!(addr.to_string(), text);
        }
        assert!("udp://[::1]:4400".parse::<Address>().is_err());
    }
}
