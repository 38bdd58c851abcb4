//! The runner of a group's machine: the only code that calls a machine to change it.

use std::{
    cell::{Cell, RefCell},
    marker::PhantomData,
    sync::Arc,
};

use bytes::Bytes;
use mosaik_proto::{
    Digest, NetworkId,
    groups::{Applying, Cursor, Index, Input, InstallFault},
    ids::GroupId,
    limits,
    raft::{LogIndex, Snapshot, Term},
    streams::item,
    time::Instant,
};

use super::{
    alarms::Alarms,
    answers::{Answers, Said},
    hosted::{Hosted, State},
    jobs::{Whole, Work},
    machine::{ApplyContext, StateMachine, StateSync},
    outgoing::Outgoing,
    panics::guarded,
    site::Site,
    slice::Slice,
    snapshots,
};
use crate::{
    datum::Datum,
    trace::{Entered, Operation},
};

/// The way in which a piece of work ended.
pub(crate) enum Carried {
    /// The work is done.
    Out,
    /// The work took too long and was broken off: the rest is to be carried out next, behind other
    /// tasks.
    Partly(Work),
    /// The machine is busy with a query, and the caller was not patient.
    Not(Work),
}

/// A [`Runner`] without its type.
pub(crate) trait Run: Send {
    /// Carries out one piece of work. Only a `patient` caller waits for long queries.
    fn carry_out(&mut self, work: Work, site: &Site, patient: bool) -> Carried;

    /// The machine's answer to the command at this place, if it is known.
    fn answer(&self, at: Index) -> Option<Said>;
}

/// A machine with its ways of making snapshots, and of beginning anew.
pub(crate) struct Runner<M: StateMachine> {
    hosted: Arc<Hosted<M>>,
    sync: M::StateSync,
    fresh: Option<M>,
    /// True if nothing was applied since the machine was new.
    untouched: bool,
    /// A machine that was restored, and waits for the store.
    restored: Option<Restored<M>>,
    slice: Slice,
    answers: Answers,
    /// The last run was broken off: its outcome, which its answers wait for, is still to come.
    broken_off: bool,
    alarms: Alarms,
}

/// A machine with the state of a snapshot.
struct Restored<M> {
    machine: M,
    last: LogIndex,
    at: Cursor,
    answers: Answers,
}

impl<M: StateMachine> Runner<M> {
    pub(crate) fn new(hosted: Arc<Hosted<M>>, sync: M::StateSync, fresh: Option<M>) -> Self {
        let slice = Slice::new();
        let (restored, answers) = (None, Answers::default());
        let (untouched, broken_off) = (true, false);
        let alarms = Alarms::default();
        Self { hosted, sync, fresh, untouched, restored, slice, answers, broken_off, alarms }
    }

    /// Has the machine apply a run, or as much of it as a slice of time holds: then the rest comes
    /// back.
    fn apply(&mut self, run: Applying, site: &Site, patient: bool) -> Carried {
        let hosted = Arc::clone(&self.hosted);
        let state = if patient { Some(hosted.write()) } else { hosted.write_soon() };
        let Some(mut state) = state else { return Carried::Not(Work::Apply(run)) };
        let rest = self.apply_to(&mut state, run, site);
        rest.map_or(Carried::Out, |rest| Carried::Partly(Work::Apply(rest)))
    }

