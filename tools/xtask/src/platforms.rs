//! The checks for other platforms: type checks, and smoke tests under emulators.
//!
//! They install what they need below `target/platforms`. Their scripts are in `tools/platforms`.

mod cross;
mod emulated;
mod type_check;

pub(crate) use self::{
    emulated::{arm64, cgroups, native_cli, wine},
    type_check::type_check,
};
