//! Extension fields of a peer record, called *notes*.
//!
//! The fields of a record are fixed by the wire version. Notes are therefore encoded as fake
//! function ids, and are separated from the real ones on decoding (DISC-09).
//!
//! ```text
//! MAGIC (8 bytes) ‖ kind (1) ‖ content (23)
//! ```

use alloc::{collections::BTreeSet, string::String, vec::Vec};
use core::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::SerializeSeq};

use super::{access::Access, location::Location};
use crate::ids::{Digest, FunctionId, GroupId, StreamId, TypeMark};

/// The prefix of every extension. A real function id has this prefix with probability 2^-64.
const MAGIC: [u8; 8] = *b"\0mosaik\0";
/// The number of content bytes in one extension.
pub(super) const CONTENT: usize = 32 - MAGIC.len() - 1;
/// The extension kind that lists supported protocol features.
const ABILITIES: u8 = 1;
/// The extension kind that gives the item type of a stream.
const STREAM_TYPE: u8 = 2;
/// The extension kind that gives the fingerprint of a group's key.
const GROUP_KEY: u8 = 3;
/// The extension kind that lists the streams that overflow the record's stream list.
const FURTHER: u8 = 4;
/// The extension kind that holds one numbered fragment of the NAT and relay information.
const ACCESS: u8 = 5;
/// The extension kind that lists the groups that overflow the record's group list.
const FURTHER_GROUPS: u8 = 6;
/// The extension kind that lists the groups that the node has on its disk.
const STORED_GROUPS: u8 = 7;
/// The extension kind that gives the node's location.
const LOCATION: u8 = 8;
/// The extension kind that lists the tags of the stores that peers should remember.
pub(super) const KEPT_STORES: u8 = 9;
/// The extension kind that describes one store of a peer that is gone.
pub(super) const DEPARTED_STORE: u8 = 10;
/// The extension kind that lists the names of the collections that have data on the node.
pub(super) const USED_NAMES: u8 = 11;
/// The extension kind that holds one numbered fragment of the node's name.
const NAME: u8 = 12;
/// The most fragments of a name, which hold 66 bytes.
const NAME_FRAGMENTS: usize = 3;
/// The length of an overflowing group's hash prefix. Four fit in one extension, so all of a node's
/// groups fit in its record.
const GROUP_PREFIX: usize = 5;
/// The length of an overflowing stream's hash prefix.
const STREAM_PREFIX: usize = 7;
/// The length of a group key's fingerprint.
const TRACE: usize = 11;

/// The optional protocol features (capability flags) that a peer supports.
///
/// Every node advertises its features in its signed record
/// ([`PeerEntry::abilities`](super::PeerEntry::abilities)). A new frame, field or command is
/// sent only to peers that advertise its feature. Bits are never reused.
#[doc(alias("capabilities", "features"))]
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Abilities(Bits);

bitflags::bitflags! {
    /// The bits on the wire. This type is private, because it would publish all of its flags.
    #[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
    struct Bits: u128 {
        const BASELINE = 0x0001_003b_96b4_2500_b296_feff;
        const SPANS = 1 << 32;
        const RESTORED = 1 << 33;
        const DATA_DIR = 1 << 34;
        const REACH = 1 << 8;
        const DELETION = 1 << 24;
        const KNOWN_DATA = 1 << 30 | 1 << 61;
        const HAS_COMMANDS = 1 << 62;
        const REFUSED_LOG = 1 << 66;
        const FOUNDED = 1 << 70;
        const FORGOT_STORES = 1 << 71;
        const GUARDED_WRITES = 1 << 81;
    }
}

impl Abilities {
    /// The 40 features of release 0.2.0 that need nothing from a driver, and that every connected
    /// peer has (LINK-49). A node of that release tests some of them singly, so none may be dropped.
    pub const BASELINE: Self = Self(Bits::BASELINE);

    /// The protocol features that this version supports with any driver.
    pub const OURS: Self = Self::BASELINE;

