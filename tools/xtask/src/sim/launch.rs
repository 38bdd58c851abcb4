//! `cargo sim`: runs the simulator from the build that the tests use.

use std::{
    env::consts::EXE_SUFFIX,
    io,
    path::Path,
    process::{Command, ExitCode},
};

use crate::{command, test_build};

/// The exit code of cargo for a failed build, which the simulator does not use.
const NOT_BUILT: u8 = 101;

/// Builds the simulator and runs it with these arguments. Adds nothing to its standard output.
pub(crate) fn launch(root: &Path, arguments: &[&str]) -> ExitCode {
    // An example makes cargo select the features of the dev-dependencies, as it does for the tests.
    let mut targets = "--bin mosaik-sim --example soak_relay".to_owned();
    if arguments.contains(&"soak") {
        targets += " --example soak_member --example soak_collections";
    }
    let mut simulator = if cfg!(unix) {
        if let Err(finding) = test_build::build_quietly(root, &targets) {
            eprintln!("{finding}");
            return ExitCode::from(NOT_BUILT);
        }
        let mut built =
            Command::new(command::target(root).join(format!("debug/mosaik-sim{EXE_SUFFIX}")));
        // With this variable, `soak` would build its members again, without optimization.
        built.env_remove("CARGO");
        built
    } else {
        // Without a POSIX shell, the build of the tests is not optimized.
        let mut cargo = command::without_package_variables("cargo");
        cargo.args(["run", "--release", "-q", "-p", "mosaik-sim", "--"]);
        cargo
    };
    run(simulator.args(arguments)).unwrap_or_else(|error| {
        eprintln!("error: cannot run the simulator: {error}");
        ExitCode::from(NOT_BUILT)
    })
}

/// Replaces this process, so that signals reach the simulator.
#[cfg(unix)]
fn run(simulator: &mut Command) -> io::Result<ExitCode> {
    Err(std::os::unix::process::CommandExt::exec(simulator))
}

#[cfg(not(unix))]
fn run(simulator: &mut Command) -> io::Result<ExitCode> {
    let code = simulator.status()?.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}
