//! Fills three members, each in a cgroup with a memory limit, from a writer that has none.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use futures::future::join_all;
use mosaik::{
    Bytes, Network,
    collections::{CollectionConfig, Error, Map, eventual},
    groups::Rejection,
};
use mosaik_testkit::{
    Process, TempDir, blocking, eventually_async, long_run, reserved_addr, skip, unique,
};

use crate::support::child_role::{self, answer, say};

const LIMIT: u64 = 192 << 20;
/// The size of a value, and the number of entries in a write.
const SMALL: (usize, u64) = (8, 500);
const LARGE: (usize, u64) = (100_000, 1);
const WRITERS: usize = 16;

/// A child of this process's cgroup with a memory limit and no swap. It is removed when dropped.
struct Cgroup(PathBuf);

impl Cgroup {
    fn create() -> Option<Self> {
        let cgroups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = |mark| cgroups.lines().find_map(|line| Some(line.split_once(mark)?.1));
        let (parent, limit, swap) = match own(":memory:") {
            Some(own) => (format!("memory{own}"), "memory.limit_in_bytes", "memory.swappiness"),
            None => (format!(".{}", own("0::")?), "memory.max", "memory.swap.max"),
        };
        let cgroup = Self(Path::new("/sys/fs/cgroup").join(parent).join(unique("mosaik")));
        fs::create_dir(&cgroup.0).ok()?;
        fs::write(cgroup.0.join(limit), LIMIT.to_string()).ok()?;
        // A kernel without swap has no such file.
        let _ = fs::write(cgroup.0.join(swap), "0");
        Some(cgroup)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

/// Either kind of map.
enum Data {
    Raft(Map<u64, Bytes>),
    Eventual(eventual::Map<u64, Bytes>),
}

macro_rules! with_map {
    ($data:expr, $map:ident => $use:expr) => {
        match $data {
            Data::Raft($map) => $use,
            Data::Eventual($map) => $use,
        }
    };
}

impl Data {
    fn open(node: &Network, kind: &str, config: CollectionConfig) -> Self {
        match kind {
            "eventual" => Self::Eventual(eventual::Map::new(node, "data")),
            _ => Self::Raft(Map::new_with_config(node, "data", config.with_founders(3))),
        }
    }

    async fn ready(&self) {
        match self {
            Self::Raft(map) => map.when().online().await,
            Self::Eventual(map) => map.when().synced().await,
        }
    }

    /// Waits until any one member may fail.
    async fn redundant(&self) {
        if let Self::Raft(map) = self {
            map.admin().redundant().await;
        }
    }

    /// Returns false if the write is refused for lack of memory.
    async fn insert(&self, keys: Range<u64>, bytes: usize) -> bool {
        let entries = keys.map(|key| (key, Bytes::from(vec![key as u8; bytes])));
        match with_map!(self, map => map.extend(entries).await.map(drop)) {
            Ok(()) => true,
            Err(Error::Refused(_, Rejection::MemoryFull)) => false,
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the number of entries and the sum of their keys.
    fn summary(&self) -> (usize, u64) {
        with_map!(self, map => (map.len(), map.keys().sum()))
    }
}

/// A member, which answers each line with its summary. The process ends before its cgroup.
struct Member {
    process: Process,
    dir: TempDir,
    cgroup: Cgroup,
    role: String,
}

impl Member {
    fn start(cgroup: Cgroup, role: String) -> Self {
        let dir = TempDir::new();
        Self { process: Self::spawn(&cgroup, &role, &dir), dir, cgroup, role }
    }

    fn spawn(cgroup: &Cgroup, role: &str, dir: &TempDir) -> Process {
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo 0 > "$0"/cgroup.procs && exec "$@""#]).arg(&cgroup.0);
        command.arg(std::env::current_exe().expect("a path")).current_dir(dir.path());
        Process::start(role, &mut child_role::configure(command, module_path!(), role)).long_run()
    }

    fn kill(&mut self) {
        assert_eq!(self.process.status(), None, "the member has died");
        self.process.kill();
    }

    fn spawn_again(&mut self) {
        self.process = Self::spawn(&self.cgroup, &self.role, &self.dir);
    }

    fn restart(&mut self) {
        self.spawn_again();
        answer::<()>(&self.process, "ready");
    }

    /// Waits until the member has exactly the acknowledged entries.
    fn await_content(&mut self, keys: &[u64]) {
        let expected = format!("summary: [{},{}]", keys.len(), keys.iter().sum::<u64>());
        blocking::eventually(|| {
            self.process.say("summary");
            let summary = |line: &str| line.starts_with("summary").then(|| line.to_owned());
            let found = self.process.find_next("its summary", summary);
            if found == expected { Ok(()) } else { Err(format!("{found}, and not {expected}")) }
        });
    }
}

#[test]
fn role() {
    child_role::run(|runtime, words, told| {
        let [kind, addr, seeds] = words else { panic!("{words:?}") };
        let mut builder = builder(seeds).with_addresses([addr.parse().expect("an address")]);
        if *kind != "diskless" {
            builder = builder.with_data_dir("data");
        }
        let node = runtime.block_on(builder.build()).expect("a node");
        let data = Data::open(&node, kind, CollectionConfig::default());
        runtime.block_on(data.ready());
        say("ready", ());
        for _ in told {
            runtime.block_on(data.redundant());
            say("summary", data.summary());
        }
    });
}

fn builder(seeds: &str) -> mosaik::network::NetworkBuilder {
    Network::builder(format!("memory {seeds}")).with_bootstrap(Vec::from_iter(seeds.split(',')))
}

/// The writer, and the keys of its acknowledged entries.
struct Writer {
    data: Data,
    next: AtomicU64,
    keys: Vec<u64>,
}

impl Writer {
    /// Writes until the members refuse, and then until they refuse a single writer. Returns the number
    /// of new entries.
    async fn fill(&mut self, (bytes, batch): (usize, u64)) -> usize {
        let write = async || {
            let first = self.next.fetch_add(batch, Relaxed);
            let keys = first..first + batch;
            self.data.insert(keys.clone(), bytes).await.then_some(keys)
        };
        let write_all = async || {
            let mut keys = Vec::new();
            while let Some(written) = write().await {
                keys.extend(written);
            }
            keys
        };
        // The members may not have announced the room that a drain has made.
        let mut keys = Vec::from_iter(eventually_async(&write).await);
        keys.extend(long_run(join_all((0..WRITERS).map(|_| write_all()))).await.concat());
        keys.extend(long_run(write_all()).await);
        println!("{} entries of {bytes} bytes were accepted", keys.len());
        self.keys.extend(&keys);
        keys.len()
    }

    /// Removes entries all over the tree, which copies most of it if a snapshot is taken meanwhile.
    async fn drain(&mut self) {
        self.keys.sort_unstable_by_key(|key| key.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        for keys in std::mem::take(&mut self.keys).chunks(2_000) {
            let keys = keys.iter().copied();
            with_map!(&self.data, map => map.remove_many(keys).await.map(drop)).expect("removed");
        }
    }
}

/// Fills, restarts, replaces and drains three members. `least` is the content that they must accept.
fn none_is_killed_and_nothing_is_lost(kind: &str, least: usize) {
    let Some(cgroups) = (0..3).map(|_| Cgroup::create()).collect::<Option<Vec<_>>>() else {
        return skip("cannot create a cgroup with a memory limit");
    };
    let addrs = [(); 3].map(|()| reserved_addr().to_string());
    let seeds = addrs.join(",");
    let start = |(cgroup, addr)| Member::start(cgroup, format!("{kind} {addr} {seeds}"));
    let mut members = Vec::from_iter(cgroups.into_iter().zip(&addrs).map(start));
    members.iter().for_each(|member| answer(&member.process, "ready"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let builder = builder(&seeds).with_addresses([([127, 0, 0, 1], 0).into()]);
    let node = runtime.block_on(builder.with_memory_limit(u64::MAX).build()).expect("a node");
    let data = Data::open(&node, kind, CollectionConfig::default().non_voting());
    runtime.block_on(long_run(data.ready()));
    let mut writer = Writer { data, next: AtomicU64::new(0), keys: Vec::new() };
    let fill = |writer: &mut Writer, entries, memory| {
        // After a drain, the old snapshot and freed memory take a moment to be given back.
        let mut count = 0;
        blocking::eventually(|| {
            count += runtime.block_on(writer.fill(entries));
            count * memory > least
        });
    };

    for (entries, memory) in [(SMALL, 300), (LARGE, LARGE.0)] {
        fill(&mut writer, entries, memory);
        // Each member restarts, and then the first is replaced.
        for step in 0..4 {
            members.iter_mut().for_each(|member| member.await_content(&writer.keys));
            let member = &mut members[step % 3];
            member.kill();
            if step == 3 {
                member.dir = TempDir::new();
            }
            member.restart();
        }
        members.iter_mut().for_each(|member| member.await_content(&writer.keys));
        runtime.block_on(writer.drain());
    }
    if kind != "diskless" {
        // MEM-06: a member with a full state catches up with an entirely different one.
        fill(&mut writer, LARGE, LARGE.0);
        members[0].await_content(&writer.keys);
        members[0].kill();
        for _ in 0..3 {
            runtime.block_on(writer.drain());
            fill(&mut writer, LARGE, LARGE.0);
        }
        if kind == "eventual" {
            // MEM-14: the new values do not fit beside the old ones, so it waits for removals.
            members[0].spawn_again();
            let Data::Eventual(map) = &writer.data else { unreachable!() };
            blocking::eventually(|| !map.status().behind_for_memory.is_empty());
            runtime.block_on(writer.drain());
            members[0].await_content(&writer.keys);
            fill(&mut writer, LARGE, LARGE.0);
        } else {
            members[0].restart();
        }
    }
    members.iter_mut().for_each(|member| member.await_content(&writer.keys));
    members.iter_mut().for_each(Member::kill);
}

/// MEM-01, MEM-04, MEM-05, MEM-08
#[test]
#[ignore = "needs cgroups: `cargo xtask long` runs it"]
fn durable_members_refuse_before_they_are_killed() {
    none_is_killed_and_nothing_is_lost("durable", 80_000_000);
}

#[test]
#[ignore = "needs cgroups: `cargo xtask long` runs it"]
fn members_without_a_data_directory_refuse_before_they_are_killed() {
    none_is_killed_and_nothing_is_lost("diskless", 25_000_000);
}

#[test]
#[ignore = "needs cgroups: `cargo xtask long` runs it"]
fn members_of_an_eventual_collection_refuse_before_they_are_killed() {
    none_is_killed_and_nothing_is_lost("eventual", 80_000_000);
}