    /// Accepts tracing spans with items, calls and commands (TRC-01). Not part of
    /// [`OURS`](Self::OURS): only a driver with tracing enabled advertises it.
    pub const SPANS: Self = Self(Bits::SPANS);

    /// The node's data directory was restored from a backup, which may lack groups that existed
    /// (STORE-72). Only the driver of such a node advertises it.
    pub(crate) const RESTORED: Self = Self(Bits::RESTORED);

    /// The node has a data directory, so it may store groups that a backup of another lacks (STORE-94).
    /// Only the driver of such a node advertises it.
    pub(crate) const DATA_DIR: Self = Self(Bits::DATA_DIR);

    /// No features.
    pub const NONE: Self = Self(Bits::empty());

    /// Supports hole punching and relays (REACH-07). This depends on the transport, so the driver
    /// adds it to [`OURS`](Self::OURS).
    pub const REACH: Self = Self(Bits::REACH);

    /// Deletes groups and the collections of a store, and accepts tombstones (GRP-114). This needs
    /// support from the driver, which adds it to [`OURS`](Self::OURS).
    pub const DELETION: Self = Self(Bits::DELETION);

    /// The node's record shows whether it has a data directory, and which data it has and knows of
    /// (GRP-90, GRP-164, GRP-166). Only the built-in driver keeps such a record. Release 0.2.0 reads
    /// both bits.
    pub(crate) const KNOWN_DATA: Self = Self(Bits::KNOWN_DATA);

    /// The node has stored commands of some group, in memory or on disk (GRP-164).
    pub(crate) const HAS_COMMANDS: Self = Self(Bits::HAS_COMMANDS);

    /// The node has refused to open a log whose commands it would misread (GRP-88).
    pub(crate) const REFUSED_LOG: Self = Self(Bits::REFUSED_LOG);

    /// The node knows that its network was founded, and which stores the seeds knew of (DISC-82).
    pub(crate) const FOUNDED: Self = Self(Bits::FOUNDED);

    /// An operator has set stores aside on this node, so its record withdraws those that it lacks (GRP-167).
    pub(crate) const FORGOT_STORES: Self = Self(Bits::FORGOT_STORES);

    /// Applies the commands that create a log without a limit, refuse an overflow of a counter, and decide
    /// that a key is absent (LOG-11, COL-58, COL-59). Collections run only on the built-in driver.
    pub(crate) const GUARDED_WRITES: Self = Self(Bits::GUARDED_WRITES);

    /// Returns true if all features in `others` are set.
    #[must_use]
    pub const fn has(self, others: Self) -> bool {
        self.0.contains(others.0)
    }

    /// Returns the union of both feature sets.
    #[must_use]
    pub const fn and(self, others: Self) -> Self {
        Self(self.0.union(others.0))
    }

    /// Returns these features without those in `others`.
    #[must_use]
    pub const fn without(self, others: Self) -> Self {
        Self(self.0.difference(others.0))
    }
}

/// Prints known features by name and unknown ones as hexadecimal bits.
impl fmt::Debug for Abilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        bitflags::parser::to_writer(&self.0, f)
    }
}

/// The function ids and extension fields of a peer record, which share one set on the wire.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Functions {
    pub(super) served: BTreeSet<FunctionId>,
    notes: BTreeSet<Digest>,
    /// The streams that overflow the record's stream list.
    pub(super) further_streams: Prefixes<FURTHER, STREAM_PREFIX>,
    /// The groups that overflow the record's group list.
    pub(super) further_groups: Prefixes<FURTHER_GROUPS, GROUP_PREFIX>,
    /// The groups that the node has on its disk, whether or not it has joined them (GRP-90).
    pub(super) stored_groups: Prefixes<STORED_GROUPS, GROUP_PREFIX>,
}

impl Functions {
    /// Creates a set with no functions that advertises this version's protocol features.
    pub(super) fn ours() -> Self {
        let mut functions = Self::default();
        functions.set_abilities(Abilities::OURS);
        functions
    }

