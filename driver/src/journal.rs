//! The recent changes of a collection, shared between its replica and its watchers.
//!
//! Locks are taken in this order: a [`Backlog`] or a [`HistoryBudget`], then a [`SharedJournal`], then
//! the node's [`Memory`].

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, Weak},
};

use mosaik_proto::{
    collections::journal::{Claim, Journal},
    groups::Index,
    internal::{
        admission::{Purpose, is_charge_outdated},
        journal::{Bookmark, Page},
    },
    limits::JOURNAL_BYTES,
};
use mosaik_storage::internal::{Charge, Evict, Memory};

use crate::sync::watch::lock;

/// The default backlog of a watcher that is waiting for changes, or catching up after a reset.
const EXTENDED_BACKLOG: usize = 64 * 1024 * 1024;
/// The number of journals in a [`HistoryBudget`] that keep their full history.
const FULL_HISTORIES: usize = 8;
/// The history in bytes that the other journals of a [`HistoryBudget`] keep.
const SHORT_HISTORY: usize = 16 * 1024;

/// A [`Journal`] that watchers can trim when they have read it.
#[derive(derive_more::Debug)]
#[debug("SharedJournal {{ .. }}")]
pub struct SharedJournal<C>(Arc<Locked<C>>);

struct Locked<C>(Mutex<State<C>>);

struct State<C> {
    journal: Journal<C>,
    /// False until the index is known from which the changes are complete.
    started: bool,
    budget: Option<HistoryBudget>,
    /// True while this journal is one of the budget's full histories.
    enrolled: bool,
    /// Opened once the journal is large enough to matter.
    charge: Option<Charge>,
    /// What the charge was last set to.
    charged: u64,
    purpose: Purpose,
    /// True if the node had a memory limit then. Otherwise watchers take whole versions.
    is_limited: bool,
}

impl<C: Clone + Send + 'static> SharedJournal<C> {
    /// Creates a journal that is not started. It keeps `history` bytes of changes that no watcher needs.
    #[must_use]
    #[inline(never)]
    pub fn new(history: usize) -> Self {
        let mut journal = Journal::new(Index::ZERO);
        journal.set_history(history);
        Self(Arc::new(Locked(Mutex::new(State {
            journal,
            started: false,
            budget: None,
            enrolled: false,
            charge: None,
            charged: 0,
            purpose: Purpose::History,
            is_limited: false,
        }))))
    }

    /// Starts the journal after index `from`, unless it is started, and makes it share `budget`.
    pub fn start(&self, from: Index, budget: &HistoryBudget) {
        let state = &mut *self.0.lock();
        state.start(from);
        state.budget = Some(budget.clone());
    }

    /// Lets `record` append changes. A journal that is not started starts after index `from`.
    /// The changes are charged to the node's `memory`, whose next measurement may evict them.
    pub fn record<'a, R>(
        &self,
        from: Index,
        memory: impl FnOnce() -> Option<&'a Arc<Memory>>,
        record: impl FnOnce(&mut Journal<C>) -> R,
    ) -> R {
        let mut state = self.0.lock();
        state.start(from);
        let was_short = state.budget.is_some() && !state.enrolled;
        if was_short {
            state.journal.set_history(JOURNAL_BYTES);
        }
        let result = record(&mut state.journal);
        if is_charge_outdated(state.charged, state.journal.memory()) {
            self.charge(&mut state, memory());
        }
        if was_short
            && state.journal.exceeds(SHORT_HISTORY)
            && let Some(budget) = state.budget.clone()
        {
            state.enrolled = true;
            drop(state);
            budget.enroll(self.untyped());
        }
        result
    }

    /// Returns the next changes that a watcher `selects`, and moves its bookmark and its claim past them.
    /// If some are gone, it returns `None`, and moves both to the index `present`.
    #[must_use]
    pub fn read(
        &self,
        backlog: &Backlog,
        bookmark: &mut Bookmark,
        present: Index,
        selects: &dyn Fn(&C) -> bool,
    ) -> Option<Vec<(Index, C)>> {
        let watcher = &mut *lock(&backlog.0);
        let state = self.0.lock();
        let page = match state.started {
            true => state.journal.page(*bookmark, state.is_limited, selects),
            false => (bookmark.seen == present).then(|| Page { changes: Vec::new(), rest: None }),
        };
        let found = Found { through: present, bytes: state.journal.backlog() };
        drop(state);
        let rest = page.as_ref().and_then(|page| page.rest);
        *bookmark = rest.unwrap_or_else(|| Bookmark::after(present));
        watcher.found =
            rest.map(|rest| watcher.found.filter(|it| rest.seen < it.through).unwrap_or(found));
        let changes = page.map(|page| page.changes);
        watcher.advance(self.untyped(), bookmark.seen, Progress::after(changes.as_deref()));
        changes
    }

    /// Keeps the changes after index `seen` for a watcher, in place of its earlier claim.
    pub fn claim(&self, backlog: &Backlog, seen: Index, progress: Progress) {
        let watcher = &mut *lock(&backlog.0);
        watcher.found = None;
        watcher.advance(self.untyped(), seen, progress);
    }

    #[cold]
    #[inline(never)]
    fn charge(&self, state: &mut State<C>, memory: Option<&Arc<Memory>>) {
        if state.charge.is_none() {
            let holder: Weak<dyn Evict> = Arc::<Locked<C>>::downgrade(&self.0);
            state.charge = memory.map(|memory| memory.charge(Some(holder)));
        }
        state.is_limited = memory.is_some_and(|memory| memory.is_limited());
        state.set_charge();
    }

    #[inline(never)]
    fn untyped(&self) -> Weak<dyn AnyJournal> {
        Arc::<Locked<C>>::downgrade(&self.0)
    }
}

