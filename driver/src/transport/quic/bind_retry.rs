//! Waits briefly for UDP ports that another process is about to release.

use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use mosaik_storage::internal::Background;

use super::socket;

/// How long to wait for the requested ports to become free. A forked child holds copies of its
/// parent's sockets until it calls `exec`, and a killed process holds its sockets until the OS has
/// cleaned it up.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// The interval between checks of a port.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Resolves when these addresses are free, or after a timeout. If one is still in use, the caller's
/// bind reports the error.
pub(crate) async fn wait_until_free(addrs: &BTreeSet<SocketAddr>) {
    let mut taken: Vec<SocketAddr> = addrs.iter().copied().filter(is_taken).collect();
    if taken.is_empty() {
        return;
    }
    let wait = move || {
        let begin = Instant::now();
        while begin.elapsed() < RELEASE_TIMEOUT && !taken.is_empty() {
            thread::sleep(RETRY_INTERVAL);
            taken.retain(is_taken);
        }
    };
    Background::threads().run_and_wait(wait).await;
}

fn is_taken(addr: &SocketAddr) -> bool {
    addr.port() != 0
        && socket::bind(*addr).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}
