//! Records the variants and structs of a value that no [round trip](super::round_trip) has proven yet.

use std::{
    cell::{Cell, RefCell},
    collections::HashSet,
    hash::BuildHasher as _,
    mem::DropGuard,
};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::CodecError;

/// A variant, a struct or a `Cbor`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Mark {
    /// The Rust type.
    of: &'static str,
    pub(super) name: &'static str,
    /// `None` unless it is a variant.
    pub(super) index: Option<u32>,
}

/// How to write a variant or a struct.
#[derive(Clone, Copy, Default)]
pub(super) struct Writing {
    /// Set if the variant gets an index that no enum has.
    pub(super) is_replaced: bool,
    /// Set if its fields must be [reported](on_field).
    pub(super) slot: Option<u32>,
}

const RECENT_MARKS: usize = 64;

thread_local! {
    /// The marks that are read as they are written.
    static PROVEN: RefCell<HashSet<Mark, FixedState>> = RefCell::default();
    /// Some of those, by the addresses of their names, so that a value pays a few instructions for each.
    static RECENT: [Cell<[usize; 2]>; RECENT_MARKS] =
        const { [const { Cell::new([0; 2]) }; RECENT_MARKS] };
    /// Set while a value is traced.
    static TRACE: RefCell<Option<Trace>> = const { RefCell::new(None) };
    static INNER_NULLS: Cell<u64> = const { Cell::new(0) };
    static CALLS: Cell<u64> = const { Cell::new(0) };
}

/// What a round trip must preserve. Bytes cannot be compared, because hash containers reorder them.
#[derive(Default)]
pub(super) struct Trace {
    pub(super) unproven: Vec<Unproven>,
    pub(super) inner_nulls: u64,
    /// A hash of the [calls](on_call) inside each `Cbor`, whatever their order.
    pub(super) calls: u64,
    /// A field that `skip_serializing_if` has left out.
    pub(super) skipped: Option<&'static str>,
    replaced: Option<Mark>,
}

pub(super) struct Unproven {
    pub(super) mark: Mark,
    count: usize,
    pub(super) fields: Vec<&'static str>,
}

/// Returns `None` if the value needs a round trip first.
#[inline]
pub(super) fn on_mark(of: &'static str, name: &'static str, index: Option<u32>) -> Option<Writing> {
    let key = [of.as_ptr().addr(), name.as_ptr().addr()];
    if RECENT.with(|recent| recent[place(key)].get()) == key {
        return Some(Writing::default());
    }
    look_up(of, name, index)
}

#[inline]
const fn place([of, name]: [usize; 2]) -> usize {
    (of ^ name) % RECENT_MARKS
}

#[cold]
fn look_up(of: &'static str, name: &'static str, index: Option<u32>) -> Option<Writing> {
    // These types skip nothing, and every write of a collection has some.
    const TRUSTED: [&str; 3] = ["mosaik_proto::", "mosaik_collections::", "core::result::"];
    let mark = Mark { of, name, index };
    let is_trusted = TRUSTED.iter().any(|it| of.trim_start_matches('&').starts_with(it));
    // A destructor of another thread-local may encode a value after these are gone.
    if is_trusted || PROVEN.try_with(|proven| proven.borrow().contains(&mark)).unwrap_or(true) {
        let key = [of.as_ptr().addr(), name.as_ptr().addr()];
        RECENT.with(|recent| recent[place(key)].set(key));
        return Some(Writing::default());
    }
    let traced = TRACE.try_with(|trace| trace.borrow_mut().as_mut().map(|trace| trace.add(mark)));
    traced.unwrap_or_else(|_| Some(Writing::default()))
}

/// Records a field of the mark that has got this slot.
#[cold]
pub(super) fn on_field(slot: u32, name: &'static str) {
    with_trace(|trace| trace.unproven[slot as usize].fields.push(name));
}

pub(super) fn on_skipped_field(name: &'static str) {
    with_trace(|trace| trace.skipped = Some(name));
}

fn with_trace(change: impl FnOnce(&mut Trace)) {
    _ = TRACE.try_with(|trace| trace.borrow_mut().as_mut().map(change));
}

/// Counts a `Some` whose content is `null` in CBOR.
pub(super) fn on_inner_null() {
    INNER_NULLS.set(INNER_NULLS.get() + 1);
}

/// Notes a method or a name with which a part of a `Cbor` is written. Untagged variants with equal
/// bytes can differ in those.
#[inline]
pub(super) fn on_call(name: &'static str) {
    CALLS.set(CALLS.get().wrapping_add(FixedState::default().hash_one(name)));
}

/// Runs `write`, and also returns true if what it has written needs a round trip first.
pub(super) fn watch_nulls<R>(write: impl FnOnce() -> R) -> (R, bool) {
    let before = INNER_NULLS.get();
    let result = write();
    (result, INNER_NULLS.get() != before && TRACE.with_borrow(Option::is_none))
}

pub(super) fn on_proven(mark: Mark) {
    _ = PROVEN.try_with(|proven| proven.borrow_mut().insert(mark));
}

impl Trace {
    fn add(&mut self, mark: Mark) -> Writing {
        let is_replaced = self.replaced == Some(mark);
        if let Some(known) = self.unproven.iter_mut().find(|it| it.mark == mark) {
            known.count += 1;
            return Writing { is_replaced, slot: None };
        }
        self.unproven.push(Unproven { mark, count: 1, fields: Vec::new() });
        Writing { is_replaced, slot: Some(self.unproven.len() as u32 - 1) }
    }

    /// Returns the unproven variants in order, each with its count.
    pub(super) fn variants(&self) -> Vec<(Mark, usize)> {
        let variants = self.unproven.iter().filter(|it| it.mark.index.is_some());
        let mut variants: Vec<_> = variants.map(|it| (it.mark, it.count)).collect();
        variants.sort_unstable();
        variants
    }
}

pub(super) fn trace(
    replaced: Option<Mark>,
    write: &dyn Fn() -> Result<Bytes, CodecError>,
) -> (Result<Bytes, CodecError>, Trace) {
    let outer = TRACE.try_with(|trace| trace.replace(Some(Trace { replaced, ..Trace::default() })));
    // Ends the trace, also if `write` panics.
    let _restore =
        DropGuard::new(outer.ok().flatten(), |outer| _ = TRACE.try_with(|it| it.replace(outer)));
    let nulls = INNER_NULLS.get();
    let outer_calls = CALLS.take();
    let bytes = write();
    let calls = CALLS.replace(outer_calls);
    let trace = TRACE.try_with(RefCell::take).ok().flatten().unwrap_or_default();
    (bytes, Trace { inner_nulls: INNER_NULLS.get() - nulls, calls, ..trace })
}
