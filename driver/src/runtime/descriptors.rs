//! Keeps accepted connections from using up the file descriptors that storage needs.
//!
//! Unix gives a new file the lowest free number. If no connection keeps a number near the limit of
//! the process, those numbers stay available for files, however many listeners and nodes there are.

use socket2::SockRef;

/// The descriptors that a kind of connection may keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Share {
    /// The lower three quarters, so that clients cannot cut a node off from its peers either.
    Clients,
    /// All but the top eighth.
    Peers,
}

impl Share {
    /// Returns true if the descriptor of a connection is within this share.
    #[cfg(unix)]
    #[must_use]
    pub fn contains(self, socket: &SockRef<'_>) -> bool {
        use std::os::fd::AsRawFd as _;

        use rustix::process::{Resource, getrlimit};

        let Some(limit) = getrlimit(Resource::Nofile).current else { return true };
        let reserved = match self {
            Self::Clients => limit / 4,
            Self::Peers => limit / 8,
        };
        u64::from(socket.as_raw_fd().unsigned_abs()) < limit - reserved
    }

    /// Returns true, because sockets and files share no limit on this system.
    #[cfg(not(unix))]
    #[must_use]
    pub const fn contains(self, _: &SockRef<'_>) -> bool {
        true
    }
}

/// Returns true if a connection to one of a node's own listeners may stay open.
pub(crate) fn admits(stream: &dyn super::tcp::Stream) -> bool {
    static WARNING: std::sync::Once = std::sync::Once::new();
    let has_room = stream.socket().is_none_or(|socket| Share::Peers.contains(&socket));
    if !has_room {
        WARNING.call_once(|| {
            tracing::warn!(
                "refusing TCP connections while the remaining file descriptors are reserved for \
                 storage; raise `ulimit -n` or `LimitNOFILE=`"
            );
        });
    }
    has_room
}
