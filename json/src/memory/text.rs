//! Long lines, whose equal parts all responses of a node share (MEM-32).

use std::{
    collections::VecDeque,
    mem::take,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use mosaik_proto::{Digest, internal::sorted::SortedMap};

use super::Buffers;
use crate::{error::Result, wait::lock, wire::MAX_BATCH_BYTES};

/// The size of a frame. On a slow path, one must arrive before the client gives up on the node.
pub(crate) const PART_BYTES: usize = 16 * 1024;
/// The lines that any node may hold: one with the largest value.
pub(super) const POOL_LEAST_BYTES: u64 = MAX_BATCH_BYTES as u64;
/// The free memory above which the line of an entry always fits. Converting one takes several copies.
const PLENTY_BYTES: u64 = 64 << 20;
/// The size up to which the line of a version fits whatever other responses hold.
const SMALL_VERSION_BYTES: usize = 256 << 10;

/// A line, or what is left of it.
#[derive(Default)]
pub(crate) struct Text {
    parts: VecDeque<Arc<Part>>,
    /// The size of those parts.
    parts_bytes: usize,
    end: String,
}

/// Decides how much memory a line may take.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LineKind {
    /// The changes of a version, which a reset can replace.
    Version,
    /// A value that was read. The client can ask for it again.
    Entry,
    /// The result of a write, which is never refused.
    Outcome,
}

/// The parts that exist, by the hash of their text.
#[derive(Default)]
pub(super) struct Pool {
    parts: Mutex<SortedMap<Digest, Weak<Part>>>,
    bytes: AtomicU64,
}

struct Part {
    text: String,
    /// The pool that counts it, and its hash if it is shared.
    pooled: Option<(Arc<Buffers>, Option<Digest>)>,
}

impl Text {
    /// Splits a line into parts.
    pub(crate) fn new(line: String, kind: LineKind, buffers: &Arc<Buffers>) -> Result<Self> {
        if line.len() <= PART_BYTES {
            return Ok(Self::whole(line));
        }
        let mut text = Self::default();
        text.push(&line, kind, buffers)?;
        Ok(text)
    }

    pub(crate) fn of_outcome(line: String, buffers: &Arc<Buffers>) -> Self {
        Self::new(line, LineKind::Outcome, buffers).expect("an outcome always fits")
    }

    pub(crate) const fn whole(line: String) -> Self {
        Self { parts: VecDeque::new(), parts_bytes: 0, end: line }
    }

    pub(crate) const fn len(&self) -> usize {
        self.parts_bytes + self.end.len()
    }

    pub(crate) fn has_parts(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Returns the first part, or all of a short line.
    pub(crate) fn start(&self) -> &str {
        self.parts.front().map_or(&self.end, |part| &part.text)
    }

    /// Appends text. Equal lines are split at the same places.
    pub(crate) fn push(
        &mut self,
        mut more: &str,
        kind: LineKind,
        buffers: &Arc<Buffers>,
    ) -> Result<()> {
        while self.end.len() + more.len() > PART_BYTES {
            let at = more.floor_char_boundary(PART_BYTES - self.end.len());
            let part = [&take(&mut self.end), &more[..at]].concat();
            self.push_part(part, kind, buffers)?;
            more = &more[at..];
        }
        self.end.push_str(more);
        Ok(())
    }

    /// Appends a part to a text that has no end yet.
    pub(crate) fn push_part(
        &mut self,
        text: String,
        kind: LineKind,
        buffers: &Arc<Buffers>,
    ) -> Result<()> {
        debug_assert!(self.end.is_empty());
        let bytes = text.len();
        self.parts_bytes += bytes;
        if kind != LineKind::Version && !buffers.memory.is_limited() {
            self.parts.push_back(Arc::new(Part { text, pooled: None }));
            return Ok(());
        }
        let (part, is_new) = if kind != LineKind::Version && has_plenty(buffers) {
            (Part::counted(text, None, buffers), true)
        } else {
            Part::shared(text, buffers)
        };
        self.parts.push_back(part);
        if !is_new {
            return Ok(());
        }
        buffers.memory.on_allocated(bytes as u64);
        if self.fits(kind, buffers) {
            return Ok(());
        }
        buffers.memory.measure();
        let fits = self.fits(kind, buffers);
        fits.then_some(()).ok_or_else(|| buffers.full("for this response; try again"))
    }

    /// Appends text that is not shared.
    pub(crate) fn push_end(&mut self, more: String) {
        if self.end.is_empty() {
            self.end = more;
        } else {
            self.end += &more;
        }
    }

    /// Puts a few bytes before and after the text.
    pub(crate) fn enclosed(mut self, before: String, after: &str) -> Self {
        if self.has_parts() {
            self.parts_bytes += before.len();
            self.parts.push_front(Arc::new(Part { text: before, pooled: None }));
        } else {
            self.end.insert_str(0, &before);
        }
        self.end.push_str(after);
        self
    }

    pub(crate) fn pop_part(&mut self) -> Option<String> {
        let mut part = self.parts.pop_front()?;
        self.parts_bytes -= part.text.len();
        Some(match Arc::get_mut(&mut part).filter(|part| part.pooled.is_none()) {
            Some(part) => take(&mut part.text),
            None => part.text.clone(),
        })
    }

    pub(crate) fn into_string(self) -> String {
        if !self.has_parts() {
            return self.end;
        }
        self.parts.iter().map(|part| part.text.as_str()).chain([self.end.as_str()]).collect()
    }

    fn fits(&self, kind: LineKind, buffers: &Buffers) -> bool {
        let pooled = buffers.pool.bytes();
        let free = buffers.unreserved_bytes();
        let allowed = (free / 2).max(POOL_LEAST_BYTES);
        match kind {
            LineKind::Version => pooled <= allowed || self.len() <= SMALL_VERSION_BYTES,
            LineKind::Entry => {
                free >= PLENTY_BYTES || pooled <= allowed.max(POOL_LEAST_BYTES + self.len() as u64)
            }
            LineKind::Outcome => true,
        }
    }
}

impl Pool {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }
}

impl Part {
    /// Returns the part with this text, and true if it did not exist.
    fn shared(text: String, buffers: &Arc<Buffers>) -> (Arc<Self>, bool) {
        let hash = Digest::from_parts(&[&text]);
        let mut parts = lock(&buffers.pool.parts);
        if let Some(part) = parts.get(&hash).and_then(Weak::upgrade) {
            return (part, false);
        }
        let part = Self::counted(text, Some(hash), buffers);
        parts.insert(hash, Arc::downgrade(&part));
        (part, true)
    }

    fn counted(text: String, hash: Option<Digest>, buffers: &Arc<Buffers>) -> Arc<Self> {
        buffers.pool.bytes.fetch_add(text.len() as u64, Relaxed);
        Arc::new(Self { text, pooled: Some((Arc::clone(buffers), hash)) })
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        let Some((buffers, hash)) = &self.pooled else { return };
        buffers.pool.bytes.fetch_sub(self.text.len() as u64, Relaxed);
        let Some(hash) = hash else { return };
        let mut parts = lock(&buffers.pool.parts);
        // Another response may have added the same text again.
        if parts.get(hash).is_some_and(|part| part.strong_count() == 0) {
            parts.remove(hash);
        }
    }
}

/// Returns true if sharing lines would save too little to be worth their hashes.
fn has_plenty(buffers: &Buffers) -> bool {
    buffers.free_bytes() >= PLENTY_BYTES + 16 * buffers.pool.bytes()
}
