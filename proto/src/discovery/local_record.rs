//! This node's own peer record, which it edits and signs.

use alloc::collections::{BTreeMap, BTreeSet};
use core::net::SocketAddr;

use super::{
    Abilities, Access, EndpointAddr, PeerEntry, PeerEntryVersion, SignedPeerEntry, StoredGroup,
    Tombstone,
    entry::Fields,
    extensions::{DEPARTED_STORE, Functions},
};
use crate::{
    crypto::SecretKey,
    ids::{FunctionId, GroupId, NetworkId, PeerId, StreamId, Tag, TicketClass, TypeMark, UniqueId},
    limits,
    tickets::Ticket,
    time::UnixMillis,
    wire,
};

/// The change would make this node's record larger than peers accept. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The encoded record would exceed [`limits::ENTRY_BYTES`].
    #[error("the peer record would have {bytes} bytes, above the limit of {}", limits::ENTRY_BYTES)]
    TooLarge {
        /// The size that the record would have, in bytes.
        bytes: usize,
    },
    /// One of the lists would exceed [`limits::ENTRY_LIST`] (tickets: [`limits::ENTRY_TICKETS`]).
    #[error("the peer record would list {items} {list}, above the limit")]
    TooMany {
        /// The name of the list.
        list: &'static str,
        /// The number of items that the list would have.
        items: usize,
    },
}

/// This node's own peer record in editable form, with the key that signs it.
///
/// It performs no I/O. A driver keeps it behind a mutex, edits it on the caller's thread, and
/// passes each new [`SignedPeerEntry`] to the node. Each effective change increments the version
/// once; an edit without effect changes nothing.
#[derive(Clone, Debug)]
pub struct LocalEntry {
    key: SecretKey,
    fields: Fields,
    signed: SignedPeerEntry,
    /// The milliseconds added to the wall clock when timestamping the record.
    correction: i64,
    /// True if streams were listed or removed since the last signature.
    unsigned: bool,
    /// An upper bound for the encoded size of the record.
    bytes: usize,
}

/// The most bytes that one stream adds to a record: its id, its type extension, and longer length
/// prefixes.
const STREAM_BYTES: usize = 2 * 32 + 8;

/// Mutable access to the fields of a peer record during an edit.
#[derive(Debug)]
pub struct Draft<'a>(pub(super) &'a mut Fields);

impl Draft<'_> {
    /// Returns the tags that this node advertises.
    pub fn tags(&mut self) -> &mut BTreeSet<Tag> {
        &mut self.0.tags
    }

    /// Sets or removes the location that this node declares.
    pub fn set_location(&mut self, location: Option<super::Location>) {
        self.0.functions.set_location(location);
    }

    /// Sets the name that this node declares.
    #[doc(hidden)]
    pub fn set_name(&mut self, name: &str) {
        self.0.functions.set_name(name);
    }

    /// Returns the streams that this node advertises as a producer.
    pub fn streams(&mut self) -> &mut BTreeSet<StreamId> {
        &mut self.0.streams
    }

    /// Advertises a produced stream, with the fingerprint of its item type if the id derives from
    /// one.
    pub fn add_stream(&mut self, stream: StreamId, mark: Option<TypeMark>) {
        if self.0.streams.len() < limits::ENTRY_LIST || self.0.streams.contains(&stream) {
            self.0.streams.insert(stream);
            self.0.functions.set_stream_type(&stream, mark);
        } else {
            self.0.functions.further_streams.insert(&stream);
        }
    }

    /// Stops advertising a produced stream.
    pub fn remove_stream(&mut self, stream: &StreamId) {
        self.0.streams.remove(stream);
        self.0.functions.further_streams.remove(stream);
        self.0.functions.set_stream_type(stream, None);
    }

    /// Returns the functions that this node serves.
    pub fn functions(&mut self) -> &mut BTreeSet<FunctionId> {
        &mut self.0.functions.served
    }

    /// Overrides the advertised protocol features, which default to [`Abilities::OURS`]. Add
    /// to those with [`and`](Abilities::and): peers refuse a node without [`Abilities::BASELINE`].
    pub fn set_abilities(&mut self, abilities: Abilities) {
        self.0.functions.set_abilities(abilities);
    }

    /// Sets this node's NAT and relay information.
    pub fn set_access(&mut self, access: &Access) {
        self.0.functions.set_access(access);
    }

    /// Returns the groups that this node advertises.
    pub fn groups(&mut self) -> &mut BTreeSet<GroupId> {
        &mut self.0.groups
    }

    /// Advertises membership of a group. Beyond [`limits::ENTRY_LIST`] groups a short form is used,
    /// which only [`PeerEntry::is_in`] recognizes.
    pub fn add_group(&mut self, group: GroupId) {
        if self.0.groups.len() < limits::ENTRY_LIST || self.0.groups.contains(&group) {
            self.0.groups.insert(group);
        } else {
            self.0.functions.further_groups.insert(&group);
        }
    }

    /// Stops advertising a group and its key fingerprint.
    pub fn remove_group(&mut self, group: &GroupId) {
        self.0.groups.remove(group);
        self.0.functions.further_groups.remove(group);
        self.0.functions.set_group_key(group, None);
    }

    /// Replaces the list of groups that this node has on its disk. Peers wait for this node before
    /// they bootstrap one of them (GRP-90).
    pub fn set_stored_groups(&mut self, groups: impl IntoIterator<Item = StoredGroup>) {
        let stored = &mut self.0.functions.stored_groups;
        *stored = Default::default();
        groups.into_iter().for_each(|group| stored.insert(&group.id()));
    }

    /// Removes the key fingerprints of all groups, to make room in the record.
    #[doc(hidden)]
    pub fn clear_group_keys(&mut self) {
        self.0.functions.clear_keys();
    }

    /// Sets or removes the key fingerprint of an advertised group.
    #[doc(hidden)]
    pub fn set_group_key(&mut self, group: &GroupId, trace: Option<[u8; 11]>) {
        self.0.functions.set_group_key(group, trace);
    }

    /// Returns this node's tickets, keyed by id.
    pub fn tickets(&mut self) -> &mut BTreeMap<UniqueId, Ticket> {
        &mut self.0.tickets
    }

    /// Adds a ticket.
    pub fn add_ticket(&mut self, ticket: Ticket) {
        self.0.tickets.insert(ticket.id(), ticket);
    }

    /// Removes all tickets of a class.
    pub fn remove_tickets_of(&mut self, class: TicketClass) {
        self.0.tickets.retain(|_, ticket| ticket.class != class);
    }

    /// Returns the socket addresses at which this node can be reached.
    pub fn addrs(&mut self) -> &mut BTreeSet<SocketAddr> {
        &mut self.0.address.addrs
    }
}

