//! Records writes and observed states, and searches for an order that explains them.

use std::{cmp::Reverse, ops::Range};

use mosaik_proto::internal::sorted::{SortedMap, SortedSet, sort_by_key};
use serde::{Deserialize, Serialize};

use super::{
    leases::{Leases, Settled, uses},
    model::{Kind, Model},
    operations::{Answer, Entry, Op},
};
use crate::failure::Failure;

/// The number of search states after which the check gives up.
const CHOICES: usize = 200_000;

/// The outcome of a write, as known to its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The outcome is unknown: the write may have committed, or may commit later.
    Open,
    /// The write did not commit and never will.
    Never,
    /// The write committed at this version, with its result if the caller received one.
    At(u64, Option<Answer>),
    /// The write committed at an unknown version.
    Somewhere(Option<Answer>),
}

/// An observation reported by a writer or watcher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A write is about to be sent. It must commit after every version that is already known.
    Began {
        /// A number that names the write.
        call: u64,
        /// The latest version known when the write began.
        behind: u64,
        /// The write.
        op: Op,
    },
    /// A write returned to its caller.
    Ended {
        /// The number of the write.
        call: u64,
        /// The outcome that the caller received.
        end: End,
    },
    /// A member's replica was observed at this version.
    Saw {
        /// The version.
        version: u64,
        /// Its content.
        entries: Vec<Entry>,
    },
    /// The watch of one map of a store arrived at this content.
    SawPart {
        /// The version.
        version: u64,
        /// The map: 0 for the even keys, 1 for the odd ones.
        part: i64,
        /// Its content.
        entries: Vec<Entry>,
    },
    /// The run has ended after a long time without faults or writes.
    Settled(Settled),
    /// The collection removed these keys because they expired.
    Over {
        /// The version without them.
        version: u64,
        /// The keys.
        keys: Vec<i64>,
        /// The time at which the expiry was observed.
        now: u64,
    },
    /// An invariant was violated.
    Wrong(String),
}

#[derive(Clone, Debug)]
struct Call {
    behind: u64,
    op: Op,
    end: End,
}

/// All events reported for one collection.
#[derive(Clone, Debug, Default)]
pub struct History {
    calls: SortedMap<u64, Call>,
    seen: SortedMap<u64, Vec<Entry>>,
    /// The contents of the maps of a store, by version and map.
    parts: SortedMap<(u64, i64), Vec<Entry>>,
    settled: Option<Settled>,
    /// The expiry commands that the collection issued, by version.
    ends: SortedMap<u64, Call>,
    /// The highest version observed by any member.
    known: u64,
    wrong: Option<String>,
}

/// Statistics of a history that passed the check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// The number of committed writes.
    pub versions: u64,
    /// The number of writes whose version was returned to the caller.
    pub acknowledged: usize,
    /// The number of writes whose version is unknown, whether or not they committed.
    pub unheard: usize,
    /// The number of versions whose contents were observed.
    pub seen: usize,
}

impl History {
    /// Records an event.
    pub fn hear(&mut self, event: Event) {
        match event {
            Event::Began { call, behind, op } => {
                self.calls.insert(call, Call { behind, op, end: End::Open });
            }
            Event::Ended { call, end } => {
                if let End::At(version, _) = end {
                    self.known = self.known.max(version);
                }
                if let Some(call) = self.calls.get_mut(&call) {
                    call.end = end;
                }
            }
            Event::Saw { version, entries } => {
                self.known = self.known.max(version);
                let first = self.seen.entry(version).or_insert_with(|| entries.clone());
                if *first != entries {
                    let what = format!("version {version} was {first:?} and {entries:?}");
                    self.wrong.get_or_insert(what);
                }
            }
            Event::SawPart { version, part, entries } => {
                self.known = self.known.max(version);
                let first = self.parts.entry((version, part)).or_insert_with(|| entries.clone());
                if *first != entries {
                    let what =
                        format!("map {part} of version {version} was {first:?} and {entries:?}");
                    self.wrong.get_or_insert(what);
                }
            }
            Event::Settled(settled) => self.settled = Some(settled),
            Event::Over { version, keys, now } => {
                let first = self.ends.get(&version).map(|call| &call.op);
                // The earliest observation is closest to the actual expiry time.
                let now = match first {
                    Some(Op::End(_, first)) => now.min(*first),
                    _ => now,
                };
                let end = End::At(version, Some(Answer::Done));
                self.ends.insert(version, Call { behind: 0, op: Op::End(keys, now), end });
            }
            Event::Wrong(what) => {
                self.wrong.get_or_insert(what);
            }
        }
    }

