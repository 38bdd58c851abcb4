//! Our own entry: the only one that we edit and sign.

use alloc::collections::{BTreeMap, BTreeSet};
use core::net::SocketAddr;

use super::{
    Abilities, Access, EndpointAddr, PeerEntry, PeerEntryVersion, SignedPeerEntry, Tombstone,
    entry::Fields, notes::Functions,
};
use crate::{
    crypto::SecretKey,
    ids::{FunctionId, GroupId, NetworkId, PeerId, StreamId, Tag, TicketClass, TypeMark, UniqueId},
    limits,
    tickets::Ticket,
    time::UnixMillis,
    wire,
};

/// The change would make our entry larger than peers accept. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The encoded entry would exceed [`limits::ENTRY_BYTES`].
    #[error("the entry would have {bytes} bytes, above the limit of {}", limits::ENTRY_BYTES)]
    TooLarge {
        /// The size that the entry would have.
        bytes: usize,
    },
    /// One of the lists would exceed [`limits::ENTRY_LIST`] (tickets: [`limits::ENTRY_TICKETS`]).
    #[error("the entry would list {items} {list}, above the limit")]
    TooMany {
        /// The name of the list.
        list: &'static str,
        /// The number of items that the list would have.
        items: usize,
    },
}

/// The editable form of our own entry, with the key that signs it.
///
/// Pure: a driver keeps it behind a short mutex, edits it in the caller's thread, and posts each
/// new [`SignedPeerEntry`] to the node. Every effective change raises the version once; edits
/// without effect change nothing.
#[derive(Clone, Debug)]
pub struct LocalEntry {
    key: SecretKey,
    fields: Fields,
    signed: SignedPeerEntry,
    /// Milliseconds that are added to the wall clock for dates.
    correction: i64,
    /// True if streams were listed or removed since the last signature.
    unsigned: bool,
    /// An upper bound for the bytes of the entry.
    bytes: usize,
}

/// Bytes that one more stream adds to an entry at most: its id, a note on it, and longer counts of both.
const STREAM_BYTES: usize = 2 * 32 + 8;

/// The part of our entry that an edit may change.
#[derive(Debug)]
pub struct Draft<'a>(&'a mut Fields);

impl Draft<'_> {
    /// The labels that we give ourselves.
    pub fn tags(&mut self) -> &mut BTreeSet<Tag> {
        &mut self.0.tags
    }

    /// The streams that we produce.
    pub fn streams(&mut self) -> &mut BTreeSet<StreamId> {
        &mut self.0.streams
    }

    /// Lists a stream that we produce, and the mark of the type that names it.
    pub fn add_stream(&mut self, stream: StreamId, mark: Option<TypeMark>) {
        if self.0.streams.len() < limits::ENTRY_LIST || self.0.streams.contains(&stream) {
            self.0.streams.insert(stream);
            self.0.functions.say_type(&stream, mark);
        } else {
            self.0.functions.further_streams.insert(&stream);
        }
    }

    /// Removes a stream from those that we produce.
    pub fn remove_stream(&mut self, stream: &StreamId) {
        self.0.streams.remove(stream);
        self.0.functions.further_streams.remove(stream);
        self.0.functions.say_type(stream, None);
    }

    /// The functions that we serve.
    pub fn functions(&mut self) -> &mut BTreeSet<FunctionId> {
        &mut self.0.functions.served
    }

    /// Announces other abilities than those of this version ([`Abilities::OURS`]): with
    /// [`Abilities::NONE`] the entry is as the first release wrote it.
    pub fn set_abilities(&mut self, abilities: Abilities) {
        self.0.functions.say(abilities);
    }

    /// Announces the ways to us besides our addresses.
    pub fn set_access(&mut self, access: &Access) {
        self.0.functions.say_access(access);
    }

    /// The groups that we are in.
    pub fn groups(&mut self) -> &mut BTreeSet<GroupId> {
        &mut self.0.groups
    }

    /// Lists a group that we are in. Beyond [`limits::ENTRY_LIST`] groups it is listed in a short form,
    /// which only [`PeerEntry::is_in`] sees.
    pub fn add_group(&mut self, group: GroupId) {
        if self.0.groups.len() < limits::ENTRY_LIST || self.0.groups.contains(&group) {
            self.0.groups.insert(group);
        } else {
            self.0.functions.further_groups.insert(&group);
        }
    }

    /// Removes a group and the note of its key.
    pub fn remove_group(&mut self, group: &GroupId) {
        self.0.groups.remove(group);
        self.0.functions.further_groups.remove(group);
        self.0.functions.say_key(group, None);
    }

    /// Withdraws the keys of all groups, to make room.
    pub fn clear_group_keys(&mut self) {
        self.0.functions.clear_keys();
    }

    /// Announces the key of a group that we list, by its trace, or withdraws it.
    pub fn set_group_key(&mut self, group: &GroupId, trace: Option<[u8; 11]>) {
        self.0.functions.say_key(group, trace);
    }

    /// Our tickets by id.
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

    /// The addresses under which we can be reached.
    pub fn addrs(&mut self) -> &mut BTreeSet<SocketAddr> {
        &mut self.0.address.addrs
    }
}

