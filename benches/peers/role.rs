//! The two sides of a measurement.

/// One of the two ends of a measurement. The server publishes items and answers calls.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    Server,
    Client,
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        if self == Self::Server { "server" } else { "client" }
    }
}
