//! Calls a group's state machine to apply commands, take snapshots and restore them.

use std::sync::{Arc, RwLockWriteGuard};

use bytes::Bytes;
use mosaik_os::internal::allocator;
use mosaik_proto::{
    Digest,
    groups::{Applying, Cursor, Index, Input, InstallFault, LimitsInput, SnapshotHead},
    internal::{invariants::Pace, last_command},
    limits,
    raft::{LogIndex, Snapshot},
    time::Instant,
};

use super::{
    commands::{Commands, Context},
    environment::Environment,
    erased::{ErasedMachine, ErasedSync},
    initial_state::InitialState,
    jobs::{Source, Work},
    last_state,
    machine_lock::{MachineLock, State},
    maintenance_timers::UpkeepTimers,
    panics::guarded,
    response_cache::{EncodedResponse, ResponseCache},
    snapshot_stream::{self, Decoded, Undecoded},
    time_slice::TimeSlice,
    watched_restore,
};
use crate::{
    groups::{persist::snapshot_chunks::Chunker, state_machine::ApplyContext},
    storage::{Loaded, SnapshotReader},
    telemetry::id_names,
};

/// The result of running one piece of work.
pub(crate) enum WorkResult {
    /// The work is done.
    Done,
    /// The time slice ran out. The remaining work runs next, after yielding to other tasks.
    Yielded(Work),
    /// The work did not start, because a query holds the lock and the caller may not block.
    LockBusy(Work),
}

/// Drives a state machine: applies commands, takes and restores snapshots, and resets it.
pub(crate) struct Runner {
    machine_lock: Arc<MachineLock<dyn ErasedMachine>>,
    sync: Box<dyn ErasedSync>,
    initial: InitialState,
    /// True if the state machine has applied nothing since it was created.
    untouched: bool,
    slice: TimeSlice,
    answers: ResponseCache,
    /// True if the last batch was interrupted. Its responses must stay cached until its outcome is
    /// delivered.
    interrupted: bool,
    timers: UpkeepTimers,
    invariant_checks: Pace,
}

/// A state machine that was restored from a snapshot.
struct Restored {
    head: SnapshotHead,
    machine: Box<dyn ErasedMachine>,
    last: LogIndex,
    at: Cursor,
    answers: ResponseCache,
}

impl Runner {
    pub(crate) fn new(
        machine_lock: Arc<MachineLock<dyn ErasedMachine>>,
        sync: Box<dyn ErasedSync>,
        initial: InitialState,
    ) -> Self {
        Self {
            machine_lock,
            sync,
            initial,
            untouched: true,
            slice: TimeSlice::new(),
            answers: ResponseCache::default(),
            interrupted: false,
            timers: UpkeepTimers::default(),
            invariant_checks: Pace::default(),
        }
    }

    /// Runs one piece of work. Waits for slow queries only if `may_block` is true.
    pub(crate) fn perform(&mut self, work: Work, env: &Environment, may_block: bool) -> WorkResult {
        match work {
            Work::Apply(run) => {
                let result = self.apply(run, env, may_block);
                self.machine_lock.yield_to_readers();
                return result;
            }
            Work::TakeSnapshot { epoch, snapshot, head } => {
                self.take_snapshot(epoch, *snapshot, head, env);
                // Run upkeep, so that the state machine can resubmit commands that compaction
                // removes.
                self.timers.set(env.now(), env);
            }
            Work::Install { source, digest } => self.install(source, digest, env),
            Work::Restore { source, loaded } => self.load(&source, *loaded, env),
            Work::Upkeep(at) => return self.run_upkeep(at, env, may_block),
            Work::Digest(at) => self.digest(at, env),
            Work::ReadChunk { read, last, chunk } => env.read_chunk(read, last, chunk),
            Work::Reset => self.reset(env),
        }
        WorkResult::Done
    }

    /// Returns the state machine's response to the command at this log index, if it is cached.
    pub(crate) fn answer(&self, at: Index) -> Option<EncodedResponse> {
        self.answers.get(at)
    }

