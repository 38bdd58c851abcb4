//! Revokes tickets before they expire.

use std::{
    fmt,
    sync::{Arc, PoisonError, RwLock, Weak},
};

use mosaik_proto::{
    ids::{Digest, PeerId, UniqueId},
    internal::validators::{RevocationStore, Revoked},
    tickets::{Refusal, Ticket},
    time::UnixMillis,
};
use serde::{Deserialize, Serialize};

use crate::{claims::Claims, field_hasher::FieldHasher, rejection::Rejection};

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
/// within two seconds.
///
/// A node with a data directory stores the list of each [`Jwt`](crate::Jwt) that it is given, and applies
/// it again after a restart. It keeps one list for each issuer key or [`KeySet`](crate::KeySet) name, so
/// on such a node, the lists of one issuer act as one. Writing takes a few milliseconds in the background.
/// While it fails, the validators reject every ticket.
///
/// **Without a data directory the list starts empty.** Fill it before you open what it protects.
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
    own: Revoked,
    /// The nodes that store the list, and the issuer under which they do.
    stores: Vec<(Weak<dyn RevocationStore>, Digest)>,
}

impl List {
    /// Calls `act` with each stored list. Returns false if a node cannot write its own.
    fn each_stored(&self, mut act: impl FnMut(&mut Revoked)) -> bool {
        let stores =
            self.stores.iter().filter_map(|(store, issuer)| Some((store.upgrade()?, issuer)));
        stores.fold(true, |works, (store, issuer)| store.access(issuer, &mut act) && works)
    }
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

    /// Lets a node store this list as that of `issuer`.
    pub(crate) fn store_in(&self, store: &Weak<dyn RevocationStore>, issuer: Digest) {
        let list = &mut *self.0.write().unwrap_or_else(PoisonError::into_inner);
        if !list.stores.iter().any(|known| known.0.ptr_eq(store) && known.1 == issuer) {
            list.stores.retain(|known| known.0.strong_count() > 0);
            list.stores.push((store.clone(), issuer));
            // A key that is added for a rotation inherits the revocations of the one that it replaces.
            let mut stored = Revoked::default();
            list.each_stored(|it| stored.add(it));
            list.own.add(&stored);
            list.each_stored(|stored| stored.add(&list.own));
        }
    }

    /// Adds a revocation. If there are several [`Revocation::Before`], the latest time applies.
    ///
    /// # Errors
    /// Returns [`RevocationsFull`] if the list already has [`LIMIT`](Self::LIMIT) other entries.
    pub fn revoke(&self, revocation: impl Into<Revocation>) -> Result<(), RevocationsFull> {
        let mut list = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let mut new = Revoked::default();
        match revocation.into() {
            Revocation::Before(moment) => new.before = Some(moment),
            Revocation::TokenId(id) => new.single = [digest("token", id.as_bytes())].into(),
            Revocation::Ticket(id) => new.single = [digest("ticket", id.as_bytes())].into(),
            Revocation::Subject(it) => new.single = [digest("subject", it.as_bytes())].into(),
        }
        let mut result = Ok(());
        let mut add = |revoked: &mut Revoked| {
            if revoked.single.len() < Self::LIMIT || new.single.is_subset(&revoked.single) {
                revoked.add(&new);
            } else {
                result = Err(RevocationsFull);
            }
        };
        add(&mut list.own);
        list.each_stored(add);
        result
    }

    /// Removes all revocations, also the stored ones. Revoked tickets that have not expired become valid again.
    pub fn clear(&self) {
        let mut list = self.0.write().unwrap_or_else(PoisonError::into_inner);
        list.own = Revoked::default();
        list.each_stored(|stored| *stored = Revoked::default());
    }

    /// Fails if the ticket is revoked. An ECDSA ticket has two `ids`, one for each form of its
    /// signature. `peer` is given if a claim other than `sub` binds the ticket to it.
    pub(crate) fn check(
        &self,
        claims: &Claims,
        ids: &[UniqueId],
        peer: Option<&PeerId>,
    ) -> Result<(), Rejection> {
        let list = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let mut is_revoked = contains(&list.own, claims, ids, peer);
        let is_stored =
            list.each_stored(|stored| is_revoked |= contains(stored, claims, ids, peer));
        match (is_revoked, is_stored) {
            (true, _) => Err(Rejection::new(Refusal::Revoked, "it is on the revocation list")),
            // A temporary reason, so that the peer is checked again (TKT-05).
            (_, false) => {
                Err(Rejection::new(Refusal::Unsupported, "the revocation list cannot be stored"))
            }
            _ => Ok(()),
        }
    }
}

fn contains(list: &Revoked, claims: &Claims, ids: &[UniqueId], peer: Option<&PeerId>) -> bool {
    let early = |before| claims.issued_at().is_none_or(|issued| issued < before);
    let is_early = list.before.is_some_and(early);
    if is_early || list.single.is_empty() {
        return is_early;
    }
    let peer = peer.map(PeerId::to_string);
    let texts =
        [("token", claims.token_id()), ("subject", claims.subject()), ("subject", peer.as_deref())];
    let texts = texts.into_iter().filter_map(|(kind, text)| Some((kind, text?.as_bytes())));
    let ids = ids.iter().map(|id| ("ticket", &id.as_bytes()[..]));
    texts.chain(ids).any(|(kind, name)| list.single.contains(&digest(kind, name)))
}

fn digest(kind: &str, name: &[u8]) -> Digest {
    FieldHasher::new("mosaik tickets: a revocation").bytes(kind, name).digest()
}

impl fmt::Debug for Revocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = self.0.read().unwrap_or_else(PoisonError::into_inner);
        write!(f, "Revocations({}, before {:?})", list.own.single.len(), list.own.before)
    }
}
