//! Signals and terminals: `mosaik lock` beside `flock`, and the other commands that handle signals.

#![cfg(target_os = "linux")]

use std::{env, process::Command, thread};

use mosaik_testkit::{CommandOutput, Process};

use super::serving::{serve, stop};
use crate::host::{Host, has_programs};

const SHELL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/signals/shell.py");
const MOSAIK: &str = env!("CARGO_BIN_EXE_mosaik");

/// Each row runs for every combination of its signals and targets. The terminal sends INT and QUIT for
/// keys, and HUP when it is closed.
///
/// A result is the exit code or the fatal signal of the wrapper, and then the fate of the worker: it dies,
/// or reports the signals that it has caught, and exits when the test asks it to. `*` is the row's signal.
///
/// | kind | the command |
/// |---|---|
/// | `plain` | is a worker that catches nothing |
/// | `catching` | is a worker that catches all signals, and exits with 7 |
/// | `own-group` | is such a worker in a process group of its own, as `timeout` is |
/// | `script` | runs such a worker, and exits with 8 |
/// | `background` | starts a plain worker with `&`, which ignores INT and QUIT, and exits with 9 at the signal |
///
/// `flock` dies at once, and passes nothing on. `mosaik lock` differs on purpose, as `timeout` does: it
/// passes on a signal that the command has not got, and waits for the result. No worker outlives it.
/// HUP may ask for a reload, so it is passed on to the command alone, and an orphan gets TERM.
const TABLE: &str = "
    kind       | signals                | targets                | flock      | mosaik lock
    plain      | INT QUIT TERM HUP USR1 | group terminal         | *: dies    | *: dies
    plain      | INT QUIT TERM HUP USR1 | process                | *: exits   | *: dies
    catching   | INT                    | group terminal         | *: * exits | *: * exits
    catching   | QUIT TERM HUP USR1     | group terminal         | *: * exits | 7: * exits
    catching   | INT QUIT TERM HUP USR1 | process                | *: exits   | 7: * exits
    own-group  | INT                    | group terminal         | *: exits   | *: * exits
    own-group  | INT                    | process                | *: exits   | 7: * exits
    own-group  | QUIT TERM HUP USR1     | process group terminal | *: exits   | 7: * exits
    script     | INT TERM HUP           | group terminal         | *: * exits | *: * exits
    script     | QUIT                   | group terminal         | *: * exits | 8: * exits
    script     | TERM                   | process                | *: exits   | *: * exits
    script     | HUP                    | process                | *: exits   | *: TERM exits
    script     | INT QUIT               | process                | *: exits   | 8: * exits
    background | INT                    | group terminal         | *: exits   | *: dies
    background | QUIT                   | group terminal         | *: exits   | 9: dies
    background | TERM HUP               | group terminal         | *: dies    | 9: dies
    background | INT QUIT TERM HUP      | process                | *: exits   | 9: dies
";

/// Starts a member with these locks.
fn member_with_locks(host: &Host, locks: &[&str]) -> Process {
    let (member, _) = serve(host, "data --listen 127.0.0.1:0");
    for lock in locks {
        host.ok(&format!("create lock {lock}"));
    }
    member
}

/// Runs a program with the variables and the directory of the host, and returns its output.
fn run(host: &Host, program: &str, arguments: &[&str]) -> String {
    let mosaik = host.cli("");
    let mut command = Command::new(program);
    command.args(arguments).current_dir(host.0.path()).env_clear();
    command.envs(mosaik.get_envs().filter_map(|(name, value)| Some((name, value?))));
    CommandOutput::of(command.env("PATH", env::var_os("PATH").unwrap_or_default())).success()
}

fn on_terminal(host: &Host, scenario: &[&str], command: &[&str]) -> String {
    run(host, "python3", &[&["-SI", SHELL], scenario, command].concat())
}

/// Returns the words before a command that run it under `flock` and under `mosaik lock`.
fn wrappers(lock: &str) -> [Vec<&str>; 2] {
    [vec!["flock", lock], vec![MOSAIK, "lock", lock, "--ttl", "1h", "--"]]
}

fn check_row(host: &Host, row: &[&str]) {
    let [kind, signals, targets, flock, mosaik] = row[..] else { panic!("{row:?}") };
    for signal in signals.split(' ') {
        let exists = |target: &&str| *target != "terminal" || !["TERM", "USR1"].contains(&signal);
        for target in targets.split(' ').filter(exists) {
            let scenario = ["signal", signal, target, kind];
            let found = wrappers(kind).map(|wrapper| on_terminal(host, &scenario, &wrapper));
            assert_eq!(found, [flock, mosaik].map(|it| it.replace('*', signal)), "{scenario:?}");
        }
    }
}

