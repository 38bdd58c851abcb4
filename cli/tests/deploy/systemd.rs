//! Runs `deploy/mosaik.service` with the command, variables and directories that systemd would give it.

use std::{fs, process::Command, time::Duration};

use mosaik_sim::netns::Hosts;
use mosaik_testkit::{TempDir, blocking::eventually};

use crate::deploy::{
    console::{DEPLOYING, steps},
    host::{self, Host, Spec, set_access},
    stateful_set::secret,
};

const UNIT: &str = include_str!("../../../deploy/mosaik.service");
const ENV_FILE: &str = include_str!("../../../deploy/mosaik.env");
/// The id that the tests give to the service's user and group.
const USER: u32 = 990;

/// Returns the values of a setting of the unit.
fn settings(name: &str) -> impl Iterator<Item = &'static str> {
    UNIT.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
}

fn setting(name: &str) -> &'static str {
    settings(name).next().expect(name)
}

/// Returns the service's variables. The file overrides the unit.
fn variables() -> impl Iterator<Item = (&'static str, &'static str)> {
    let in_file = ENV_FILE.lines().filter(|line| !line.starts_with('#'));
    let in_unit = settings("Environment").flat_map(str::split_whitespace);
    in_unit.chain(in_file).filter_map(|it| it.split_once('='))
}

fn variable(name: &str) -> &'static str {
    variables().filter(|it| it.0 == name).last().expect(name).1
}

/// Returns the name of a host in the list of seeds.
fn host_name(index: u8) -> &'static str {
    variable("MOSAIK_BOOTSTRAP").split(',').nth(index.into()).expect("three seeds")
}

/// Starts the service on a host. `dir` keeps the directories of all hosts.
fn start(lan: &Hosts, dir: &TempDir, index: u8, secret: &str) -> Host {
    let name = host_name(index);
    let (config_dir, file) = variable("MOSAIK_SECRET_FILE").rsplit_once('/').expect("a path");
    let config = dir.join(name).join("config");
    fs::create_dir_all(&config).expect("a directory");
    fs::write(config.join(file), secret).expect("a file");
    set_access(&config.join(file), 0, USER, 0o640);
    let mut mounts = vec![(config, config_dir.to_owned())];
    for (kind, parent) in [("StateDirectory", "/var/lib"), ("RuntimeDirectory", "/run")] {
        let source = dir.join(name).join(kind);
        let mode = u32::from_str_radix(setting(&format!("{kind}Mode")), 8).expect("a mode");
        fs::create_dir_all(&source).expect("a directory");
        set_access(&source, USER, USER, mode);
        mounts.push((source, format!("{parent}/{}", setting(kind))));
    }
    let spec = Spec {
        name: name.into(),
        uid: USER,
        groups: vec![USER],
        env: variables().map(|(name, value)| (name.into(), value.into())).collect(),
        mounts,
        command: setting("ExecStart").split(' ').map(String::from).collect(),
        // At boot, no other name resolves yet.
        names: names(lan, index).lines().nth(index.into()).expect("its own line").into(),
    };
    Host::start(lan, index, spec)
}

/// Returns `/etc/hosts`. As on Debian, a host's own name has a loopback address.
fn names(lan: &Hosts, own: u8) -> String {
    let addr = |index| if index == own { [127, 0, 1, 1].into() } else { lan.addr(index) };
    (0..3).map(|index| format!("{} {}\n", addr(index), host_name(index))).collect()
}

#[test]
fn systemd_accepts_the_unit() {
    let dir = TempDir::new();
    let program = setting("ExecStart").split(' ').next().expect("a program");
    dir.write("mosaik.service", UNIT.replace(program, env!("CARGO_BIN_EXE_mosaik")));
    let mut verify = Command::new("systemd-analyze");
    let Ok(output) = verify.arg("verify").arg(dir.join("mosaik.service")).output() else {
        return mosaik_testkit::skip("needs systemd-analyze");
    };
    // An unknown setting is only a warning. Other lines are about the units of this machine.
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && !warnings.contains("mosaik.service"), "{warnings}");
}

#[test]
fn the_page_installs_what_the_unit_needs() {
    let commands = steps(DEPLOYING, "Install the unit");
    let secret = variable("MOSAIK_SECRET_FILE");
    for needed in [setting("User"), setting("EnvironmentFile"), secret] {
        let mut targets = commands.iter().filter_map(|step| step.command.rsplit(' ').next());
        assert!(targets.any(|target| target == needed), "no command creates {needed}");
    }
}

#[test]
fn the_service_does_not_start_without_a_secret() {
    let Some(lan) = host::lan(3) else { return };
    let dir = TempDir::new();
    let mut host = start(&lan, &dir, 0, "");
    host.process.wait_for_log(variable("MOSAIK_SECRET_FILE"));
    assert!(!host.process.exited().success());
}

#[test]
fn hosts_boot_before_their_names_resolve_and_restart_in_turn() {
    let Some(lan) = host::lan(3) else { return };
    let dir = TempDir::new();
    let secret = secret();
    let mut hosts = [0, 1, 2].map(|index| start(&lan, &dir, index, &secret));
    let ready = format!("curl -s {}/ready; true", variable("MOSAIK_METRICS"));
    for host in &hosts {
        eventually(|| {
            let reason = host.run(&ready);
            if reason.contains("seed") { Ok(()) } else { Err(reason) }
        });
    }
    for (index, host) in (0..).zip(&hosts) {
        host.set_names(&names(&lan, index));
    }
    let timeout = host::timeout_variable();
    // An operator's shell does not have the service's variables.
    let check = |host: &Host| {
        for step in steps(DEPLOYING, "Check the hosts") {
            let command = step.command.strip_prefix("sudo ").expect("root runs the commands");
            let output = host.run(&format!("env -i PATH=$PATH {timeout} {command}"));
            assert!(step.output.is_empty() || output == step.output.join("\n"));
        }
    };
    check(&hosts[0]);
    // With the service's variables, `top` gets the reports of all hosts.
    eventually(|| {
        let shown = hosts[0].run("mosaik top --once --json; true");
        if shown.matches(r#""state":"up","rtt_ms""#).count() == 3 { Ok(()) } else { Err(shown) }
    });
    let grace = Duration::from_secs(setting("TimeoutStopSec").parse().expect("seconds"));
    for (index, host) in (0..).zip(&mut hosts) {
        host.stop(grace);
        *host = start(&lan, &dir, index, &secret);
        host.set_names(&names(&lan, index));
        check(host);
    }
}
