//! Which nodes a client may use.

use std::future::pending;

use mosaik_driver::{Datum, Network, functions::caller::Builder};
use mosaik_proto::{
    PeerId,
    discovery::PeerEntry,
    ids::{FunctionId, Tag},
    tickets::Zone,
};

use super::Client;
use crate::{
    audience::Audience,
    error::{Error, ErrorKind, Reason},
    wire::{CHECKS_RIGHTS, EXISTS},
};

/// The tag of a node whose clients have to name the members (JSON-35).
pub const LIMITED_MEMBERS: &str = "mosaik.json/limited-members";
const NAME_THE_MEMBERS: &str = "the cluster limits its members, so its clients must name them too: \
    pass the same --members, set MOSAIK_MEMBERS, or use `Client::with_members`; nothing changed";

#[derive(Clone)]
pub(super) struct Scope {
    pub(super) network: Network,
    pub(super) zone: Option<Zone>,
    /// The nodes to trust, if they were named.
    pub(super) members: Option<Audience>,
    /// The only node to use.
    pub(super) node: Option<PeerId>,
}

impl Scope {
    /// Returns the usable nodes that advertise a function.
    pub(super) fn nodes(&self, function: &str) -> Vec<PeerId> {
        let id = self.id(function);
        let is_usable = |peer: &&PeerEntry| self.is_usable(peer, &id);
        // `iter` leaves out guests, and so delegates (LINK-46).
        self.network.discovery().catalog().iter().filter(is_usable).map(PeerEntry::id).collect()
    }

    /// Starts building a caller for the members, or for one of them.
    pub(super) fn caller<Req: Datum, Res: Datum, E: Datum>(
        &self,
        function: &str,
        node: Option<PeerId>,
    ) -> Builder<'_, Req, Res, E> {
        // Writes are uploads, which never fail over. Unary calls only read or report.
        let builder = self.network.functions().caller().with_function_id(function);
        let builder = builder.with_idempotent(true);
        let mut builder = self.zone.iter().fold(builder.with_own(true), Builder::in_zone);
        if let Some(members) = &self.members {
            builder = members.restrict_caller(builder);
        }
        match node {
            Some(node) => builder.require(move |peer| peer.id() == node),
            None => builder,
        }
    }

    /// Resolves if the nodes of a function expect the members to be named, and they were not.
    pub(super) async fn lacks_members(&self, function: &str) -> Error {
        match self.members {
            Some(_) => pending().await,
            None => members_are_limited(&self.network, self.id(function)).await,
        }
    }

    fn is_usable(&self, peer: &PeerEntry, function: &FunctionId) -> bool {
        peer.serves(function)
            && self.node.is_none_or(|node| node == peer.id())
            && self.members.as_ref().is_none_or(|members| members.includes(peer))
    }

    fn id(&self, function: &str) -> FunctionId {
        let id = FunctionId::from(function);
        self.zone.as_ref().map_or(id, |zone| zone.id_of(&id))
    }
}

/// Resolves when a node with the tag [`LIMITED_MEMBERS`] serves this function. Any peer can
/// advertise the function too, so a client that accepts all of them has to stop with the result.
pub async fn members_are_limited(network: &Network, function: FunctionId) -> Error {
    let tag = Tag::from(LIMITED_MEMBERS);
    let is_limited = |peer: &PeerEntry| peer.tags().contains(&tag) && peer.serves(&function);
    let mut changes = network.discovery().catalog_watch();
    while !network.discovery().catalog().iter().any(is_limited) {
        if changes.changed().await.is_err() {
            return pending().await;
        }
    }
    Error::new(ErrorKind::NotPermitted, NAME_THE_MEMBERS).because(Reason::MembersUnnamed)
}

/// Returns false if this delegate is refused (LINK-45).
///
/// # Errors
/// Those of [`Client::kind`], except for a refusal.
pub async fn is_delegate_accepted(client: &Client, name: &str) -> Result<bool, Error> {
    match client.kind(name).await {
        Err(error) if error.kind() != ErrorKind::NotPermitted => Err(error),
        result => Ok(result.is_ok()),
    }
}

/// Returns true if a peer serves created names without [rights](crate::Api::rights) (JSON-55).
#[must_use]
pub fn ignores_rights(peer: &PeerEntry) -> bool {
    peer.serves(&FunctionId::from(EXISTS)) && !peer.serves(&FunctionId::from(CHECKS_RIGHTS))
}
