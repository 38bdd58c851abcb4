//! The permissions of a data directory, and the node that its commands reach.

use std::{
    fs::{self, Permissions},
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _, chown},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::Command,
};

use mosaik::{
    Network,
    collections::{Map, eventual},
};
use mosaik_testkit::{Process, soon};

use crate::host::Host;

/// Returns all files and directories below `dir`, each directory before its contents.
fn below(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.flat_map(|entry| [vec![entry.path()], below(&entry.path())].concat()).collect()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").mode() & 0o7777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("permitted");
}

async fn start(host: &Host) -> (Network, Map<u8, u8>) {
    let node: Network =
        host.builder("").with_data_dir(host.0.join("data")).build().await.expect("a node");
    let map = Map::new(&node, "map");
    soon(map.when().online()).await;
    soon(map.insert(1, 1)).await.expect("committed");
    host.expect_output("groups data --wait online", 0, &[]).await;
    (node, map)
}

/// STORE-93
#[tokio::test(flavor = "multi_thread")]
async fn nothing_on_a_mounted_volume_is_open_to_other_users() {
    let host = Host::new();
    let data = host.0.join("data");
    fs::create_dir(&data).unwrap();
    set_mode(&data, 0o755);
    let (node, map) = start(&host).await;
    let notes = eventual::Map::<u8, u8>::new(&node, "notes");
    soon(notes.insert(1, 1)).await.unwrap();
    let deleted = Map::<u8, u8>::new(&node, "deleted");
    soon(deleted.insert(1, 1)).await.unwrap();
    soon(deleted.delete()).await.unwrap();
    for words in ["compact data", "backup data data/file"] {
        host.expect_output(words, 0, &[]).await;
    }
    soon(node.shutdown()).await;
    for words in ["recover data --yes", "restore data/file data --replace --yes"] {
        host.expect_output(words, 0, &["The old files are in"]).await;
    }
    let open: Vec<_> = below(&data).into_iter().filter(|path| mode(path) & 0o077 != 0).collect();
    assert!(open.is_empty(), "{open:?}");

    // A log that was left open to others gets new data too.
    let store = data.join(map.group_id().to_string());
    for (before, after) in [(0o755, 0o700), (0o775, 0o770)] {
        set_mode(&store, before);
        soon(start(&host).await.0.shutdown()).await;
        assert_eq!(mode(&store), after);
    }
}

/// ADM-14
#[tokio::test(flavor = "multi_thread")]
async fn a_command_on_a_hard_linked_copy_does_not_reach_the_node() {
    let host = Host::new();
    let (_node, map) = start(&host).await;
    let [data, copy] = ["data", "copy"].map(|name| host.0.join(name));
    fs::create_dir(&copy).unwrap();
    for path in below(&data) {
        let link = copy.join(path.strip_prefix(&data).unwrap());
        if path.is_dir() { fs::create_dir(link) } else { fs::hard_link(path, link) }.unwrap();
    }
    host.assert_refused("delete copy --group map --yes", "hard links").await;
    assert_eq!(map.get(&1), Some(1));
    host.expect_output("backup copy file --allow-stale", 0, &["map#"]).await;
    host.expect_output("delete data --group map --yes", 0, &["deleted"]).await;
}

/// STORE-28, ADM-15
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_is_handed_to_a_new_user_through_its_group() {
    let host = Host::new();
    let (node, _map) = start(&host).await;
    soon(node.shutdown()).await;
    let data = host.0.join("data");
    // A user namespace may map no other user.
    if chown(data.join("key"), Some(4400), None).is_err() {
        return mosaik_testkit::skip("needs root");
    }
    set_mode(host.0.path(), 0o755);
    // What the kubelet does for `fsGroup`, to the files of an earlier user.
    for path in below(&data).into_iter().chain([data.clone()]) {
        chown(&path, (path != data).then_some(4400), Some(4401)).unwrap();
        set_mode(&path, mode(&path) | if path.is_dir() { 0o2770 } else { 0o660 });
    }
    // A killed command of root leaves this.
    fs::write(data.join("holder"), "").unwrap();
    set_mode(&data.join("holder"), 0o600);
    // The new user may be unable to reach the binary by its path.
    let binary = host.0.join("mosaik");
    let built = env!("CARGO_BIN_EXE_mosaik");
    fs::hard_link(built, &binary).or_else(|_| fs::copy(built, &binary).map(drop)).unwrap();
    let serve = || {
        let template = host.command("serve data");
        let mut command = Command::new(&binary);
        command.args(template.get_args()).current_dir(host.0.path()).env_clear();
        command.envs(template.get_envs().filter_map(|(name, value)| Some((name, value?))));
        Process::start("member", command.uid(4401).gid(4401))
    };

    let mut member = serve();
    host.expect_output("groups data --wait online", 0, &[]).await;
    host.expect_output("backup data file --allow-stale", 0, &["map#"]).await;
    member.signal("TERM");
    assert!(member.exited().success());

    host.expect_output("recover data --yes", 0, &["Recovered"]).await;
    let is_of_root = |path: &PathBuf| fs::metadata(path).unwrap().uid() == 0;
    assert_eq!(below(&data).into_iter().find(is_of_root), None);
}