#[test]
fn each_signal_target_and_kind_of_command_has_the_result_in_the_table() {
    if !has_programs(&["python3", "bash", "flock"]) {
        return;
    }
    let rows = TABLE.trim().lines().skip(1);
    let rows: Vec<Vec<_>> = rows.map(|row| row.split('|').map(str::trim).collect()).collect();
    let mut kinds: Vec<_> = rows.iter().map(|row| row[0]).collect();
    kinds.dedup();
    let host = Host::new();
    let _member = member_with_locks(&host, &kinds);
    thread::scope(|scope| {
        for rows in rows.chunk_by(|a, b| a[0] == b[0]) {
            scope.spawn(|| rows.iter().for_each(|row| check_row(&host, row)));
        }
    });
}

#[test]
fn job_control_pipelines_and_ignored_signals_work_as_under_flock() {
    if !has_programs(&["python3", "bash", "flock"]) {
        return;
    }
    let host = Host::new();
    let _member = member_with_locks(&host, &["job"]);
    let results = wrappers("job").map(|wrapper| {
        let bash = |script| run(&host, "bash", &[&["-c", script, "bash"], &wrapper[..]].concat());
        assert_eq!(on_terminal(&host, &["suspend"], &wrapper), "TSTP\nTTIN\ntyped\n5");
        assert_eq!(bash(r#"yes | "$@" cat | head -1; echo ${PIPESTATUS[1]}"#), "y\n141");
        assert_eq!(bash(r#""$@" sh -c 'kill -INT $$; exit 3' & wait $!; echo $?"#), "3");
        bash(r#"trap "" HUP INT USR1 CHLD; exec "$@" grep -E "SigIgn|SigBlk" /proc/self/status"#)
    });
    assert_eq!(results[0], results[1]);
}

/// Process 1 cannot die of its own signal, and its process group has no id in the namespace.
#[test]
fn the_first_process_of_a_container_exits_with_the_code_of_the_signal() {
    let unshare = ["--pid", "--fork", "--mount-proc", "--kill-child"];
    if !Command::new("unshare")
        .args(unshare)
        .arg("true")
        .output()
        .is_ok_and(|it| it.status.success())
    {
        return mosaik_testkit::skip("PID namespaces need root and `unshare`");
    }
    let host = Host::new();
    let _member = member_with_locks(&host, &["job"]);
    let shell = ["-c", r#"unshare "$@"; echo $?"#, "sh"];
    let lock = [MOSAIK, "lock", "job", "--", "sh", "-c", "kill 1; exec sleep 600"];
    assert_eq!(run(&host, "sh", &[&shell[..], &unshare, &lock].concat()), "143");
}

#[test]
fn ctrl_c_ends_the_calling_script_unless_it_is_the_normal_way_to_quit() {
    if !has_programs(&["python3", "bash"]) {
        return;
    }
    let host = Host::new();
    let _member = member_with_locks(&host, &["job"]);
    host.ok("create log events");
    for (command, prompt, expected) in [
        (r#"lock job -- sh -c 'trap "exit 1" INT; echo started; read line'"#, "started", "INT"),
        ("watch events", "Following", "INT"),
        ("tail events", "Following", "INT"),
        ("top", "\x1b[?1049h", "0"),
        ("node -n other --listen 127.0.0.1:0 --json", "started", "0"),
    ] {
        let script = format!(r#""$0" {command}; exit $?"#);
        let ending = on_terminal(&host, &["type", "INT", prompt], &["bash", "-c", &script, MOSAIK]);
        assert_eq!(ending, expected, "{command}");
    }
    let mut watch = host.follow("watch events");
    watch.signal("INT");
    assert_eq!(watch.exited().code(), Some(0), "a program that sends SIGINT gets an exit code");
}

#[test]
fn sighup_stops_a_server_only_if_its_terminal_is_closed() {
    if !has_programs(&["python3"]) {
        return;
    }
    let host = Host::new();
    let member = member_with_locks(&host, &[]);
    member.signal("HUP");
    member.wait_for_log("SIGHUP is ignored");
    stop(member);
    let command = [MOSAIK, "serve", "data", "--listen", "127.0.0.1:0", "--json"];
    assert_eq!(on_terminal(&host, &["type", "HUP", "started"], &command), "HUP");
}
