//! The 32-byte id type used for networks, streams, tags, groups and collections.

use alloc::string::{String, ToString as _};
use core::{convert::Infallible, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::hex::{Hex, bare, decode32};

/// A 32-byte identifier, usually the BLAKE3 hash of a name.
///
/// Text of exactly 64 hexadecimal digits is parsed as the id itself, ignoring surrounding
/// whitespace and a `0x` prefix. Any other text is hashed unchanged. Text that looks like a
/// mistyped id, such as 63 digits, is an error in [`parse`](Self::parse) and logs a warning in the
/// infallible conversions. Numbers (`from_u64` and the like) are not hashed but stored
/// little-endian in the last bytes.
#[derive(Clone, Copy, derive_more::Debug, PartialEq, Eq, Hash, derive_more::Display)]
#[debug("{self}")]
#[display("{}", Hex(&self.0))]
pub struct Digest([u8; 32]);

impl Digest {
    /// The all-zero id.
    #[must_use]
    pub const fn zero() -> Self {
        Self([0; 32])
    }

    /// Creates an id from raw bytes, without hashing them.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The bytes of the id.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The number of bytes, always 32.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "an id is never empty")]
    pub const fn len(&self) -> usize {
        32
    }

    /// Returns the ids that result from hashing this id's text form with whitespace, a `0x` prefix
    /// or a byte-order mark. Such text is parsed instead, but data may be stored under its hash.
    pub fn formerly(&self) -> impl Iterator<Item = Self> {
        let lower = self.to_string();
        let upper = lower.to_uppercase();
        let around = ["", "0x", "0X", " ", "\u{feff}", "\u{a0}"]
            .into_iter()
            .flat_map(|front| ["", "\n", "\r\n", " ", "\u{a0}"].map(|end| (front, end)))
            .filter(|around| *around != ("", ""));
        around.flat_map(move |(front, end)| {
            [&lower, &upper].map(|digits| Self::from_parts(&[front, digits, end]))
        })
    }

    /// Returns the BLAKE3 hash of `data`, even if it consists of 64 hexadecimal digits.
    #[must_use]
    pub fn hash(data: &[u8]) -> Self {
        Self(*blake3::hash(data).as_bytes())
    }

    /// Returns the finalized hash of `hasher` as an id.
    #[must_use]
    pub fn from_hasher(hasher: &blake3::Hasher) -> Self {
        Self(*hasher.finalize().as_bytes())
    }

    /// The hash of the concatenation of `parts` (no separators: `["ab","c"]` equals `["a","bc"]`).
    #[must_use]
    pub fn from_parts(parts: &[impl AsRef<[u8]>]) -> Self {
        let mut hasher = blake3::Hasher::new();
        parts.iter().for_each(|part| {
            hasher.update(part.as_ref());
        });
        Self::from_hasher(&hasher)
    }

    /// Derives a child id from this id and `info`: BLAKE3(self ‖ info).
    #[must_use]
    pub fn derive(&self, info: impl AsRef<[u8]>) -> Self {
        Self::from_parts(&[&self.0[..], info.as_ref()])
    }

    /// Parses a hexadecimal id or hashes a name, like `Digest::from`, but rejects a mistyped id.
    ///
    /// # Errors
    /// Returns [`ParseDigestError`] if the text is close to, but not exactly, 64 hexadecimal
    /// digits.
    pub fn parse(text: &str) -> Result<Self, ParseDigestError> {
        ParseDigestError::of(text.as_bytes()).map_or_else(|| Ok(Self::from(text)), Err)
    }

    /// The hash of this id.
    #[must_use]
    pub fn hashed(&self) -> Self {
        Self::hash(&self.0)
    }

    const fn from_tail(tail: &[u8]) -> Self {
        let mut bytes = [0; 32];
        let mut i = 0;
        while i < tail.len() {
            bytes[32 - tail.len() + i] = tail[i];
            i += 1;
        }
        Self(bytes)
    }
}

macro_rules! from_number {
    ($($name:ident($number:ty)),* $(,)?) => {
        impl Digest {
            $(
                /// Creates an id that is zero except for the number's little-endian bytes at the
                /// end.
                #[must_use]
                pub const fn $name(number: $number) -> Self {
                    Self::from_tail(&number.to_le_bytes())
                }
            )*
        }
    };
}

from_number! {
    from_u8(u8), from_u16(u16), from_u32(u32), from_u64(u64), from_u128(u128), from_usize(usize),
    from_i8(i8), from_i16(i16), from_i32(i32), from_i64(i64), from_i128(i128), from_isize(isize),
}

impl From<&[u8]> for Digest {
    fn from(bytes: &[u8]) -> Self {
        if let Some(id) = decode32(bare(bytes)) {
            return Self(id);
        }
        if let Some(nearly) = ParseDigestError::of(bytes) {
            tracing::warn!(%nearly, "text that looks like a mistyped id was hashed as a name");
        }
        Self::hash(bytes)
    }
}

impl From<&str> for Digest {
    fn from(text: &str) -> Self {
        #[cfg(feature = "host")]
        crate::host::names::record(text);
        Self::from(text.as_bytes())
    }
}

impl From<String> for Digest {
    fn from(text: String) -> Self {
        Self::from(text.as_str())
    }
}

impl From<&String> for Digest {
    fn from(text: &String) -> Self {
        Self::from(text.as_str())
    }
}

/// Never fails, like `Digest::from`. Use [`Digest::parse`] to reject mistyped ids.
impl FromStr for Digest {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self::from(text))
    }
}

