//! A shared store of collateral for several platform types (TDX-04).
//!
//! A quote is verified with Intel's collateral for its platform type, which expires after 30 days.
//! The application inserts renewals while verifiers read the store, on any threads. An *edition* is
//! one collateral of a platform type. The store keeps several, because a renewal may not be valid
//! yet, and `select` chooses one for each quote.
//!
//! # Invariants
//!
//! - The editions of a platform type have one root CA, and there is at least one.
//! - No rollback: an edition is not selected once a stored one that `supersedes` it has become valid.
//!   An older revocation list would otherwise admit a revoked platform again.
//! - A root is *trusted* if it is Intel's, or a verifier has named it. Collateral of any other root
//!   is *provisional*: it displaces none of another root, and trusted collateral removes it.
//!   Storing it admits no quote, because each verifier checks the signatures against its own root.
//!
//! # Locks
//!
//! `contents` is locked only within a call, and signatures of quotes are checked outside it.
//! `monitor` is locked before `contents`. `version` is incremented after a change, and a validator
//! reads it before it verifies, so a result from older contents is never cached as current.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use mosaik_proto::{internal::expiring::ExpiringInput, time::UnixMillis};

use super::{
    Collateral, CollateralError, collateral_signatures::RootKey, expiry_monitor::ExpiryMonitor,
};

/// The maximum number of platform types in a store. About fifty support TDX.
const MAX_PLATFORMS: usize = 1_024;
/// The maximum number of editions for one platform type. The one that expires first is dropped.
const MAX_EDITIONS: usize = 8;

/// The key under which collateral is stored: the platform type and the issuing CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Platform {
    /// Intel's identifier of the platform type.
    pub(super) fmspc: [u8; 6],
    /// True if the PCK certificate is from Intel's Processor CA, false if from its Platform CA.
    pub(super) processor: bool,
}

/// The collateral for all platform types whose quotes an application accepts.
///
/// Clones share their contents, so validators use renewed collateral immediately. The store does
/// not fetch anything; `docs/guides/attestation.md` explains how to get collateral.
///
/// A store holds collateral for up to 1,024 platform types, and up to 8 editions of each.
///
/// `Collaterals::from` does not fail for collateral with invalid signatures. Such collateral
/// verifies no quote, and the first successful [`insert`](Self::insert) removes it.
#[derive(Clone, Default)]
pub struct Collaterals(Arc<Shared>);

#[derive(Default)]
struct Shared {
    contents: RwLock<Contents>,
    /// Incremented whenever collateral is added or removed, to invalidate cached verification results.
    version: AtomicU64,
    monitor: Mutex<ExpiryMonitor>,
}

#[derive(Default)]
struct Contents {
    platforms: BTreeMap<Platform, Editions>,
    /// The roots that verifiers of this store trust instead of Intel's.
    custom_roots: Vec<RootKey>,
}

/// The collateral of one platform type. Older editions are kept until newer ones become valid.
struct Editions {
    /// The root that signed the editions, or `None` if their signatures are invalid.
    /// `Collaterals::from` checks no signature, and leaves this to the next `insert`.
    root: OnceLock<Option<RootKey>>,
    all: Vec<Arc<Collateral>>,
}

impl Collaterals {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Verifies collateral, and adds or renews it for its platform type.
    ///
    /// Returns `false` and changes nothing if the store has newer collateral, so files can be
    /// loaded in any order and collateral cannot be rolled back. The previous collateral stays in
    /// use until the new one is valid. Collateral with a later date but a lower evaluation number is
    /// used only after that with the higher number has expired.
    ///
    /// The root CA must be Intel's or that of a [`Verifier::trusting_root`] on this store. Because
    /// such a verifier can be created later, another root is accepted as long as no verifier has named
    /// a root and the store has no collateral of a different one.
    ///
    /// # Errors
    /// Returns [`CollateralError::Forged`] or [`CollateralError::Untrusted`] if verification fails,
    /// and [`CollateralError::Full`] if the store has too many platform types. The store is then
    /// unchanged.
    ///
    /// [`Verifier::trusting_root`]: super::Verifier::trusting_root
    pub fn insert(&self, collateral: Collateral) -> Result<bool, CollateralError> {
        // Before the lock, so that verifiers do not wait for these signature checks.
        let root = RootKey::that_signed(&collateral)?;
        let mut contents = self.write();
        let Contents { platforms, custom_roots } = &mut *contents;
        let is_trusted = |root: &RootKey| *root == RootKey::intel() || custom_roots.contains(root);
        let mut stored_roots = platforms.values().filter_map(Editions::root);
        // Provisional collateral is for a verifier that has yet to name its root. It is refused
        // once any verifier has, or if it would compete with another root.
        if !is_trusted(&root)
            && (!custom_roots.is_empty() || stored_roots.any(|other| *other != root))
        {
            return Err(CollateralError::Untrusted);
        }
        // A successful insertion removes what has invalid signatures, or another provisional root.
        // The checks disregard that already, so that it can neither block an edition nor fill the
        // store. Nothing is removed until the last check has passed.
        let is_kept =
            |stored: &Editions| stored.root().is_some_and(|it| *it == root || is_trusted(it));
        let platform = collateral.platform();
        match platforms.get(&platform).filter(|stored| is_kept(stored)) {
            // A platform type has one root. A custom root replaces any other. Intel's replaces no
            // custom one, which the application has chosen in its place.
            Some(stored) if stored.root() != Some(&root) && !custom_roots.contains(&root) => {
                return Err(CollateralError::Untrusted);
            }
            Some(stored) if stored.root() != Some(&root) => _ = platforms.remove(&platform),
            Some(stored) if stored.all.iter().any(|it| supersedes(it, &collateral)) => {
                return Ok(false);
            }
            None if platforms.values().filter(|stored| is_kept(stored)).count()
                >= MAX_PLATFORMS =>
            {
                return Err(CollateralError::Full);
            }
            _ => {}
        }
        platforms.retain(|_, stored| is_kept(stored));
        let empty = Editions { root: Some(root).into(), all: Vec::new() };
        platforms.entry(platform).or_insert(empty).add(collateral);
        self.0.version.fetch_add(1, Ordering::Release);
        Ok(true)
    }