    fn apply_to(&mut self, state: &mut State<M>, run: Applying, site: &Site) -> Option<Applying> {
        if state.failed.is_some() {
            return None;
        }
        if run.void {
            if run.first > state.applied.index().next() {
                site.snapshots.store.set_gap_end(run.first);
            }
            state.applied = Cursor::new(run.term, Index(run.first.0 + u64::from(run.count) - 1));
            // The size of a void run is not known here, so it counts as the most there can be.
            site.applied(state.applied, run.through(), limits::APPLY_BYTES);
            return None;
        }
        self.untouched = false;
        if !std::mem::take(&mut self.broken_off) {
            self.answers.trim();
        }
        let context = Context {
            before: Cell::new(state.applied),
            at: Cell::new(Cursor::new(run.term, run.first)),
            group: site.out.group,
            network: site.network,
            said: RefCell::default(),
        };
        self.slice.begin(site.now());
        let mut commands = Commands {
            data: &run.data,
            at: 0,
            next: run.first,
            over: false,
            context: &context,
            slice: &mut self.slice,
            site,
            broken: None,
            span: Entered::default(),
            command: PhantomData,
        };
        let machine = &mut state.machine;
        let applied = guarded(|| machine.apply_batch(&mut commands, &context));
        commands.leave_span();
        let (at, broken) = (commands.at, commands.broken.take());
        context.said.take().into_iter().for_each(|(at, said)| self.answers.push(at, said));
        let idle = || (at == 0).then(|| "it took no command of a batch".to_owned());
        if let Some(why) = applied.err().or(broken).or_else(idle) {
            let at = LogIndex(run.entry.0 + (context.index().0 - run.first.0));
            tracing::error!(group = %site.out.group, ?at, %why, "the state machine failed");
            state.failed = Some(why.as_str().into());
            site.shown.fence(&why);
            site.out.report(Input::MachineFailed { at, what: why });
            return None;
        }
        let rest = rest_of(&run, at, context.index());
        let left = rest.as_ref().map_or(0, |rest| u64::from(rest.count));
        let last = run.first.0 + u64::from(run.count) - 1 - left;
        let through = LogIndex(run.through().0 - left);
        let bytes = run.cost() - rest.as_ref().map_or(0, Applying::cost);
        state.applied = Cursor::new(run.term, Index(last));
        site.applied(state.applied, through, bytes);
        self.broken_off = rest.is_some();
        if rest.is_none() {
            self.alarms.ask(&mut state.machine, site);
        }
        rest
    }

    /// Asks the machine what it wants done, because it is time to.
    fn keep_up(&mut self, at: Instant, site: &Site, patient: bool) -> Carried {
        let hosted = Arc::clone(&self.hosted);
        let state = if patient { Some(hosted.write()) } else { hosted.write_soon() };
        let Some(mut state) = state else { return Carried::Not(Work::Upkeep(at)) };
        self.alarms.went_off(at);
        if state.failed.is_none() {
            self.alarms.ask(&mut state.machine, site);
        }
        Carried::Out
    }

    /// Replaces the machine, because its history is lost.
    fn reset(&mut self, site: &Site) {
        self.restored = None;
        self.answers = Answers::default();
        let state = &mut *self.hosted.write();
        state.applied = Cursor::default();
        site.snapshots.store.set_gap_end(Index::ZERO);
        site.reset();
        self.alarms.reset(site);
        if self.untouched && state.failed.is_none() {
            return;
        }
        let Some(fresh) = self.fresh.take() else {
            let why = "its history was left for another, and it cannot begin anew";
            state.failed.get_or_insert_with(|| why.into());
            return site.shown.fence(why);
        };
        let old = std::mem::replace(&mut state.machine, fresh);
        let next = guarded(|| {
            drop(old);
            state.machine.fresh()
        });
        self.fresh = next.ok().flatten();
        self.untouched = true;
        state.failed = None;
        site.shown.unfence();
    }

    /// Takes an image of the machine, of which bytes are made in the background.
    fn freeze(&mut self, epoch: u64, snapshot: Snapshot, head: &Bytes, site: &Site) {
        let last = snapshot.last.index;
        let image = {
            let state = self.hosted.read();
            match &state.failed {
                Some(why) => Err(why.to_string()),
                None => guarded(|| self.sync.freeze(&state.machine)).and_then(|image| image),
            }
        };
        let refuse = move |out: &Outgoing, why: String| {
            tracing::warn!(group = %out.group, %why, "the machine cannot be frozen");
            out.report(Input::FreezeFailed(last));
        };
        let image = match image {
            Ok(image) => image,
            Err(why) => return refuse(&site.out, why),
        };
        let (mut bytes, snapshots) = (head.to_vec(), Arc::downgrade(&site.snapshots));
        let mut answers = Vec::new();
        self.answers.trim();
        self.answers.write(&mut answers);
        site.background.run(move || {
            let Some(snapshots) = snapshots.upgrade() else { return };
            match guarded(|| image.write(&mut bytes)) {
                Ok(()) => {
                    bytes.extend_from_slice(&answers);
                    let digest = snapshots::digest_of(&bytes);
                    snapshots.frozen(epoch, Whole { snapshot, bytes: bytes.into(), digest });
                }
                Err(why) => refuse(&snapshots.out, why),
            }
        });
    }

