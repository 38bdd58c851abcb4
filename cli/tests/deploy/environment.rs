//! Compares a program that calls `with_env` with `mosaik serve`, in the same environment.

use std::{
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    process::Command,
};

use mosaik_testkit::{CommandOutput, RuntimeDir, TempDir, example, reserved_addr};

use crate::common::clear_env;

const CLI: &str = env!("CARGO_BIN_EXE_mosaik");

/// Returns `PROGRAM serve data` on loopback, with these variables.
fn serve(program: impl AsRef<std::ffi::OsStr>, home: &TempDir, env: &[(&str, &str)]) -> Command {
    let mut command = Command::new(program);
    clear_env(&mut command).current_dir(home.path()).args(["serve", "data"]);
    command.env("MOSAIK_RUNTIME_DIR", home.join("run"));
    command.envs([("MOSAIK_MDNS", "off"), ("MOSAIK_PORT_MAPPING", "off")]);
    command.env("MOSAIK_LISTEN", "127.0.0.1:0").envs(env.iter().copied());
    command
}

/// A new restriction of `serve` fails this test until `with_env` knows it.
#[test]
fn node_07_no_restriction_of_serve_is_ignored() {
    let help = CommandOutput::of(Command::new(CLI).args(["serve", "--help"])).success();
    let (of_node, _of_gateway) = help.split_once("\nHTTP:").expect("a heading");
    let marked = of_node.split("[restriction] [env: ").skip(1);
    let variables = Vec::from_iter(marked.filter_map(|rest| rest.split(']').next()));
    assert!(variables.contains(&"MOSAIK_RIGHTS"), "{help}");
    for variable in variables {
        let expected = match variable {
            "MOSAIK_SECRET_FILE" => "cannot use the network secret file".into(),
            "MOSAIK_STRICT" => "strict access needs credentials".into(),
            _ => format!("{variable} is set, but this program does not apply it"),
        };
        let home = TempDir::new();
        CommandOutput::of(&mut serve(example("kv"), &home, &[(variable, "on")]))
            .fails(1, &[&expected]);
    }
}

#[test]
fn node_07_an_invalid_value_has_the_cause_that_serve_gives() {
    for (variable, value, cause) in [
        ("MOSAIK_LISTEN", "host", "expected a port or an IP address, such as 4400,"),
        ("MOSAIK_LISTEN_TCP", "1,x", "expected a port or an IP address, such as 4400,"),
        ("MOSAIK_METRICS", "0", "expected a port or an IP address, such as 9400"),
        ("MOSAIK_TAG", "a,,b", "the value must not be empty"),
        ("MOSAIK_EXISTING", "maybe", "value was not a boolean"),
        ("MOSAIK_SERVE_FOUNDERS", "0", "in 1..=255"),
    ] {
        let home = TempDir::new();
        let env = [(variable, value)];
        CommandOutput::of(&mut serve(CLI, &home, &env)).fails(2, &[cause]);
        CommandOutput::of(&mut serve(example("kv"), &home, &env)).fails(1, &[variable, cause]);
        assert!(!home.join("data").exists());
    }
}

#[test]
fn a_port_that_is_in_use_is_reported_with_its_variable() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let addr = socket.local_addr().unwrap().to_string();
    CommandOutput::of(&mut serve(example("kv"), &TempDir::new(), &[("MOSAIK_LISTEN", &addr)]))
        .fails(1, &["could not be bound", "choose others with MOSAIK_LISTEN"]);
}

#[test]
fn node_07_a_secret_and_a_fixed_port_add_a_tcp_listener() {
    let secret = ("MOSAIK_SECRET", "8d1f0c6b7a52e94311fe02cd59b7a6e3");
    for program in [CLI.into(), example("kv")] {
        let warns_and_listens = |addr: SocketAddr, env: &[(&str, &str)]| {
            let (home, runtime) = (TempDir::new(), RuntimeDir::new());
            let mut command = serve(&program, &home, env);
            let node = runtime.start("member", command.env("MOSAIK_LISTEN", addr.to_string()));
            node.wait_for_log("group is online");
            let warns = node.log().contains("the default TCP port is not available");
            (warns, TcpStream::connect(addr).is_ok())
        };
        assert_eq!(warns_and_listens(reserved_addr(), &[secret]), (false, true));
        assert_eq!(warns_and_listens(reserved_addr(), &[]), (false, false));
        let off = [secret, ("MOSAIK_LISTEN_TCP", "off")];
        assert_eq!(warns_and_listens(reserved_addr(), &off), (false, false));

        let taken = TcpListener::bind(reserved_addr()).unwrap();
        assert!(warns_and_listens(taken.local_addr().unwrap(), &[secret]).0);
    }
}

#[test]
fn top_shows_the_name_and_the_tags_of_the_environment() {
    let home = TempDir::new();
    let runtime = RuntimeDir::new();
    let env = [
        ("MOSAIK_NAME", "till-7\r"),
        ("MOSAIK_TAG", "checkout, europe"),
        ("MOSAIK_INSPECTION", "anybody"),
        ("MOSAIK_BOOTSTRP", "a"),
    ];
    let node = runtime.start("kv", &mut serve(example("kv"), &home, &env));
    node.wait_for_log("MOSAIK_BOOTSTRP is ignored");
    node.wait_for_log("group is online");

    let mut top = Command::new(CLI);
    clear_env(&mut top).env("MOSAIK_RUNTIME_DIR", runtime.path()).args(["top", "--json", "--once"]);
    top.envs([("MOSAIK_MDNS", "off"), ("MOSAIK_PORT_MAPPING", "off")]);
    let shown = CommandOutput::of(&mut top).success();
    for text in ["\"till-7\"", "\"checkout\"", "\"europe\""] {
        assert!(shown.contains(text), "{text} in {shown}");
    }
}
