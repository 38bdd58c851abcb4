//! A set of verifying keys that can be rotated at run time.

use std::sync::{Arc, PoisonError, RwLock};

use super::{KeyError, VerifyingKey, file};

/// A named set of an issuer's keys, for key rotation. Clones share the same set.
///
/// A validator created by [`with_keys`](crate::Jwt::with_keys) sees changes to the set. When a key
/// is removed, its tickets are rejected, and the connections and subscriptions that rely on them
/// are closed within two seconds.
///
/// ```
/// use mosaik::tickets::{EdDsaSigningKey, Jwt, KeySet};
///
/// let (old, new) = (EdDsaSigningKey::random(), EdDsaSigningKey::random());
/// let keys = KeySet::new("issuer of example.org");
/// keys.add(old.verifying_key());
/// let validator = Jwt::with_keys(&keys);
///
/// // Rotation: accept both keys for a while, then only the new one.
/// keys.add(new.verifying_key());
/// keys.remove(old.verifying_key());
/// # assert_eq!(keys.keys().len(), 1);
/// ```
#[derive(Clone, derive_more::Debug)]
#[debug("KeySet({}, {:?})", self.name, self.keys())]
pub struct KeySet {
    name: Arc<str>,
    keys: Arc<RwLock<Arc<[VerifyingKey]>>>,
}

impl KeySet {
    /// Creates an empty set, which accepts no ticket.
    ///
    /// All nodes that protect the same resource must use the same `name`, because a validator's
    /// signature covers the name instead of the keys.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { name: name.into(), keys: Arc::default() }
    }

    /// Adds a key. Returns `false` if it was already in the set.
    pub fn add(&self, key: impl Into<VerifyingKey>) -> bool {
        let key = key.into();
        self.change(|keys| {
            let new = !keys.iter().any(|other| other.is_same(&key));
            keys.extend(new.then_some(key));
            new
        })
    }

    /// Removes a key. Returns `false` if it was not in the set.
    pub fn remove(&self, key: impl Into<VerifyingKey>) -> bool {
        let key = key.into();
        self.change(|keys| {
            let before = keys.len();
            keys.retain(|other| *other != key);
            keys.len() < before
        })
    }

    /// Atomically replaces all keys with those of a file, such as a newly downloaded JWKS. The formats
    /// and `algorithm` are those of [`VerifyingKey::read_all`].
    ///
    /// A well-formed file without a usable key, such as `{"keys":[]}`, empties the set and so
    /// revokes every ticket.
    ///
    /// ```
    /// use mosaik::tickets::{Hs256, KeySet};
    ///
    /// let keys = KeySet::new("login.example");
    /// keys.add(Hs256::random());
    /// assert!(keys.load(br#"{"keys":["#, None).is_err());
    /// assert_eq!(keys.keys().len(), 1);
    /// keys.load(br#"{"keys":[]}"#, None)?;
    /// assert!(keys.keys().is_empty());
    /// # Ok::<(), mosaik_tickets::KeyError>(())
    /// ```
    ///
    /// # Errors
    /// Returns [`KeyError`] if the file is blank or damaged, or `algorithm` is unknown. The set is
    /// then unchanged.
    #[doc(alias("jwks", "reload"))]
    pub fn load(&self, file: &[u8], algorithm: Option<&str>) -> Result<(), KeyError> {
        super::parse(algorithm)?;
        match VerifyingKey::read_all(file, algorithm) {
            Ok(keys) => self.replace(keys),
            Err(cause) if file::is_well_formed(file, cause) => {
                self.replace([]);
                let set = self.name();
                tracing::warn!(set, %cause, "the key file has no usable key, so every ticket is now rejected");
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Atomically replaces all keys.
    pub fn replace(&self, keys: impl IntoIterator<Item = VerifyingKey>) {
        let new = keys.into_iter().collect();
        self.change(|keys| *keys = new);
    }

    /// Returns a snapshot of the current keys.
    #[must_use]
    pub fn keys(&self) -> Arc<[VerifyingKey]> {
        self.keys.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    fn change<T>(&self, change: impl FnOnce(&mut Vec<VerifyingKey>) -> T) -> T {
        let mut keys = self.keys.write().unwrap_or_else(PoisonError::into_inner);
        let mut changed = keys.to_vec();
        let answer = change(&mut changed);
        *keys = changed.into();
        answer
    }
}
