//! The commands that operate on a data directory, for the `mosaik` CLI and the simulator. Not a
//! stable API.

pub mod format;
