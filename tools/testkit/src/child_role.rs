//! Runs a part of a test, called a role, in a child process.
//!
//! The test binary starts itself again with [`command`]. The child runs only the test named `role`,
//! which gets its arguments from [`run`]. It prints its results and reads commands from standard
//! input. It exits when that closes, so it cannot outlive a killed test.

use std::{
    env,
    io::{BufRead, stdin},
    process::{Command, exit},
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::{Duration, Instant},
};

use serde::{Serialize, de::DeserializeOwned};
use tokio::runtime::Runtime;

use super::{Hosts, Process, alone::full_name};

pub(super) const ROLE: &str = "MOSAIK_TEST_ROLE";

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

/// Configures a command that starts this test binary to run a role.
pub(crate) fn configure(mut command: Command, module: &str, role: &str) -> Command {
    let test = full_name(module, "role");
    command.args(["--exact", &test, "--nocapture", "--test-threads", "1"]).env(ROLE, role);
    command
}

/// Returns this child process's role arguments and input lines, or `None` in the parent.
fn role() -> Option<(Vec<String>, Receiver<String>)> {
    let role = env::var(ROLE).ok()?;
    // The test harness has begun a line, which this one ends.
    println!();
    let (tell, told) = sync_channel(16);
    thread::spawn(move || {
        for line in stdin().lock().lines().map_while(Result::ok) {
            let _ = tell.send(line);
        }
        exit(0);
    });
    Some((role.split(' ').map(str::to_owned).collect(), told))
}

/// Runs `part` with a runtime, the role's arguments and the input lines. Does nothing in the
/// parent.
pub(crate) fn run(part: impl FnOnce(&Runtime, &[&str], Receiver<String>)) {
    let Some((words, told)) = role() else { return };
    let runtime = Runtime::new().expect("a runtime");
    part(&runtime, &words.iter().map(String::as_str).collect::<Vec<_>>(), told);
}

/// Prints a labelled value, which the parent reads with [`answer`].
pub(crate) fn say(word: &str, value: impl Serialize) {
    println!("{word}: {}", serde_json::to_string(&value).expect("the value serializes to JSON"));
}

/// Waits for the value that a process prints with this label.
///
/// # Panics
/// Panics if it is not printed within `timeout`.
pub(crate) fn answer<T: DeserializeOwned>(process: &Process, word: &str, timeout: Duration) -> T {
    process.find(word, Instant::now() + timeout, |lines| {
        let text = lines.iter().find_map(|line| line.strip_prefix(word)?.strip_prefix(": "))?;
        Some(serde_json::from_str(text).expect(text))
    })
}