    /// Returns the number of ids on the wire, counting both functions and extensions.
    pub(super) fn len(&self) -> usize {
        let further = self.further_streams.note_count() + self.further_groups.note_count();
        self.served.len() + self.notes.len() + further + self.stored_groups.note_count()
    }

    /// Returns the protocol features listed in the extensions.
    pub(super) fn abilities(&self) -> Abilities {
        self.of_kind(ABILITIES).fold(Abilities::NONE, |all, content| {
            all.and(Abilities(Bits::from_bits_retain(u128::from_le_bytes(padded(&content[..16])))))
        })
    }

    /// Replaces the extension that lists protocol features, omitting it if there are none.
    pub(super) fn set_abilities(&mut self, abilities: Abilities) {
        let bytes = (abilities != Abilities::NONE).then(|| abilities.0.bits().to_le_bytes());
        self.set_kind(ABILITIES, bytes.iter().map(|bytes| padded(bytes)));
    }

    /// Decodes the NAT and relay information from the extensions.
    pub(super) fn access(&self) -> Access {
        Access::read(&self.fragments(ACCESS).collect::<Vec<_>>())
    }

    /// Replaces the extensions with NAT and relay information, omitting them for the default.
    pub(super) fn set_access(&mut self, access: &Access) {
        let bytes =
            if *access == Access::default() { Vec::new() } else { access.encode().to_vec() };
        self.set_fragments(ACCESS, &bytes);
    }

    pub(super) fn name(&self) -> Option<String> {
        let bytes = self.fragments(NAME).take(NAME_FRAGMENTS * (CONTENT - 1));
        let name = String::from_utf8(bytes.take_while(|byte| *byte != 0).collect());
        name.ok().filter(|name| !name.is_empty())
    }

    /// Omits a name that does not fit, because a part of it could be another node's.
    pub(super) fn set_name(&mut self, name: &str) {
        let fits = name.len() <= NAME_FRAGMENTS * (CONTENT - 1);
        self.set_fragments(NAME, if fits { name.as_bytes() } else { &[] });
    }

    /// Returns the bytes of the numbered fragments of one kind, with the zeros that fill the last.
    fn fragments(&self, kind: u8) -> impl Iterator<Item = u8> {
        self.of_kind(kind).flat_map(|content| &content[1..]).copied()
    }

    fn set_fragments(&mut self, kind: u8, bytes: &[u8]) {
        let fragments = (0..=u8::MAX)
            .zip(bytes.chunks(CONTENT - 1))
            .map(|(number, piece)| padded(&[&[number], piece].concat()));
        self.set_kind(kind, fragments);
    }

    pub(super) fn location(&self) -> Option<Location> {
        Location::from_bytes(*self.of_kind(LOCATION).next()?.first_chunk()?)
    }

    pub(super) fn set_location(&mut self, location: Option<Location>) {
        self.set_kind(LOCATION, location.iter().map(|location| padded(&location.to_bytes())));
    }

    /// Sets or removes the extension with a stream's item type.
    pub(super) fn set_stream_type(&mut self, stream: &StreamId, mark: Option<TypeMark>) {
        self.notes.retain(|note| {
            let (kind, content) = note.as_bytes()[MAGIC.len()..].split_at(1);
            kind != [STREAM_TYPE] || !stream.as_bytes().starts_with(&content[TypeMark::BYTES..])
        });
        if let Some(mark) = mark {
            let mut content = [0; CONTENT];
            content[..TypeMark::BYTES].copy_from_slice(&mark.to_bytes());
            content[TypeMark::BYTES..]
                .copy_from_slice(&stream.as_bytes()[..CONTENT - TypeMark::BYTES]);
            self.notes.insert(note(STREAM_TYPE, content));
        }
    }

    /// Returns the advertised stream types: each type's fingerprint and a prefix of the stream's
    /// id.
    pub(super) fn types(&self) -> impl Iterator<Item = (TypeMark, &[u8])> {
        self.of_kind(STREAM_TYPE).filter_map(|content| {
            let (mark, stream) = content.split_first_chunk()?;
            Some((TypeMark::from_bytes(*mark), stream))
        })
    }

