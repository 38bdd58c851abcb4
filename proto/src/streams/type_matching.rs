//! Matches a consumer's stream to a peer's by item type, when their stream ids differ (STR-22).

use alloc::string::{String, ToString};

use super::type_mismatch::Difference;
use crate::{
    Short,
    discovery::PeerEntry,
    ids::{PeerId, StreamId, TypeMark},
    limits,
    support::sorted::{SortedMap, SortedSet},
};

/// The item type that a stream id is derived from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamType {
    /// The whole path of the type.
    pub path: &'static str,
    /// The fingerprint by which peers recognise the type.
    pub mark: TypeMark,
}

/// The result of looking for a stream at a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The stream itself, under this id.
    Stream(StreamId),
    /// The peer has only a stream of a different type with the same name.
    Mismatch(Difference),
    /// The peer has no stream with this id or type name.
    Nothing,
}

impl Found {
    pub(super) const fn stream(self) -> Option<StreamId> {
        match self {
            Self::Stream(stream) => Some(stream),
            Self::Mismatch(_) | Self::Nothing => None,
        }
    }
}

/// Looks for a stream in a peer's entry: by its id, or else by the type that names it.
pub(super) fn find(entry: &PeerEntry, stream: &StreamId, mark: Option<&TypeMark>) -> Found {
    if entry.produces(stream) {
        return Found::Stream(*stream);
    }
    let Some(ours) = mark else { return Found::Nothing };
    let mut found = Found::Nothing;
    for (theirs, mark) in entry.stream_types().filter(|(_, mark)| mark.is_namesake(ours)) {
        let difference = if !mark.has_fields_of(ours) {
            Difference::Fields
        } else if mark.has_crates_of(ours) {
            Difference::Module
        } else if matches!(found, Found::Stream(_)) {
            return Found::Mismatch(Difference::Several);
        } else {
            found = Found::Stream(theirs);
            continue;
        };
        if found == Found::Nothing {
            found = Found::Mismatch(difference);
        }
    }
    found
}

/// The item types of the streams that this node consumes.
#[derive(Debug, Default)]
pub(super) struct Types {
    known: SortedMap<StreamId, StreamType>,
    /// The known streams, ordered by the fingerprints of their types.
    by_mark: SortedSet<(TypeMark, StreamId)>,
    /// The streams and peers for which a type mismatch has been logged.
    logged: SortedSet<(StreamId, PeerId)>,
}

impl Types {
    pub(super) fn learn(&mut self, stream: StreamId, of: StreamType) {
        if self.known.len() < limits::STREAMS {
            self.forget(&stream);
            self.known.insert(stream, of);
            self.by_mark.insert((of.mark, stream));
        }
    }

    /// Removes the type of a stream that has no more consumers.
    pub(super) fn forget(&mut self, stream: &StreamId) {
        if let Some(of) = self.known.remove(stream) {
            self.by_mark.remove(&(of.mark, *stream));
        }
    }

    /// Returns the name of a stream for log messages: its type's path, or else its id.
    pub(super) fn name(&self, stream: &StreamId) -> String {
        match self.known.get(stream) {
            Some(of) => of.path.to_string(),
            None => Short(stream).to_string(),
        }
    }

    pub(super) fn mark(&self, stream: &StreamId) -> Option<&TypeMark> {
        self.known.get(stream).map(|of| &of.mark)
    }

    /// Returns the locally consumed streams that a peer may produce under a different id.
    pub(super) fn namesakes<'a>(&'a self, entry: &'a PeerEntry) -> impl Iterator<Item = StreamId> {
        let marks = entry.stream_types().map(|(_, mark)| mark);
        marks.flat_map(|theirs| {
            let (first, last) = theirs.namesakes().into_inner();
            let all = (first, StreamId::zero())..=(last, StreamId::from_bytes([u8::MAX; 32]));
            self.by_mark.range(all).map(|(_, stream)| *stream)
        })
    }

    /// Looks for a stream in a peer's entry, and warns once about a mismatched type with the same
    /// name.
    pub(super) fn find(&mut self, entry: &PeerEntry, stream: &StreamId) -> Found {
        let of = self.known.get(stream);
        let found = find(entry, stream, of.map(|of| &of.mark));
        let peer = entry.id();
        if let (Found::Mismatch(difference), Some(StreamType { path, .. })) = (found, of)
            && self.logged.len() < limits::NAMESAKES_TOLD
            && self.logged.insert((*stream, peer))
        {
            tracing::warn!(
                %peer,
                "not subscribing to this peer, although its item type has the same name as \
                 `{path}`: {difference}; if they are meant to be one stream, set the same id on \
                 both with `with_stream_id`"
            );
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{support::fixtures::local_entry, time::UnixMillis};

    fn entry(paths: &[(&str, u64)]) -> PeerEntry {
        let mut local = local_entry(1);
        let edited = local.edit(UnixMillis(2), |entry| {
            for (path, fields) in paths {
                entry.add_stream(StreamId::from(*path), TypeMark::new(path, *fields));
            }
        });
        assert!(edited.is_ok());
        local.signed().entry().clone()
    }

    #[test]
    fn str_22_a_stream_is_found_by_its_id_or_else_by_its_type() {
        let path = "app::Reading";
        let (stream, mark) = (StreamId::from(path), TypeMark::new(path, 1).unwrap());
        let look = |paths: &[(&str, u64)]| find(&entry(paths), &stream, Some(&mark));
        let other = StreamId::from("other::Reading");

        assert_eq!(look(&[("other::Reading", 1)]), Found::Stream(other));
        assert_eq!(look(&[("other::Reading", 1), ("x::Door", 1)]), Found::Stream(other));
        assert_eq!(look(&[("other::Reading", 1), (path, 2)]), Found::Stream(stream), "its own id");
        assert_eq!(look(&[("other::Reading", 2)]), Found::Mismatch(Difference::Fields));
        assert_eq!(look(&[("app::m::Reading", 1)]), Found::Mismatch(Difference::Module));
        let several = [("other::Reading", 1), ("other::m::Reading", 1)];
        assert_eq!(look(&several), Found::Mismatch(Difference::Several));
        assert_eq!(look(&[("other::Door", 1)]), Found::Nothing);
        assert_eq!(find(&entry(&several), &stream, None), Found::Nothing, "it has a name");
    }

    #[test]
    fn disc_09_types_leave_the_entry_with_their_streams() {
        let path = "app::Reading";
        let listed = entry(&[(path, 1), ("other::Reading", 1)]);
        assert_eq!(listed.stream_types().count(), 2);
        assert!(listed.functions().is_empty());
        let left = listed.edited(|entry| entry.remove_stream(&path.into()));
        let types: alloc::vec::Vec<_> = left.stream_types().map(|(stream, _)| stream).collect();
        assert_eq!(types, [StreamId::from("other::Reading")]);
    }
}
