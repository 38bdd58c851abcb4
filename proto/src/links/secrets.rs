//! The shared secrets of a network, and the keys and names that derive from them.

mod key_formats;
mod shape;
#[cfg(test)]
mod tests;
mod warning;

use alloc::{format, string::String, vec::Vec};
use core::{fmt, str::FromStr};

pub use self::warning::SecretWarning;
use crate::{
    ids::{Digest, Hex, NetworkId, trim},
    limits,
    support::sorted::{SortedSet, sort},
};

/// The length of one MAC in a proof, in bytes.
pub(super) const MAC_BYTES: usize = blake3::OUT_LEN;
/// The length of a fingerprint in bytes: enough to tell a few secrets apart, and too short to
/// confirm a guess.
const FINGERPRINT_BYTES: usize = 2;
/// The letters of a keyboard, row by row.
const KEYBOARD: &str = "qwertyuiopasdfghjklzxcvbnm";

/// The shared secrets of a network: usually one, and two during a rotation.
///
/// Two nodes connect if they have a secret in common. The order does not matter. A set is never
/// empty, holds only derived keys, and prints nothing but its size.
///
/// # Text form
/// One secret per line. Surrounding whitespace, a byte-order mark, empty lines and lines that start
/// with `#` are ignored. Commas separate secrets too, if every part of the line is long enough to
/// be one.
///
/// Any one secret admits a peer, so key files and public keys are refused. Everything else on a line
/// is part of its secret. Quotes and comments get [`warnings`](Self::warnings), for which a node
/// refuses the set.
///
/// ```
/// # mod mosaik { pub use mosaik_proto::links as network; }
/// use mosaik::network::{SecretError, Secrets};
///
/// assert!("h4Kq0v9ZpX2mWc7tRb1LsE8d\r\n".parse::<Secrets>().is_ok());
/// assert_eq!("hunter2".parse::<Secrets>(), Err(SecretError::TooShort(7)));
/// ```
#[derive(Clone)]
pub struct Secrets {
    keys: SortedSet<Keys>,
    warnings: Vec<SecretWarning>,
}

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
    /// The line with this number is key armour, the header of a key file, or a public key.
    #[error(
        "line {0} is key armour, the header of a key file or a public key: every line is a secret \
         of its own, so anyone who knows this one would be admitted; {ADVICE}"
    )]
    KeyFile(usize),
    /// The line with this number belongs to a JSON or YAML document, and can be guessed.
    #[error(
        "line {0} looks like JSON or YAML: every line is a secret of its own, so anyone who \
         guesses this one would be admitted; write only the secrets, one per line"
    )]
    Document(usize),
    /// A line is probably a mistake.
    #[error("the network secret is refused: {0}")]
    Suspicious(SecretWarning),
    /// The change would keep none of the node's secrets.
    #[error(
        "a change that keeps no previous network secret is refused: add the new secret \
         first and then remove the old one, or restart the node"
    )]
    NoneKept,
}

const ADVICE: &str = "generate one with `mosaik secret generate` or `openssl rand -hex 32`";

impl Secrets {
    /// Returns the secrets of both sets.
    ///
    /// # Errors
    /// Fails if there would be more than [`limits::SECRETS`].
    pub fn and(mut self, other: Self) -> Result<Self, SecretError> {
        self.keys.extend(other.keys);
        self.warnings.extend(other.warnings);
        self.counted()
    }

    /// Returns the number of different secrets.
    #[must_use]
    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// Returns the lines that are probably mistakes. They do not affect comparisons of sets.
    #[must_use]
    pub fn warnings(&self) -> &[SecretWarning] {
        &self.warnings
    }

    /// Returns true if the sets have no secret in common.
    #[must_use]
    pub fn is_disjoint(&self, other: &Self) -> bool {
        !self.keys.iter().any(|keys| other.keys.contains(keys))
    }