    /// Sets or removes the extension with a group's key fingerprint.
    pub(super) fn set_group_key(&mut self, group: &GroupId, trace: Option<[u8; TRACE]>) {
        self.notes.retain(|note| {
            let (kind, content) = note.as_bytes()[MAGIC.len()..].split_at(1);
            kind != [GROUP_KEY] || !group.as_bytes().starts_with(&content[TRACE..])
        });
        if let Some(trace) = trace {
            let mut content = [0; CONTENT];
            content[..TRACE].copy_from_slice(&trace);
            content[TRACE..].copy_from_slice(&group.as_bytes()[..CONTENT - TRACE]);
            self.notes.insert(note(GROUP_KEY, content));
        }
    }

    /// Returns true if any advertised group has a key with this fingerprint.
    pub(super) fn has_key(&self, trace: &[u8; TRACE]) -> bool {
        self.of_kind(GROUP_KEY).any(|content| content.starts_with(trace))
    }

    /// Returns the fingerprint of a group's key, if it is advertised.
    pub(super) fn group_key(&self, group: &GroupId) -> Option<[u8; TRACE]> {
        let is_own = |content: &&[u8]| group.as_bytes().starts_with(&content[TRACE..]);
        self.of_kind(GROUP_KEY).find(is_own)?.first_chunk().copied()
    }

    /// Removes all group key fingerprints, to make room in the record.
    pub(super) fn clear_keys(&mut self) {
        self.notes.retain(|note| kind(note) != GROUP_KEY);
    }

    /// Returns all extensions, including the overflow lists, in wire order.
    fn all_notes(&self) -> BTreeSet<Digest> {
        let mut all = self.notes.clone();
        all.extend(self.further_streams.notes().chain(self.further_groups.notes()));
        all.extend(self.stored_groups.notes());
        all
    }

    /// Replaces all extensions of one kind.
    pub(super) fn set_kind(&mut self, of: u8, contents: impl Iterator<Item = [u8; CONTENT]>) {
        self.notes.retain(|note| kind(note) != of);
        self.notes.extend(contents.map(|content| note(of, content)));
    }

    pub(super) fn of_kind(&self, kind: u8) -> impl Iterator<Item = &[u8]> {
        self.notes
            .range(note(kind, [0; CONTENT])..=note(kind, [u8::MAX; CONTENT]))
            .map(|note| &note.as_bytes()[MAGIC.len() + 1..])
    }
}

/// A set of ids, stored as the first `N` bytes of their hashes in extensions of one kind. An id
/// that is not in the set matches a given member with probability 2^(-8N).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Prefixes<const KIND: u8, const N: usize>(BTreeSet<[u8; N]>);

impl<const KIND: u8, const N: usize> Prefixes<KIND, N> {
    /// Removes the extensions of this kind from `notes` and decodes them.
    fn take_from(notes: &mut BTreeSet<Digest>) -> Self {
        let mut prefixes = BTreeSet::new();
        for note in notes.extract_if(.., |note| kind(note) == KIND) {
            let (listed, _) = note.as_bytes()[MAGIC.len() + 1..].as_chunks::<N>();
            prefixes.extend(listed.iter().filter(|prefix| **prefix != [0; N]));
        }
        Self(prefixes)
    }

    pub(super) fn insert(&mut self, id: &Digest) {
        self.0.insert(Self::prefix(id));
    }

    pub(super) fn remove(&mut self, id: &Digest) {
        self.0.remove(&Self::prefix(id));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, id: &Digest) -> bool {
        !self.is_empty() && self.0.contains(&Self::prefix(id))
    }

    /// Counts the prefixes that belong to none of these ids.
    pub(super) fn count_besides(&self, ids: impl Iterator<Item = Digest>) -> usize {
        let known: BTreeSet<_> = ids.map(|id| Self::prefix(&id)).collect();
        self.0.difference(&known).count()
    }

    fn note_count(&self) -> usize {
        self.0.len().div_ceil(CONTENT / N)
    }