    /// A machine with the state of a snapshot.
    fn restore(&self, snapshot: &Snapshot, bytes: &Bytes) -> Result<Restored<M>, String> {
        let (part, answers) = Answers::split(snapshots::machine_part(bytes)?)?;
        let state = self.hosted.read();
        let machine = guarded(|| self.sync.restore(&state.machine, &part)).and_then(|it| it)?;
        let at = Cursor::new(snapshot.last.term, Index(snapshot.commands));
        Ok(Restored { machine, last: snapshot.last.index, at, answers })
    }

    /// Puts the restored machine in the place of the present one.
    fn replace(&mut self, restored: Restored<M>, site: &Site) {
        let Restored { machine, last, at, answers } = restored;
        self.answers = answers;
        let old = {
            let state = &mut *self.hosted.write();
            state.applied = at;
            let old = std::mem::replace(&mut state.machine, machine);
            self.alarms.ask(&mut state.machine, site);
            old
        };
        self.untouched = false;
        // The application's `drop` may panic.
        let _ = guarded(|| drop(old));
        site.applied(at, last, 0);
    }

    fn install(
        &mut self,
        epoch: u64,
        snapshot: &Snapshot,
        (bytes, digest): (u64, Digest),
        site: &Site,
    ) {
        let last = snapshot.last.index;
        let fetched = site.snapshots.fetched(epoch);
        let restored = fetched
            .ok_or_else(|| InstallFault::Refused("nothing was fetched".into()))
            .and_then(|fetched| {
                snapshots::compare(&fetched, bytes, digest)?;
                let restored = self.restore(snapshot, &fetched).map_err(InstallFault::Refused)?;
                Ok((restored, fetched))
            });
        match restored {
            Ok((restored, fetched)) => {
                self.restored = Some(restored);
                if site.snapshots.install(epoch, last, fetched) {
                    self.installed(Ok(()), site);
                }
            }
            Err(why) => site.out.report(Input::InstallFailed { last, why }),
        }
    }

    /// Ends an installation: the store has the snapshot as well, or refuses it.
    fn installed(&mut self, staged: Result<(), String>, site: &Site) {
        let Some(restored) = self.restored.take() else { return };
        let last = restored.last;
        site.out.report(match staged {
            Ok(()) => {
                self.replace(restored, site);
                Input::Installed(last)
            }
            Err(why) => Input::InstallFailed { last, why: InstallFault::Refused(why) },
        });
    }

    fn digest(&self, at: LogIndex, site: &Site) {
        let digest = {
            let state = self.hosted.read();
            let digest = || guarded(|| state.machine.digest()).ok().flatten();
            state.failed.is_none().then(digest).flatten()
        };
        if let Some(digest) = digest {
            site.out.report(Input::StateDigest { at, digest });
        }
    }
}

