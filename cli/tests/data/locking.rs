//! `mosaik lock`: what its command gets, and when it is stopped.

#![cfg(target_os = "linux")]

use std::{env, path::Path};

use mosaik_testkit::{CommandOutput, Process, blocking::eventually};

use crate::{
    data::service::Service,
    host::{Host, has_programs},
};

/// Prints the ids of itself, of a child in another session, and of an orphan. All ignore SIGTERM.
const STUBBORN: &str =
    r#"trap "" TERM; setsid sleep 600 & echo $$ $! $(sleep 600 >/dev/null & echo $!); wait"#;

/// Types Ctrl-C at the command of its arguments, and then sends that SIGUSR1.
const TERMINAL: &str = r#"
import os, pty, signal, sys
child, terminal = pty.fork()
if child == 0:
    os.execv(sys.argv[1], sys.argv[1:])
lines = open(terminal)
lines.readline()
os.write(terminal, b"\x03")
lines.readline()
os.kill(child, signal.SIGUSR1)
print(lines.readline())
os.waitpid(child, 0)
"#;

/// Prints the first two of SIGINT and SIGUSR1 that it gets. An argument gives it a process group.
const RECORDER: &str = r#"
import os, signal, sys
if sys.argv[1:]:
    os.setpgid(0, 0)
wanted = {signal.SIGINT, signal.SIGUSR1}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
print("ready", flush=True)
for _ in range(2):
    print(signal.sigwait(wanted).name, flush=True)
"#;

fn lock(host: &Host, options: &str, script: &str) -> std::process::Command {
    let mut command = host.cli(&format!("lock till {options} -- sh -c"));
    command.arg(script).env("PATH", env::var_os("PATH").unwrap_or_default());
    command
}

fn run(host: &Host, options: &str, script: &str) -> CommandOutput {
    CommandOutput::of(&mut lock(host, options, script))
}

/// Starts [`STUBBORN`] under the lock, and returns the ids of its processes.
fn start_stubborn(host: &Host) -> (Process, String) {
    let holder = Process::start("holder", &mut lock(host, "--ttl 4s", STUBBORN));
    let ids = holder.next_line();
    assert_eq!(running(&ids), 3, "{ids}");
    (holder, ids)
}

fn running(ids: &str) -> usize {
    ids.split(' ').filter(|id| Path::new("/proc").join(id).exists()).count()
}

#[test]
fn the_command_gets_its_input_and_a_rising_token_and_decides_the_exit_code() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let token = || run(&host, "", "echo $MOSAIK_LOCK_TOKEN").success().parse::<u64>().unwrap();
    assert!(token() < token());
    let mut cat = lock(&host, "--wait 0", "cat; echo $MOSAIK_LOCK_NAME; exit 42");
    let ran = CommandOutput::with_input(&mut cat, "input ");
    assert_eq!((ran.code, ran.out.trim()), (42, "input till"));
    assert_eq!(run(&host, "--wait 0", "kill -USR1 $$").code, 138);
    host.mosaik("lock till --wait 0 -- /missing").fails(127, &["cannot run"]);
    host.mosaik("lock stock -- /missing").fails(2, &["not a lock"]);
    host.mosaik("lock till --ttl 10ms -- /missing").fails(2, &["ttl_ms"]);
}

#[test]
fn others_wait_until_a_signal_has_ended_the_command_and_its_children() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    let script = r#"trap "exit 9" TERM; sleep 600 & echo $!; wait"#;
    let holder = Process::start("holder", &mut lock(&host, "--ttl 1m", script));
    let child = holder.next_line();
    for wait in ["0", "200ms"] {
        run(&host, &format!("--wait {wait}"), "echo ran").fails(1, &["taken"]);
    }
    let has_waiters = |count| host.ok("get till").contains(&format!(r#""waiters":{count}"#));
    let impatient = Process::start("impatient", &mut lock(&host, "--ttl 1h", "echo ran"));
    eventually(|| has_waiters(1));
    let next = Process::start("next", &mut lock(&host, "", &format!("test ! -e /proc/{child}")));
    eventually(|| has_waiters(2));
    impatient.signal("INT");
    assert_eq!(impatient.finish().code, 130);
    holder.signal("TERM");
    assert_eq!((holder.finish().code, next.finish().code), (9, 0));
}

#[test]
fn a_signal_ends_the_wait_although_the_request_cannot_be_withdrawn() {
    let host = Host::new();
    let service = Service::start(&host, "a");
    host.ok(r#"request till lock {"ttl_ms":3600000}"#);
    let waiter = Process::start("waiter", &mut lock(&host, "--ttl 1h --timeout 1h", "echo ran"));
    eventually(|| host.ok("get till").contains(r#""waiters":1"#));
    drop(service);
    waiter.signal("TERM");
    assert_eq!(waiter.finish().code, 143);
}

#[test]
fn ctrl_c_reaches_the_command_once() {
    if !has_programs(&["python3"]) {
        return;
    }
    let host = Host::new();
    let _service = Service::start(&host, "a");
    for group in [None, Some("own")] {
        let mosaik = host.cli("lock till -- python3 -c");
        let mut terminal = std::process::Command::new("python3");
        terminal.args(["-c", TERMINAL]).arg(mosaik.get_program()).args(mosaik.get_args());
        terminal.arg(RECORDER).args(group).current_dir(&*host.0);
        terminal.envs(mosaik.get_envs().filter_map(|(name, value)| Some((name, value?))));
        terminal.env("PATH", env::var_os("PATH").unwrap_or_default());
        assert_eq!(CommandOutput::of(&mut terminal).success().trim(), "SIGUSR1", "{group:?}");
    }
}

#[test]
fn the_command_of_a_killed_or_paused_client_ends_before_the_next_one_starts() {
    let host = Host::new();
    let _service = Service::start(&host, "a");
    for signal in ["KILL", "STOP"] {
        let (holder, ids) = start_stubborn(&host);
        holder.signal(signal);
        run(&host, "", &format!("for id in {ids}; do test ! -e /proc/$id || exit 7; done"))
            .success();
        if signal == "STOP" {
            holder.signal("CONT");
            holder.finish().fails(4, &["lock was lost"]);
        }
    }
}

#[test]
fn the_command_is_stopped_if_the_lock_is_taken_away_or_cannot_be_renewed() {
    let host = Host::new();
    let mut service = Some(Service::start(&host, "a"));
    for is_reachable in [true, false] {
        let (holder, ids) = start_stubborn(&host);
        if is_reachable {
            let state: serde_json::Value = serde_json::from_str(&host.ok("get till")).unwrap();
            host.ok(&format!(r#"request till unlock {{"token":{}}}"#, state["token"]));
        } else {
            drop(service.take());
        }
        holder.finish().fails(4, &["stopping the command"]);
        assert_eq!(running(&ids), 0);
    }
}

#[test]
fn a_failed_renewal_names_a_key_that_the_command_has_inherited() {
    let host = Host::new();
    let service = Service::start(&host, "a");
    let mut command = lock(&host, "--ttl 4s", "echo running; exec sleep 600");
    let holder = Process::start("holder", command.env("MOSAIK_GUEST_KEY", "shared.key"));
    holder.next_line();
    drop(service);
    holder.finish().fails(4, &["inherited MOSAIK_GUEST_KEY"]);
}