impl<C> State<C> {
    fn start(&mut self, from: Index) {
        if !std::mem::replace(&mut self.started, true) {
            self.journal.restart(from);
        }
    }

    fn set_charge(&mut self) {
        self.charged = self.journal.memory();
        self.purpose = self.journal.purpose();
        if let Some(charge) = &self.charge {
            charge.set(self.purpose, self.charged);
        }
    }
}

impl<C> Locked<C> {
    fn lock(&self) -> MutexGuard<'_, State<C>> {
        lock(&self.0)
    }
}

impl<C: Send> Evict for Locked<C> {
    fn evict(&self, purpose: Purpose, keep: u64) {
        // The event loop must not wait for a long command. Another measurement follows that.
        let Ok(mut state) = self.0.try_lock() else { return };
        state.journal.shrink(purpose, keep);
        state.set_charge();
    }
}

/// What a watcher does after it has looked at the journal.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Progress {
    /// The application has changes to process, or has not asked for any yet.
    Reading,
    /// It is up to date, and waits for the next change.
    Waiting,
    /// The application has the whole content to process.
    Reset,
}

impl Progress {
    /// Returns the progress of a watcher that has found `changes`, or `None` if some were gone.
    #[must_use]
    pub const fn after<C>(changes: Option<&[C]>) -> Self {
        match changes {
            Some([]) => Self::Waiting,
            Some(_) => Self::Reading,
            None => Self::Reset,
        }
    }
}

/// How far one watcher may fall behind. Its claim on the journal ends when the last clone is dropped.
#[derive(Clone, Debug, Default)]
pub struct Backlog(Arc<Mutex<Watcher>>);

impl Backlog {
    /// Replaces the default backlog.
    pub fn set(&self, bytes: usize) {
        let watcher = &mut *lock(&self.0);
        watcher.setting = Some(bytes);
        if let Some(held) = &watcher.held {
            watcher.claim(Weak::clone(&held.journal), held.claim.seen());
        }
    }
}

#[derive(Debug, Default)]
struct Watcher {
    setting: Option<usize>,
    /// True from a reset until the watcher is up to date.
    recovering: bool,
    extended: bool,
    /// The changes that it has found and takes page by page. They do not count towards its backlog.
    found: Option<Found>,
    held: Option<Held>,
}

#[derive(Clone, Copy, Debug)]
struct Found {
    through: Index,
    bytes: usize,
}

impl Watcher {
    fn advance(&mut self, journal: Weak<dyn AnyJournal>, seen: Index, progress: Progress) {
        self.extended = match progress {
            Progress::Reading => self.recovering,
            Progress::Waiting | Progress::Reset => true,
        };
        self.recovering = match progress {
            Progress::Reading => self.recovering,
            Progress::Waiting => false,
            Progress::Reset => true,
        };
        self.claim(journal, seen);
    }

    fn claim(&mut self, journal: Weak<dyn AnyJournal>, seen: Index) {
        let default = if self.extended { EXTENDED_BACKLOG } else { JOURNAL_BYTES };
        let found = self.found.map_or(0, |found| found.bytes);
        let bytes = self.setting.unwrap_or(default).saturating_add(found);
        let claim = journal.upgrade().map(|it| it.claim(seen, bytes));
        // The earlier claim ends after the new one has begun, so nothing is evicted in between.
        self.held = claim.map(|claim| Held { journal, claim });
    }
}

/// A claim that is released on drop.
#[derive(Debug)]
struct Held {
    journal: Weak<dyn AnyJournal>,
    claim: Claim,
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(journal) = self.journal.upgrade() {
            journal.release(self.claim);
        }
    }
}

/// Bounds the history of a store's collections: only those that grew last keep all of it.
#[derive(Clone, Debug, Default)]
pub struct HistoryBudget(Arc<Mutex<VecDeque<Weak<dyn AnyJournal>>>>);

impl HistoryBudget {
    fn enroll(&self, journal: Weak<dyn AnyJournal>) {
        let full = &mut *lock(&self.0);
        full.retain(|journal| journal.strong_count() > 0);
        full.push_back(journal);
        if full.len() > FULL_HISTORIES
            && let Some(oldest) = full.pop_front().and_then(|journal| journal.upgrade())
        {
            oldest.shorten();
        }
    }
}

/// A journal, whatever its type of change.
trait AnyJournal: Send + Sync {
    fn claim(&self, seen: Index, bytes: usize) -> Claim;
    fn release(&self, claim: Claim);
    fn shorten(&self);
}

impl<C: Send> AnyJournal for Locked<C> {
    fn claim(&self, seen: Index, bytes: usize) -> Claim {
        self.lock().journal.claim(seen, bytes)
    }

    fn release(&self, claim: Claim) {
        let state = &mut *self.lock();
        state.journal.release(claim);
        let was_read = state.purpose == Purpose::Reader && state.journal.purpose() != state.purpose;
        if was_read || is_charge_outdated(state.charged, state.journal.memory()) {
            state.set_charge();
        }
    }

    fn shorten(&self) {
        let state = &mut *self.lock();
        state.enrolled = false;
        state.journal.set_history(SHORT_HISTORY);
        state.set_charge();
    }
}
