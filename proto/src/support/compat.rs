//! Building blocks of the released core types, whose events and actions cannot gain variants.
//!
//! Each core's `compat.rs` wraps it in the type that older programs use. Nothing else in this crate
//! depends on those files, and a new feature does not touch them (ADR 0032).

use alloc::collections::VecDeque;

use crate::{
    core::{Core, Outbox},
    limits,
};

/// A core, with the buffer in which its outputs wait for conversion.
#[derive(Debug)]
pub(crate) struct Adapter<C: Core> {
    pub(crate) core: C,
    outputs: Outbox<C::Action>,
    /// The outputs that the released enum cannot express, for the host to poll.
    pub(crate) others: VecDeque<C::Action>,
}

impl<C: Core> Adapter<C> {
    pub(crate) const fn new(core: C) -> Self {
        Self { core, outputs: Outbox::new(), others: VecDeque::new() }
    }

    #[inline]
    pub(crate) fn handle<A>(&mut self, env: C::Env<'_>, input: C::Event, out: &mut Outbox<A>)
    where
        A: TryFrom<C::Action, Error = C::Action>,
    {
        self.core.handle(env, input, &mut self.outputs);
        if self.outputs.is_empty() {
            return;
        }
        // A host need not poll, so what it leaves from earlier steps is limited.
        while self.others.len() > limits::STREAM_REPORTS {
            self.others.pop_front();
        }
        for output in self.outputs.drain() {
            match output.try_into() {
                Ok(action) => out.push(action),
                Err(output) => self.others.push_back(output),
            }
        }
    }
}

/// Defines a released enum whose variants all exist in a current one, and converts it `into` or
/// `from` that one. A tuple variant names its field.
macro_rules! frozen_enum {
    ($(#[$meta:meta])* $name:ident $direction:ident $current:ident {
        $($variant:ident $({ $($field:ident: $type:ty),* })? $(($only:ident: $only_type:ty))?,)*
    }) => {
        #[doc = concat!("The released subset of [`", stringify!($current), "`].")]
        #[allow(missing_docs, reason = "the current enum documents the variants")]
        #[derive(Clone, Debug)]
        $(#[$meta])*
        pub enum $name {
            $($variant $({ $($field: $type),* })? $(($only_type))?,)*
        }
        $crate::support::compat::frozen_enum!(@$direction $name $current {
            $($variant $({ $($field),* })? $(($only))?,)*
        });
    };
    (@into $name:ident $current:ident { $($variant:ident $({ $($field:ident),* })? $(($only:ident))?,)* }) => {
        impl From<$name> for $current {
            #[inline]
            fn from(event: $name) -> Self {
                match event {
                    $($name::$variant $({ $($field),* })? $(($only))? =>
                        Self::$variant $({ $($field: $field.into()),* })? $(($only))?,)*
                }
            }
        }
    };
    (@from $name:ident $current:ident { $($variant:ident $({ $($field:ident),* })? $(($only:ident))?,)* }) => {
        impl TryFrom<$current> for $name {
            type Error = $current;

            #[inline]
            fn try_from(output: $current) -> Result<Self, $current> {
                match output {
                    $($current::$variant $({ $($field),* })? $(($only))? =>
                        Ok(Self::$variant $({ $($field),* })? $(($only))?),)*
                    other => Err(other),
                }
            }
        }
    };
}

/// Forwards views from a released type to its `core()`.
macro_rules! forward_views {
    ($core:ident: $([$($const:ident)?] $name:ident($($arg:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        $(
            #[doc = concat!("See [`", stringify!($core), "::", stringify!($name), "`].")]
            pub $($const)? fn $name(&self $(, $arg: $type)*) $(-> $result)? {
                self.core().$name($($arg),*)
            }
        )*
    };
}

/// Defines a released core type as an [`Adapter`] with the `Event` and `Action` in scope.
macro_rules! released_core {
    ($name:ident($core:ident)) => {
        #[doc = concat!("The released interface of [`", stringify!($core), "`].")]
        #[derive(Debug)]
        pub struct $name(Adapter<$core>);

        impl $name {
            const fn core(&self) -> &$core {
                &self.0.core
            }
        }

        impl $crate::support::invariants::Invariants for $name {
            fn check_invariants(&self, check: &$crate::support::invariants::Check) {
                self.core().check_invariants(check);
            }
        }

        impl Core for $name {
            type Env<'a> = Env<'a>;
            type Event = Event;
            type Action = Action;

            #[inline]
            fn handle(&mut self, env: Self::Env<'_>, event: Event, out: &mut Outbox<Action>) {
                self.0.handle(env, event.into(), out);
            }

            fn deadline(&self) -> Option<Instant> {
                self.core().deadline()
            }
        }
    };
}

pub(crate) use {forward_views, frozen_enum, released_core};
