//! The layouts of a stream's or a function's types, in the form in which peers exchange them (STR-63, FUN-25).

use alloc::{string::String, sync::Arc, vec::Vec};

use bytes::Bytes;

use super::layout::Layout;
use crate::{ids::Digest, limits, wire};

/// The layout of a stream's item, or those of a function's request, response and error.
#[derive(derive_more::Debug, PartialEq, Eq)]
pub struct Layouts {
    /// The program's name for the stream or function. It is logged, and never sent.
    pub(crate) name: String,
    /// Empty if nothing is known about any of the types.
    #[debug(skip)]
    pub(crate) encoded: Bytes,
    #[debug(skip)]
    pub(crate) digest: Digest,
}

impl Layouts {
    /// Encodes the layouts of the stream or function with this name.
    #[must_use]
    pub fn new(name: String, layouts: &[&Layout]) -> Self {
        let is_unknown = layouts.iter().all(|layout| layout.is_empty());
        let encoded = if is_unknown { Bytes::new() } else { wire::encode(layouts) };
        Self { name, digest: Digest::hash(&encoded), encoded }
    }

    /// Describes the first place at which a peer's types and these would misread each other.
    /// Layouts that cannot be decoded count as unknown.
    pub(crate) fn difference(&self, theirs: &[u8]) -> Option<Arc<str>> {
        if self.encoded == theirs {
            return None;
        }
        let ours: Vec<Layout> = wire::decode(&self.encoded).ok()?;
        let theirs: Vec<Layout> = wire::decode(theirs).ok()?;
        let found = ours.iter().zip(&theirs).find_map(|(ours, theirs)| ours.misreading(theirs))?;
        let mut text = found.explain("at the peer");
        if let Some((end, _)) = text.char_indices().nth(limits::DIFFERENCE_CHARS) {
            text.replace_range(end.., "…");
        }
        Some(text.into())
    }
}

/// The difference that is reported if only the refusing peer has found one.
pub(crate) const UNKNOWN_DIFFERENCE: &str = "incompatible type change, which the peer's log shows";
