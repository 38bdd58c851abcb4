//! The shared secret of a group, and the ids and proofs derived from it.

use alloc::{sync::Arc, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    Digest,
    groups::ConsensusConfig,
    ids::{GroupId, PeerId, UniqueId},
    raft::Founders,
    tickets::TicketValidator,
};

/// Key derivation contexts, which provide domain separation between the uses of the secret.
const GROUP_ID: &str = "mosaik 2026-12-18 group id v2";
const FORMER_ID: &str = "mosaik 2026-11-22 group id v1";
const TRACE: &str = "mosaik 2026-12-18 group key trace v1";
const PROOF: &str = "mosaik 2026-11-22 group bond proof v1";

/// The shared secret of a group. Any peer that knows it can join, subject to the members' ticket
/// checks.
///
/// A key derived from public data (a guessable [`from_secret`](Self::from_secret) argument, or a
/// validator's signature) identifies a group but does not restrict access to it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, derive_more::Debug)]
#[debug("GroupKey({self})")]
pub struct GroupKey(Digest);

impl GroupKey {
    /// Creates a key from its raw bytes.
    #[must_use]
    pub const fn new(secret: Digest) -> Self {
        Self(secret)
    }

    /// Derives a key from a secret. Text is hashed unless it consists of 64 hexadecimal digits.
    #[must_use]
    pub fn from_secret(secret: impl Into<Digest>) -> Self {
        Self(secret.into())
    }

    /// Returns the secret bytes.
    #[must_use]
    pub const fn secret(&self) -> &Digest {
        &self.0
    }

    /// Returns the one-way fingerprint of the key that peer records list (DISC-09). It lets
    /// diagnostics find peers that use the same key with a different state machine.
    #[must_use]
    pub fn trace(&self) -> [u8; 11] {
        let mut trace = [0; 11];
        trace.copy_from_slice(&blake3::derive_key(TRACE, self.0.as_bytes())[..11]);
        trace
    }

    /// Returns the group id for this key and the state machine signature `machine` (GRP-01).
    #[must_use]
    pub fn group_of(&self, machine: &UniqueId) -> GroupId {
        let mut hasher = blake3::Hasher::new_derive_key(GROUP_ID);
        hasher.update(self.0.as_bytes());
        hasher.update(machine.as_bytes());
        Digest::from_hasher(&hasher)
    }

    /// Returns the legacy group id, which is derived from the key and all settings. A store may be
    /// named after it, so members advertise it as well (GRP-01). See
    /// [`GroupConfig::alias`](crate::groups::GroupConfig::alias).
    #[doc(hidden)]
    #[must_use]
    pub fn group_id(&self, terms: &GroupTerms<'_>) -> GroupId {
        let mut hasher = blake3::Hasher::new_derive_key(FORMER_ID);
        let mut field = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_le_bytes());
            hasher.update(bytes);
        };
        field(self.0.as_bytes());
        let ConsensusConfig { heartbeat_interval, heartbeat_jitter, max_missed_heartbeats, .. } =
            terms.timing;
        field(&heartbeat_interval.as_nanos().to_le_bytes());
        field(&heartbeat_jitter.as_nanos().to_le_bytes());
        field(&max_missed_heartbeats.to_le_bytes());
        field(terms.machine.as_bytes());
        field(terms.sync.as_bytes());
        let founders = match terms.founders {
            Founders::Anybody => Vec::new(),
            Founders::Count(count) => (*count as u64).to_le_bytes().to_vec(),
            Founders::Named(peers) => peers.iter().flat_map(|p| *p.as_bytes()).collect(),
        };
        field(&[match terms.founders {
            Founders::Anybody => 0,
            Founders::Count(_) => 1,
            Founders::Named(_) => 2,
        }]);
        field(&founders);
        for validator in terms.validators {
            field(validator.signature().as_bytes());
        }
        Digest::from_hasher(&hasher)
    }
}

