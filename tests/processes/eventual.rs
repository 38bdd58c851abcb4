//! Five processes with an eventual map converge after a partition, a SIGKILL and the return of an
//! old copy of a data directory.

use std::{collections::BTreeMap, fs, path::Path, time::Instant};

use mosaik::{collections::eventual::Map, discovery::EndpointAddr, *};
use mosaik_testkit::{Process, TempDir};

use crate::{
    common::no_auto_bootstrap,
    support::{Hosts, child_role, files_below, hosts},
};

/// The hosts on the smaller side of the partition are those below this index.
const SPLIT: u8 = 2;

/// The concurrent values of each key, in ascending order.
type Content = BTreeMap<String, Vec<u32>>;

/// The entry point of the child processes: applies `KEY=VALUE` and `KEY=`, and prints the content.
#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        let [dir, address, seeds @ ..] = words else { panic!("no such role: {words:?}") };
        let seeds: Vec<EndpointAddr> = seeds.iter().map(|it| it.parse().expect("a seed")).collect();
        let builder = Network::builder("eventual").with_data_dir(dir);
        let builder =
            builder.with_addresses(address.parse::<std::net::SocketAddr>().expect("an address"));
        let node = runtime
            .block_on(builder.with_discovery(no_auto_bootstrap().with_bootstrap(seeds)).build());
        let node = node.expect("a node");
        let map = Map::<String, u32>::new(&node, "map");
        child_role::say("address", format!("{}@{address}", node.local().id()));
        runtime.spawn(print_content(map.clone()));
        for line in told {
            let done = match line.split_once('=').expect("a command") {
                (key, "") => runtime.block_on(map.remove(&key.into())).is_ok(),
                (key, value) => runtime
                    .block_on(map.insert(key.into(), value.parse().expect("a number")))
                    .is_ok(),
            };
            child_role::say(&line, done);
        }
    });
}

async fn print_content(map: Map<String, u32>) {
    map.when().loaded().await;
    loop {
        let updated = map.when().updated();
        let mut content: Content =
            map.keys().map(|key| (key.clone(), map.conflicts(&key))).collect();
        content.values_mut().for_each(|values| values.sort_unstable());
        child_role::say("content", content);
        updated.await;
    }
}

/// Makes a process write, and waits until that is on its disk.
fn write(process: &mut Process, command: &str) {
    process.say(command);
    assert!(child_role::answer::<bool>(process, command), "{command}");
}

fn wait_for(process: &Process, expected: &[(&str, &[u32])]) {
    let expected: Content =
        expected.iter().map(|(key, all)| ((*key).into(), all.to_vec())).collect();
    process.find(&format!("{expected:?}"), |lines| {
        let last = lines.iter().rev().find_map(|line| line.strip_prefix("content: "))?;
        (serde_json::from_str::<Content>(last).ok()? == expected).then_some(())
    });
}

fn partition(hosts: &Hosts, cut: bool) {
    let turn = if cut { Hosts::swallow } else { Hosts::pass };
    for (a, b) in (0..SPLIT).flat_map(|a| (SPLIT..5).map(move |b| (a, b))) {
        turn(hosts, a, b).and_then(|()| turn(hosts, b, a)).expect("a route");
    }
}

fn copy(from: &Path, to: &Path) {
    for file in files_below(from) {
        let target = to.join(file.strip_prefix(from).expect("a file of the directory"));
        fs::create_dir_all(target.parent().expect("a parent")).expect("a directory");
        fs::copy(file, target).expect("a copy");
    }
}

#[test]
fn five_processes_converge_after_a_partition_a_kill_and_an_old_copy() {
    let Some(hosts) = hosts(5) else { return };
    let (dir, mut seeds) = (TempDir::new(), Vec::<String>::new());
    let mut start = |host: u8| {
        let (data, ip) = (dir.join(host.to_string()), hosts.addr(host));
        // The port is free, because each host has its own network namespace.
        let role = format!("{} {ip}:4400 {}", data.display(), seeds.join(" "));
        let mut command =
            child_role::command(module_path!(), Some((&hosts, host)), role.trim_end());
        let process = Process::start(
            &role,
            command.env("MOSAIK_RUNTIME_DIR", dir.join(format!("run{host}"))),
        );
        seeds.push(child_role::answer(&process, "address"));
        process
    };
    let mut all = [0, 1, 2, 3, 4].map(&mut start);
    write(&mut all[4], "removed=1");
    all[4].kill();
    copy(&dir.join("4"), &dir.join("old"));
    all[4] = start(4);
    write(&mut all[4], "later=1");
    all.iter().for_each(|process| wait_for(process, &[("later", &[1]), ("removed", &[1])]));

    partition(&hosts, true);
    write(&mut all[0], "both=1");
    write(&mut all[2], "both=2");
    write(&mut all[4], "removed=");
    write(&mut all[1], "left=1");
    wait_for(&all[3], &[("both", &[2]), ("later", &[1])]);
    // One member crashes after an acknowledged write, and one returns from the old copy.
    all[1].kill();
    all[1] = start(1);
    all[4].kill();
    fs::remove_dir_all(dir.join("4")).expect("the directory is removed");
    copy(&dir.join("old"), &dir.join("4"));
    all[4] = start(4);
    write(&mut all[4], "restored=1");

    let healed = Instant::now();
    partition(&hosts, false);
    let expected: [(_, &[_]); 4] =
        [("both", &[1, 2]), ("later", &[1]), ("left", &[1]), ("restored", &[1])];
    all.iter().for_each(|process| wait_for(process, &expected));
    println!("all five were equal {:?} after the partition began to heal", healed.elapsed());
}
