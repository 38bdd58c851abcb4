//! Runs the benchmark of the same name in `benches` or `benches/proto`.
//!
//! This lets `cargo bench -p mosaik-proto --bench cores` work without making criterion a
//! dev-dependency of `mosaik-proto`, where every test run would build it.

use std::{
    env, io,
    process::{Command, ExitCode},
};

pub(crate) fn main() -> io::Result<ExitCode> {
    let (bench, args): (Vec<_>, Vec<_>) = env::args().skip(1).partition(|arg| arg == "--bench");
    // `cargo test` does not pass `--bench`.
    if bench.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    let package = match env!("CARGO_PKG_NAME") {
        "mosaik-proto" => "mosaik-proto-benches",
        _ => "mosaik-benches",
    };
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["bench", "-p", package, "--bench", env!("CARGO_CRATE_NAME")]);
    if cfg!(debug_assertions) {
        cargo.args(["--profile", "dev"]);
    }
    let status = cargo.arg("--").args(args).status()?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
