//! Running other programs.

use std::{
    env,
    io::Read,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use crate::finding::Finding;

/// The folder into which cargo builds.
pub(crate) fn target(root: &Path) -> PathBuf {
    root.join(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Runs a program with its output visible; a finding if it fails.
pub(crate) fn run(root: &Path, program: &str, args: &[&str], env: &[(&str, &str)]) -> Vec<Finding> {
    let line = line(program, args);
    println!("$ {line}");
    let status = command(root, program, args).envs(env.iter().copied()).status();
    match status {
        Ok(status) if status.success() => Vec::new(),
        Ok(status) => vec![Finding::new(line, format!("failed with {status}"))],
        Err(error) => vec![Finding::new(line, format!("cannot be run: {error}"))],
    }
}

/// Runs `cargo` with its output visible.
pub(crate) fn cargo(root: &Path, args: &str) -> Vec<Finding> {
    cargo_with(root, args, &[])
}

/// Runs `cargo` with more environment variables; arguments are split at spaces.
pub(crate) fn cargo_with(root: &Path, args: &str, env: &[(&str, &str)]) -> Vec<Finding> {
    run(root, "cargo", &args.split(' ').collect::<Vec<_>>(), env)
}

/// The output of a program; a finding with its error output if it fails.
pub(crate) fn capture(root: &Path, program: &str, args: &[&str]) -> Result<String, Finding> {
    capture_with(root, program, args, &[])
}

/// Runs a program as [`capture`] does, with more environment variables.
pub(crate) fn capture_with(
    root: &Path,
    program: &str,
    args: &[&str],
    env: &[(&str, &str)],
) -> Result<String, Finding> {
    let line = line(program, args);
    let output = command(root, program, args).envs(env.iter().copied()).output();
    match output {
        Ok(output) if output.status.success() => {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        }
        Ok(output) => {
            let complaint = String::from_utf8_lossy(&output.stderr);
            Err(Finding::new(line, format!("failed with {}: {}", output.status, complaint.trim())))
        }
        Err(error) => Err(Finding::new(line, format!("cannot be run: {error}"))),
    }
}

/// The output of a program that succeeds within `limit` times `TIME_FACTOR`; it is killed if it does not end.
///
/// `cargo run` becomes its program by `exec`, so killing it leaves nothing behind.
pub(crate) fn capture_within(
    root: &Path,
    program: &str,
    args: &[&str],
    limit: Duration,
) -> Result<String, Finding> {
    capture_within_env(root, program, args, &[], limit)
}

/// Runs a program as [`capture_within`] does, with more environment variables.
pub(crate) fn capture_within_env(
    root: &Path,
    program: &str,
    args: &[&str],
    env: &[(&str, &str)],
    limit: Duration,
) -> Result<String, Finding> {
    let line = line(program, args);
    println!("$ {line}");
    let limit = scaled(limit);
    let mut child = command(root, program, args)
        .envs(env.iter().copied())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| Finding::new(&line, format!("cannot be run: {error}")))?;
    let pipe = child.stdout.take();
    let reader = thread::spawn(move || {
        let mut text = Vec::new();
        if let Some(mut pipe) = pipe {
            pipe.read_to_end(&mut text).ok();
        }
        String::from_utf8_lossy(&text).into_owned()
    });
    let begin = Instant::now();
    let verdict = loop {
        match child.try_wait() {
            Ok(Some(status)) if status.success() => break Ok(()),
            Ok(Some(status)) => break Err(format!("failed with {status}")),
            Ok(None) if begin.elapsed() < limit => thread::sleep(Duration::from_millis(20)),
            _ => {
                child.kill().ok();
                child.wait().ok();
                break Err(format!("did not end within {limit:?}"));
            }
        }
    };
    let text = reader.join().unwrap_or_default();
    verdict.map(|()| text.clone()).map_err(|what| {
        print!("{text}");
        Finding::new(line, what)
    })
}

/// A command that runs in `root`, without input.
fn command(root: &Path, program: &str, args: &[&str]) -> Command {
    let mut command = without_package_variables(program);
    command.args(args).current_dir(root).stdin(Stdio::null());
    // The examples and released programs that the checks run must send nothing to the local network.
    command.env("MOSAIK_MDNS", "off").env("MOSAIK_PORT_MAPPING", "off");
    command
}

/// A command without the variables that `cargo run` set for this package. Build scripts that watch
/// those (ring's) would build again at every change between cargo and xtask.
pub(crate) fn without_package_variables(program: &str) -> Command {
    let mut command = Command::new(program);
    let ours = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(ours) {
            command.env_remove(name);
        }
    }
    command
}

fn scaled(limit: Duration) -> Duration {
    let factor = env::var("TIME_FACTOR").ok().and_then(|text| text.trim().parse().ok());
    limit.mul_f64(factor.unwrap_or(1.0))
}

fn line(program: &str, args: &[&str]) -> String {
    format!("{program} {}", args.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_hangs_is_killed() {
        let limit = Duration::from_millis(50);
        let hung = capture_within(Path::new("."), "sleep", &["60"], limit);
        let expected = format!("did not end within {:?}", scaled(limit));
        assert!(hung.is_err_and(|finding| finding.to_string().contains(&expected)));
    }

    #[test]
    fn output_is_captured_and_failures_are_reported() {
        let limit = Duration::from_secs(10);
        let heard = capture_within(Path::new("."), "echo", &["21.5"], limit);
        assert_eq!(heard.as_deref(), Ok("21.5\n"));
        assert!(capture_within(Path::new("."), "false", &[], limit).is_err());
        assert!(capture(Path::new("."), "no-such-program-here", &[]).is_err());
    }
}
