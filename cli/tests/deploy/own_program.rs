//! Runs the tutorial's service with `deploy/mosaik.*`, adapted as their page describes.

use std::{collections::BTreeMap, fs, time::Duration};

use mosaik_testkit::TempDir;
use yaml_rust2::{Yaml, YamlLoader};

use crate::deploy::{
    console::DEPLOYING,
    host::{self, Host, Spec, set_access},
    manifest::{list, text, variable},
    stateful_set::secret,
};

const UNIT: &str = include_str!("../../../deploy/mosaik.service");
const MANIFEST: &str = include_str!("../../../deploy/mosaik.yaml");
const ITEM: &str = r#"{"cents":90,"count":5}"#;
const USER: u32 = 990;

/// Starts three members, stops one, and checks that the others have the data.
fn run_members(command: &[&str], env: &BTreeMap<String, String>) {
    assert!(command[0].ends_with("kv"), "{command:?}");
    let Some(lan) = host::lan(3) else { return };
    let dir = TempDir::new();
    let data = command.last().expect("a directory");
    let (config_dir, file) = env["MOSAIK_SECRET_FILE"].rsplit_once('/').expect("a path");
    let config = dir.join("config");
    fs::create_dir(&config).expect("a directory");
    fs::write(config.join(file), secret()).expect("a file");
    set_access(&config.join(file), 0, USER, 0o640);
    // A single seed is a name for all members.
    let seeds = env["MOSAIK_BOOTSTRAP"].split(',');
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
    hosts[0].run(&format!("mosaik put stock pears '{ITEM}' -n kv"));
    hosts[1].run(&format!("mosaik groups {data} --wait redundant"));
    assert_eq!(hosts[1].run("curl -s 127.0.0.1:9400/ready"), "OK");
    hosts[0].stop(Duration::from_secs(30));
    assert_eq!(hosts[2].run("mosaik get stock pears -n kv"), ITEM);
}

/// Makes the replacements that the page's last table lists.
fn adapted(file: &str) -> String {
    let (_, table) = DEPLOYING.split_once("| replace | with |").expect("a table");
    let mut file = file.to_owned();
    for row in table.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<_> = row.split('`').collect();
        file = file.replace(cells[1], cells[3]);
    }
    file
}

fn container(manifest: &str) -> Yaml {
    let objects = YamlLoader::load_from_str(manifest).expect("YAML");
    let set = objects.iter().find(|object| text(&object["kind"]) == "StatefulSet");
    set.expect("a StatefulSet")["spec"]["template"]["spec"]["containers"][0].clone()
}

#[test]
fn the_unit_runs_three_members() {
    let unit = adapted(UNIT);
    let env_file = adapted(include_str!("../../../deploy/mosaik.env"));
    let values = |name: &'static str| unit.lines().filter_map(move |line| line.strip_prefix(name));
    let variables = values("Environment=").flat_map(str::split_whitespace).chain(env_file.lines());
    let variables = variables.filter(|line| !line.starts_with('#'));
    let env = variables.filter_map(|line| line.split_once('=')).map(|(k, v)| (k.into(), v.into()));
    let command: Vec<_> = values("ExecStart=").flat_map(str::split_whitespace).collect();
    run_members(&command, &env.collect());
}

#[test]
fn the_manifest_runs_three_members() {
    let container = container(&adapted(MANIFEST));
    let command: Vec<_> = list(&container["command"]).iter().map(text).collect();
    run_members(&command, &list(&container["env"]).iter().map(variable).collect());
}
