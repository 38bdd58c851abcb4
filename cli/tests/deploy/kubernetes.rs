//! The assumptions of `deploy/mosaik.yaml` about start order, names, probes and volumes.

use mosaik_testkit::blocking::eventually;

use crate::deploy::{
    console::{DEPLOYING, steps},
    host::{Host, has_all_users},
    manifest::{container, list, text},
    stateful_set::{StatefulSet, secret},
};

/// The data directory, which is the last argument of the container's command.
fn data_dir() -> String {
    text(list(&container()["command"]).last().expect("a command")).to_owned()
}

/// Returns the first command that a section of the page passes to `kubectl exec`.
fn command_in_pod(heading: &str) -> &'static str {
    let steps = steps(DEPLOYING, heading);
    steps.iter().find_map(|step| step.command.split_once(" -- ")).expect("a command").1
}

fn item(count: u32) -> String {
    format!(r#"{{"cents":1,"count":{count}}}"#)
}

fn put(pod: &Host, count: u32) {
    pod.run(&format!("mosaik put stock pears '{}'", item(count)));
}

/// Reads the pod's own replica.
fn assert_has(pod: &Host, count: u32) {
    let read = format!("mosaik get stock pears --stale --node $(mosaik key id {})", data_dir());
    assert_eq!(pod.run(&read), item(count));
}

/// Waits until a pod is unready for a reason that contains `text`, and checks that it is live.
fn assert_live_but_unready(set: &StatefulSet, pod: u32, text: &str) {
    eventually(|| match set.probe(pod, "readinessProbe") {
        Err(reason) if reason.contains(text) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(set.probe(pod, "livenessProbe"), Ok(()));
}

#[test]
fn pods_wait_for_their_name_and_each_other_and_stop_while_they_wait() {
    let Some(mut set) = StatefulSet::new() else { return };
    set.is_dns_stale = true;
    set.create(1);
    assert_live_but_unready(&set, 1, "seed");
    set.delete(1);

    // The first start needs all seeds, not only a majority.
    set.is_dns_stale = false;
    set.create(2);
    set.create(1);
    assert_live_but_unready(&set, 2, "seed");
    set.run("Check the cluster");
}

#[test]
fn a_rolling_update_waits_until_each_member_has_caught_up() {
    let Some(mut set) = StatefulSet::running() else { return };
    for pod in [2, 1, 0] {
        let old = set.pods[&pod].addr;
        set.delete(pod);
        put(&set.pods[&((pod + 1) % 3)], pod);
        set.create(pod);
        set.wait_until_ready(&[pod]);
        assert_has(&set.pods[&pod], pod);
        assert_ne!(set.pods[&pod].addr, old);
        let log = set.pods[&pod].process.log();
        assert!(!log.contains("chmod"), "the key and the secret are private:\n{log}");
    }
}

#[test]
fn all_pods_return_at_each_others_addresses() {
    let Some(mut set) = StatefulSet::running() else { return };
    put(&set.pods[&0], 7);
    set.is_dns_stale = true;
    for pod in 0..3 {
        set.kill(pod);
    }
    set.create(0);
    assert_live_but_unready(&set, 0, "quorum");
    set.is_dns_stale = false;
    set.reconcile();
    for pod in set.pods.values() {
        assert_has(pod, 7);
    }
}

#[test]
fn a_pod_with_a_new_volume_takes_over_the_old_vote() {
    let Some(mut set) = StatefulSet::running() else { return };
    put(&set.pods[&0], 1);
    set.run("Replace a volume");
    assert_has(&set.pods[&2], 1);
    set.kill(0);
    put(&set.pods[&1], 2);
}

#[test]
fn scaling_up_and_down_leaves_three_voters() {
    let Some(mut set) = StatefulSet::running() else { return };
    set.run("Scale");
    assert_eq!(set.pods.len(), 5);
    set.run("Scale down");
    let groups = set.pods[&0].run(&format!("mosaik groups {} --wait redundant", data_dir()));
    assert!(groups.contains(" 3/3 "), "{groups}");
}

#[test]
fn a_backup_is_restored_into_the_first_volume() {
    let Some(mut set) = StatefulSet::running() else { return };
    put(&set.pods[&0], 1);
    let save = command_in_pod("Back up").replace("> mosaik.backup", "| base64");
    let backup = set.pods[&0].run(&save);
    put(&set.pods[&0], 2);
    set.scale(0);
    set.delete_claim("data-mosaik-1");
    set.delete_claim("data-mosaik-2");

    let restore = command_in_pod("Restore");
    let script = format!("echo '{backup}' | base64 -d > mosaik.backup && {restore}");
    let output = set.run_with_volumes_of(0, &script);
    assert_eq!(output.contains("chown"), !has_all_users(), "only files of root need a new owner");
    for replicas in [1, 3] {
        set.scale(replicas);
        set.reconcile();
    }
    assert_has(&set.pods[&2], 1);
}

#[test]
fn a_rotated_secret_reaches_running_pods() {
    let Some(set) = StatefulSet::running() else { return };
    let old = set.secret();
    let new = secret();
    for (step, content) in [format!("{old}\n{new}"), new].iter().enumerate() {
        set.set_secret(content);
        for pod in set.pods.values() {
            pod.process.find_err("a reload", |lines| {
                let mut reloads = lines.iter().filter(|line| line.contains("reloaded the network"));
                reloads.nth(step).map(drop)
            });
        }
    }
    put(&set.pods[&0], 1);
}