impl<M: StateMachine> Run for Runner<M> {
    fn carry_out(&mut self, work: Work, site: &Site, patient: bool) -> Carried {
        match work {
            Work::Apply(run) => {
                let carried = self.apply(run, site, patient);
                self.hosted.make_way();
                return carried;
            }
            Work::Freeze { epoch, snapshot, head } => {
                self.freeze(epoch, *snapshot, &head, site);
                // The machine may want to repeat what the snapshot drops from the log.
                self.alarms.set(site.now(), site);
            }
            Work::Install { epoch, snapshot, bytes, digest } => {
                self.install(epoch, &snapshot, (bytes, digest), site);
            }
            Work::Staged(staged) => self.installed(staged, site),
            Work::Restore(loaded) => {
                let (loaded, whole) = *loaded;
                match self.restore(&whole.snapshot, &whole.bytes) {
                    Ok(restored) => {
                        self.replace(restored, site);
                        snapshots::report_loaded(loaded, Some(&whole), &site.snapshots);
                    }
                    Err(why) => snapshots::refused(&why, &site.out),
                }
            }
            Work::Upkeep(at) => return self.keep_up(at, site, patient),
            Work::Digest(at) => self.digest(at, site),
            Work::ReadChunk { read, last, chunk } => site.read_chunk(read, last, chunk),
            Work::Reset => self.reset(site),
        }
        Carried::Out
    }

    fn answer(&self, at: Index) -> Option<Said> {
        self.answers.get(at)
    }
}

/// The rest of a run whose data was taken up to `at`, and whose last command taken is `last`.
fn rest_of(run: &Applying, at: usize, last: Index) -> Option<Applying> {
    let taken = last.0 + 1 - run.first.0;
    (at < run.data.len()).then(|| Applying {
        entry: LogIndex(run.entry.0 + taken),
        first: last.next(),
        count: run.count - taken as u32,
        data: run.data.slice(at..),
        ..*run
    })
}

/// The commands of a run, decoded one by one, as long as the slice lasts.
struct Commands<'a, C> {
    data: &'a [u8],
    at: usize,
    next: Index,
    over: bool,
    context: &'a Context,
    slice: &'a mut Slice,
    site: &'a Site,
    /// The reason why there are no more commands.
    broken: Option<String>,
    /// The span of the command that was taken last.
    span: Entered,
    command: PhantomData<fn() -> C>,
}

impl<C> Commands<'_, C> {
    fn leave_span(&mut self) {
        self.span = Entered::default();
    }
}

impl<C: Datum> Iterator for Commands<'_, C> {
    type Item = C;

    fn next(&mut self) -> Option<C> {
        self.leave_span();
        self.over |= self.at == self.data.len();
        // Every slice takes at least one command.
        self.over |= self.at > 0 && self.slice.is_over(|| self.site.now());
        if self.over {
            return None;
        }
        self.context.step(self.next);
        self.span = self.site.callers.tracer.resume(Operation::Apply, 0, self.next.0).enter();
        self.next = self.next.next();
        let decoded = item::locate(self.data, self.at).map_err(|error| error.to_string()).and_then(
            |(start, length)| {
                self.at = start + length;
                let bytes = &self.data[start..self.at];
                C::decode(bytes).map_err(|error| format!("a command does not decode: {error}"))
            },
        );
        match decoded {
            Ok(command) => Some(command),
            Err(why) => {
                self.over = true;
                self.broken = Some(why);
                None
            }
        }
    }
}

/// The position of a machine while it applies.
struct Context {
    before: Cell<Cursor>,
    at: Cell<Cursor>,
    group: GroupId,
    network: NetworkId,
    said: RefCell<Vec<(Index, Said)>>,
}

impl Context {
    fn step(&self, index: Index) {
        let at = self.at.get();
        if index > at.index() {
            self.before.set(at);
            self.at.set(Cursor::new(at.term(), index));
        }
    }
}

impl ApplyContext for Context {
    fn index(&self) -> Index {
        self.at.get().index()
    }

    fn committed(&self) -> Cursor {
        self.before.get()
    }

    fn log_position(&self) -> Cursor {
        self.at.get()
    }

    fn current_term(&self) -> Term {
        self.at.get().term()
    }

    fn group_id(&self) -> &GroupId {
        &self.group
    }

    fn network_id(&self) -> &NetworkId {
        &self.network
    }

    fn say(&self, answer: Said) {
        self.said.borrow_mut().push((self.index(), answer));
    }
}
