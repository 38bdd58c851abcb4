//! The released interface of the discovery core.

use alloc::vec::Vec;

use bytes::Bytes;

use super::*;
use crate::{
    ids::{RequestId, Side},
    support::{compat::*, paths::DownReason},
    wire::CloseCode,
};

released_core!(Discovery(DiscoveryCore));

impl Discovery {
    /// See [`DiscoveryCore::new`].
    #[must_use]
    pub fn new(config: Config, network: NetworkId, me: PeerId, rng: Rng, now: Now) -> Self {
        Self(Adapter::new(DiscoveryCore::new(config, network, me, rng, now)))
    }

    /// Handles an [`Input::Zones`].
    pub fn enter_zones(&mut self, env: Env<'_>, ours: Vec<Presence>, out: &mut Outbox<Action>) {
        self.0.handle(env, Input::Zones(ours), out);
    }

    forward_views! { DiscoveryCore:
        [const] catalog() -> &Catalog;
        [const] clashes() -> u64;
        [const] date_correction() -> i64;
        [] clock_ahead() -> i64;
    }
}

frozen_enum! {
    Event into Input {
        Timeout,
        Local(it: SignedPeerEntry),
        Connected { peer: PeerId, link: LinkId, side: Side, entry: SignedPeerEntry },
        Disconnected { peer: PeerId, link: LinkId, reason: DownReason },
        Unreachable { peer: PeerId, foreign: bool },
        Frame { peer: PeerId, link: LinkId, kind: u8, payload: Bytes },
        Drained { link: LinkId, bytes: u32 },
        Found(it: Vec<EndpointAddr>),
        Command { request: RequestId, command: Command },
        Cancel(it: RequestId),
        Depart(it: Tombstone),
    }
}

frozen_enum! {
    Action from Output {
        Want { peer: PeerId, addrs: Vec<core::net::SocketAddr> },
        Unwant(it: PeerId),
        Send { link: LinkId, kind: u8, payload: Bytes },
        Close { link: LinkId, code: CloseCode },
        Retire(it: LinkId),
        Changed(it: PeerId),
        Publish(it: Change),
        Reply { request: RequestId, result: Result<(), CommandError> },
        Raise { above: PeerEntryVersion },
        Seek,
        Departed,
        Count(it: Counter),
    }
}
