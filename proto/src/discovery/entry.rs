//! Peer records: the versioned, signed description that each node publishes about itself.

pub(crate) mod delegation;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use core::fmt;

use bytes::Bytes;
use chrono::{DateTime, Utc};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::{Abilities, EndpointAddr, Location, extensions::Functions, zone_only::Hidden};
use crate::{
    crypto::{SecretKey, Signature},
    ids::{
        Digest, FunctionId, GroupId, NetworkId, PeerId, StreamId, Tag, TicketClass, TypeMark,
        UniqueId,
    },
    support::address::Address,
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator, validate_all},
    time::UnixMillis,
    wire::{self, DecodeError},
};

const DOMAIN: &str = "mosaik v1 peer entry";

/// The version of a peer's record. A higher version replaces a lower one.
///
/// The incarnation is the process start time in milliseconds, raised if a higher one is seen. The
/// counter increases with each change. Timestamps play no other part in the order.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct PeerEntryVersion {
    /// Increases each time the peer's process starts.
    pub incarnation: u64,
    /// Increases with each change within an incarnation.
    pub counter: u64,
}

impl fmt::Display for PeerEntryVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.incarnation, self.counter)
    }
}

impl PeerEntryVersion {
    /// Returns the next version, moving to the next incarnation if the counter overflows.
    #[must_use]
    pub const fn next(self) -> Self {
        match self.counter.checked_add(1) {
            Some(counter) => Self { incarnation: self.incarnation, counter },
            None => Self { incarnation: self.incarnation.saturating_add(1), counter: 0 },
        }
    }
}

/// The signed fields of a peer record, in wire order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fields {
    pub(super) protocol: u16,
    pub(super) network: NetworkId,
    pub(super) version: PeerEntryVersion,
    pub(super) wall: UnixMillis,
    pub(super) started: UnixMillis,
    pub(super) address: EndpointAddr,
    pub(super) tags: BTreeSet<Tag>,
    pub(super) streams: BTreeSet<StreamId>,
    pub(super) functions: Functions,
    pub(super) groups: BTreeSet<GroupId>,
    pub(super) tickets: BTreeMap<UniqueId, Ticket>,
    #[serde(skip)]
    pub(super) principal: delegation::Principal,
}

/// A peer record: the addresses, tags, streams, functions, groups and tickets that a peer
/// advertises.
///
/// It includes what the peer advertises only within zones shared with this node. Records are cheap
/// to clone and compare by content.
#[doc(alias = "peer record")]
#[derive(Clone, PartialEq, Eq)]
pub struct PeerEntry(pub(super) Arc<Fields>, Option<Arc<Hidden>>);

impl PeerEntry {
    /// Creates a record from its signed fields, without a zone-only part.
    pub(super) fn public(fields: Fields) -> Self {
        Self(Arc::new(fields), None)
    }

    /// Returns the peer's id.
    #[must_use]
    pub fn id(&self) -> PeerId {
        self.0.address.id
    }

    /// Returns the id of the peer's network.
    #[must_use]
    pub fn network_id(&self) -> &NetworkId {
        &self.0.network
    }

    /// Returns the peer's wire protocol version.
    #[must_use]
    pub fn protocol_version(&self) -> u16 {
        self.0.protocol
    }

    /// Returns the peer's id and socket addresses.
    #[must_use]
    pub fn address(&self) -> &EndpointAddr {
        &self.0.address
    }

    /// Returns the tags that the peer advertises.
    #[must_use]
    pub fn tags(&self) -> &BTreeSet<Tag> {
        &self.0.tags
    }

    /// Returns true if the peer advertises this tag, as in `|peer| peer.has_tag("api")`.
    ///
    /// Each peer chooses its own tags, so they select peers but prove nothing. Use a ticket for
    /// access control.
    #[must_use]
    pub fn has_tag(&self, tag: impl Into<Tag>) -> bool {
        self.0.tags.contains(&tag.into())
    }

    /// Returns the location that the peer declares, if any.
    #[must_use]
    pub fn location(&self) -> Option<Location> {
        self.0.functions.location()
    }

    /// Returns the name that the peer declares, if any (INS-12). Nothing verifies or escapes it.
    #[doc(hidden)]
    #[must_use]
    pub fn name(&self) -> Option<alloc::string::String> {
        self.0.functions.name()
    }