    /// The number of writes that began.
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.calls.len() as u64
    }

    /// The highest version observed by any member.
    pub(super) const fn known(&self) -> u64 {
        self.known
    }

    /// Records an event that is reported in real-time order. A write that begins now must commit
    /// after every version observed so far.
    pub fn hear_now(&mut self, mut event: Event) {
        if let Event::Began { behind, .. } = &mut event {
            *behind = self.known;
        }
        self.hear(event);
    }

    /// Searches for an order of the writes, up to the final version `last`, that explains every
    /// result and every observed state.
    ///
    /// # Errors
    /// Returns the reason why no such order was found.
    pub fn check(&self, kind: Kind, last: u64) -> Result<Checked, Failure> {
        if let Some(what) = &self.wrong {
            return Err(Failure::Safety(what.clone()));
        }
        let (mut placed, mut loose) = (SortedMap::new(), Vec::new());
        for call in self.calls.values().chain(self.ends.values()) {
            match call.end {
                End::At(version, _) => {
                    if version <= call.behind {
                        let what = format!("{call:?} committed before it began");
                        return Err(Failure::Safety(what));
                    }
                    if let Some(other) = placed.insert(version, call) {
                        let what = format!("two writes are version {version}: {call:?}, {other:?}");
                        return Err(Failure::Safety(what));
                    }
                }
                End::Open | End::Somewhere(_) => loose.push(call),
                End::Never => {}
            }
        }
        if self.known > last {
            let (known, lost) = (self.known, placed.range(last + 1..).count() as u64);
            let what = format!("version {known} was observed, but all members end at {last}");
            return Err(Failure::Lost { commands: lost, what });
        }
        // What was written last before a version is its likeliest cause.
        sort_by_key(&mut loose, |call| Reverse(call.behind));
        let (acknowledged, unheard) = (placed.len() - self.ends.len(), loose.len());
        let mut used = vec![false; loose.len()];
        let search = Search {
            placed,
            loose,
            seen: &self.seen,
            parts: &self.parts,
            settled: self.settled.as_ref(),
            last,
            tried: SortedSet::new(),
            found: (0, String::new()),
        };
        let start = search.start();
        search.run(start, Model::new(kind), &mut used)?;
        Ok(Checked { versions: last - start, acknowledged, unheard, seen: self.seen.len() })
    }
}

/// A backtracking search that assigns writes with unknown versions to unclaimed versions.
struct Search<'a> {
    placed: SortedMap<u64, &'a Call>,
    /// The writes whose version is unknown.
    loose: Vec<&'a Call>,
    seen: &'a SortedMap<u64, Vec<Entry>>,
    parts: &'a SortedMap<(u64, i64), Vec<Entry>>,
    settled: Option<&'a Settled>,
    last: u64,
    /// The visited search states: a version, the writes used before it, and the model's state.
    tried: SortedSet<(u64, Vec<bool>, Model)>,
    /// The contradiction at the highest version.
    found: (u64, String),
}

