//! Questions to the routing table of the host.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
};

/// True if packets from a socket bound to `local` have a way to `remote`. Asks the routing table
/// and sends nothing. So an address without a route fails at once instead of after five seconds of
/// silence, and quinn has no failing system call to warn about.
pub(super) fn has_route(mut local: SocketAddr, remote: SocketAddr) -> bool {
    local.set_port(0);
    let probe = UdpSocket::bind(local).and_then(|probe| probe.connect(remote));
    !probe.is_err_and(|error| means_no_way(&error))
}

/// True if an error shows that there is no way. Others do not: a process out of descriptors or a
/// host out of ports can still dial with the sockets that it has.
fn means_no_way(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    /// `EAFNOSUPPORT`, which has no kind of its own.
    const NO_FAMILY: i32 = match () {
        () if cfg!(any(target_os = "linux", target_os = "android")) => 97,
        () if cfg!(windows) => 10_047,
        () => 47,
    };
    let kinds = [
        Kind::NetworkUnreachable,
        Kind::HostUnreachable,
        Kind::AddrNotAvailable,
        Kind::InvalidInput,
    ];
    kinds.contains(&error.kind()) || error.raw_os_error() == Some(NO_FAMILY)
}
