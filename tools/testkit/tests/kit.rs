//! Tests that the kit's waits end, and say why, when they should.
#![cfg(unix)]

use std::{
    collections::BTreeSet,
    env,
    future::pending,
    net::{SocketAddr, TcpListener, UdpSocket},
    process::Command,
};

use mosaik_testkit::{
    CommandOutput, Process, blocking, child_role, eventually, eventually_async, reserved_addr,
};

const ADDRS: usize = 100;

fn shell(script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", script]);
    command
}

fn role_command(role: &str) -> Command {
    let program = env::current_exe().expect("the test binary has a path");
    child_role::configure(Command::new(program), module_path!(), role)
}

fn reserve_many() -> BTreeSet<SocketAddr> {
    (0..ADDRS).map(|_| reserved_addr()).collect()
}

/// The child processes of the other tests.
#[test]
fn role() {
    let Some((words, _)) = child_role::role() else { return };
    match &*words[0] {
        "future" => blocking::soon(pending()),
        "condition" => blocking::eventually(|| Err("no leader")),
        "process" => Process::start("cat", &mut Command::new("cat")).wait_for_log("ready"),
        "reserve" => child_role::say("addrs", reserve_many()),
        other => panic!("unknown role {other}"),
    }
}

#[test]
fn a_hung_wait_follows_the_time_factor_and_names_its_caller() {
    for (role, reason) in [("future", ""), ("condition", "no leader"), ("process", "ready")] {
        let mut child = Process::start(role, role_command(role).env("TIME_FACTOR", "0.001"));
        child.exited();
        child.finish().fails(101, &["timed out after 120ms", file!(), reason]);
    }
}

#[test]
fn a_check_is_repeated_until_it_has_a_value() {
    let mut numbers = 1..;
    let mut check = || numbers.next().filter(|number| number % 3 == 0);
    assert_eq!(blocking::eventually(&mut check), 3);
    assert_eq!(blocking::soon(eventually(&mut check)), 6);
    assert_eq!(blocking::soon(eventually_async(async || check())), 9);
}

#[test]
#[should_panic = "its output ended"]
fn waiting_for_a_process_that_has_ended_fails_before_the_timeout() {
    Process::start("sh", &mut shell("echo failed")).wait_for_line("ready");
}

#[test]
fn each_line_is_read_once_and_can_still_be_found() {
    let process = Process::start("sh", &mut shell("printf 'a\\n\\nb\\n7\\nc'"));
    assert_eq!(process.next_line(), "a");
    assert_eq!(process.next_line(), "");
    assert_eq!(process.find_next("a number", |line| line.parse::<u8>().ok()), 7);
    assert_eq!(process.next_line(), "c");
    assert_eq!(process.wait_for_line("a"), "a");
}

#[test]
fn the_output_of_a_command_is_exact() {
    let input = "more than a pipe holds\r\n".repeat(10_000) + "end";
    let output = CommandOutput::with_input(&mut shell("cat; echo why >&2; exit 3"), &*input);
    output.fails(3, &["why\n"]);
    assert!(output.out == input);
}

#[test]
fn reserved_addresses_are_free_and_distinct_across_processes() {
    let ours = reserve_many();
    assert_eq!(ours.len(), ADDRS);
    let child = Process::start("reserve", &mut role_command("reserve"));
    assert!(ours.is_disjoint(&child_role::answer(&child, "addrs")));
    for addr in ours {
        TcpListener::bind(addr).expect("the TCP port is free");
        UdpSocket::bind(addr).expect("the UDP port is free");
    }
}
