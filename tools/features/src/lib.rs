//! Lets the commands of the README and the tutorial share their build. This crate has no code.
//!
//! Cargo compiles a crate again, with everything that depends on it, if a command selects other
//! features for it. This package is a default member of the workspace, so each command without `-p`
//! gets the features that its manifest lists. `cargo xtask deps` reports those that are missing.

use mosaik_driver as _;