    /// Returns true if the peer currently produces `stream`.
    #[must_use]
    pub fn produces(&self, stream: &StreamId) -> bool {
        self.0.streams.contains(stream)
            || self.0.functions.further_streams.contains(stream)
            || self.hides(stream)
    }

    /// Returns true if the peer produces `stream` in a zone, and so advertises it only to the
    /// zone's members.
    #[must_use]
    pub fn hides(&self, stream: &StreamId) -> bool {
        self.1.as_ref().is_some_and(|hidden| hidden.streams.contains(stream))
    }

    /// Returns true if the peer is a member of `group` in a zone, and so advertises it only to the
    /// zone's members.
    pub(crate) fn hides_group(&self, group: &GroupId) -> bool {
        self.1.as_ref().is_some_and(|hidden| hidden.groups.contains(group))
    }

    /// Returns true if the peer currently serves `function`, publicly or in a zone shared with this
    /// node.
    #[must_use]
    pub fn serves(&self, function: &FunctionId) -> bool {
        self.0.functions.served.contains(function) || self.hides_function(function)
    }

    /// Returns true if the peer serves `function` in a zone, and so advertises it only to the
    /// zone's members.
    pub(crate) fn hides_function(&self, function: &FunctionId) -> bool {
        self.1.as_ref().is_some_and(|hidden| hidden.functions.contains(function))
    }

    /// Returns the functions that the peer serves in zones shared with this node.
    pub(crate) fn hidden_functions(&self) -> impl Iterator<Item = &FunctionId> {
        self.1.iter().flat_map(|hidden| &hidden.functions)
    }

    /// Returns the streams that the peer produces in zones shared with this node.
    pub fn hidden_streams(&self) -> impl Iterator<Item = &StreamId> {
        self.1.iter().flat_map(|hidden| &hidden.streams)
    }

    /// Returns the groups that the peer has joined in zones shared with this node.
    pub fn hidden_groups(&self) -> impl Iterator<Item = &GroupId> {
        self.1.iter().flat_map(|hidden| &hidden.groups)
    }

    /// Returns true if the peer is currently a member of `group`, publicly or in a shared zone.
    #[must_use]
    pub fn is_in(&self, group: &GroupId) -> bool {
        self.0.groups.contains(group)
            || self.0.functions.further_groups.contains(group)
            || self.hides_group(group)
    }

    /// Returns true if the peer is in more groups than [`groups`](Self::groups) can list.
    pub(crate) fn has_further_groups(&self) -> bool {
        !self.0.functions.further_groups.is_empty()
    }

    /// GRP-90: returns true if the peer advertises a store under this id.
    pub(crate) fn stores(&self, id: &GroupId) -> bool {
        self.0.functions.stored_groups.contains(id)
    }

    /// Returns true if the peer advertises any store.
    pub(crate) fn has_stores(&self) -> bool {
        !self.0.functions.stored_groups.is_empty()
    }

    /// Returns true if the peer produces more streams than [`streams`](Self::streams) can list.
    pub(crate) fn has_further_streams(&self) -> bool {
        !self.0.functions.further_streams.is_empty()
    }

    /// Returns up to [`ENTRY_LIST`](crate::limits::ENTRY_LIST) of the streams that the peer
    /// produces. Use [`produces`](Self::produces) to test for any stream, including those in zones.
    #[must_use]
    pub fn streams(&self) -> &BTreeSet<StreamId> {
        &self.0.streams
    }

    /// Returns the functions that the peer serves publicly.
    #[must_use]
    pub fn functions(&self) -> &BTreeSet<FunctionId> {
        &self.0.functions.served
    }

    /// Returns the peer's NAT and relay information.
    #[must_use]
    pub fn access(&self) -> super::Access {
        self.0.functions.access()
    }

    /// Returns the optional protocol features that the peer supports.
    #[must_use]
    pub fn abilities(&self) -> Abilities {
        self.0.functions.abilities()
    }