impl From<Digest> for GroupKey {
    fn from(secret: Digest) -> Self {
        Self(secret)
    }
}

impl From<&Digest> for GroupKey {
    fn from(secret: &Digest) -> Self {
        Self(*secret)
    }
}

/// Derives a key from a validator's signature, for a group open to every peer that the validator
/// accepts. The signature is public, so the group must also require the validator to restrict
/// access.
impl<V: TicketValidator> From<&V> for GroupKey {
    fn from(validator: &V) -> Self {
        Self(validator.signature())
    }
}

/// Prints only the first and last byte of the secret, as `Debug` does.
impl fmt::Display for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, .., last] = self.0.as_bytes();
        write!(f, "{first:02x}..{last:02x}")
    }
}

/// The settings that [`GroupKey::group_id`] hashes into a legacy group id. Of these, only the state
/// machine signature is part of the current id.
#[derive(Clone, Copy)]
pub struct GroupTerms<'a> {
    /// The timing. Only its heartbeat settings are hashed.
    pub timing: &'a ConsensusConfig,
    /// The signature of the state machine.
    pub machine: UniqueId,
    /// The signature of the state synchronization method.
    pub sync: UniqueId,
    /// The initial members required before the first command is accepted.
    pub founders: &'a Founders,
    /// The ticket validators, in order.
    pub validators: &'a [Arc<dyn TicketValidator>],
}

impl fmt::Debug for GroupTerms<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupTerms")
            .field("machine", &self.machine)
            .field("sync", &self.sync)
            .field("validators", &self.validators.len())
            .finish_non_exhaustive()
    }
}

/// Computes the proofs of knowledge of the group secret, for one group id.
#[derive(Clone, Copy, derive_more::Debug)]
#[debug("Prover(of {group:?})")]
pub(in crate::groups) struct Prover {
    pub(in crate::groups) group: GroupId,
    key: [u8; 32],
}

/// The side of a bond: the node that opened it or the node that accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum End {
    /// The end that opened the bond's channel.
    Opener = 1,
    /// The end that accepted the channel.
    Acceptor = 2,
}

impl End {
    pub(in crate::groups) const fn other(self) -> Self {
        match self {
            Self::Opener => Self::Acceptor,
            Self::Acceptor => Self::Opener,
        }
    }
}

impl Prover {
    pub(in crate::groups) fn new(group: GroupId, secret: &Digest) -> Self {
        Self { group, key: blake3::derive_key(PROOF, secret.as_bytes()) }
    }

    /// GRP-02: computes the MAC which proves that `sender` knows the secret. It covers the
    /// connection's binding, the sender's side and its announcement. All fields except the last
    /// have a fixed length.
    pub(in crate::groups) fn proof(
        &self,
        binding: &[u8; 32],
        sender: &PeerId,
        end: End,
        announcement: &[u8],
    ) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(&self.key);
        hasher.update(binding);
        hasher.update(self.group.as_bytes());
        hasher.update(sender.as_bytes());
        hasher.update(&[end as u8]);
        hasher.update(announcement);
        hasher.finalize()
    }
}

#[cfg(test)]
mod tests {
    use alloc::{collections::BTreeSet, format, vec};
    use core::time::Duration;

    use super::*;
    use crate::{
        discovery::PeerEntry,
        ids::TicketClass,
        tickets::{Expiration, InvalidTicket},
    };

    struct Named(&'static str);

    impl TicketValidator for Named {
        fn class(&self) -> TicketClass {
            Digest::zero()
        }
        fn signature(&self) -> UniqueId {
            Digest::from(self.0)
        }
        fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
            Err(InvalidTicket)
        }
    }

