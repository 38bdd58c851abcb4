//! Marks: what two programs compare to see whether they mean the same type.

use alloc::{string::String, vec::Vec};
use core::{fmt, mem, ops::RangeInclusive};

use super::Digest;

/// A datum type as another program can recognise it: a hash of its name without modules, one of the
/// crates that it is made of, and one of its fields.
///
/// The id of a type's stream is that of its whole path, which begins with the name of the program: two
/// programs with one struct have two ids. Marks tell that it is one struct (STR-22).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TypeMark {
    name: [u8; 7],
    crates: [u8; 2],
    fields: [u8; 6],
}

/// Crates whose types have one path in every program.
const STANDARD: [&str; 3] = ["alloc", "core", "std"];

impl TypeMark {
    /// Bytes of a mark.
    pub const BYTES: usize = 15;

    /// The mark of a type with this path, as `core::any::type_name` gives it, and these fields, as a
    /// hash. `None` if the type has the same path in every program, and so needs no mark.
    #[must_use]
    pub fn new(path: &str, fields: u64) -> Option<Self> {
        let (name, crates) = taken_apart(path);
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

    /// The mark with these bytes.
    #[must_use]
    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let [n @ .., c0, c1, f0, f1, f2, f3, f4, f5] = bytes;
        Self { name: n, crates: [c0, c1], fields: [f0, f1, f2, f3, f4, f5] }
    }

    /// The bytes of the mark.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..7].copy_from_slice(&self.name);
        bytes[7..9].copy_from_slice(&self.crates);
        bytes[9..].copy_from_slice(&self.fields);
        bytes
    }

    /// True if both types have this name, wherever they are declared.
    #[must_use]
    pub fn is_namesake(&self, other: &Self) -> bool {
        self.name == other.name
    }

    /// All marks of types with this name: they stand side by side in the order of marks.
    pub(crate) const fn namesakes(self) -> RangeInclusive<Self> {
        let Self { name, .. } = self;
        let first = Self { name, crates: [0; 2], fields: [0; 6] };
        first..=Self { name, crates: [u8::MAX; 2], fields: [u8::MAX; 6] }
    }

    /// True if both have the same fields: what one encodes the other can decode.
    #[must_use]
    pub fn has_fields_of(&self, other: &Self) -> bool {
        self.fields == other.fields
    }

    /// True if both are made of types of the same crates. One crate does not declare a type twice, so
    /// two paths in it are two types.
    #[must_use]
    pub fn has_crates_of(&self, other: &Self) -> bool {
        self.crates == other.crates
    }

    /// The name of a type with this path, without its modules.
    pub(crate) fn name_of(path: &str) -> String {
        taken_apart(path).0
    }

    /// True if a type of this name, written without its modules, has this mark.
    #[must_use]
    pub fn is_named(&self, name: &str) -> bool {
        self.name == first::<7>(Digest::hash(taken_apart(name).0.as_bytes()))
    }
}

fn first<const N: usize>(digest: Digest) -> [u8; N] {
    let mut bytes = [0; N];
    bytes.copy_from_slice(&digest.as_bytes()[..N]);
    bytes
}

/// The path with only the last part of each name, and the crates at the beginnings of the names.
fn taken_apart(path: &str) -> (String, Vec<&str>) {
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
            // The last part of a name, or one character between names.
            inside = false;
            let end = end.max(next.len_utf8());
            short.extend(rest[..end].chars().filter(|c| !c.is_whitespace()));
            rest = &rest[end..];
        }
    }
    (short, crates)
}

/// Braces count, because the path of a type declared in a function has them.
fn is_part(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '{' | '}' | '#')
}

impl fmt::Debug for TypeMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TypeMark({})", super::Hex(&self.to_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lose_their_modules_and_keep_their_parameters() {
        let path = "alloc::vec::Vec<(app::a::Reading, [b::main::{{closure}}::T<u8>; 3])>";
        let (short, crates) = taken_apart(path);
        assert_eq!(short, "Vec<(Reading,[T<u8>;3])>");
        assert_eq!(crates, ["alloc", "app", "b"]);
        assert_eq!(taken_apart("Reading").0, "Reading");
        assert_eq!(taken_apart("::").0, "::", "whatever people ask for");
        assert_eq!(taken_apart("é::ß x").0, "ßx");
    }

    #[test]
    fn str_22_marks_tell_types_apart() {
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
