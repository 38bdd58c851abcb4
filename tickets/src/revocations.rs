//! Revokes tickets before they expire.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, PoisonError, RwLock},
};

use mosaik_proto::{
    ids::{Digest, PeerId, UniqueId},
    tickets::{Refusal, Ticket},
    time::UnixMillis,
};
use serde::{Deserialize, Serialize};

use crate::{claims::Claims, field_hasher::FieldHasher};

/// Selects the tickets to revoke. It is serializable, so it can be distributed on a stream or in a
/// collection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Revocation {
    /// The tickets with this `jti`.
    TokenId(String),
    /// The ticket with this [`Ticket::id`].
    Ticket(UniqueId),
    /// All current and future tickets with this `sub`, or bound to the peer with this id.
    Subject(String),
    /// All tickets issued before this time, and all without `iat`. Because `iat` has whole seconds,
    /// this includes tickets issued later in the same second.
    Before(UnixMillis),
}

impl Revocation {
    /// Selects all tickets that are bound to `peer`.
    #[must_use]
    pub fn peer(peer: &PeerId) -> Self {
        Self::Subject(peer.to_string())
    }
}

impl From<&Ticket> for Revocation {
    fn from(ticket: &Ticket) -> Self {
        Self::Ticket(ticket.id())
    }
}

/// A revocation list that validators consult at run time. Clones share the same list.
///
/// A revoked ticket is rejected, and the connections and subscriptions that rely on it are closed
/// within two seconds. The list is only in memory, so the application must refill it after a restart.
///
/// ```
/// use mosaik::tickets::{Hs256, Jwt, Revocation, Revocations};
///
/// let revocations = Revocations::new();
/// let validator = Jwt::with_key(Hs256::random()).revocations(&revocations);
/// revocations.revoke(Revocation::TokenId("ticket 7".into()))?;
/// # Ok::<(), mosaik_tickets::RevocationsFull>(())
/// ```
#[derive(Clone, Default)]
pub struct Revocations(Arc<RwLock<List>>);

#[derive(Default)]
struct List {
    /// Hashes of the revoked ids and subjects, so that every entry has the same size.
    single: BTreeSet<Digest>,
    before: Option<UnixMillis>,
}

/// The error returned when the revocation list has reached [`Revocations::LIMIT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the revocation list is full; use `Revocation::Before`, or rotate the issuer's key")]
pub struct RevocationsFull;

impl Revocations {
    /// The maximum number of entries. To revoke more tickets, use [`Revocation::Before`] or remove
    /// their key from a [`KeySet`](crate::KeySet).
    pub const LIMIT: usize = 65_536;

    /// Creates an empty list.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Identifies the list among those that exist in this process.
    pub(crate) fn id(&self) -> UniqueId {
        UniqueId::from_u64(Arc::as_ptr(&self.0).addr() as u64)
    }

    /// Adds a revocation. If there are several [`Revocation::Before`], the latest time applies.
    ///
    /// # Errors
    /// Returns [`RevocationsFull`] if the list already has [`LIMIT`](Self::LIMIT) other entries.
    pub fn revoke(&self, revocation: impl Into<Revocation>) -> Result<(), RevocationsFull> {
        let mut list = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let digest = match revocation.into() {
            Revocation::Before(moment) => {
                list.before = list.before.max(Some(moment));
                return Ok(());
            }
            Revocation::TokenId(id) => digest("token", id.as_bytes()),
            Revocation::Ticket(id) => digest("ticket", id.as_bytes()),
            Revocation::Subject(subject) => digest("subject", subject.as_bytes()),
        };
        if list.single.len() >= Self::LIMIT && !list.single.contains(&digest) {
            return Err(RevocationsFull);
        }
        list.single.insert(digest);
        Ok(())
    }

    /// Removes all revocations. Revoked tickets that have not expired become valid again.
    pub fn clear(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = List::default();
    }

    /// Fails if the ticket is revoked. An ECDSA ticket has two `ids`, one for each form of its
    /// signature. `peer` is given if a claim other than `sub` binds the ticket to it.
    pub(crate) fn check(
        &self,
        claims: &Claims,
        ids: &[UniqueId],
        peer: Option<&PeerId>,
    ) -> Result<(), Refusal> {
        let list = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let early = |before| claims.issued_at().is_none_or(|issued| issued < before);
        if list.before.is_some_and(early) {
            return Err(Refusal::Revoked);
        }
        if list.single.is_empty() {
            return Ok(());
        }
        let peer = peer.map(PeerId::to_string);
        let texts = [
            ("token", claims.token_id()),
            ("subject", claims.subject()),
            ("subject", peer.as_deref()),
        ];
        let texts = texts.into_iter().filter_map(|(kind, text)| Some((kind, text?.as_bytes())));
        let ids = ids.iter().map(|id| ("ticket", &id.as_bytes()[..]));
        match texts.chain(ids).any(|(kind, name)| list.single.contains(&digest(kind, name))) {
            true => Err(Refusal::Revoked),
            false => Ok(()),
        }
    }
}

fn digest(kind: &str, name: &[u8]) -> Digest {
    FieldHasher::new("mosaik tickets: a revocation").bytes(kind, name).digest()
}

impl fmt::Debug for Revocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = self.0.read().unwrap_or_else(PoisonError::into_inner);
        write!(f, "Revocations({}, before {:?})", list.single.len(), list.before)
    }
}