    #[test]
    fn grp_01_the_id_depends_on_the_key_and_the_state_machine() {
        let [a, b] = ["a secret", "another"].map(GroupKey::from_secret);
        let [machine, other] = ["machine", "other"].map(Digest::from);
        let ids = [a.group_of(&machine), a.group_of(&other), b.group_of(&machine)];
        assert_eq!(ids.iter().collect::<BTreeSet<_>>().len(), ids.len());
        assert!(!ids.contains(&a.secret().hashed()), "the id does not lead to the key");
        let known = "416a12729dd80bbc1fed3c20f64e4f3d0301c9f0dcbbdc364b28f26b20e4919a";
        assert_eq!(format!("{}", ids[0]), known, "storage directories are named after this id");
    }

    /// Changing any one setting, or the order of the validators, gives a different legacy id.
    #[test]
    fn grp_01_the_legacy_id_depends_on_every_setting() {
        let key = GroupKey::from_secret("a secret");
        let timing = ConsensusConfig::default();
        let [a, b] = ["a", "b"].map(|name| Arc::new(Named(name)) as Arc<dyn TicketValidator>);
        let (ab, ba, one) = ([a.clone(), b.clone()], [b, a.clone()], [a]);
        let (machine, sync) = (Digest::from("machine"), Digest::from("sync"));
        let anybody = Founders::Anybody;
        let terms =
            GroupTerms { timing: &timing, machine, sync, founders: &anybody, validators: &[] };
        let with = |change: &dyn Fn(&mut ConsensusConfig)| {
            let mut timing = ConsensusConfig::default();
            change(&mut timing);
            key.group_id(&GroupTerms { timing: &timing, ..terms })
        };
        let named = |at: u8| Founders::Named(BTreeSet::from([PeerId::from_bytes([at; 32])]));
        let founded = |founders: &Founders| key.group_id(&GroupTerms { founders, ..terms });
        let ids = vec![
            key.group_id(&terms),
            GroupKey::from_secret("another").group_id(&terms),
            with(&|timing| timing.heartbeat_interval += Duration::from_nanos(1)),
            with(&|timing| timing.heartbeat_jitter += Duration::from_nanos(1)),
            with(&|timing| timing.max_missed_heartbeats += 1),
            key.group_id(&GroupTerms { machine: Digest::zero(), ..terms }),
            key.group_id(&GroupTerms { sync: Digest::zero(), ..terms }),
            key.group_id(&GroupTerms { machine: sync, sync: machine, ..terms }),
            founded(&Founders::Count(3)),
            founded(&Founders::Count(4)),
            founded(&named(1)),
            founded(&named(2)),
            key.group_id(&GroupTerms { validators: &one, ..terms }),
            key.group_id(&GroupTerms { validators: &ab, ..terms }),
            key.group_id(&GroupTerms { validators: &ba, ..terms }),
        ];
        assert_eq!(ids.iter().collect::<BTreeSet<_>>().len(), ids.len());
        // The election timeout is not part of the id, so members may configure it differently.
        assert_eq!(with(&|timing| timing.election_timeout *= 2), ids[0]);
        assert_eq!(with(&|_| ()), ids[0], "the same terms, the same group");
        let known = "f0354372ad709be3fb8ed3441178470ec4c90be0d1d0b6f40977ff42fd01cd9e";
        assert_eq!(
            format!("{}", ids[0]),
            known,
            "legacy storage directories are named after this id"
        );
    }

    #[test]
    fn grp_01_a_key_is_not_shown() {
        let key = GroupKey::from_secret("a secret");
        let whole = format!("{}", key.secret());
        let shown = format!("{key} {key:?}");
        assert_eq!(shown.matches(&whole[..4]).count(), 0, "{shown}");
        assert!(shown.starts_with(&whole[..2]) && shown.len() < 30);
        assert_eq!(key, GroupKey::new(*key.secret()));
        assert_eq!(GroupKey::from(&Named("a")), GroupKey::from(Digest::from("a")));
        let prover = Prover::new(Digest::zero(), key.secret());
        assert!(!format!("{prover:?}").contains(&whole));
    }
}
