//! Runs the subcommands that work on files.

use std::{path::Path, process::Command};

use mosaik_testkit::CommandOutput;

/// Runs `mosaik` in `dir` with this standard input. Returns the exit code and both outputs.
pub(crate) fn mosaik(dir: &Path, arguments: &str, input: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mosaik"));
    // Options and proxies are also read from the environment.
    command.args(arguments.split_whitespace()).current_dir(dir).env_clear();
    let CommandOutput { code, out, err } = CommandOutput::with_input(&mut command, input);
    (code, out, err)
}
