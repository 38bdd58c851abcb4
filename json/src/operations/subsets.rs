//! The verbs that each handler takes, as enums that it matches exhaustively.

use super::Verb;

/// An enum of some verbs.
pub(crate) trait Subset: Copy {
    const VERBS: &'static [Verb];

    fn of(verb: Verb) -> Option<Self>;
}

/// Defines subsets, and checks that each verb passes the test in the parentheses.
macro_rules! subsets {
    ($($name:ident($fits:ident): $($variant:ident),*;)*) => {$(
        #[derive(Clone, Copy)]
        pub(crate) enum $name {
            $($variant,)*
        }

        impl Subset for $name {
            const VERBS: &'static [Verb] = &[$(Verb::$variant),*];

            fn of(verb: Verb) -> Option<Self> {
                match verb {
                    $(Verb::$variant => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }

        $(const _: () = assert!($fits(Verb::$variant));)*
    )*};
}

subsets! {
    MapRead(is_read): Get, List, Watch, Ttl;
    EntryRead(is_read): Get, List, Watch;
    ValueRead(is_read): Get, Watch;
    QueueRead(is_read): Stats, DeadLetters, Jobs, Watch;
    LogRead(is_read): Read, Lag;
    LockRead(is_read): Get;
    StreamRead(is_read): Tail;

    MapWrite(is_write): Put, Del, DelPrefix, Touch, Clear;
    EventualMapWrite(is_write): Put, Del, DelPrefix, Clear;
    VecWrite(is_write): Push, Put, Del, Pop, Clear;
    EventualVecWrite(is_write): Push, Put, Del, Clear;
    RankedWrite(is_write): Put, Del, Pop, Clear;
    CellWrite(is_write): Put, Del;
    OnceWrite(is_write): Put;
    CounterWrite(is_write): Add;
    QueueWrite(is_write): Push, Take, Confirm, Release, Reject, Extend, Revive, Remove, Postpone,
        Replace, Pause, Resume, Purge;
    LogWrite(is_write): Append, Clear;
    LockWrite(is_write): Lock, Renew, Unlock;
    StreamWrite(is_write): Pub;
    FunctionWrite(is_write): Call;
    NamesWrite(is_write): Create, Drop;
    StoreWrite(is_write): Txn;

    KeyStep(is_step): Put, Del, Touch;
    VecStep(is_step): Push;
    CellStep(is_step): Put, Del;
    CounterStep(is_step): Add;
    QueueStep(is_step): Push, Confirm, Release;
    LogStep(is_step): Append;
}

const fn is_read(verb: Verb) -> bool {
    !verb.writes()
}

const fn is_write(verb: Verb) -> bool {
    verb.writes()
}

const fn is_step(verb: Verb) -> bool {
    let mut at = 0;
    while at < Verb::STEPS.len() && Verb::STEPS[at] as u8 != verb as u8 {
        at += 1;
    }
    at < Verb::STEPS.len()
}