/// The error for text that looks like a hexadecimal id with missing, extra or mistyped digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "malformed id: expected 64 hexadecimal digits, found {digits} and {others} other characters"
)]
pub struct ParseDigestError {
    digits: usize,
    others: usize,
}

impl ParseDigestError {
    fn of(text: &[u8]) -> Option<Self> {
        let text = bare(text);
        // Real names are rarely this long, and never consist almost entirely of hexadecimal digits.
        if !(60..=68).contains(&text.len()) || decode32(text).is_some() {
            return None;
        }
        let digits = text.iter().filter(|byte| byte.is_ascii_hexdigit()).count();
        let others = text.len() - digits;
        (others <= 2).then_some(Self { digits, others })
    }
}

impl From<blake3::Hash> for Digest {
    fn from(hash: blake3::Hash) -> Self {
        Self(*hash.as_bytes())
    }
}

impl From<Digest> for [u8; 32] {
    fn from(digest: Digest) -> Self {
        digest.0
    }
}

impl AsRef<[u8]> for Digest {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq<&Self> for Digest {
    fn eq(&self, other: &&Self) -> bool {
        self == *other
    }
}

impl PartialEq<Digest> for &Digest {
    fn eq(&self, other: &Digest) -> bool {
        *self == other
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            decode32(bare(text.as_bytes()))
                .map(Self)
                .ok_or_else(|| D::Error::custom("expected 64 hexadecimal digits"))
        } else {
            <[u8; 32]>::deserialize(deserializer).map(Self)
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::{format, string::ToString, vec::Vec};

    use super::*;

    #[test]
    fn text_is_hashed_unless_it_is_an_id() {
        let id = Digest::from("my-app");
        assert_eq!(id, Digest::hash(b"my-app"));
        assert_eq!(Digest::from(id.to_string().as_str()), id);
        assert_eq!(Digest::from(id.to_string().to_uppercase().as_str()), id);
        assert_ne!(Digest::from(&id.as_bytes()[..]), id, "raw bytes are hashed");
    }

    #[test]
    fn an_id_is_read_as_people_save_it() {
        let id = Digest::from("my-app");
        let former: Vec<_> = id.formerly().collect();
        let around =
            [("", "\n"), ("", "\r\n"), (" ", " "), ("0x", ""), ("\u{feff}", "\n"), ("", "\u{a0}")];
        for (front, end) in around {
            let text = format!("{front}{id}{end}");
            assert_eq!(Digest::from(text.as_str()), id, "{text:?}");
            assert_eq!(text.parse(), Ok(id), "{text:?}");
            assert!(former.contains(&Digest::hash(text.as_bytes())), "{text:?}");
        }
        assert!(!former.contains(&id));
        assert_eq!(Digest::from("my-app\n"), Digest::hash(b"my-app\n"), "names are as they are");
    }

    #[test]
    fn only_parse_rejects_a_mistyped_id() {
        let id = Digest::from("my-app").to_string();
        for text in
            [&id[1..], &format!("{id}a"), &format!("g{}", &id[1..]), &format!("0x{}\n", &id[2..])]
        {
            assert!(Digest::parse(text).is_err(), "{text}");
            assert_eq!(Digest::from(text), Digest::hash(text.as_bytes()), "{text}");
            let Ok(hashed) = text.parse::<Digest>();
            assert_eq!(hashed, Digest::from(text), "{text}");
        }
        for name in
            ["", "my-app", "a very long name that says all of what it is good for, and more"]
        {
            assert_eq!(Digest::parse(name), Ok(Digest::hash(name.as_bytes())));
        }
    }

    #[test]
    fn numbers_are_stored_at_the_tail() {
        assert_eq!(Digest::from_u16(0x0102).as_bytes()[30..], [2, 1]);
        assert_ne!(Digest::from_u8(5), Digest::from_u16(5));
    }

    #[test]
    fn derive_is_the_hash_of_the_concatenation() {
        let id = Digest::from("a");
        assert_eq!(id.derive("b"), Digest::from_parts(&[&id.as_bytes()[..], b"b"]));
    }
}
