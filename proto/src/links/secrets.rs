//! The shared secrets of a private network, and the keys and names that derive from them.

#[cfg(test)]
mod tests;

use alloc::{collections::BTreeSet, vec::Vec};
use core::{fmt, str::FromStr};

use crate::{
    ids::{Digest, NetworkId, trim},
    limits,
};

/// The length of one MAC in a proof, in bytes.
pub(super) const MAC_BYTES: usize = blake3::OUT_LEN;
/// The letters of a keyboard, row by row.
const KEYBOARD: &str = "qwertyuiopasdfghjklzxcvbnm";

/// The shared secrets of a private network: usually one, and two during a rotation.
///
/// Two nodes connect if they have a secret in common. The order does not matter. A set is never
/// empty, holds only derived keys, and prints nothing but its size.
///
/// # Text form
/// One secret per line. Surrounding whitespace, a byte-order mark, empty lines and lines that start
/// with `#` are ignored. Commas separate secrets too, if every part of the line is long enough to
/// be one.
///
/// ```
/// use mosaik_proto::links::{SecretError, Secrets};
///
/// assert!("h4Kq0v9ZpX2mWc7tRb1LsE8d\r\n".parse::<Secrets>().is_ok());
/// assert_eq!("hunter2".parse::<Secrets>(), Err(SecretError::TooShort(7)));
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Secrets(BTreeSet<Keys>);

/// The independent keys that derive from one secret.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Keys {
    proof: [u8; 32],
    discovery: [u8; 32],
}

/// The reason why text cannot be used as a network secret. It contains none of the text, so it is
/// safe to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The text has only whitespace and comments.
    #[error("the network secret is empty (a line that starts with `#` is a comment); {ADVICE}")]
    Empty,
    /// The secret has binary data or control characters.
    #[error("the network secret is not text: it has binary data or control characters; {ADVICE}")]
    NotText,
    /// A secret has only this many characters.
    #[error(
        "the network secret is too short and could be guessed offline: expected at least {} \
         characters, found {}; {ADVICE}",
        limits::SECRET_CHARS_LEAST, .0
    )]
    TooShort(usize),
    /// A secret consists mostly of repetitions and sequences.
    #[error(
        "the network secret is too predictable and could be guessed offline: it consists mostly \
         of repetitions or sequences such as `abc` and `123`; {ADVICE}"
    )]
    Predictable,
    /// There are this many different secrets.
    #[error(
        "too many network secrets: expected at most {}, found {}; remove those that are retired",
        limits::SECRETS, .0
    )]
    TooMany(usize),
}

const ADVICE: &str = "generate one with `mosaik secret generate` or `openssl rand -hex 32`";

impl Secrets {
    /// Returns the secrets of both sets.
    ///
    /// # Errors
    /// Fails if there would be more than [`limits::SECRETS`].
    pub fn and(mut self, other: Self) -> Result<Self, SecretError> {
        self.0.extend(other.0);
        Self::from_keys(self.0)
    }

    /// Returns the number of different secrets.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns one pseudonym of the network for each secret (LINK-24).
    pub(super) fn discovery_ids(&self, network: &NetworkId) -> impl Iterator<Item = NetworkId> {
        let id = |keys: &Keys| blake3::keyed_hash(&keys.discovery, network.as_bytes());
        self.0.iter().map(move |keys| Digest::from_bytes(id(keys).into()))
    }

    /// Returns the MAC of `message` under each secret, concatenated.
    pub(super) fn prove(&self, message: &[u8]) -> Vec<u8> {
        self.macs(message).flat_map(<[u8; MAC_BYTES]>::from).collect()
    }

    /// Returns true if `proof` contains the MAC of `message` under one of these secrets.
    pub(super) fn verify(&self, message: &[u8], proof: &[u8]) -> bool {
        // `blake3::Hash` compares in constant time.
        self.macs(message).any(|ours| proof.chunks_exact(MAC_BYTES).any(|theirs| ours == *theirs))
    }

    fn macs(&self, message: &[u8]) -> impl Iterator<Item = blake3::Hash> {
        self.0.iter().map(move |keys| blake3::keyed_hash(&keys.proof, message))
    }

    fn from_keys(keys: BTreeSet<Keys>) -> Result<Self, SecretError> {
        match keys.len() {
            0 => Err(SecretError::Empty),
            1..=limits::SECRETS => Ok(Self(keys)),
            count => Err(SecretError::TooMany(count)),
        }
    }
}

impl FromStr for Secrets {
    type Err = SecretError;

    fn from_str(text: &str) -> Result<Self, SecretError> {
        let lines = text.split(['\n', '\r']).map(trim);
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        Self::from_keys(lines.flat_map(split_list).map(Keys::derive).collect::<Result<_, _>>()?)
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").field("count", &self.count()).finish_non_exhaustive()
    }
}

impl Keys {
    /// LINK-20: checks a secret and derives its keys.
    fn derive(secret: &str) -> Result<Self, SecretError> {
        let chars: Vec<char> = secret.chars().collect();
        if chars.iter().any(|it| it.is_control() || *it == char::REPLACEMENT_CHARACTER) {
            return Err(SecretError::NotText);
        }
        if chars.len() < limits::SECRET_CHARS_LEAST {
            return Err(SecretError::TooShort(chars.len()));
        }
        if unpredictable_chars(&chars) < limits::SECRET_UNPREDICTABLE_LEAST {
            return Err(SecretError::Predictable);
        }
        Ok(Self {
            proof: blake3::derive_key("mosaik network secret 1 proof", secret.as_bytes()),
            discovery: blake3::derive_key("mosaik network secret 1 discovery", secret.as_bytes()),
        })
    }
}

/// Splits a line at its commas, unless they are part of a single secret.
fn split_list(line: &str) -> Vec<&str> {
    let parts: Vec<_> = line.split(',').map(trim).filter(|part| !part.is_empty()).collect();
    let is_long = |part: &&str| part.chars().count() >= limits::SECRET_CHARS_LEAST;
    if parts.iter().all(is_long) { parts } else { alloc::vec![line] }
}

/// Counts the characters that neither continue a run (`aaa`, `abc`, `321`, `qwe`) nor end a triple
/// that occurred before.
fn unpredictable_chars(chars: &[char]) -> usize {
    let key = |it: char| KEYBOARD.find(it.to_ascii_lowercase());
    let continues = |a: char, b: char| {
        u32::from(a).abs_diff(b.into()) <= 1 || key(a).zip(key(b)).is_some_and(|(a, b)| a + 1 == b)
    };
    let mut seen = BTreeSet::new();
    let fresh = chars.windows(3).filter(|it| seen.insert(*it) && !continues(it[1], it[2]));
    2 + fresh.count()
}
