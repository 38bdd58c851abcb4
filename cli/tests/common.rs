//! Runs the subcommands that work on files.

use std::{env, path::Path, process::Command};

use mosaik_testkit::CommandOutput;

/// Runs `mosaik` in `dir` with this standard input. Returns the exit code and both outputs.
pub(crate) fn mosaik(dir: &Path, arguments: &str, input: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mosaik"));
    // Options and proxies are also read from the environment.
    clear_env(command.args(arguments.split_whitespace()).current_dir(dir));
    let CommandOutput { code, out, err } = CommandOutput::with_input(&mut command, input);
    (code, out, err)
}

/// Removes all variables but those without which Windows has no sockets and no temporary directory.
pub(crate) fn clear_env(command: &mut Command) -> &mut Command {
    let kept = ["SystemRoot", "TEMP"].into_iter().filter(|_| cfg!(windows));
    command.env_clear().envs(kept.filter_map(|name| Some((name, env::var_os(name)?))))
}
