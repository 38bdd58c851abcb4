//! Recovers the name from an `impl Into<Digest>` argument, and finds names for the log.
//!
//! The conversion hashes the text, and existing functions accept any `Into<Digest>`. So the
//! conversion records its text while [`Digest::named`] runs. No id depends on the recording.

extern crate std;

use alloc::{boxed::Box, string::String, vec::Vec};
use core::{cell::RefCell, mem::DropGuard};

use crate::ids::Digest;

std::thread_local! {
    /// The texts that were converted; `None` outside of [`Digest::with_names`].
    static RECORDED: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Finds what the log calls an id.
type FindTitle = fn(&Digest) -> Option<String>;

static FIND_TITLE: std::sync::OnceLock<FindTitle> = std::sync::OnceLock::new();

impl Digest {
    /// Makes the cores' log lines use these titles. Only the first call has an effect.
    #[doc(hidden)]
    pub fn use_titles(find: FindTitle) {
        FIND_TITLE.get_or_init(|| find);
    }

    /// Converts `id`, and also returns the name if the conversion hashed one. An id in hexadecimal, even
    /// a mistyped one, is not a name.
    #[must_use]
    pub fn named(id: impl Into<Self>) -> (Self, Option<String>) {
        Self::named_by(Box::new(|| id.into()))
    }

    #[expect(clippy::disallowed_methods, reason = "the host's functions build on each other")]
    fn named_by(convert: Box<dyn FnOnce() -> Self + '_>) -> (Self, Option<String>) {
        let (id, names) = Self::with_names(convert);
        (id, names.into_iter().rfind(|name| Self::hash(name.as_bytes()) == id))
    }

    /// Runs `convert`, and also returns all names that it has converted to ids.
    #[doc(hidden)]
    pub fn with_names<T>(convert: impl FnOnce() -> T) -> (T, Vec<String>) {
        // Restores the previous state, even if a conversion panics.
        let _scope = DropGuard::new(replace(Some(Vec::new())), |outer| drop(replace(outer)));
        let converted = convert();
        let mut names = replace(None).unwrap_or_default();
        names.retain(|text| Self::parse(text).is_ok());
        (converted, names)
    }
}

pub(crate) fn title(id: &Digest) -> Option<String> {
    FIND_TITLE.get()?(id)
}

/// Records a text that is being converted to an id, if a scope is open.
pub(crate) fn record(text: &str) {
    let _ = RECORDED.try_with(|recorded| {
        if let Some(recorded) = &mut *recorded.borrow_mut() {
            recorded.push(text.into());
        }
    });
}

fn replace(texts: Option<Vec<String>>) -> Option<Vec<String>> {
    RECORDED.try_with(|recorded| recorded.replace(texts)).ok().flatten()
}
