//! Runs a test in its own process or network namespace.

use std::{env, process::Command};

use crate::{RuntimeDir, skip};

const CHILD_MARKER: &str = "MOSAIK_TEST_INSIDE";
/// The variable that passes its role to a child process.
pub(crate) const ROLE: &str = "MOSAIK_TEST_ROLE";
/// The shell's exit code if the network namespace could not be set up.
const NAMESPACE_SETUP_FAILED: i32 = 77;

/// True if a test started this process.
pub fn is_child() -> bool {
    [CHILD_MARKER, ROLE].iter().any(|name| env::var_os(name).is_some())
}

/// Returns a test's full name in the test binary. `module` is the `module_path!()` of its file.
pub fn full_name(module: &str, test: &str) -> String {
    module.split_once("::").map_or_else(|| test.to_owned(), |(_, inner)| format!("{inner}::{test}"))
}

/// Reruns a test in a child process. Returns true in the child, and false in the parent once the
/// child has passed. Use it for tests of process-wide state, such as logs, metrics or memory.
pub fn in_own_process(module: &str, test: &str) -> bool {
    env::var_os(CHILD_MARKER).is_some()
        || run_in_child(
            Command::new(env::current_exe().expect("the test binary has a path")),
            module,
            test,
        )
}

/// Runs a test like [`in_own_process`], in a network namespace that `setup` prepares. Skips the
/// test if this user may not create one.
pub fn in_own_namespace(module: &str, test: &str, setup: &str) -> bool {
    if env::var_os(CHILD_MARKER).is_some() {
        return true;
    }
    let Some(mut command) = unshare_net() else { return false };
    let setup = format!("({setup}) || exit {NAMESPACE_SETUP_FAILED}; exec \"$0\" \"$@\"");
    command.args(["sh", "-c", &setup]);
    command.arg(env::current_exe().expect("the test binary has a path"));
    run_in_child(command, module, test)
}

/// Runs a test like [`in_own_process`], under Valgrind. Skips the test if that is not installed.
pub fn under_valgrind(module: &str, test: &str) -> bool {
    if env::var_os(CHILD_MARKER).is_some() {
        return true;
    }
    if Command::new("valgrind").arg("--version").output().is_err() {
        skip("needs valgrind");
        return false;
    }
    let mut command = Command::new("valgrind");
    command.arg("--tool=none").arg(env::current_exe().expect("the test binary has a path"));
    run_in_child(command, module, test)
}

/// A command that runs its arguments in a new network namespace, inside a user namespace if this
/// user needs one. `None` if neither is allowed; the test is then skipped.
pub fn unshare_net() -> Option<Command> {
    fn unshare(flags: &str) -> Command {
        let mut command = Command::new("unshare");
        command.arg(flags);
        command
    }
    let works =
        |flags: &&str| unshare(flags).arg("true").output().is_ok_and(|it| it.status.success());
    let flags = ["-n", "-rn"].into_iter().find(works);
    if flags.is_none() {
        skip("`unshare` cannot create a network namespace");
    }
    flags.map(unshare)
}

/// Runs one test with this command, which must pass. Always false, because the test has been run.
fn run_in_child(mut command: Command, module: &str, test: &str) -> bool {
    let home = RuntimeDir::new();
    command.args(["--exact", &full_name(module, test), "--nocapture", "--include-ignored"]);
    command.env(CHILD_MARKER, "yes").env("MOSAIK_RUNTIME_DIR", home.path());
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    if output.status.code() == Some(NAMESPACE_SETUP_FAILED) {
        skip(format!("cannot set up the network namespace: {err}"));
        return false;
    }
    assert!(output.status.success(), "{out}{err}");
    assert!(out.contains("1 passed"), "there is no test {test}: {out}");
    print!("{out}");
    // The other process reports its skips only to this one.
    err.lines()
        .filter_map(|line| line.strip_prefix("SKIPPED ")?.split_once(": "))
        .for_each(|(_, why)| skip(why));
    false
}
