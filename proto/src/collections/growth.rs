//! Predicts how writes change the size of a collection, by which a full volume judges them (STORE-76).

use alloc::vec::Vec;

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

    /// Returns the bytes that the commands would add if they were applied now, less those that they
    /// would free.
    fn growth(&self, commands: Vec<Self::Command>) -> i64;
}

/// Applies commands to a clone, which shares its data, so that evictions and conditions count too.
fn dry_run<T: State, C>(content: &T, commands: Vec<C>, apply: impl Fn(&mut T, C)) -> i64 {
    let mut after = content.clone();
    for command in commands {
        apply(&mut after, command);
    }
    after.bytes().cast_signed() - content.bytes().cast_signed()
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

    fn growth(&self, commands: Vec<table::Command>) -> i64 {
        dry_run(self, commands, |table, command| {
            table.apply(command, Index::ZERO, drop);
        })
    }
}

impl Growth for Register {
    type Command = register::Command;

    fn adds_data(command: &register::Command) -> bool {
        use register::Command::{Exchange, Set};
        matches!(command, Set(Some(_)) | Exchange { new: Some(_), .. })
    }

    fn growth(&self, commands: Vec<register::Command>) -> i64 {
        dry_run(self, commands, |register, command| {
            register.apply(command, drop);
        })
    }
}

impl Growth for Sequence {
    type Command = sequence::Command;

    fn adds_data(command: &sequence::Command) -> bool {
        use sequence::Command::{Extend, Insert, PushFront};
        matches!(command, Extend(_) | PushFront(_) | Insert(..))
    }

    fn growth(&self, commands: Vec<sequence::Command>) -> i64 {
        dry_run(self, commands, |sequence, command| {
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

    fn growth(&self, commands: Vec<ranking::Command>) -> i64 {
        dry_run(self, commands, |ranking, command| {
            ranking.apply(command, drop);
        })
    }
}

impl Growth for Log {
    type Command = log::Command;

    fn adds_data(command: &log::Command) -> bool {
        matches!(command, log::Command::Append(_))
    }

    fn growth(&self, commands: Vec<log::Command>) -> i64 {
        dry_run(self, commands, |log, command| {
            log.apply(command, Index::ZERO, &mut Expiry::new([0; 8]));
        })
    }
}
