//! Simulated servers with the runbook's settings, and the CLI on each.

use std::{path::Path, sync::mpsc, time::Duration};

use mosaik::{
    backup::RestoreOptions, collections::Map, driver::Network, groups::control::GroupState,
};
use mosaik_operator::internal::{self as operator, Console, Failure, Goal, Target};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::{
    simulated_nodes::{Nodes, modelled},
    terminal::Terminal,
};

pub(super) type Numbers = Map<u32, u32>;

/// The time in which a closed collection has left, and the other hosts know it.
pub(super) const SETTLE: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(15);
const BACKUP: &str = "/backup/app.backup";

pub(super) struct Site {
    pub(super) cluster: Cluster,
    commands: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Command {
    Groups,
    WaitRedundant,
    Retire,
    RemoveMember(String),
    Forget(&'static str),
    Backup,
    BackupStale,
    RestoreInPlace,
    RestoreGroup(&'static str),
    Recover,
    RecoverGroup(&'static str),
    /// Yields one group or all, and saves them in a given file or in the data directory.
    Yield(Option<&'static str>, Option<&'static str>),
}

/// The exit code of a command, all that it has printed, and how long it took.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) code: u8,
    pub(super) text: String,
    pub(super) elapsed: Duration,
}

impl Site {
    /// Starts the hosts 0, 1 and 2.
    pub(super) fn new(seed: u64) -> Self {
        let mut site = Self { cluster: modelled(seed), commands: 0 };
        for _ in 0..3 {
            site.add();
        }
        site
    }

    /// Starts another host, whose number is the next one.
    pub(super) fn add(&mut self) {
        let host = self.cluster.add_node(Role::Server, |builder| builder.with_founders(2));
        self.cluster.start(host);
        self.cluster.pass(Duration::from_millis(500));
    }

    pub(super) fn node(&self, host: usize) -> Network {
        self.cluster.network(HostId(host)).expect("the host runs")
    }

    pub(super) fn id(&self, host: usize) -> String {
        self.node(host).local().id().to_string()
    }

    pub(super) fn restart(&mut self, host: usize) {
        self.cluster.stop(HostId(host));
        self.cluster.start(HostId(host));
    }

    pub(super) fn open(&self, name: &str, hosts: &[usize]) -> Vec<Numbers> {
        hosts.iter().map(|host| Map::new(&self.node(*host), name)).collect()
    }

    /// Opens a map on the first three hosts, and writes `1 => 100` to all of them.
    pub(super) fn filled(&mut self, name: &str) -> Vec<Numbers> {
        let maps = self.open(name, &[0, 1, 2]);
        self.fill(&maps);
        maps
    }

    pub(super) fn fill(&mut self, maps: &[Numbers]) {
        self.cluster.wait(maps[0].when().online());
        self.cluster.wait(maps[0].insert(1, 100)).expect("committed");
        for map in maps {
            self.cluster.wait(map.admin().redundant());
        }
    }

    /// Flips a bit in the last file of a host that has this extension.
    pub(super) fn corrupt(&mut self, host: usize, extension: &str) {
        let volume = self.cluster.world().volume(HostId(host));
        let mut files = volume.files().into_iter();
        let path = files.rfind(|path| path.extension().is_some_and(|end| end == extension));
        let path = path.expect("such a file");
        let mut bytes = volume.read(&path).expect("readable");
        *bytes.iter_mut().rfind(|byte| **byte != 0).expect("data") ^= 1;
        volume.write(path, bytes).expect("written");
    }

    pub(super) fn close<T>(&mut self, handles: T) {
        drop(handles);
        self.cluster.pass(SETTLE);
    }

    #[track_caller]
    pub(super) fn assert_filled(&mut self, map: &Numbers) {
        self.cluster.wait(map.when().online());
        while self.cluster.wait(map.sync()).is_err() {}
        assert_eq!(map.get(&1), Some(100));
    }

    /// Runs a command, and checks its exit code and parts of its output.
    #[track_caller]
    pub(super) fn expect(
        &mut self,
        host: usize,
        command: Command,
        code: u8,
        parts: &[&str],
    ) -> Output {
        let output = self.run(host, command);
        assert_eq!(output.code, code, "{output:?}");
        for part in parts {
            assert!(output.text.contains(part), "{part:?} is missing: {output:?}");
        }
        output
    }

    fn run(&mut self, host: usize, command: Command) -> Output {
        self.commands += 1;
        let seed = self.commands.to_le_bytes();
        let terminal = Terminal::with_seed(self.cluster.world().host(HostId(host)), &seed);
        let (done, results) = mpsc::channel();
        self.cluster.world().spawn_on(HostId(host), async move {
            let begun = terminal.now();
            let result = command.run(&terminal).await;
            if let Err(failure) = &result {
                terminal.err(&failure.to_string());
            }
            let code = match result {
                Ok(()) => 0,
                Err(Failure::Problems(_) | Failure::TimedOut { .. }) => 1,
                Err(Failure::Aborted(_)) => 2,
            };
            let elapsed = terminal.now().saturating_sub(begun);
            done.send(Output { code, text: terminal.text(), elapsed }).expect("the test waits");
        });
        let mut result = None;
        self.cluster.wait_until(|| {
            result = result.take().or_else(|| results.try_recv().ok());
            result.is_some()
        });
        result.expect("the command has ended")
    }
}

/// Returns what `mosaik groups` lists on a server.
pub(crate) fn listed_groups(cluster: &mut Cluster, host: HostId) -> Vec<GroupState> {
    let terminal = Terminal::new(cluster.world().host(host));
    let listed = cluster.world().run_on(host, async move {
        let target = Target { dir: "/data".into(), group: None, timeout: TIMEOUT };
        operator::groups(&terminal, &target, None).await.map_err(|failure| failure.to_string())
    });
    listed.expect("the process ends").expect("the node responds")
}

impl Command {
    async fn run(self, console: &Terminal) -> Result<(), Failure> {
        let mut target = Target { dir: "/data".into(), group: None, timeout: TIMEOUT };
        let file = Path::new(BACKUP);
        match self {
            Self::Groups => {
                for group in operator::groups(console, &target, None).await? {
                    console.out(&format!("{:?}: {:?}", group.name, group.blocked));
                }
                Ok(())
            }
            Self::WaitRedundant => {
                for group in operator::groups(console, &target, Some(Goal::Redundant)).await? {
                    console.out(&format!(
                        "{:?} is {:?}",
                        group.name.unwrap_or_default(),
                        group.condition
                    ));
                }
                Ok(())
            }
            Self::Retire => operator::retire(console, &target).await,
            Self::RemoveMember(peer) => operator::remove_member(console, &target, &peer).await,
            Self::Forget(name) => {
                target.group = Some(name.into());
                operator::forget(console, &target).await
            }
            Self::Backup => {
                operator::backup(console, &target.dir, file, false, TIMEOUT).await.map(drop)
            }
            Self::BackupStale => {
                operator::backup(console, &target.dir, file, true, TIMEOUT).await.map(drop)
            }
            Self::Yield(group, file) => {
                target.group = group.map(Into::into);
                operator::yield_to(console, &target, None, file.map(Path::new)).await
            }
            Self::RestoreInPlace => {
                let options = RestoreOptions::default().with_replace(true);
                operator::restore(console, file, &target.dir, &options).await.map(drop)
            }
            Self::RestoreGroup(name) => {
                let options = RestoreOptions::default().with_group(name);
                operator::restore(console, file, &target.dir, &options).await.map(drop)
            }
            Self::RecoverGroup(name) => {
                target.group = Some(name.into());
                operator::recover(console, &target).await
            }
            Self::Recover => operator::recover(console, &target).await,
        }
    }
}
