//! Explains why the simulator's commands are missing from a build without the feature `sim`.

use std::{error::Error, ffi::OsString};

use clap::Args;

use crate::process::Outcome;

// Accepts anything, so that the user sees the explanation instead of a usage error.
#[derive(Args)]
#[command(after_help = missing("This command").to_string())]
pub(crate) struct Arguments {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    _ignored: Vec<OsString>,
}

/// Stands in for `mosaik sim`.
pub(crate) fn run(_: &Arguments) -> Outcome {
    Err(missing("`mosaik sim`"))
}

/// Returns the error for a command or an option that needs the simulator.
pub(crate) fn missing(what: &str) -> Box<dyn Error> {
    format!(
        "{what} needs the simulator, and this program was built without it; build mosaik-cli with \
         the feature `sim`, which is on unless you pass `--no-default-features`"
    )
    .into()
}
