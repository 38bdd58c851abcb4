//! Runs `mosaik serve` with the commands and variables of `deploy/mosaik.*`, and without a secret.

use std::{collections::BTreeMap, fs, time::Duration};

use mosaik_testkit::{CommandOutput, TempDir};
use yaml_rust2::{Yaml, YamlLoader};

use crate::deploy::{
    host::{self, Host, Spec, set_access},
    manifest::{list, text, variable},
    stateful_set::secret,
    tutorial,
};

const UNIT: &str = include_str!("../../../deploy/mosaik.service");
const MANIFEST: &str = include_str!("../../../deploy/mosaik.yaml");
const USER: u32 = 990;

/// Starts three members, stops one, and checks that the others have the data.
fn run_members(command: &[&str], env: &BTreeMap<String, String>) {
    let Some(lan) = host::lan(3) else { return };
    let dir = TempDir::new();
    let data = command.last().expect("a directory");
    let (config_dir, file) = env["MOSAIK_SECRET_FILE"].rsplit_once('/').expect("a path");
    let config = dir.join("config");
    fs::create_dir(&config).expect("a directory");
    fs::write(config.join(file), secret()).expect("a file");
    set_access(&config.join(file), 0, USER, 0o640);
    // A single seed is a name for all members.
    let seeds = env["MOSAIK_BOOTSTRAP"].split(',').filter_map(|seed| seed.split(':').next());
    let names = (0..3).zip(seeds.cycle()).map(|(at, name)| format!("{} {name}\n", lan.addr(at)));
    let names: String = names.collect();
    let start = |index: u8| {
        let mut mounts = vec![(config.clone(), config_dir.to_owned())];
        for target in [*data, "/run/mosaik", "/tmp"] {
            let source = dir.join(format!("{index}{}", target.replace('/', "-")));
            fs::create_dir_all(&source).expect("a directory");
            set_access(&source, USER, USER, 0o700);
            mounts.push((source, target.to_owned()));
        }
        let spec = Spec {
            name: format!("member-{index}"),
            uid: USER,
            groups: vec![USER],
            env: env.clone(),
            mounts,
            command: command.iter().map(ToString::to_string).collect(),
            names: names.clone(),
        };
        Host::start(&lan, index, spec)
    };
    let mut hosts = [2, 0, 1].map(start);
    hosts[0].run("mosaik create map stock && mosaik put stock pears 1");
    hosts[1].run(&format!("mosaik groups {data} --wait redundant"));
    assert_eq!(hosts[1].run("curl -s 127.0.0.1:9400/ready"), "OK");
    hosts[0].stop(Duration::from_secs(30));
    assert_eq!(hosts[2].run("mosaik get stock pears"), "1");
}

/// Returns the lines of a file that are no comments, with `mosaik` for `kv`.
fn settings(file: &str) -> Vec<String> {
    let lines = file.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.map(|line| line.replace("kv", "mosaik")).collect()
}

fn container(manifest: &str) -> Yaml {
    let objects = YamlLoader::load_from_str(manifest).expect("YAML");
    let set = objects.iter().find(|object| text(&object["kind"]) == "StatefulSet");
    set.expect("a StatefulSet")["spec"]["template"]["spec"]["containers"][0].clone()
}

#[test]
fn the_unit_runs_three_members() {
    let values = |name: &'static str| UNIT.lines().filter_map(move |line| line.strip_prefix(name));
    let in_file = include_str!("../../../deploy/mosaik.env").lines();
    let variables = values("Environment=").flat_map(str::split_whitespace).chain(in_file);
    let variables = variables.filter(|line| !line.starts_with('#'));
    let env = variables.filter_map(|line| line.split_once('=')).map(|(k, v)| (k.into(), v.into()));
    let command: Vec<_> = values("ExecStart=").flat_map(str::split_whitespace).collect();
    run_members(&command, &env.collect());
}

#[test]
fn the_manifest_runs_three_members() {
    let container = container(MANIFEST);
    let command: Vec<_> = list(&container["command"]).iter().map(text).collect();
    run_members(&command, &list(&container["env"]).iter().map(variable).collect());
}

/// The tests of `deploy/kv.*` then hold for these files too.
#[test]
fn only_the_variables_differ_from_the_files_of_the_tutorial() {
    let unit = |file| {
        let mut lines = settings(file);
        lines.retain(|line| !line.starts_with("Environment=") && !line.starts_with("Description="));
        lines
    };
    assert_eq!(unit(UNIT), unit(include_str!("../../../deploy/kv.service")));
    let manifest = |file| {
        let file = settings(file).join("\n");
        let (before, rest) = file.split_once(" env:\n").expect("variables");
        format!("{before}{}", rest.split_once(" ports:\n").expect("ports").1)
    };
    assert_eq!(manifest(MANIFEST), manifest(include_str!("../../../deploy/kv.yaml")));
}

#[test]
fn nothing_leaves_loopback_without_a_secret_or_tickets() {
    let Some(lan) = host::lan(3) else { return };
    let home = TempDir::new();
    let host = tutorial::start(&lan, 0, &home);
    let options = [
        "--listen 4400",
        "--listen 127.0.0.1 --listen [::]:4400",
        "--listen-tcp 4400",
        "--http 0.0.0.0:4480",
        "--metrics 9400",
        "--bootstrap a,b,c",
        "--bootstrap tcp://b:4400 --listen 127.0.0.1",
        &format!("--external-addr {}:4400", host.addr),
        "--dht b:6881",
        "--port-mapping on",
    ];
    for options in options {
        let ran = CommandOutput::of(&mut host.command(&format!("mosaik serve data {options}")));
        let option = options.split(' ').next().expect("an option");
        ran.fails(2, &[option, "needs a secret or tickets"]);
    }
    let empty = "MOSAIK_SECRET= mosaik serve other --listen 4400";
    CommandOutput::of(&mut host.command(empty)).fails(2, &["secret"]);
    assert!(!home.join("data").exists());
}