    /// True if the record says whether its node has a data directory, and lists a tag for each store.
    /// That of a custom driver does not. Nor does that of a refused release, which can still arrive by
    /// gossip or from a file, and whose node may hold data.
    pub(crate) fn describes_storage(&self) -> bool {
        self.abilities().has(Abilities::BASELINE.and(Abilities::KNOWN_DATA))
    }

    /// True if the node is known to lack a data directory.
    pub(crate) fn is_diskless(&self) -> bool {
        self.describes_storage() && !self.abilities().has(Abilities::DATA_DIR)
    }

    /// Returns the peer's streams whose id derives from an item type, each with that type's
    /// fingerprint.
    pub fn stream_types(&self) -> impl Iterator<Item = (StreamId, TypeMark)> {
        self.0.functions.types().filter_map(|(mark, begin)| {
            let least = super::known_data::padded(begin);
            let stream = *self.0.streams.range(StreamId::from_bytes(least)..).next()?;
            stream.as_bytes().starts_with(begin).then_some((stream, mark))
        })
    }

    /// Returns true if the peer is in a group whose key has this fingerprint
    /// ([`GroupKey::trace`](crate::groups::GroupKey::trace)), with any state machine.
    #[must_use]
    pub fn has_group_of(&self, key: &[u8; 11]) -> bool {
        self.0.functions.has_key(key)
    }

    /// Returns up to [`ENTRY_LIST`](crate::limits::ENTRY_LIST) of the peer's groups. Use
    /// [`is_in`](Self::is_in) to test for any group.
    #[must_use]
    pub fn groups(&self) -> &BTreeSet<GroupId> {
        &self.0.groups
    }

    /// Returns the peer's tickets (signed credentials), keyed by id.
    #[must_use]
    pub fn tickets(&self) -> &BTreeMap<UniqueId, Ticket> {
        &self.0.tickets
    }

    /// Returns true if this record has a ticket that the other lacks.
    pub(crate) fn has_ticket_beyond(&self, other: &Self) -> bool {
        self.tickets().keys().any(|id| !other.tickets().contains_key(id))
    }

    /// Returns the peer's tickets of one class.
    pub fn tickets_of(&self, class: TicketClass) -> impl Iterator<Item = &Ticket> {
        self.0.tickets.values().filter(move |ticket| ticket.class == class)
    }

