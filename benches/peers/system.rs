//! The names of the systems under test.

use std::fmt;

use clap::ValueEnum;

/// A system under test, together with its transport and encryption.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum System {
    Mosaik,
    // mosaik with its bulk data on QUIC too, as if only its UDP port were open.
    MosaikUdp,
    // mosaik with a UDP and a TCP address on one port, behind firewalls that admit no other.
    MosaikOnePort,
    #[cfg(feature = "peers")]
    Zenoh,
    #[cfg(feature = "peers")]
    ZenohTls,
    #[cfg(feature = "peers")]
    ZenohQuic,
    #[cfg(feature = "peers")]
    Quinn,
    #[cfg(feature = "nats")]
    Nats,
    #[cfg(feature = "nats")]
    NatsTls,
    #[cfg(feature = "peers")]
    Iroh,
    #[cfg(feature = "peers")]
    Tonic,
    #[cfg(feature = "peers")]
    Etcd,
    #[cfg(feature = "peers")]
    EtcdTls,
    #[cfg(feature = "peers")]
    Openraft,
}

impl System {
    pub(crate) fn is_mosaik(self) -> bool {
        matches!(self, Self::Mosaik | Self::MosaikUdp | Self::MosaikOnePort)
    }

    /// Returns `quic` for QUIC with its built-in TLS, `tls` for TLS over TCP, or `none`.
    pub(crate) fn encryption(self) -> &'static str {
        match self {
            Self::Mosaik | Self::MosaikUdp | Self::MosaikOnePort => "quic",
            #[cfg(feature = "peers")]
            Self::ZenohQuic | Self::Quinn | Self::Iroh => "quic",
            #[cfg(feature = "nats")]
            _ if self.uses_tls() => "tls",
            #[cfg(feature = "nats")]
            _ => "none",
        }
    }

    #[cfg(feature = "nats")]
    pub(crate) fn uses_tls(self) -> bool {
        match self {
            Self::NatsTls => true,
            #[cfg(feature = "peers")]
            Self::ZenohTls | Self::EtcdTls => true,
            _ => false,
        }
    }

    /// Returns the external program that the system needs on `PATH`.
    pub(crate) fn program(self) -> Option<&'static str> {
        match self {
            Self::MosaikOnePort => Some("nft"),
            #[cfg(feature = "nats")]
            Self::Nats | Self::NatsTls => Some("nats-server"),
            #[cfg(feature = "peers")]
            Self::Etcd | Self::EtcdTls => Some("etcd"),
            _ => None,
        }
    }
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no system is hidden").get_name())
    }
}
