//! Finds the `mosaik` program.

use std::{
    env,
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Returns the path in `MOSAIK_BIN`, or else builds the program.
pub fn program() -> Result<PathBuf> {
    if let Some(path) = env::var_os("MOSAIK_BIN") {
        return Ok(path.into());
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "-p", "mosaik-cli", "--message-format=json-render-diagnostics"]);
    cargo.args(["--profile", if cfg!(debug_assertions) { "dev" } else { "bench" }]);
    let output = cargo.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "cannot build `mosaik`; set MOSAIK_BIN to its path");
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let mut paths = messages.flatten().filter_map(|it| it["executable"].as_str().map(Into::into));
    paths.next().context("cargo built no program")
}
