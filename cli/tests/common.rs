//! Runs the subcommands that work on files.

use std::{
    io::Write as _,
    path::Path,
    process::{Command, Output, Stdio},
};

/// Runs `mosaik` in `dir` with this standard input. Returns the exit code and both outputs.
pub(crate) fn mosaik(dir: &Path, arguments: &str, input: &str) -> (i32, String, String) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_mosaik"))
        .args(arguments.split_whitespace())
        .current_dir(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the process runs");
    // A command that does not read its input may end before that is written.
    _ = child.stdin.take().expect("a pipe").write_all(input.as_bytes());
    let Output { status, stdout, stderr } = child.wait_with_output().expect("the process exits");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (status.code().expect("the process was not killed by a signal"), text(stdout), text(stderr))
}