    /// Returns the peer's tickets of one class whose data `valid` accepts.
    pub fn valid_tickets<'a>(
        &'a self,
        class: TicketClass,
        valid: impl Fn(&[u8]) -> bool + 'a,
    ) -> impl Iterator<Item = &'a Ticket> {
        self.tickets_of(class).filter(move |ticket| valid(&ticket.data))
    }

    /// True if `valid` accepts the data of one of the peer's tickets of this class.
    pub fn has_valid_ticket(&self, class: TicketClass, valid: impl Fn(&[u8]) -> bool) -> bool {
        self.tickets_of(class).any(|ticket| valid(&ticket.data))
    }

    /// Returns the latest expiration among the peer's tickets that `validator` accepts.
    ///
    /// # Errors
    /// Returns [`InvalidTicket`] if it accepts none.
    pub fn validate_ticket(
        &self,
        validator: &dyn TicketValidator,
    ) -> Result<Expiration, InvalidTicket> {
        self.tickets_of(validator.class())
            .filter_map(|ticket| validator.validate(&ticket.data, self).ok())
            .max()
            .ok_or(InvalidTicket)
    }

    /// Checks the peer's tickets with every validator at `now`, and returns the earliest
    /// expiration. See [`validate_all`].
    ///
    /// # Errors
    /// Returns [`InvalidTicket`] if any validator accepts no ticket.
    pub fn validate_tickets(
        &self,
        validators: &[Arc<dyn TicketValidator>],
        now: UnixMillis,
    ) -> Result<Expiration, InvalidTicket> {
        validate_all(validators, self, now)
    }

    /// Returns the version of this record.
    #[must_use]
    pub fn update_version(&self) -> PeerEntryVersion {
        self.0.version
    }

    /// Returns when the peer signed this record, by its own clock.
    #[must_use]
    pub fn updated_at(&self) -> DateTime<Utc> {
        moment(self.0.wall)
    }

    /// Returns when the peer's process started, by its own clock.
    #[must_use]
    pub fn started_at(&self) -> DateTime<Utc> {
        moment(self.0.started)
    }

    /// Returns when the peer signed this record, in Unix milliseconds by its own clock.
    #[must_use]
    pub fn wall(&self) -> UnixMillis {
        self.0.wall
    }

    /// Returns the hash of the record's signed fields.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::hash(&wire::encode(&*self.0))
    }

    /// Replaces the zone-only part of the record. Returns true if it changed.
    pub(super) fn hide(&mut self, hidden: Option<Arc<Hidden>>) -> bool {
        let hidden = hidden.filter(|hidden| !hidden.is_empty());
        let changed = self.1 != hidden;
        self.1 = hidden;
        changed
    }

    /// Returns the part of the record that the peer advertises only to members of its zones.
    pub(super) fn hidden(&self) -> Option<Arc<Hidden>> {
        self.1.clone()
    }

    /// Returns true if two records are equal except for their version and timestamp.
    pub(super) fn has_same_content(&self, other: &Self) -> bool {
        let (a, b) = (&*self.0, &*other.0);
        a.protocol == b.protocol
            && a.network == b.network
            && a.started == b.started
            && a.address == b.address
            && a.tags == b.tags
            && a.streams == b.streams
            && a.functions == b.functions
            && a.groups == b.groups
            && a.tickets == b.tickets
    }

    /// Returns true if both records describe the same peer and this one has the higher version.
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        self.id() == other.id() && self.update_version() > other.update_version()
    }

    /// Returns the addresses at which the peer may be dialled, those for UDP first.
    #[doc(hidden)]
    pub fn addresses(&self) -> impl Iterator<Item = Address> {
        let udp = self.address().addrs.iter().copied().map(Address::Udp);
        udp.chain(self.access().tcp.into_iter().map(Address::Tcp))
    }

    /// Counts the groups that [`groups`](PeerEntry::groups) cannot list, except the `known` ones.
    #[doc(hidden)]
    #[must_use]
    pub fn further_groups_besides(&self, known: impl IntoIterator<Item = GroupId>) -> usize {
        self.0.functions.further_groups.count_besides(known.into_iter())
    }

    /// Returns the fingerprint of a group's key. A legacy or family id has none, nor has any group
    /// of a full record.
    #[doc(hidden)]
    #[must_use]
    pub fn group_key(&self, group: &GroupId) -> Option<[u8; 11]> {
        self.0.functions.group_key(group)
    }

    /// Returns true if the peer's list of stores has this item.
    pub(crate) fn lists_store(&self, item: super::StoredGroup) -> bool {
        self.stores(&item.id())
    }

    /// Counts the items in the peer's list of stores, except the `known` ones.
    #[doc(hidden)]
    #[must_use]
    pub fn stores_besides(&self, known: impl IntoIterator<Item = super::StoredGroup>) -> usize {
        self.0.functions.stored_groups.count_besides(known.into_iter().map(super::StoredGroup::id))
    }
}

fn moment(at: UnixMillis) -> DateTime<Utc> {
    i64::try_from(at.0).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default()
}

impl fmt::Debug for PeerEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = &*self.0;
        f.debug_struct("PeerEntry")
            .field("id", &fields.address.id)
            .field("version", &format_args!("{}", fields.version))
            .field("addrs", &fields.address.addrs)
            .field("tags", &fields.tags.len())
            .field("streams", &fields.streams.len())
            .field("functions", &fields.functions.served.len())
            .field("groups", &fields.groups.len())
            .field("tickets", &fields.tickets.len())
            .finish()
    }
}

impl From<&PeerEntry> for PeerId {
    fn from(entry: &PeerEntry) -> Self {
        entry.id()
    }
}

/// A peer record together with its signed bytes and signature. Every value is authentic, because it
/// can only be created by signing or by verifying.
#[derive(Clone, derive_more::Deref)]
pub struct SignedPeerEntry {
    #[deref]
    entry: PeerEntry,
    payload: Bytes,
    signature: Signature,
}

impl SignedPeerEntry {
    pub(super) fn sign(fields: Fields, key: &SecretKey) -> Self {
        debug_assert_eq!(fields.address.id, key.public());
        let payload = wire::encode(&fields);
        let signature = key.sign(DOMAIN, &payload);
        let mut entry = PeerEntry::public(fields);
        entry.verify_delegation();
        Self { entry, payload, signature }
    }

