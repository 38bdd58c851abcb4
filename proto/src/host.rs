//! Convenience functions that need the operating system's clock, entropy or files (feature `host`).
//!
//! These include `NetworkId::random()`, `Expiration::in_1h()` and
//! `SecretKey::load_or_create(path)`. They are meant for applications. Cores cannot call them,
//! because `mosaik-proto` on its own is built without this module, and `cargo xtask nostd` builds it
//! for a target without an operating system. Add a new function to the list in `clippy.toml`.
//!
//! They are methods of this crate's types, so they must be defined here. The files and the clock are
//! those of `mosaik-os`.

mod key_file;
pub(crate) mod names;
mod secret_file;

use chrono::{DateTime, Duration, Utc};
pub use mosaik_os::internal::{fs, process, simulation};

use crate::{crypto::SecretKey, groups::GroupKey, ids::Digest, tickets::Expiration};

#[expect(clippy::disallowed_methods, reason = "this is the one source of entropy")]
impl Digest {
    /// Returns a random id from the operating system's random number generator.
    ///
    /// # Panics
    /// Panics if the operating system cannot provide entropy.
    #[must_use]
    pub fn random() -> Self {
        if let Some(system) = simulation::current() {
            return Self::from_bytes(system.random());
        }
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).expect("the operating system provides entropy");
        Self::from_bytes(bytes)
    }
}

#[expect(clippy::disallowed_methods, reason = "the host's functions build on each other")]
impl SecretKey {
    /// Generates a random secret key.
    ///
    /// # Panics
    /// Panics if the operating system cannot provide entropy.
    #[must_use]
    pub fn generate() -> Self {
        Digest::random().into()
    }
}

#[expect(clippy::disallowed_methods, reason = "the host's functions build on each other")]
impl GroupKey {
    /// Generates a random group key.
    ///
    /// # Panics
    /// Panics if the operating system cannot provide entropy.
    #[must_use]
    pub fn random() -> Self {
        Self::new(Digest::random())
    }
}

#[expect(clippy::disallowed_methods, reason = "the host's functions build on each other")]
impl Expiration {
    /// Returns an expiration `duration` from now. A negative duration gives one in the past.
    #[must_use]
    pub fn after(duration: Duration) -> Self {
        utc_now().checked_add_signed(duration).map_or(Self::Never, Self::At)
    }

    /// An expiration that passed an hour ago.
    #[must_use]
    pub fn already_expired() -> Self {
        Self::after(-Duration::hours(1))
    }

    /// Expires in `hours` hours.
    #[must_use]
    pub fn in_n_hours(hours: i64) -> Self {
        Duration::try_hours(hours).map_or(Self::Never, Self::after)
    }

    /// Expires in an hour.
    #[must_use]
    pub fn in_1h() -> Self {
        Self::in_n_hours(1)
    }

    /// Expires in three hours.
    #[must_use]
    pub fn in_3h() -> Self {
        Self::in_n_hours(3)
    }

    /// Expires in six hours.
    #[must_use]
    pub fn in_6h() -> Self {
        Self::in_n_hours(6)
    }

    /// Expires in a day.
    #[must_use]
    pub fn in_24h() -> Self {
        Self::in_n_hours(24)
    }

    /// Returns true if the expiration has passed by the system clock.
    #[must_use]
    pub fn is_expired(&self) -> bool {
        matches!(self, Self::At(at) if *at <= utc_now())
    }

    /// Returns the time left by the system clock, or `None` if it never expires or has expired.
    #[must_use]
    pub fn remaining(&self) -> Option<core::time::Duration> {
        match self {
            Self::Never => None,
            Self::At(at) => (*at - utc_now()).to_std().ok(),
        }
    }
}

fn utc_now() -> DateTime<Utc> {
    fs::now().into()
}