impl LocalEntry {
    /// Creates and signs the first record of a process. The start time `now` becomes its
    /// incarnation.
    #[must_use]
    pub fn new(network: NetworkId, key: SecretKey, now: UnixMillis) -> Self {
        let fields = Fields {
            protocol: wire::PROTOCOL_VERSION,
            network,
            version: PeerEntryVersion { incarnation: now.0, counter: 1 },
            wall: now,
            started: now,
            address: EndpointAddr::from(key.public()),
            tags: BTreeSet::new(),
            streams: BTreeSet::new(),
            functions: Functions::ours(),
            groups: BTreeSet::new(),
            tickets: BTreeMap::new(),
            principal: super::entry::delegation::Principal::default(),
        };
        let signed = SignedPeerEntry::sign(fields.clone(), &key);
        let bytes = signed.payload_len();
        Self { key, fields, signed, correction: 0, unsigned: false, bytes }
    }

    /// Returns this node's id.
    #[must_use]
    pub fn id(&self) -> PeerId {
        self.fields.address.id
    }

    /// Returns the most recently signed record. It lacks streams listed since
    /// then.
    #[must_use]
    pub const fn signed(&self) -> &SignedPeerEntry {
        &self.signed
    }

    /// Returns the signing key.
    #[must_use]
    pub const fn key(&self) -> &SecretKey {
        &self.key
    }

    /// Sets the milliseconds added to the wall clock in future timestamps. Call this with
    /// [`DiscoveryCore::date_correction`](super::DiscoveryCore::date_correction) before each
    /// [`raise`](Self::raise).
    pub const fn correct_dates(&mut self, by_ms: i64) {
        self.correction = by_ms;
    }