    /// Confirms a barrier, after the size that the commands before it have left (MEM-19).
    pub(crate) fn on_barrier(&self, barrier: u64, env: &Environment) {
        if let Ok(Some(size)) = guarded(|| self.machine_lock.read().machine.size_with_keys()) {
            env.out.report(LimitsInput::Content { size, at_snapshot: false });
        }
        env.out.report(Input::BarrierReached(barrier));
    }

    /// Applies commands until the time slice runs out, and returns the remainder.
    ///
    /// Write step 11, on the group's executor, so that a slow state machine does not stall the
    /// loop. The executor runs the remainder before any other job, so the outcome of these commands
    /// cannot overtake them. Next: `CommandQueue::ended`.
    fn apply(&mut self, run: Applying, env: &Environment, may_block: bool) -> WorkResult {
        let machine_lock = Arc::clone(&self.machine_lock);
        let state = if may_block { Some(machine_lock.write()) } else { machine_lock.try_write() };
        let Some(mut state) = state else { return WorkResult::LockBusy(Work::Apply(run)) };
        let rest = self.apply_to(&mut state, run, env);
        self.check_invariants(&state, env);
        rest.map_or(WorkResult::Done, |rest| WorkResult::Yielded(Work::Apply(rest)))
    }

    /// Passes a gap, or commands that must not be applied.
    fn skip(state: &mut State<dyn ErasedMachine>, run: &Applying, env: &Environment) {
        let is_gap = run.first > state.applied.index().next();
        if is_gap {
            env.snapshots.store.set_gap_end(run.first);
            if state.applied.index().is_zero() {
                env.published.set_start(run.first);
            }
        }
        state.applied = Cursor::new(run.term, Index(run.first.0 + u64::from(run.count) - 1));
        // The size of skipped commands is unknown here, so count the maximum.
        env.applied(state.applied, run.through(), limits::APPLY_BYTES);
        env.published.jumps.change_if(|()| is_gap);
    }

    fn apply_to(
        &mut self,
        state: &mut State<dyn ErasedMachine>,
        run: Applying,
        env: &Environment,
    ) -> Option<Applying> {
        if state.failed.is_some() {
            return None;
        }
        if run.void {
            Self::skip(state, &run, env);
            return None;
        }
        self.untouched = false;
        if !std::mem::take(&mut self.interrupted) {
            self.answers.trim();
        }
        let context = Context::new(state.applied, &run, env);
        self.slice.begin(env.now());
        let mut commands = Commands::new(&run, &context, &mut self.slice, env);
        let applied = guarded(|| state.machine.apply(&mut commands));
        let (at, decode_error) = commands.finish();
        context.take_responses().into_iter().for_each(|(at, it)| self.answers.push(at, it));
        let idle = || (at == 0).then(|| "`apply_batch` consumed no command".to_owned());
        if let Some(why) = applied.err().or(decode_error).or_else(idle) {
            let at = LogIndex(run.entry.0 + (context.index().0 - run.first.0));
            tracing::error!(group = %id_names::title(&env.out.group), ?at, %why, "the state machine failed");
            state.failed = Some(why.as_str().into());
            env.published.fence(&why);
            env.out.report(Input::MachineFailed { at, what: why });
            return None;
        }
        let rest = remaining_commands(&run, at, context.index());
        let left = rest.as_ref().map_or(0, |rest| u64::from(rest.count));
        let last = run.first.0 + u64::from(run.count) - 1 - left;
        let through = LogIndex(run.through().0 - left);
        let bytes = run.cost() - rest.as_ref().map_or(0, Applying::cost);
        // The position changes under the same lock as the state, so a reader sees a matching pair,
        // and a task that the position wakes finds the commands applied.
        state.applied = Cursor::new(run.term, Index(last));
        env.applied(state.applied, through, bytes);
        env.report_size(|| state.machine.size(), false);
        self.interrupted = rest.is_some();
        if rest.is_none() {
            state.machine.run_upkeep(&mut self.timers, env);
        }
        rest
    }

    /// The call is not [`guarded`]: a violation must end the simulation, not fence one member.
    fn check_invariants(&mut self, state: &State<dyn ErasedMachine>, env: &Environment) {
        if env.background.checks_invariants() && state.failed.is_none() {
            self.invariant_checks.after_step(|check| state.machine.assert_invariants(check));
        }
    }