impl LocalEntry {
    /// The first entry of a process. The wall time `now` of its start is its incarnation.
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
        };
        let signed = SignedPeerEntry::sign(fields.clone(), &key);
        let bytes = signed.payload_len();
        Self { key, fields, signed, correction: 0, unsigned: false, bytes }
    }

    /// Our id.
    #[must_use]
    pub fn id(&self) -> PeerId {
        self.fields.address.id
    }

    /// The current entry, as it was signed last: all of it, unless streams were
    /// [listed](Self::list_stream) since.
    #[must_use]
    pub const fn signed(&self) -> &SignedPeerEntry {
        &self.signed
    }

    /// The key that signs.
    #[must_use]
    pub const fn key(&self) -> &SecretKey {
        &self.key
    }

    /// Sets the milliseconds to add to the wall clock in the dates of later signatures:
    /// [`Discovery::date_correction`](super::Discovery::date_correction), asked whenever the entry
    /// is raised.
    pub const fn correct_dates(&mut self, by_ms: i64) {
        self.correction = by_ms;
    }

    /// Applies an edit. `Ok(true)` if it changed something: then the entry has a new version and
    /// signature, and the node must be told.
    ///
    /// # Errors
    /// [`EntryError`] if the entry would break a limit; it is then as it was.
    pub fn edit(
        &mut self,
        now: UnixMillis,
        edit: impl FnOnce(&mut Draft<'_>),
    ) -> Result<bool, EntryError> {
        let mut fields = self.fields.clone();
        edit(&mut Draft(&mut fields));
        if fields == self.fields {
            return Ok(self.sign_streams(now));
        }
        check(&fields)?;
        self.install(fields, self.fields.version.next(), now);
        Ok(true)
    }

    /// Lists a stream like [`Draft::add_stream`], but leaves the signature to
    /// [`sign_streams`](Self::sign_streams): thousands of streams that are opened in a row cost one
    /// signature.
    ///
    /// # Errors
    /// [`EntryError`] if the entry would break a limit; it is then as it was.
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
            // Only an entry near the limit is measured: that costs as much as a signature.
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

    /// Removes a stream like [`Draft::remove_stream`], but leaves the signature to
    /// [`sign_streams`](Self::sign_streams).
    pub fn unlist_stream(&mut self, stream: &StreamId) {
        Draft(&mut self.fields).remove_stream(stream);
        self.unsigned = true;
    }

    /// Signs the streams that were listed or removed since the last signature. True if there were
    /// any: then the node must be told.
    pub fn sign_streams(&mut self, now: UnixMillis) -> bool {
        let unsigned = self.unsigned;
        if unsigned {
            self.install(self.fields.clone(), self.fields.version.next(), now);
        }
        unsigned
    }

    /// Signs the entry anew under a higher version, without another change: for an announce
    /// interval, or to jump above a version of ours that somebody else still holds.
    pub fn raise(&mut self, now: UnixMillis, above: PeerEntryVersion) {
        let version = self.fields.version.max(above).next();
        self.install(self.fields.clone(), version, now);
    }

    /// The signed statement that we are gone; ends every version up to the present one.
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

/// Checks the limits that hold for every entry, ours and others', and returns its size.
pub(super) fn check(fields: &Fields) -> Result<usize, EntryError> {
    check_lists(fields)?;
    let bytes = wire::encode(fields).len();
    if bytes > limits::ENTRY_BYTES {
        return Err(EntryError::TooLarge { bytes });
    }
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
    /// Checks another's entry against the limits that hold for our own.
    ///
    /// # Errors
    /// [`EntryError`] names the limit.
    pub fn check_limits(&self) -> Result<(), EntryError> {
        check(&self.0).map(drop)
    }

    /// An unsigned copy with `edit` applied and a higher version, for `Discovery::insert`.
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
