//! Recovers the name from an `impl Into<Digest>` argument.
//!
//! The conversion hashes the text, and existing functions accept any `Into<Digest>`. So the
//! conversion records its text while [`Digest::named`] runs. No id depends on the recording.

extern crate std;

use alloc::string::String;
use core::cell::RefCell;

use crate::ids::Digest;

std::thread_local! {
    /// The last text that was converted; `None` outside of [`Digest::named`].
    static RECORDED: RefCell<Option<String>> = const { RefCell::new(None) };
}

impl Digest {
    /// Converts `id`, and also returns the name if the conversion hashed one. An id in hexadecimal, even
    /// a mistyped one, is not a name.
    #[must_use]
    pub fn named(id: impl Into<Self>) -> (Self, Option<String>) {
        let _scope = Scope(replace(Some(String::new())));
        let id = id.into();
        let is_name =
            |text: &String| Self::hash(text.as_bytes()) == id && Self::parse(text).is_ok();
        (id, replace(None).filter(is_name))
    }
}

/// Records a text that is being converted to an id, if a scope is open.
pub(crate) fn record(text: &str) {
    let _ = RECORDED.try_with(|recorded| {
        if let Some(recorded) = &mut *recorded.borrow_mut() {
            *recorded = text.into();
        }
    });
}

fn replace(text: Option<String>) -> Option<String> {
    RECORDED.try_with(|recorded| recorded.replace(text)).ok().flatten()
}

/// Restores the previous state, even if a conversion panics.
struct Scope(Option<String>);

impl Drop for Scope {
    fn drop(&mut self) {
        replace(self.0.take());
    }
}
