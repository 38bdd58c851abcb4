//! The build that the tests, examples, released programs and the simulator share: the whole
//! workspace in the `test` profile, with its largest libraries optimized.

use std::path::Path;

use crate::{command, finding::Finding};

/// Arguments for everything that is built: with all features, and always the same set, so that
/// dependencies are built once for tests, examples and benches.
pub(crate) const ALL: &str = "--locked --workspace --all-features";
/// `.ci/run` names this script too. Cargo keeps a separate build for each wrapper.
pub(crate) const WRAPPER: &str = "tools/xtask/optimize-libraries";

/// Runs a cargo subcommand on this build, with its output visible.
pub(crate) fn cargo(
    root: &Path,
    subcommand: &str,
    args: &str,
    env: &[(&str, &str)],
) -> Vec<Finding> {
    let wrapper = wrapper(root);
    let env = [env, &[("RUSTC_WORKSPACE_WRAPPER", &wrapper)]].concat();
    command::cargo_with(root, &format!("{subcommand} --profile test {ALL} {args}"), &env)
}

/// Builds these targets, and returns cargo's messages, one JSON object per line.
pub(crate) fn messages(root: &Path, targets: &str) -> Result<String, Finding> {
    let args =
        format!("build --profile test {ALL} {targets} --message-format json-render-diagnostics");
    println!("$ cargo {args}");
    let args: Vec<_> = args.split(' ').collect();
    command::capture_with(root, "cargo", &args, &[("RUSTC_WORKSPACE_WRAPPER", &wrapper(root))])
}

/// Builds these targets, and prints nothing. A finding has the compiler's errors.
pub(crate) fn build_quietly(root: &Path, targets: &str) -> Result<(), Finding> {
    let args = format!("build --quiet --profile test {ALL} {targets}");
    let args: Vec<_> = args.split(' ').collect();
    command::capture_with(root, "cargo", &args, &[("RUSTC_WORKSPACE_WRAPPER", &wrapper(root))])
        .map(drop)
}

/// The script needs a POSIX shell. To cargo, an empty name means no wrapper.
fn wrapper(root: &Path) -> String {
    if cfg!(unix) { root.join(WRAPPER).display().to_string() } else { String::new() }
}

#[cfg(all(test, unix))]
mod tests {
    /// The runner in `.cargo/config.toml` knows tests by their path. This binary does not link the
    /// test kit, which would set the variables too.
    #[test]
    fn cargo_starts_tests_without_mdns_and_port_mapping() {
        for name in ["MOSAIK_MDNS", "MOSAIK_PORT_MAPPING"] {
            assert_eq!(std::env::var(name).as_deref(), Ok("off"), "{name}");
        }
    }
}
