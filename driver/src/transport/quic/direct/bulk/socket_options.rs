//! The options of a TCP connection for bulk data.

use std::time::Duration;

use crate::runtime::tcp::Stream;

/// Sets the options of a connection for records. It closes with a reset, which leaves nothing in
/// the kernel: whatever it has not delivered is sent again over UDP.
pub(super) fn configure(stream: &dyn Stream) {
    if let Some(socket) = stream.socket() {
        // These fail only on a connection that has already broken.
        let _ = socket.set_tcp_nodelay(true);
        let _ = socket.set_linger(Some(Duration::ZERO));
        #[cfg(target_os = "linux")]
        avoid_pacing(&socket);
    }
}

/// TCP-39: replaces BBR, which spreads a burst over time and so wakes the receiver for every few
/// segments. On the short paths of bulk data that costs a third of the rate. Reno is as fast as
/// CUBIC there, and any user may select it.
#[cfg(target_os = "linux")]
fn avoid_pacing(socket: &socket2::Socket) {
    if socket.tcp_congestion().is_ok_and(|name| name.starts_with(b"bbr")) {
        let _ = socket.set_tcp_congestion(b"reno");
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use socket2::{Domain, Socket, Type};

    use super::*;

    #[test]
    fn tcp_39_only_bbr_is_replaced() {
        for (before, after) in [("bbr", "reno"), ("cubic", "cubic"), ("reno", "reno")] {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
            if socket.set_tcp_congestion(before.as_bytes()).is_err() {
                eprintln!("not tested: this host does not offer {before}");
                continue;
            }
            avoid_pacing(&socket);
            assert!(socket.tcp_congestion().expect("a name").starts_with(after.as_bytes()));
        }
    }
}
