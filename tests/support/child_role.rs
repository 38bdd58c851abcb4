//! [Roles](mosaik_testkit::child_role) that run on tokio, locally or in a network namespace.

use std::{env, process::Command, sync::mpsc::Receiver};

use mosaik_sim::netns::Hosts;
#[allow(unused_imports, reason = "the stress tests use only some of these")]
pub(crate) use mosaik_testkit::child_role::{answer, configure, say};
use mosaik_testkit::{Process, child_role::role};
use tokio::runtime::Runtime;

/// Builds a command that runs this test binary in a role, locally or on one of `hosts`. `module` is
/// the `module_path!()` of the file that contains the `role` test.
pub(crate) fn command(module: &str, host: Option<(&Hosts, u8)>, role: &str) -> Command {
    let program = env::current_exe().expect("the test binary has a path");
    let command = match host {
        Some((hosts, index)) => hosts.command(index, program),
        None => Command::new(program),
    };
    configure(command, module, role)
}

/// Starts a role in a child process, locally or on one of `hosts`. See [`command`].
pub(crate) fn start(module: &str, host: Option<(&Hosts, u8)>, role: &str) -> Process {
    Process::start(role, &mut command(module, host, role))
}

/// Runs `part` with a runtime, the role's arguments and the input lines. Does nothing in the
/// parent.
pub(crate) fn run(part: impl FnOnce(&Runtime, &[&str], Receiver<String>)) {
    let Some((words, told)) = role() else { return };
    let runtime = Runtime::new().expect("a runtime");
    part(&runtime, &words.iter().map(String::as_str).collect::<Vec<_>>(), told);
}
