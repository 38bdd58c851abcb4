mod handshake;
mod harness;
mod messages;

use self::harness::{Harness, Side};
use super::*;
use crate::groups::CoreOutput;

fn peers(harness: &Harness) -> [PeerId; 2] {
    [harness.sides[0].me, harness.sides[1].me]
}

/// Returns the close code for a peer without the secret, which is the same as from a node that is
/// not in the group.
fn not_found() -> CloseCode {
    CloseCode::GROUP_NOT_FOUND
}

fn encode_open(open: &Open, sealed: &[u8]) -> Bytes {
    let mut bytes = Vec::new();
    frames::put_open(open, sealed, &mut Vec::new(), &mut |head: wire::Head, body: Bytes| {
        bytes.extend([head.as_slice(), &body].concat());
    });
    bytes.into()
}

/// Delivers `bytes` on a new channel from `peer`, and returns the code with which that channel is
/// closed.
fn deliver_raw(side: &mut Side, peer: PeerId, channel: u64, bytes: Bytes) -> Option<CloseCode> {
    let channel = ChannelId::driver(channel);
    side.accept(peer, channel);
    side.data(channel, bytes);
    side.out.drain().find_map(|action| match action {
        CoreOutput::Close { channel: closed, code } if closed == channel => Some(code),
        _ => None,
    })
}
