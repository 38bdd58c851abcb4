//! The connections for bulk data that are awaited at a node's TCP addresses (TCP-38).

use std::io;

use mosaik_proto::internal::sorted::SortedMap;

use crate::{
    runtime::tcp::{Connecting, Stream},
    sync::oneshot,
};

/// The size of the token with which a connection for bulk data begins. Every QUIC packet is longer.
pub(in crate::transport::quic) const TOKEN: usize = 16;

/// The awaited tokens, which the memory budget limits (TCP-08). They are kept as hashes, so that the
/// time of a lookup reveals no part of one.
#[derive(Default)]
pub(super) struct Tokens(SortedMap<[u8; 32], oneshot::Sender<Box<dyn Stream>>>);

impl Tokens {
    /// Returns the first connection that sends this token. Dropping the future withdraws the token.
    pub(super) fn await_token(&mut self, token: &[u8; TOKEN]) -> Connecting {
        self.0.retain(|_, link| !link.is_canceled());
        let (sender, stream) = oneshot::channel();
        self.0.insert(blake3::hash(token).into(), sender);
        Box::pin(async { stream.await.map_err(|_| io::ErrorKind::NotConnected.into()) })
    }

    /// Returns where to pass a connection that has begun with these bytes, if they are a token.
    pub(super) fn redeem(&mut self, bytes: &[u8]) -> Option<oneshot::Sender<Box<dyn Stream>>> {
        self.0.remove(blake3::hash(bytes).as_bytes())
    }
}
