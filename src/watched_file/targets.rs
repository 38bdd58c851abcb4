//! Applies the contents of a watched file to a key set or a collateral store.

use mosaik_tickets::{KeyError, KeySet, VerifyingKey};

use super::Cause;

/// The receiver of a file's contents.
pub(super) trait Target: Send {
    /// Applies new contents, or fails without changing anything. `first` is true at startup.
    fn load(&mut self, contents: &[u8], first: bool) -> Result<(), Cause>;

    /// Called when `load` has rejected the same contents for five seconds, so that no write is in
    /// progress. Returns true if they were applied after all.
    fn load_settled(&mut self, _contents: &[u8]) -> bool {
        false
    }

    /// Called after every periodic read.
    fn on_poll(&mut self) {}
}

pub(super) struct Keys {
    keys: KeySet,
    algorithm: Option<String>,
    /// True if the file was JSON when it was last loaded.
    is_json: bool,
}

impl Keys {
    pub(super) fn new(keys: &KeySet, algorithm: Option<&str>) -> Self {
        Self { keys: keys.clone(), algorithm: algorithm.map(Into::into), is_json: false }
    }
}

impl Target for Keys {
    fn load(&mut self, contents: &[u8], first: bool) -> Result<(), Cause> {
        let algorithm = self.algorithm.as_deref();
        if first {
            // At startup, a file without a usable key is more likely the wrong file.
            self.keys.replace(VerifyingKey::read_all(contents, algorithm)?);
        } else {
            self.keys.load(contents, algorithm)?;
        }
        self.is_json =
            matches!(contents.iter().find(|it| it.is_ascii_graphic()), Some(b'{' | b'['));
        Ok(())
    }

    /// TKT-14: removing the last PEM block leaves a blank file. A JWKS is never blank, except after
    /// a failed download.
    fn load_settled(&mut self, contents: &[u8]) -> bool {
        let is_emptied =
            !self.is_json && VerifyingKey::read_all(contents, None) == Err(KeyError::Empty);
        if is_emptied {
            self.keys.replace([]);
            tracing::warn!("the key file has stayed empty, so every ticket is now rejected");
        }
        is_emptied
    }
}

#[cfg(feature = "tdx")]
impl Target for mosaik_tee::tdx::Collaterals {
    fn load(&mut self, contents: &[u8], first: bool) -> Result<(), Cause> {
        let text = mosaik_os::internal::text::decode(contents)
            .map_err(|error| format!("invalid collateral: the file is {error}"))?;
        let inserted = self.insert(mosaik_tee::tdx::Collateral::parse(&text)?)?;
        // At startup, several files may be loaded in any order.
        if inserted || first {
            Ok(())
        } else {
            Err("the collateral is older than the one in use".into())
        }
    }

    fn on_poll(&mut self) {
        self.report_expiry(mosaik_tickets::now());
    }
}
