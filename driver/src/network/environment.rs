//! Settings from the environment.

pub(crate) mod values;
