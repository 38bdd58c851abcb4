//! Building blocks of the released core types, whose events and actions cannot gain variants.
//!
//! Each core's `compat.rs` wraps it in the type that older programs use. Nothing else in this crate
//! depends on those files, and a new feature does not touch them (ADR 0032).

use alloc::collections::VecDeque;

use crate::core::{Core, Outbox};

/// A core, with the buffer in which its outputs wait for conversion.
#[derive(Debug)]
pub(crate) struct Adapter<C: Core> {
    pub(crate) core: C,
    outputs: Outbox<C::Action>,
}

impl<C: Core> Adapter<C> {
    pub(crate) const fn new(core: C) -> Self {
        Self { core, outputs: Outbox::new() }
    }

    /// Runs a step. Outputs that the released enum `A` cannot express go to `other`.
    #[inline]
    pub(crate) fn handle<A: TryFrom<C::Action, Error = C::Action>>(
        &mut self,
        env: C::Env<'_>,
        input: C::Event,
        out: &mut Outbox<A>,
        mut other: impl FnMut(C::Action),
    ) {
        self.core.handle(env, input, &mut self.outputs);
        if !self.outputs.is_empty() {
            out.extend(
                self.outputs.drain().filter_map(|it| it.try_into().map_err(&mut other).ok()),
            );
        }
    }
}

/// Drops the oldest reports that a host has left from earlier steps, as it need not take any.
pub(crate) fn limit_backlog<R>(reports: &mut VecDeque<R>, limit: usize) {
    if reports.len() > limit {
        reports.drain(..reports.len() - limit);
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
        $crate::compat::frozen_enum!(@$direction $name $current {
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

/// Forwards views from a released type to the core in its field `adapter`.
macro_rules! forward_views {
    ($core:ident: $([$($const:ident)?] $name:ident($($arg:ident: $type:ty),*) -> $result:ty;)*) => {
        $(
            #[doc = concat!("See [`", stringify!($core), "::", stringify!($name), "`].")]
            pub $($const)? fn $name(&self $(, $arg: $type)*) -> $result {
                self.adapter.core.$name($($arg),*)
            }
        )*
    };
}

pub(crate) use {forward_views, frozen_enum};