    fn notes(&self) -> impl Iterator<Item = Digest> {
        let mut prefixes = self.0.iter();
        (0..self.note_count()).map(move |_| {
            let mut content = [0; CONTENT];
            for (place, prefix) in content.as_chunks_mut().0.iter_mut().zip(&mut prefixes) {
                *place = *prefix;
            }
            note(KIND, content)
        })
    }

    /// Returns a prefix of the id's hash. Ids are hashed first because numeric ids share their
    /// leading bytes.
    fn prefix(id: &Digest) -> [u8; N] {
        padded(&id.hashed().as_bytes()[..N])
    }
}

fn note(kind: u8, content: [u8; CONTENT]) -> Digest {
    let mut bytes = [0; 32];
    bytes[..MAGIC.len()].copy_from_slice(&MAGIC);
    bytes[MAGIC.len()] = kind;
    bytes[MAGIC.len() + 1..].copy_from_slice(&content);
    Digest::from_bytes(bytes)
}

fn kind(note: &Digest) -> u8 {
    note.as_bytes()[MAGIC.len()]
}

fn is_note(id: &Digest) -> bool {
    id.as_bytes().starts_with(&MAGIC)
}

impl From<BTreeSet<Digest>> for Functions {
    fn from(ids: BTreeSet<Digest>) -> Self {
        let (mut notes, served): (BTreeSet<_>, _) = ids.into_iter().partition(is_note);
        let further_streams = Prefixes::take_from(&mut notes);
        let further_groups = Prefixes::take_from(&mut notes);
        let stored_groups = Prefixes::take_from(&mut notes);
        Self { served, notes, further_streams, further_groups, stored_groups }
    }
}

/// Serializes functions and extensions as one sorted set.
impl Serialize for Functions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let first = note(0, [0; CONTENT]);
        let mut list = serializer.serialize_seq(Some(self.len()))?;
        let notes = self.all_notes();
        let all = self.served.range(..first).chain(&notes).chain(self.served.range(first..));
        for id in all {
            list.serialize_element(id)?;
        }
        list.end()
    }
}

impl<'de> Deserialize<'de> for Functions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeSet::deserialize(deserializer).map(Self::from)
    }
}