impl Search<'_> {
    /// Returns the version before the first write. That is 0, or the whole millisecond, in
    /// microseconds, to which a new group advances its log.
    fn start(&self) -> u64 {
        const CLOCK_MIN: u64 = 1 << 40;
        let versions = self.placed.keys().chain(self.seen.keys()).copied();
        let first = versions.filter(|version| *version > 0).min().unwrap_or(self.last);
        if first < CLOCK_MIN { 0 } else { first - first % 1_000 }
    }

    fn run(mut self, start: u64, model: Model, used: &mut [bool]) -> Result<(), Failure> {
        if self.follow(start, model, used) {
            Ok(())
        } else if self.tried.len() >= CHOICES {
            Err(Failure::Liveness(format!(
                "search limit reached; deepest contradiction: {}",
                self.found.1
            )))
        } else {
            Err(Failure::Safety(self.found.1))
        }
    }

    /// Replays all versions after `at`. Returns false if no consistent order exists.
    fn follow(&mut self, at: u64, mut model: Model, used: &mut [bool]) -> bool {
        for version in at + 1..=self.last {
            let Some(call) = self.placed.get(&version).copied() else {
                return self.explain(version, &model, used);
            };
            let before = model.clone();
            if !self.fits(version, call, &mut model) {
                let seen = self.seen.get(&version);
                let what = format!(
                    "version {version} is {call:?} on {before:?}, which gives {model:?}; \
                     observed {seen:?}"
                );
                return self.complain(version, what);
            }
        }
        if let (Model::Leases(leases), Some(settled)) = (&model, self.settled)
            && let Some(key) = leases.overdue(settled)
        {
            return self.complain(self.last, format!("key {key} never expired: {model:?}"));
        }
        let missing = |(call, used): (&&Call, &bool)| {
            (!used && matches!(call.end, End::Somewhere(_))).then(|| format!("{call:?} is lost"))
        };
        match self.loose.iter().zip(&*used).find_map(missing) {
            Some(what) => self.complain(self.last, what),
            None => true,
        }
    }

    /// Tries each candidate write for an unclaimed version.
    fn explain(&mut self, version: u64, model: &Model, used: &mut [bool]) -> bool {
        if self.tried.len() >= CHOICES
            || !self.tried.insert((version, used.to_vec(), model.clone()))
        {
            return false;
        }
        let mut alike = Vec::new();
        for at in 0..self.loose.len() {
            let call = self.loose[at];
            let twin = |other: &&Call| other.op == call.op && other.end == call.end;
            if used[at] || call.behind >= version || alike.iter().any(twin) {
                continue;
            }
            alike.push(call);
            let mut next = model.clone();
            // A background command explains a version without effect just as well.
            let needless = |next: &Model| {
                matches!(model, Model::Leases(_)) && call.end == End::Open && next == model
            };
            if self.fits(version, call, &mut next) && !needless(&next) {
                used[at] = true;
                if self.follow(version, next, used) {
                    return true;
                }
                used[at] = false;
            }
        }
        let expiries = match model {
            Model::Leases(leases) => self.expiries(version, leases, used),
            _ => Vec::new(),
        };
        for keys in expiries {
            let end = Call { behind: 0, op: Op::End(keys, u64::MAX), end: End::Open };
            let mut next = model.clone();
            if self.fits(version, &end, &mut next) && self.follow(version, next, used) {
                return true;
            }
        }
        let what = format!(
            "no write explains version {version} after {model:?}; observed {:?}",
            self.seen.get(&version)
        );
        self.complain(version, what)
    }

    /// Lists the sets of keys that a background command may have removed at an unclaimed version,
    /// the likeliest first. The empty set stands for a checkpoint, a late removal, or the enabling
    /// of versions.
    ///
    /// One command can expire any set of leased keys. The next observation of a key decides whether
    /// it is in the set, unless a write may use the key before then. If the key really expired at a
    /// later unclaimed version, nothing can tell the difference.
    fn expiries(&self, version: u64, leases: &Leases, used: &[bool]) -> Vec<Vec<i64>> {
        let mut sets = vec![Vec::new()];
        for key in leases.leased() {
            let observed = self.next_observation(key, version);
            let gone = observed.is_some_and(|(_, present)| !present);
            let decided =
                observed.is_some_and(|(at, _)| !self.may_use(key, version + 1..at + 1, used));
            let without = sets;
            let with = without.iter().map(|set| [&set[..], &[key]].concat()).collect();
            let (likely, unlikely) = if gone { (with, without) } else { (without, with) };
            sets = likely;
            if !decided {
                sets.extend(unlikely);
            }
        }
        sets
    }

    /// Returns the first version from `from` on at which the map of a key was observed, and whether
    /// it had the key.
    fn next_observation(&self, key: i64, from: u64) -> Option<(u64, bool)> {
        let whole = self.seen.range(from..).next().map(|(at, entries)| (*at, entries));
        let part = self.parts.range((from, 0)..).find(|((_, part), _)| *part == key.rem_euclid(2));
        let part = part.map(|((at, _), entries)| (*at, entries));
        let (at, entries) = whole.into_iter().chain(part).min_by_key(|(at, _)| *at)?;
        Some((at, entries.iter().any(|entry| entry.1 == key)))
    }

    /// Returns true if a write at one of these versions may read or change the key.
    fn may_use(&self, key: i64, mut versions: Range<u64>, used: &[bool]) -> bool {
        versions.any(|version| match self.placed.get(&version) {
            Some(call) => uses(&call.op, key),
            None => {
                let mut loose = self.loose.iter().zip(used);
                loose.any(|(call, used)| !used && call.behind < version && uses(&call.op, key))
            }
        })
    }

    /// Applies a write at this version. Returns false if the result or the new state contradicts an
    /// observation.
    fn fits(&self, version: u64, call: &Call, model: &mut Model) -> bool {
        if let (Model::Leases(leases), Op::End(keys, _), Some(settled)) =
            (&*model, &call.op, self.settled)
            && keys.iter().any(|key| leases.must_stay(*key, settled))
        {
            return false;
        }
        let answer = model.apply(&call.op, version);
        let heard = match call.end {
            End::At(_, heard) | End::Somewhere(heard) => heard,
            End::Open | End::Never => None,
        };
        heard.is_none_or(|heard| heard == answer)
            && self.seen.get(&version).is_none_or(|seen| *seen == model.entries())
            && self.parts.range((version, 0)..=(version, 1)).all(|((_, part), seen)| {
                model.entries().iter().filter(|entry| entry.1.rem_euclid(2) == *part).eq(seen)
            })
    }

    fn complain(&mut self, version: u64, what: String) -> bool {
        if self.found.0 <= version {
            self.found = (version, what);
        }
        false
    }
}