    /// Returns four hexadecimal digits for each secret, sorted, for comparing the nodes of a network.
    ///
    /// A fingerprint derives from the name that the node announces in mDNS and the DHT, so it
    /// reveals nothing more than that name. One in 65,536 wrong guesses matches it too.
    #[must_use]
    pub fn fingerprints(&self, network: &NetworkId) -> Vec<String> {
        let hash = |id: NetworkId| {
            blake3::derive_key("mosaik network secret 1 fingerprint", id.as_bytes())
        };
        let text = |id| format!("{}", Hex(&hash(id)[..FINGERPRINT_BYTES]));
        let mut all: Vec<_> = self.discovery_ids(network).map(text).collect();
        sort(&mut all);
        all
    }

    /// Returns one pseudonym of the network for each secret (LINK-24).
    pub(super) fn discovery_ids(&self, network: &NetworkId) -> impl Iterator<Item = NetworkId> {
        let id = |keys: &Keys| blake3::keyed_hash(&keys.discovery, network.as_bytes());
        self.keys.iter().map(move |keys| Digest::from_bytes(id(keys).into()))
    }

    /// Returns the MAC of `message` under each secret, concatenated.
    pub(super) fn prove(&self, message: &[u8]) -> Vec<u8> {
        self.macs(message).flat_map(<[u8; MAC_BYTES]>::from).collect()
    }

    /// Returns true if `proof` contains the MAC of `message` under one of these secrets.
    pub(super) fn verify(&self, message: &[u8], proof: &[u8]) -> bool {
        // `blake3::Hash` compares in constant time.
        let (theirs, _) = proof.as_chunks::<MAC_BYTES>();
        self.macs(message).any(|ours| theirs.iter().any(|theirs| ours == *theirs))
    }

    fn macs(&self, message: &[u8]) -> impl Iterator<Item = blake3::Hash> {
        self.keys.iter().map(move |keys| blake3::keyed_hash(&keys.proof, message))
    }

    /// Parses the text form. An error comes with its line, if its message does not name it.
    pub(crate) fn parse(text: &str) -> Result<Self, (SecretError, Option<usize>)> {
        let lines = text.split('\n').flat_map(|it| it.trim_end_matches('\r').split('\r')).map(trim);
        let lines = lines.zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
        let entries: Vec<_> = lines
            .flat_map(|(line, at)| split_list(line).into_iter().map(move |it| (it, at)))
            .collect();
        // LINK-28 comes first, because "too short" would hide what kind of file this is.
        let find = |test: fn(&str) -> bool| entries.iter().find(|(it, _)| test(it)).map(|it| it.1);
        if let Some(line) = find(key_formats::is_public) {
            return Err((SecretError::KeyFile(line), None));
        }
        let members = entries.iter().filter(|(it, _)| key_formats::is_member(it)).count();
        if let Some(line) = find(key_formats::is_setting).filter(|_| members > 1) {
            return Err((SecretError::Document(line), None));
        }
        let keys =
            entries.iter().map(|(it, line)| Keys::derive(it).map_err(|error| (error, Some(*line))));
        let keys: SortedSet<_> = keys.collect::<Result<_, _>>()?;
        let alone = keys.len() == 1;
        let mut warnings: Vec<_> =
            entries.iter().filter_map(|(it, line)| SecretWarning::of(*line, it, alone)).collect();
        warnings.dedup();
        Self { keys, warnings }.counted().map_err(|error| (error, None))
    }

    fn counted(self) -> Result<Self, SecretError> {
        match self.count() {
            0 => Err(SecretError::Empty),
            1..=limits::SECRETS => Ok(self),
            count => Err(SecretError::TooMany(count)),
        }
    }
}

impl FromStr for Secrets {
    type Err = SecretError;

    fn from_str(text: &str) -> Result<Self, SecretError> {
        Self::parse(text).map_err(|(error, _)| error)
    }
}

impl PartialEq for Secrets {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys
    }
}

impl Eq for Secrets {}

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
    let mut seen = SortedSet::new();
    let fresh = chars.windows(3).filter(|it| seen.insert(*it) && !continues(it[1], it[2]));
    2 + fresh.count()
}
