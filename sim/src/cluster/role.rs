//! The roles of hosts.

/// What a host is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Role {
    /// It has a data directory, and runs the cluster's program.
    Server,
    /// It has no data directory, and a new key at each start.
    Client,
    /// It has neither the secret nor a ticket.
    Outsider,
}
