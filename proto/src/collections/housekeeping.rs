//! Tells a collection that was only opened from one that has content (STORE-96).
//!
//! Programs write as soon as they start: workers join, sessions are enabled, locks are taken. A restore,
//! or the winner of a split brain, may replace such a log. The decision reads only the log, so that a
//! command on a stopped node, which knows no types, makes the same one as a member. Whatever it does not
//! understand counts as content.

use alloc::string::String;

use super::{
    Growth as _, Lease,
    log::{self, Log},
    queue::{self, Queue},
    store::{self, Kind, Part},
    table::{self, Step},
};
use crate::{
    Digest,
    raft::{self, Run},
    support::sorted::SortedSet,
    wire,
};

/// The cell in which a store lists the names that clients have created, and how its type ends.
const SERVED_NAMES: (&str, &str) = ("_names", "Entry>>>");

/// The kinds of state machines that write without adding content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Housekeeping {
    /// A map or set.
    Table,
    /// A job queue.
    Queue,
    /// An event log.
    Log,
    /// A lock.
    Lock,
    /// A store of collections.
    Store,
}

/// The collections of a store that never hold content: its locks, and the list of its names.
#[derive(Default)]
struct Auxiliary(SortedSet<Part>);

impl Housekeeping {
    /// Returns the kind of a collection type as users write it, such as `Queue<Mail>`.
    #[must_use]
    pub fn of_type(name: &str) -> Option<Self> {
        match name.split('<').next()? {
            "Map" | "Set" => Some(Self::Table),
            "Queue" => Some(Self::Queue),
            "Log" => Some(Self::Log),
            "Lock" => Some(Self::Lock),
            "Store" => Some(Self::Store),
            _ => None,
        }
    }

    /// Returns true if no command adds content. The runs must begin with the first command of the log.
    #[must_use]
    pub fn covers_all(self, runs: impl IntoIterator<Item = Run>) -> bool {
        let mut auxiliary = Auxiliary::default();
        runs.into_iter().all(|run| {
            !run.is_unloaded()
                && run.payloads().all(|command| self.covers(&command, &mut auxiliary))
        })
    }

    /// Returns true if no command adds content. A snapshot does not say what its commands were.
    pub(crate) fn covers_log(self, log: &raft::Log) -> bool {
        self.covers_all(log.runs().cloned())
            && log.runs().map(Run::commands).sum::<u64>() == log.commands()
    }

    fn covers(self, command: &[u8], auxiliary: &mut Auxiliary) -> bool {
        match self {
            Self::Table => wire::decode(command).is_ok_and(|it| !adds_lasting_entry(&it)),
            Self::Queue => {
                wire::decode::<queue::Command>(command).is_ok_and(|it| !Queue::adds_data(&it))
            }
            Self::Log => wire::decode::<log::Command>(command).is_ok_and(|it| !Log::adds_data(&it)),
            Self::Lock => true,
            Self::Store => wire::decode(command).is_ok_and(|it| auxiliary.covers(&it)),
        }
    }
}

impl Auxiliary {
    fn covers(&mut self, command: &store::Command) -> bool {
        match command {
            store::Command::Write(part, command) => self.covers_step(*part, command),
            store::Command::Transact { then, or_else, .. } => {
                then.iter().chain(or_else).all(|(part, command)| self.covers_step(*part, command))
            }
            store::Command::Since(_, command) | store::Command::KeepIds(command) => {
                self.covers(command)
            }
            store::Command::Delete { .. } | store::Command::EnableSessions => true,
        }
    }

    fn covers_step(&mut self, part: Part, command: &[u8]) -> bool {
        if part == Part::CATALOG {
            self.0.extend(declared_auxiliary(command));
            return true;
        }
        part == Part::REQUESTS
            || self.0.contains(&part)
            || match part.kind {
                Kind::Entries => Housekeeping::Table.covers(command, self),
                Kind::Queue => Housekeeping::Queue.covers(command, self),
                Kind::Log => Housekeeping::Log.covers(command, self),
                _ => false,
            }
    }
}

/// Returns the collection that a write to the catalog declares, if that is a lock or the list of names.
fn declared_auxiliary(command: &[u8]) -> Option<Part> {
    let table::Command::Transact { then, .. } = wire::decode(command).ok()? else { return None };
    let [Step::Set(key, record)] = &then[..] else { return None };
    let ((part, type_name), _) = wire::decode_first::<(Part, String)>(record).ok()?;
    let (name, type_end) = SERVED_NAMES;
    let lists_names =
        key.starts_with(Digest::from(name).as_bytes()) && type_name.ends_with(type_end);
    (type_name == "Lock" || lists_names).then_some(part)
}

/// An ephemeral entry is no content, because a restore ends all sessions.
fn adds_lasting_entry(command: &table::Command) -> bool {
    let lasts = |step: &Step| matches!(step, Step::Set(..) | Step::Lend(_, _, Lease::For(_)));
    match command {
        table::Command::Insert(_) => true,
        table::Command::Transact { then, or_else, .. } => then.iter().chain(or_else).any(lasts),
        table::Command::Remove(_)
        | table::Command::Clear
        | table::Command::End(_)
        | table::Command::EnableVersions => false,
    }
}