    /// Removes all collateral.
    pub fn clear(&self) {
        self.write().platforms.clear();
        self.0.version.fetch_add(1, Ordering::Release);
    }

    /// Returns the earliest time at which a platform type is left without valid collateral, or
    /// `None` if the store is empty.
    #[must_use]
    pub fn valid_until(&self) -> Option<UnixMillis> {
        self.read().platforms.values().filter_map(Editions::valid_until).min()
    }

    /// Updates the gauge `mosaik.tdx.collateral.expiry.seconds`, and logs a warning every hour while
    /// collateral expires within a week of `now`.
    ///
    /// A node does this by itself for the store of each [`Tdx`](super::Tdx) validator that it is given.
    #[doc(hidden)]
    pub fn report_expiry(&self, now: UnixMillis) {
        self.0.report_expiry(now);
    }

    /// Returns the handle through which a node reports the expiry, without keeping the store alive.
    pub(super) fn as_input(&self) -> Weak<dyn ExpiringInput> {
        Arc::<Shared>::downgrade(&self.0)
    }

    /// Also accepts collateral of this root.
    pub(super) fn trust_root(&self, certificate: &[u8]) {
        let roots = &mut self.write().custom_roots;
        let new = RootKey::of(certificate).filter(|root| !roots.contains(root));
        roots.extend(new);
    }

    /// Returns the edition to use at `now`. If none is usable, it is one that has expired or is not
    /// valid yet, so that the verifier can give that reason.
    pub(super) fn select(&self, platform: &Platform, now: UnixMillis) -> Option<Arc<Collateral>> {
        let contents = self.read();
        let all = &contents.platforms.get(platform)?.all;
        let started = || all.iter().filter(|it| it.valid_from() <= now);
        // An edition stays superseded after its successor has expired.
        let current = started().filter(|it| !started().any(|newer| supersedes(newer, it)));
        // Of those left, a later one may have a lower evaluation number. It takes over when the
        // higher one expires.
        let best = current.max_by_key(|it| (now < it.valid_until(), it.rank()));
        best.or_else(|| all.first()).cloned()
    }

    /// Returns the first time after `now` at which stored collateral becomes valid. That can change
    /// what [`select`](Self::select) returns without a new version, so cached results end then.
    pub(super) fn next_start(&self, now: UnixMillis) -> Option<UnixMillis> {
        let contents = self.read();
        let all = contents.platforms.values().flat_map(|editions| &editions.all);
        all.map(|it| it.valid_from()).filter(|from| *from > now).min()
    }

    pub(super) fn version(&self) -> u64 {
        self.0.version.load(Ordering::Acquire)
    }

    fn read(&self) -> RwLockReadGuard<'_, Contents> {
        self.0.contents.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Contents> {
        self.0.contents.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ExpiringInput for Shared {
    fn report_expiry(&self, now: UnixMillis) {
        let mut monitor = self.monitor.lock().unwrap_or_else(PoisonError::into_inner);
        monitor.report(self.version.load(Ordering::Acquire), now, || {
            let mut expiries = BTreeMap::new();
            let contents = self.contents.read().unwrap_or_else(PoisonError::into_inner);
            for (platform, editions) in &contents.platforms {
                let Some(until) = editions.valid_until() else { continue };
                // The gauge has no label for the CA, so it shows the earlier of the two.
                let earliest = expiries.entry(platform.fmspc).or_insert(until);
                *earliest = until.min(*earliest);
            }
            expiries.into_iter().collect()
        });
    }
}

impl Editions {
    /// Returns the root that signed the editions, or `None` if their signatures are invalid.
    fn root(&self) -> Option<&RootKey> {
        self.root.get_or_init(|| RootKey::that_signed(self.all.first()?).ok()).as_ref()
    }

    /// Adds an edition, in place of one with the same rank. Room is made first, so the new one
    /// always stays.
    fn add(&mut self, collateral: Collateral) {
        self.all.retain(|stored| stored.rank() != collateral.rank());
        self.all.sort_by_key(|stored| Reverse(stored.valid_until()));
        self.all.truncate(MAX_EDITIONS - 1);
        self.all.push(Arc::new(collateral));
    }

    /// Returns the last expiry of the editions that are not superseded, even by one that is not
    /// valid yet.
    fn valid_until(&self) -> Option<UnixMillis> {
        let current =
            self.all.iter().filter(|it| !self.all.iter().any(|newer| supersedes(newer, it)));
        current.map(|it| it.valid_until()).max()
    }
}

/// Returns true if `old` must not be used once `new` is valid. A higher evaluation number is not
/// enough: if `old` was issued later, it remains the fallback for when `new` expires.
fn supersedes(new: &Collateral, old: &Collateral) -> bool {
    old.is_older_than(new) && old.issued() <= new.issued()
}

impl From<Collateral> for Collaterals {
    fn from(collateral: Collateral) -> Self {
        let (store, platform) = (Self::new(), collateral.platform());
        let root = OnceLock::new();
        store
            .write()
            .platforms
            .insert(platform, Editions { root, all: vec![Arc::new(collateral)] });
        store
    }
}

impl fmt::Debug for Collaterals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.read().platforms.values().flat_map(|it| &it.all)).finish()
    }
}