    /// Calls the state machine's `upkeep`, because the timer for `at` has fired.
    fn run_upkeep(&mut self, at: Instant, env: &Environment, may_block: bool) -> WorkResult {
        let machine_lock = Arc::clone(&self.machine_lock);
        let state = if may_block { Some(machine_lock.write()) } else { machine_lock.try_write() };
        let Some(mut state) = state else { return WorkResult::LockBusy(Work::Upkeep(at)) };
        self.timers.on_fired(at);
        if state.failed.is_none() {
            state.machine.run_upkeep(&mut self.timers, env);
        }
        WorkResult::Done
    }

    /// Replaces the state machine with an empty one, because this member's log was discarded.
    fn reset(&mut self, env: &Environment) {
        self.answers = ResponseCache::default();
        let mut state = self.machine_lock.write();
        state.applied = Cursor::default();
        env.snapshots.store.clear_marks();
        let was_loaded = env.reset();
        self.timers.reset(env);
        if self.untouched && state.failed.is_none() {
            return;
        }
        let Some(fresh) = self.initial.create(&state.machine, &*self.sync) else {
            let why = "its log was discarded, and it cannot be reset; restart the program, and implement `StateMachine::fresh` so that it recovers by itself";
            state.failed.get_or_insert_with(|| why.into());
            return env.published.fence(why);
        };
        let old = state.machine.replace(fresh);
        env.report_size(|| state.machine.size(), false);
        self.untouched = true;
        state.failed = None;
        env.published.unfence();
        if was_loaded && old.is_collection() {
            return last_state::keep(&self.machine_lock, old, env);
        }
        drop(state);
        // The application's `drop` may panic, or read the group.
        let _ = guarded(|| drop(old));
    }

    /// Takes a snapshot of the state machine, and serializes it on a blocking thread.
    fn take_snapshot(&mut self, epoch: u64, snapshot: Snapshot, head: Bytes, env: &Environment) {
        let last = snapshot.last.index;
        let image = {
            let state = self.machine_lock.read();
            env.report_size(|| state.machine.size_with_keys(), true);
            match &state.failed {
                Some(why) => Err(why.to_string()),
                None => guarded(|| self.sync.freeze(&state.machine)).and_then(|image| image),
            }
        };
        let image = match image {
            Ok(image) => image,
            Err(why) => return env.snapshots.snapshot_failed(last, &why),
        };
        let mut answers = Vec::new();
        self.answers.trim();
        // A response may hold a value of a collection that was deleted later.
        self.answers.write(env.snapshots.store.last_deletion(), &mut answers);
        env.snapshots.take(epoch, snapshot, Chunker::new(head, image.into_pieces(), answers));
    }

    /// Creates a state machine from a snapshot.
    fn restore(
        &self,
        current: &dyn ErasedMachine,
        reader: &dyn SnapshotReader,
    ) -> Result<Restored, Undecoded> {
        let Decoded { head, machine, answers } = snapshot_stream::decode(reader, |bytes| {
            guarded(|| self.sync.restore_from(current, bytes))?
        })?;
        let snapshot = reader.snapshot();
        // The core refuses a malformed header.
        let term = last_command(&head.head).map_or(snapshot.last.term, |last| last.term());
        let at = Cursor::new(term, Index(snapshot.commands));
        Ok(Restored { head, machine, last: snapshot.last.index, at, answers })
    }

    /// Replaces the current state machine with the restored one.
    fn replace(
        &mut self,
        mut state: RwLockWriteGuard<'_, State<dyn ErasedMachine>>,
        restored: Restored,
        env: &Environment,
    ) {
        let Restored { machine, last, at, answers, .. } = restored;
        self.answers = answers;
        state.applied = at;
        // A snapshot does not say where its gaps are, so the last may end anywhere up to here.
        if at.index().0 >= limits::RESTORE_GAP {
            env.snapshots.store.set_gap_end(at.index());
        }
        let old = state.machine.replace(machine);
        env.report_size(|| state.machine.size_with_keys(), true);
        state.machine.run_upkeep(&mut self.timers, env);
        self.check_invariants(&state, env);
        drop(state);
        self.untouched = false;
        // The application's `drop` may panic.
        let _ = guarded(|| drop(old));
        env.applied(at, last, 0);
        env.published.jumps.change(|()| ());
    }

