//! Runs a part of a test, called a role, in a child process.
//!
//! The test binary starts itself again with [`configure`]. The child runs only the test named
//! `role`, which gets its arguments from [`role`]. It prints its results and reads commands from
//! standard input. It exits when that closes, so it cannot outlive a killed test.

use std::{
    env,
    io::{BufRead, stdin},
    process::{Command, exit},
    sync::mpsc::{Receiver, sync_channel},
    thread,
};

use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Process,
    alone::{ROLE, full_name},
};

/// Configures a command that starts this test binary to run a role. `module` is the
/// `module_path!()` of the file that contains the `role` test.
pub fn configure(mut command: Command, module: &str, role: &str) -> Command {
    let test = full_name(module, "role");
    command.args(["--exact", &test, "--nocapture", "--test-threads", "1"]).env(ROLE, role);
    command
}

/// Returns this child process's role arguments and input lines, or `None` in the parent.
pub fn role() -> Option<(Vec<String>, Receiver<String>)> {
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

/// Prints a labelled value, which the parent reads with [`answer`].
pub fn say(word: &str, value: impl Serialize) {
    println!("{word}: {}", serde_json::to_string(&value).expect("the value serializes to JSON"));
}

/// Waits for the value that a process prints with this label.
#[track_caller]
pub fn answer<T: DeserializeOwned>(process: &Process, word: &str) -> T {
    process.find(word, |lines| {
        let text = lines.iter().find_map(|line| line.strip_prefix(word)?.strip_prefix(": "))?;
        Some(serde_json::from_str(text).expect(text))
    })
}
