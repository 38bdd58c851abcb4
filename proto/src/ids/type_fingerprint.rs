//! Type fingerprints, which let two programs detect that they use the same item type.

use alloc::{string::String, vec::Vec};
use core::{mem, ops::RangeInclusive};

use super::Digest;

/// The fingerprint of a stream's item type: hashes of its unqualified name, its crates and its
/// fields.
///
/// A default stream id is the hash of the type's full path, which includes the crate name, so the
/// same struct has different ids in different programs. Fingerprints show that the types match
/// (STR-22).
#[doc(alias = "type fingerprint")]
#[derive(Clone, Copy, derive_more::Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[debug("TypeMark({})", super::Hex(&self.to_bytes()))]
pub struct TypeMark {
    name: [u8; 7],
    crates: [u8; 2],
    fields: [u8; 6],
}

/// The crates whose types have the same path in every program.
const STANDARD: [&str; 3] = ["alloc", "core", "std"];

impl TypeMark {
    /// The length of an encoded fingerprint in bytes.
    pub const BYTES: usize = 15;

    /// Computes the fingerprint of a type from its `core::any::type_name` and a hash of its fields.
    /// Returns `None` for standard library types, whose path is the same in every program.
    #[must_use]
    pub fn new(path: &str, fields: u64) -> Option<Self> {
        let (name, crates) = split_path(path);
        if crates.iter().all(|name| STANDARD.contains(name)) {
            return None;
        }
        let mut hasher = blake3::Hasher::new();
        crates.iter().for_each(|name| {
            hasher.update(name.as_bytes()).update(b"\n");
        });
        Some(Self {
            name: first(Digest::hash(name.as_bytes())),
            crates: first(Digest::from_hasher(&hasher)),
            fields: first(Digest::hash(&fields.to_le_bytes())),
        })
    }

    /// Decodes a fingerprint from its bytes.
    #[must_use]
    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let [n @ .., c0, c1, f0, f1, f2, f3, f4, f5] = bytes;
        Self { name: n, crates: [c0, c1], fields: [f0, f1, f2, f3, f4, f5] }
    }

    /// Encodes the fingerprint as bytes.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..7].copy_from_slice(&self.name);
        bytes[7..9].copy_from_slice(&self.crates);
        bytes[9..].copy_from_slice(&self.fields);
        bytes
    }

    /// Returns true if both types have the same name, ignoring their modules.
    pub(crate) fn is_namesake(&self, other: &Self) -> bool {
        self.name == other.name
    }

    /// Returns the range that contains the fingerprints of all types with this name.
    pub(crate) const fn namesakes(self) -> RangeInclusive<Self> {
        let Self { name, .. } = self;
        let first = Self { name, crates: [0; 2], fields: [0; 6] };
        first..=Self { name, crates: [u8::MAX; 2], fields: [u8::MAX; 6] }
    }

    /// Returns true if both types have the same fields, so that each can decode the other's
    /// encoding.
    pub(crate) fn has_fields_of(&self, other: &Self) -> bool {
        self.fields == other.fields
    }

    /// Returns true if both types come from the same crates, in which case different paths mean
    /// different types.
    pub(crate) fn has_crates_of(&self, other: &Self) -> bool {
        self.crates == other.crates
    }

    /// Returns the type name in `path` without its modules.
    pub(crate) fn name_of(path: &str) -> String {
        split_path(path).0
    }

    /// Returns true if this is the fingerprint of a type called `name`, ignoring modules.
    #[must_use]
    pub fn is_named(&self, name: &str) -> bool {
        self.name == first::<7>(Digest::hash(split_path(name).0.as_bytes()))
    }
}

fn first<const N: usize>(digest: Digest) -> [u8; N] {
    core::array::from_fn(|at| digest.as_bytes()[at])
}

/// Splits a type path into the name without modules and the list of crates that it mentions.
fn split_path(path: &str) -> (String, Vec<&str>) {
    let (mut short, mut crates) = (String::new(), Vec::new());
    let mut rest = path;
    let mut inside = false;
    while let Some(next) = rest.chars().next() {
        let end = rest.find(|c: char| !is_part(c)).unwrap_or(rest.len());
        let (part, behind) = rest.split_at(end);
        if let Some(behind) = behind.strip_prefix("::").filter(|_| end > 0) {
            if !mem::replace(&mut inside, true) {
                crates.push(part);
            }
            rest = behind;
        } else {
            // This is the last segment of a path, or a punctuation character.
            inside = false;
            let end = end.max(next.len_utf8());
            short.extend(rest[..end].chars().filter(|c| !c.is_whitespace()));
            rest = &rest[end..];
        }
    }
    (short, crates)
}

/// Returns true if `c` can be part of a path segment. Braces occur in the paths of types declared
/// in functions.
fn is_part(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '{' | '}' | '#')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lose_their_modules_and_keep_their_parameters() {
        let path = "alloc::vec::Vec<(app::a::Reading, [b::main::{{closure}}::T<u8>; 3])>";
        let (short, crates) = split_path(path);
        assert_eq!(short, "Vec<(Reading,[T<u8>;3])>");
        assert_eq!(crates, ["alloc", "app", "b"]);
        assert_eq!(split_path("Reading").0, "Reading");
        assert_eq!(split_path("::").0, "::", "whatever people ask for");
        assert_eq!(split_path("é::ß x").0, "ßx");
    }

    #[test]
    fn str_22_fingerprints_distinguish_types() {
        let mark = |path, fields| TypeMark::new(path, fields).unwrap();
        let ours = mark("one::Reading", 1);
        let same = mark("other::deep::Reading", 1);
        assert!(ours.is_namesake(&same) && ours.has_fields_of(&same));
        assert!(!ours.has_crates_of(&same) && ours.has_crates_of(&mark("one::m::Reading", 1)));
        assert!(!ours.is_namesake(&mark("one::Readings", 1)));
        for other in [same, ours, mark("one::Reading", 2), mark("one::Readings", 1)] {
            assert_eq!(ours.namesakes().contains(&other), ours.is_namesake(&other));
        }
        assert!(!ours.has_fields_of(&mark("other::Reading", 2)));
        assert!(ours.is_named("Reading") && ours.is_named("one::Reading"));
        assert_eq!(TypeMark::from_bytes(ours.to_bytes()), ours);
        assert_eq!(TypeMark::new("alloc::vec::Vec<u8>", 1), None, "the same path everywhere");
    }
}
