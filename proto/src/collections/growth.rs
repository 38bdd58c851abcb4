//! Predicts how writes change the size of a collection, by which a full volume judges them (STORE-76).

use alloc::vec::Vec;
use core::iter::Sum;

use super::{
    Expiry, Ranking, Register, Sequence, State, Table,
    log::{self, Log},
    ranking, register, sequence,
    table::{self, Step},
};
use crate::groups::Index;

/// A collection that can predict the effect of commands on the size of its snapshot.
pub trait Growth {
    /// The collection's command.
    type Command;

    /// Returns false if the command stores no value, whatever the content is.
    fn adds_data(command: &Self::Command) -> bool;

    /// Returns what the commands would do if they were applied now.
    fn growth(&self, commands: Vec<Self::Command>) -> NetChange;
}

/// What writes add to a collection, less what they free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetChange {
    /// The change of the live size.
    pub bytes: i64,
    /// The change of the number of entries.
    pub entries: i64,
}

impl Sum for NetChange {
    fn sum<I: Iterator<Item = Self>>(changes: I) -> Self {
        changes.fold(Self::default(), |sum, change| Self {
            bytes: sum.bytes + change.bytes,
            entries: sum.entries + change.entries,
        })
    }
}

/// Applies commands to a clone, which shares its data, so that evictions and conditions count too.
fn dry_run<T: State, C>(
    content: &T,
    len: fn(&T) -> usize,
    commands: Vec<C>,
    apply: impl Fn(&mut T, C),
) -> NetChange {
    let mut after = content.clone();
    for command in commands {
        apply(&mut after, command);
    }
    NetChange {
        bytes: after.bytes().cast_signed() - content.bytes().cast_signed(),
        entries: len(&after) as i64 - len(content) as i64,
    }
}

impl Growth for Table {
    type Command = table::Command;

    fn adds_data(command: &table::Command) -> bool {
        let stores = |step: &Step| !matches!(step, Step::Remove(_) | Step::Renew(_));
        match command {
            table::Command::Transact { then, or_else, .. } => {
                then.iter().chain(or_else).any(stores)
            }
            command => matches!(command, table::Command::Insert(_)),
        }
    }

    fn growth(&self, commands: Vec<table::Command>) -> NetChange {
        dry_run(self, Self::len, commands, |table, command| {
            // A lookup has to precede its command.
            table.apply(command, Index(u64::MAX), drop);
        })
    }
}

impl Growth for Register {
    type Command = register::Command;

    fn adds_data(command: &register::Command) -> bool {
        use register::Command::{Exchange, Set};
        matches!(command, Set(Some(_)) | Exchange { new: Some(_), .. })
    }

    fn growth(&self, commands: Vec<register::Command>) -> NetChange {
        dry_run(
            self,
            |it| it.get().is_some().into(),
            commands,
            |register, command| {
                register.apply(command, drop);
            },
        )
    }
}

impl Growth for Sequence {
    type Command = sequence::Command;

    fn adds_data(command: &sequence::Command) -> bool {
        use sequence::Command::{Extend, Insert, PushFront};
        matches!(command, Extend(_) | PushFront(_) | Insert(..))
    }

    fn growth(&self, commands: Vec<sequence::Command>) -> NetChange {
        dry_run(self, Self::len, commands, |sequence, command| {
            sequence.apply(command, drop);
        })
    }
}

impl Growth for Ranking {
    type Command = ranking::Command;

    fn adds_data(command: &ranking::Command) -> bool {
        use ranking::Command::{Exchange, Insert, Prioritize, Update};
        matches!(command, Insert(_) | Prioritize(..) | Update(..) | Exchange { new: Some(_), .. })
    }

    fn growth(&self, commands: Vec<ranking::Command>) -> NetChange {
        dry_run(self, Self::len, commands, |ranking, command| {
            ranking.apply(command, drop);
        })
    }
}

impl Growth for Log {
    type Command = log::Command;

    fn adds_data(command: &log::Command) -> bool {
        matches!(command.inner(), log::Command::Append(_))
    }

    fn growth(&self, commands: Vec<log::Command>) -> NetChange {
        dry_run(self, Self::len, commands, |log, command| {
            log.apply(command, Index::ZERO, &mut Expiry::new([0; 8]));
        })
    }
}