/// Truncates the bytes, or fills them up with zeros.
pub(crate) fn padded<const N: usize>(bytes: &[u8]) -> [u8; N] {
    core::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use alloc::{collections::BTreeMap, format};

    use super::*;
    use crate::{
        crypto::{SecretKey, Signature},
        discovery::{EndpointAddr, LocalEntry, PeerEntryVersion},
        ids::NetworkId,
        limits,
        tickets::Ticket,
        time::UnixMillis,
        wire,
    };

    /// The fields of a peer record on the wire.
    #[derive(Serialize, Deserialize)]
    struct Fields {
        protocol: u16,
        network: NetworkId,
        version: PeerEntryVersion,
        wall: UnixMillis,
        started: UnixMillis,
        address: EndpointAddr,
        tags: BTreeSet<Digest>,
        streams: BTreeSet<Digest>,
        functions: BTreeSet<Digest>,
        groups: BTreeSet<Digest>,
        tickets: BTreeMap<Digest, Ticket>,
    }

    /// Every peer must re-encode and hash a record to the same bytes, whichever notes it knows.
    #[test]
    fn disc_09_notes_are_encoded_as_functions() {
        let key = SecretKey::from_bytes(&[7; 32]);
        let mut local = LocalEntry::new(NetworkId::from("n"), key, UnixMillis(5));
        let signed = local.signed().clone();
        assert!(signed.functions().is_empty() && signed.abilities() == Abilities::OURS);
        let (payload, _): (Vec<u8>, Signature) = wire::decode(&wire::encode(&signed)).unwrap();
        let fields: Fields = wire::decode(&payload).unwrap();
        assert_eq!(fields.functions.len(), 1);
        assert_eq!(wire::encode(&fields), payload);
        assert_eq!(signed.digest(), Digest::hash(&payload));
        assert!(signed.to_unverified().verify().is_some());

        // Functions and notes count against one limit.
        let functions = |n| (0..n).map(Digest::from_usize);
        let room = limits::ENTRY_LIST - 1;
        let mut serve = |n| local.edit(UnixMillis(6), |e| e.functions().extend(functions(n)));
        assert!(serve(room).is_ok() && serve(room + 1).is_err());

        let changed = local.edit(UnixMillis(7), |entry| entry.set_abilities(Abilities::NONE));
        assert_eq!(changed, Ok(true));
        assert_eq!(local.signed().abilities(), Abilities::NONE);
    }

    #[test]
    fn disc_09_a_location_is_encoded_as_a_function() {
        let key = SecretKey::from_bytes(&[7; 32]);
        let mut local = LocalEntry::new(NetworkId::from("n"), key, UnixMillis(5));
        let location = Location::new(-33.87, 151.21).ok();
        local.edit(UnixMillis(6), |entry| entry.set_location(location)).unwrap();
        let sent = wire::encode(local.signed());
        let (payload, _): (Vec<u8>, Signature) = wire::decode(&sent).unwrap();
        let fields: Fields = wire::decode(&payload).unwrap();
        assert_eq!(wire::encode(&fields), payload);
        let read: crate::discovery::SignedPeerEntry = wire::decode(&sent).unwrap();
        assert_eq!(read.location(), location);
        assert!(read.functions().is_empty());
        local.edit(UnixMillis(7), |entry| entry.set_location(None)).unwrap();
        assert_eq!(local.signed().location(), None);
    }

    /// Functions and extensions are separated correctly on decoding, however their ids sort.
    #[test]
    fn disc_09_notes_are_kept_apart_from_functions() {
        let functions = [Digest::zero(), Digest::from("f"), Digest::from_bytes([u8::MAX; 32])];
        let mut both = Functions::ours();
        both.served.extend(functions);
        let plain: BTreeSet<Digest> = wire::decode(&wire::encode(&both)).unwrap();
        assert_eq!(plain.len(), functions.len() + 1, "a note is one more function on the wire");
        assert_eq!(wire::encode(&plain), wire::encode(&both));
        let read: Functions = wire::decode(&wire::encode(&both)).unwrap();
        assert_eq!(read, both);
        assert_eq!(read.abilities(), Abilities::OURS);
        assert_eq!(read.served, BTreeSet::from(functions));
    }

    /// Unknown feature bits and extension kinds from a later version are preserved.
    #[test]
    fn disc_09_unknown_abilities_and_kinds_are_kept() {
        let later = Abilities(Bits::from_bits_retain(1 << 127)).and(Abilities::BASELINE);
        let mut functions = Functions::default();
        functions.set_abilities(later);
        functions.notes.insert(note(200, [7; CONTENT]));
        let read: Functions = wire::decode(&wire::encode(&functions)).unwrap();
        assert_eq!(read, functions);
        assert!(read.served.is_empty());
        assert_eq!(read.abilities(), later);
        assert!(read.abilities().has(Abilities::BASELINE) && !Abilities::OURS.has(later));
        assert_eq!(format!("{later:?}"), format!("BASELINE | {:#x}", 1u128 << 127));
    }

    /// Streams that overflow the record's list, including those with numeric ids, are still
    /// advertised.
    #[test]
    fn disc_09_further_streams_are_listed_in_notes() {
        let key = SecretKey::from_bytes(&[7; 32]);
        let mut local = LocalEntry::new(NetworkId::from("n"), key, UnixMillis(5));
        let streams = |range: core::ops::Range<usize>| range.map(StreamId::from_usize);
        let all = limits::ENTRY_LIST + 2_900;
        let mut edit = |edit: &dyn Fn(&mut crate::discovery::Draft<'_>)| {
            local.edit(UnixMillis(6), |draft| edit(draft)).map(|_| local.signed().clone())
        };
        let add = |range: core::ops::Range<usize>| {
            move |draft: &mut crate::discovery::Draft<'_>| {
                streams(range.clone()).for_each(|stream| draft.add_stream(stream, None));
            }
        };
        let signed = edit(&add(0..all)).unwrap();
        assert_eq!(signed.streams().len(), limits::ENTRY_LIST, "the list is full");
        let read: crate::discovery::SignedPeerEntry = wire::decode(&wire::encode(&signed)).unwrap();
        assert_eq!(read.entry(), signed.entry());
        assert!(
            streams(0..all).all(|stream| read.produces(&stream)) && read.functions().is_empty()
        );
        assert!(!read.produces(&StreamId::from_usize(all)));
        assert!(edit(&add(all..all + 1_000)).is_err(), "what does not fit is refused");
        let fewer = edit(&|draft| {
            streams(100..all).for_each(|stream| draft.remove_stream(&stream));
        });
        let fewer = fewer.unwrap();
        assert!(!fewer.has_further_streams() && fewer.produces(&StreamId::from_usize(99)));
    }

    #[test]
    fn disc_09_all_groups_of_a_node_fit_in_its_entry() {
        let key = SecretKey::from_bytes(&[7; 32]);
        let mut local = LocalEntry::new(NetworkId::from("n"), key, UnixMillis(5));
        let groups = || (0..limits::GROUPS).map(GroupId::from_usize);
        local.edit(UnixMillis(6), |draft| groups().for_each(|it| draft.add_group(it))).unwrap();
        let read: crate::discovery::SignedPeerEntry =
            wire::decode(&wire::encode(local.signed())).unwrap();
        assert_eq!(read.groups().len(), limits::ENTRY_LIST, "the list is full");
        assert!(groups().all(|group| read.is_in(&group)));
        assert!(!read.is_in(&GroupId::from_usize(limits::GROUPS)));
        local.edit(UnixMillis(7), |draft| groups().for_each(|it| draft.remove_group(&it))).unwrap();
        assert!(groups().all(|group| !local.signed().is_in(&group)));
    }

    /// A peer of release 0.2.0 refuses this node, or sends it deleted frames, if one bit is missing.
    #[test]
    fn disc_09_the_built_in_driver_advertises_the_bits_of_release_0_2_0() {
        let single = [17, 18, 20, 23, 25, 29, 31, 40, 42, 45, 50, 52, 53, 55, 57, 58, 60, 64, 65];
        let bits = (0..=7).chain(9..=15).chain(single).chain(67..=69).chain([28, 63, 80]);
        assert_eq!(Abilities::BASELINE.0.bits(), bits.map(|bit| 1u128 << bit).sum::<u128>());
        let of_driver = crate::internal::abilities::BUILT_IN.without(Abilities::BASELINE);
        assert_eq!(of_driver.0.bits(), 1 << 24 | 1 << 30 | 1 << 61 | 1 << 81);
    }

    /// A bootstrap waits for a peer whose record may hide a disk.
    #[test]
    fn grp_56_only_a_current_built_in_node_is_known_to_be_diskless() {
        let built_in = crate::internal::abilities::BUILT_IN;
        let of_0_1_7 = built_in.without(Abilities(Bits::from_bits_retain(1 << 63 | 1 << 80)));
        let with_disk = built_in.and(Abilities::DATA_DIR);
        let key = SecretKey::from_bytes(&[7; 32]);
        let mut local = LocalEntry::new(NetworkId::from("n"), key, UnixMillis(5));
        let found = [built_in, with_disk, Abilities::OURS, of_0_1_7].map(|abilities| {
            local.edit(UnixMillis(6), |entry| entry.set_abilities(abilities)).unwrap();
            (local.signed().describes_storage(), local.signed().is_diskless())
        });
        assert_eq!(found, [(true, true), (true, false), (false, false), (false, false)]);
    }

    #[test]
    fn every_ability_has_a_bit_of_its_own() {
        let flags = <Bits as bitflags::Flags>::FLAGS.iter();
        let bits: u32 = flags.map(|flag| flag.value().bits().count_ones()).sum();
        assert_eq!(bits, Bits::all().bits().count_ones());
    }
}
