//! Random connection ids.

use std::time::Duration;

use mosaik_proto::Digest;
use quinn::{ConnectionId, ConnectionIdGenerator};

const LENGTH: usize = 8;

/// Generates connection ids with 64 random bits.
///
/// quinn's default generator uses 40 bits for a checksum and only 24 random bits, and an id issued
/// in a Retry is not checked for collisions. With a few hundred links, one Retry in ten thousand
/// would route a dialler to another peer's connection, and the dial would time out.
#[derive(Debug)]
pub(super) struct RandomIds;

impl ConnectionIdGenerator for RandomIds {
    fn generate_cid(&mut self) -> ConnectionId {
        ConnectionId::new(&Digest::random().as_bytes()[..LENGTH])
    }

    fn cid_len(&self) -> usize {
        LENGTH
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// With only 24 random bits, about thirty of these ids would collide.
    #[test]
    fn ids_do_not_repeat() {
        let drawn: BTreeSet<_> = (0..30_000).map(|_| RandomIds.generate_cid().to_vec()).collect();
        assert_eq!(drawn.len(), 30_000);
        assert!(drawn.iter().all(|id| id.len() == RandomIds.cid_len()));
    }
}