    /// Restores the state machine from the stored snapshot, at the start.
    fn load(&mut self, source: &Source, loaded: Loaded, env: &Environment) {
        let machine_lock = Arc::clone(&self.machine_lock);
        let restored = self.restore(&machine_lock.read().machine, &*source.reader);
        match restored {
            Ok(restored) => {
                let head = restored.head.clone();
                self.replace(machine_lock.write(), restored, env);
                env.snapshots.report_loaded(loaded, Some(head));
            }
            Err(why) => env.snapshots.restore_failed(source.epoch, loaded, &why),
        }
    }

    /// Replaces the state machine with one from a fetched snapshot that has this digest.
    fn install(&mut self, source: Source, digest: Digest, env: &Environment) {
        let last = source.reader.snapshot().last.index;
        let machine_lock = Arc::clone(&self.machine_lock);
        let emptied = free_for_restore(&machine_lock, &source, env);
        let restored = match &emptied {
            Some(state) => self.restore(&state.machine, &*source.reader),
            None => watched_restore::watch(&*source.reader, env, &|reader| {
                self.restore(&machine_lock.read().machine, reader)
            }),
        };
        let why = match restored {
            Ok(restored) if restored.head.digest == digest => {
                if env.snapshots.accept(source) {
                    self.replace(emptied.unwrap_or_else(|| machine_lock.write()), restored, env);
                    env.out.report(Input::Installed(last));
                } else if let Some(mut state) = emptied {
                    // The member is closing, or a reset follows.
                    state.failed = Some("its log was discarded".into());
                }
                return;
            }
            Ok(_) => "the store returned other bytes than the snapshot that it staged".to_owned(),
            Err(why) => why.to_string(),
        };
        if let Some(mut state) = emptied {
            let what = format!(
                "its state was freed to make room for a snapshot, which cannot be restored: {why}; \
                 its files are unchanged, so restart it"
            );
            state.failed = Some(what.as_str().into());
            env.published.fence(&what);
            env.out.report(Input::MachineFailed { at: last, what });
        }
        env.out.report(Input::InstallFailed { last, why: InstallFault::Refused(why) });
    }

    fn digest(&self, at: LogIndex, env: &Environment) {
        let digest = {
            let state = self.machine_lock.read();
            let digest = || guarded(|| state.machine.digest()).ok().flatten();
            state.failed.is_none().then(digest).flatten()
        };
        if let Some(digest) = digest {
            env.out.report(Input::StateDigest { at, digest });
        }
    }
}

/// MEM-06: frees the content if the memory cannot hold it beside that of a snapshot. Returns the lock
/// in that case, so that nothing reads the state until it is restored.
fn free_for_restore<'a>(
    machine_lock: &'a MachineLock<dyn ErasedMachine>,
    source: &Source,
    env: &Environment,
) -> Option<RwLockWriteGuard<'a, State<dyn ErasedMachine>>> {
    let is_cancelled = source.epoch != env.snapshots.epoch();
    if is_cancelled || env.snapshots.store.space.fits_restore(source.reader.bytes()) {
        return None;
    }
    let mut state = machine_lock.write();
    let empty = state.machine.without_content()?;
    let old = state.machine.replace(empty);
    // The application's `drop` may panic.
    let _ = guarded(|| drop(old));
    allocator::trim_now();
    Some(state)
}

/// Returns the commands of `run` that remain after byte offset `at` and log index `last`.
fn remaining_commands(run: &Applying, at: usize, last: Index) -> Option<Applying> {
    let taken = last.0 + 1 - run.first.0;
    (at < run.data.len()).then(|| Applying {
        entry: LogIndex(run.entry.0 + taken),
        first: last.next(),
        count: run.count - taken as u32,
        data: run.data.slice(at..),
        ..*run
    })
}