    /// Returns the record without its signature.
    #[must_use]
    pub fn into_unsigned(self) -> PeerEntry {
        self.entry
    }

    /// Returns a reference to the record.
    #[must_use]
    pub const fn entry(&self) -> &PeerEntry {
        &self.entry
    }

    /// Converts the record to the form in which it is sent.
    #[doc(hidden)]
    #[must_use]
    pub fn to_unverified(&self) -> UnverifiedEntry {
        UnverifiedEntry {
            entry: self.entry.clone(),
            payload: self.payload.clone(),
            signature: self.signature,
        }
    }

    /// Returns the length of the signed payload in bytes.
    #[must_use]
    pub fn payload_len(&self) -> usize {
        self.payload.len()
    }

    /// Replaces the zone-only part of the record, which the signature does not cover.
    pub(super) fn hide(&mut self, hidden: Option<Arc<Hidden>>) -> bool {
        self.entry.hide(hidden)
    }
}

impl fmt::Debug for SignedPeerEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Signed").field(&self.entry).finish()
    }
}

impl PartialEq for SignedPeerEntry {
    fn eq(&self, other: &Self) -> bool {
        self.payload == other.payload && self.signature == other.signature
    }
}

impl Eq for SignedPeerEntry {}

impl From<SignedPeerEntry> for PeerEntry {
    fn from(signed: SignedPeerEntry) -> Self {
        signed.entry
    }
}

impl From<&SignedPeerEntry> for PeerEntry {
    fn from(signed: &SignedPeerEntry) -> Self {
        signed.entry.clone()
    }
}

impl From<&SignedPeerEntry> for PeerId {
    fn from(signed: &SignedPeerEntry) -> Self {
        signed.id()
    }
}

/// A received peer record whose signature has not been verified. Its fields are readable so that
/// old versions can be dropped without the signature check, which takes about 40 µs.
#[derive(Clone, Debug)]
pub struct UnverifiedEntry {
    entry: PeerEntry,
    payload: Bytes,
    signature: Signature,
}

impl UnverifiedEntry {
    /// Returns the peer id that the record claims.
    #[must_use]
    pub fn id(&self) -> PeerId {
        self.entry.id()
    }

    /// Returns the version that the record claims.
    #[must_use]
    pub fn version(&self) -> PeerEntryVersion {
        self.entry.update_version()
    }

    /// Returns the claimed content, which must not be trusted before [`verify`](Self::verify).
    #[must_use]
    pub const fn claimed(&self) -> &PeerEntry {
        &self.entry
    }

    /// Verifies the signature over the received bytes. Returns `None` if it is invalid.
    #[must_use]
    pub fn verify(self) -> Option<SignedPeerEntry> {
        let Self { mut entry, payload, signature } = self;
        let good = signature.verify(&entry.id(), DOMAIN, &payload);
        if good {
            entry.verify_delegation();
        }
        good.then_some(SignedPeerEntry { entry, payload, signature })
    }

    /// Returns the length of the signed payload in bytes.
    #[must_use]
    pub fn payload_len(&self) -> usize {
        self.payload.len()
    }

    /// Decodes a record from its received payload and signature.
    ///
    /// # Errors
    /// Returns [`DecodeError`] unless the payload is exactly one encoded record.
    pub fn from_parts(payload: Bytes, signature: Signature) -> Result<Self, DecodeError> {
        let fields: Fields = wire::decode(&payload)?;
        Ok(Self { entry: PeerEntry::public(fields), payload, signature })
    }
}

impl Serialize for UnverifiedEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.payload, self.signature).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for UnverifiedEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (payload, signature) = <(Bytes, Signature)>::deserialize(deserializer)?;
        Self::from_parts(payload, signature).map_err(D::Error::custom)
    }
}

impl Serialize for SignedPeerEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_unverified().serialize(serializer)
    }
}

/// Deserialising verifies the signature, so every value is authentic.
impl<'de> Deserialize<'de> for SignedPeerEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        UnverifiedEntry::deserialize(deserializer)?
            .verify()
            .ok_or_else(|| D::Error::custom("the peer record has an invalid signature"))
    }
}