    /// Applies an edit. Returns `Ok(true)` if the record changed, in which case it has a new
    /// version and signature and must be passed to the node.
    ///
    /// # Errors
    /// Returns [`EntryError`] and leaves the record unchanged if it would exceed a limit.
    pub fn edit(
        &mut self,
        now: UnixMillis,
        edit: impl FnOnce(&mut Draft<'_>),
    ) -> Result<bool, EntryError> {
        let mut fields = self.fields.clone();
        edit(&mut Draft(&mut fields));
        // GRP-168: other nodes list these too, so they give way to everything else.
        if fields.functions.of_kind(DEPARTED_STORE).next().is_some() && check(&fields).is_err() {
            fields.functions.set_kind(DEPARTED_STORE, core::iter::empty());
        }
        if fields == self.fields {
            return Ok(self.sign_streams(now));
        }
        check(&fields)?;
        self.install(fields, self.fields.version.next(), now);
        Ok(true)
    }

    /// Advertises a stream like [`Draft::add_stream`], but defers signing to
    /// [`sign_streams`](Self::sign_streams), so that opening thousands of streams costs one
    /// signature.
    ///
    /// # Errors
    /// Returns [`EntryError`] and leaves the record unchanged if it would exceed a limit.
    #[doc(hidden)]
    pub fn list_stream(
        &mut self,
        stream: StreamId,
        mark: Option<TypeMark>,
    ) -> Result<(), EntryError> {
        let new = !self.fields.streams.contains(&stream)
            && !self.fields.functions.further_streams.contains(&stream);
        Draft(&mut self.fields).add_stream(stream, mark);
        self.bytes += STREAM_BYTES;
        let checked = check_lists(&self.fields).and_then(|()| {
            // Encoding costs as much as signing, so measure the record only near the limit.
            if self.bytes > limits::ENTRY_BYTES {
                self.bytes = check(&self.fields)?;
            }
            Ok(())
        });
        if checked.is_err() && new {
            Draft(&mut self.fields).remove_stream(&stream);
        } else {
            self.unsigned = true;
        }
        checked
    }

    /// Removes a stream like [`Draft::remove_stream`], but defers signing to
    /// [`sign_streams`](Self::sign_streams).
    #[doc(hidden)]
    pub fn unlist_stream(&mut self, stream: &StreamId) {
        Draft(&mut self.fields).remove_stream(stream);
        self.unsigned = true;
    }

    /// Signs the record if streams were added or removed since the last signature. Returns true if
    /// so, in which case the record must be passed to the node.
    #[doc(hidden)]
    pub fn sign_streams(&mut self, now: UnixMillis) -> bool {
        let unsigned = self.unsigned;
        if unsigned {
            self.install(self.fields.clone(), self.fields.version.next(), now);
        }
        unsigned
    }

    /// Re-signs the unchanged record with a version higher than `above` and the current one. Used
    /// for periodic announcements, and to supersede a version that another node still has.
    pub fn raise(&mut self, now: UnixMillis, above: PeerEntryVersion) {
        let version = self.fields.version.max(above).next();
        self.install(self.fields.clone(), version, now);
    }

    /// Returns the signed leave message that supersedes all versions of this node's record so far.
    #[must_use]
    pub fn depart(&self, now: UnixMillis) -> Tombstone {
        Tombstone::sign(self.fields.network, self.fields.version, self.date(now), &self.key)
    }

    const fn date(&self, now: UnixMillis) -> UnixMillis {
        UnixMillis(now.0.saturating_add_signed(self.correction))
    }

    fn install(&mut self, mut fields: Fields, version: PeerEntryVersion, now: UnixMillis) {
        fields.version = version;
        fields.wall = self.date(now);
        self.signed = SignedPeerEntry::sign(fields.clone(), &self.key);
        self.fields = fields;
        self.unsigned = false;
        self.bytes = self.signed.payload_len();
    }
}

/// Checks the limits that apply to every peer record, and returns its encoded size.
pub(super) fn check(fields: &Fields) -> Result<usize, EntryError> {
    check_lists(fields)?;
    let bytes = wire::encode(fields).len();
    (bytes <= limits::ENTRY_BYTES).ok_or(EntryError::TooLarge { bytes })?;
    Ok(bytes)
}

fn check_lists(fields: &Fields) -> Result<(), EntryError> {
    let lists = [
        ("tags", fields.tags.len(), limits::ENTRY_LIST),
        ("streams", fields.streams.len(), limits::ENTRY_LIST),
        ("functions", fields.functions.len(), limits::ENTRY_LIST),
        ("groups", fields.groups.len(), limits::ENTRY_LIST),
        ("tickets", fields.tickets.len(), limits::ENTRY_TICKETS),
        ("addresses", fields.address.addrs.len(), limits::ADDRS_PER_PEER),
    ];
    if let Some((list, items, _)) = lists.into_iter().find(|(_, items, limit)| items > limit) {
        return Err(EntryError::TooMany { list, items });
    }
    Ok(())
}

impl PeerEntry {
    /// Checks that the record is within the protocol's size limits.
    ///
    /// # Errors
    /// Returns an [`EntryError`] that names the exceeded limit.
    pub(crate) fn check_limits(&self) -> Result<(), EntryError> {
        check(&self.0).map(drop)
    }

    /// Returns an unsigned copy with `edit` applied and a higher version, for `Discovery::insert`.
    #[must_use]
    pub fn edited(&self, edit: impl FnOnce(&mut Draft<'_>)) -> Self {
        let mut fields = (*self.0).clone();
        edit(&mut Draft(&mut fields));
        if fields != *self.0 {
            fields.version = fields.version.next();
        }
        Self::public(fields)
    }
}
