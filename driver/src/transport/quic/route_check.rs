//! Checks whether the host has a route to an address.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
};

/// Returns true if a socket bound to `local` has a route to `remote`. No packet is sent. This lets
/// a dial to an unroutable address fail at once, without a timeout or a send error logged by quinn.
pub(super) fn has_route(mut local: SocketAddr, remote: SocketAddr) -> bool {
    local.set_port(0);
    let probe = UdpSocket::bind(local).and_then(|probe| probe.connect(remote));
    !probe.is_err_and(|error| is_unroutable(&error))
}

/// Returns true if an error proves that there is no route. Running out of file descriptors or ports
/// does not: existing sockets can still dial.
fn is_unroutable(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    /// The OS error code `EAFNOSUPPORT`, which has no `ErrorKind`.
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
