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
    }
}
