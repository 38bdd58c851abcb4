//! State machines whose `Command` type changes between deployments.

use std::{
    collections::BTreeMap,
    fs,
    marker::PhantomData,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use mosaik::{
    driver::storage::Wal,
    groups::{ApplyContext, Blocked, Command, ConsensusConfig, GroupBuilder, StateMachine},
    *,
};
use mosaik_testkit::{TempDir, eventually, soon};
use serde::{Deserialize, Serialize};

use crate::{
    common::{
        counter::{fast_elections, machine, member, status_where, store_fault},
        discover_all, is_ready, log, no_auto_bootstrap, numbered_node, strong_read,
    },
    support::files_below,
};

trait Booking: Command {
    fn cents(self) -> i64;
}

macro_rules! commands {
    ($($name:ident { $($variant:ident $(| $alias:literal)? => $sign:literal),* })*) => {$(
        #[derive(Clone, Serialize, Deserialize)]
        enum $name { $($(#[serde(alias = $alias)])? $variant(i64)),* }

        impl Booking for $name {
            fn cents(self) -> i64 {
                match self { $(Self::$variant(cents) => i64::saturating_mul(cents, $sign)),* }
            }
        }
    )*};
}

commands! {
    First { Deposit => 1, Withdraw => -1 }
    Inserted { Charge => -1, Deposit => 1, Withdraw => -1 }
    Appended { Deposit => 1, Withdraw => -1, Charge => -1 }
    BeforeCharge { Deposit => 1, Withdraw => -1, Refund => 1, Charge => -1 }
    Renamed { Credit | "Deposit" => 1, Debit | "Withdraw" => -1 }
    RenamedAndSwapped { Debit => -1, Credit => 1 }
    NamesExchanged { Withdraw => 1, Deposit => -1 }
}

struct Bank<C>(i64, PhantomData<C>);

impl<C: Booking> StateMachine for Bank<C> {
    type Command = C;
    type QueryResult = i64;
    machine!(LogReplaySync, "bank");

    fn apply(&mut self, command: C, _: &dyn ApplyContext) {
        self.0 += command.cents();
    }

    fn query(&self, (): ()) -> i64 {
        self.0
    }
}

const DIFFERENCE: &str = "`command` is `enum { Charge, Deposit, Withdraw }` in this program but \
                          `enum { Deposit, Withdraw }`";

fn bank<C: Booking>(node: &Network) -> GroupBuilder<'_, Bank<C>> {
    member(node, GroupKey::from_secret("bank"), Bank(0, PhantomData))
        .with_consensus_config(fast_elections())
}

/// The numbered nodes of one network, and their data directories.
struct Site(NetworkId, TempDir);

impl Site {
    fn new() -> Self {
        Self(NetworkId::random(), TempDir::new())
    }

    fn dir(&self, number: u8) -> PathBuf {
        self.1.path().join(number.to_string())
    }

    async fn durable(&self, number: u8) -> Network {
        let builder = Network::builder(self.0).with_discovery(no_auto_bootstrap());
        soon(builder.with_data_dir(self.dir(number)).build()).await.expect("a node")
    }

    /// Runs these commands on a lone node, and returns the balance.
    async fn run<C: Booking>(&self, commands: impl IntoIterator<Item = C>) -> i64 {
        let node = self.durable(1).await;
        let balance = book(&bank::<C>(&node).join(), commands).await;
        soon(node.shutdown()).await;
        balance
    }

    /// Starts a lone node that must refuse its log, and returns the reason.
    async fn refusal<C: Booking>(&self, number: u8) -> String {
        let node = self.durable(number).await;
        let why = store_fault(&bank::<C>(&node).join()).await.to_string();
        soon(node.shutdown()).await;
        why
    }
}

async fn book<C: Booking>(group: &Group<Bank<C>>, commands: impl IntoIterator<Item = C>) -> i64 {
    soon(group.when().online()).await;
    for command in commands {
        soon(group.execute(command)).await.expect("the command commits");
    }
    *strong_read(group).await
}

/// Waits until a member has withdrawn, and returns the reason.
async fn withdrawal<C: Booking>(group: &Group<Bank<C>>) -> String {
    soon(group.when().status_is(|status| match &status.blocked {
        Some(Blocked::Fenced(why)) => Some(why.clone()),
        _ => None,
    }))
    .await
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |path: PathBuf| (path.clone(), fs::read(path).expect("a file"));
    files_below(dir).into_iter().map(read).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_86_a_program_that_misreads_the_log_does_not_serve_it() {
    fn join<C: Booking>(node: &Network, dir: &Path, has_own_wal: bool) -> Group<Bank<C>> {
        let builder = bank(node);
        if has_own_wal {
            builder.with_log_storage(Wal::new(dir))
        } else {
            builder.with_data_dir(dir)
        }
        .join()
    }
    for has_own_wal in [false, true] {
        let (id, dir) = (NetworkId::random(), TempDir::new());
        let node = numbered_node(id, 1).await;
        book(&join(&node, dir.path(), has_own_wal), [First::Deposit(200), First::Withdraw(30)])
            .await;
        soon(node.shutdown()).await;
        let before = contents(dir.path());

        let node = numbered_node(id, 1).await;
        let group = join::<Inserted>(&node, dir.path(), has_own_wal);
        let early = soon(group.execute(Inserted::Charge(1))).await.expect_err("refused");
        let status = store_fault(&group).await;
        let late = soon(group.execute(Inserted::Charge(1))).await.expect_err("refused");
        let weak = soon(group.query((), Weak)).await.expect_err("refused");
        let strong = soon(group.query((), Strong)).await.expect_err("refused");
        for why in
            [&early as &dyn ToString, &status, &late, &weak, &strong].map(ToString::to_string)
        {
            assert!(why.contains(DIFFERENCE) && why.contains("replacing_command_layout"), "{why}");
        }
        assert_eq!(group.committed(), 0);
        soon(node.shutdown()).await;
        assert!(log::lines(&format!("{DIFFERENCE} in {}", dir.path().display())) > 0);
        assert!(contents(dir.path()) == before, "the files have changed");

        let node = numbered_node(id, 1).await;
        assert_eq!(book(&join::<First>(&node, dir.path(), has_own_wal), []).await, 170);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_85_a_rollback_keeps_the_appended_variants() {
    let site = Site::new();
    site.run([First::Deposit(170)]).await;
    assert_eq!(site.run::<Appended>([]).await, 170);
    assert_eq!(site.run::<First>([]).await, 170);
    assert!(site.refusal::<BeforeCharge>(1).await.contains("{ Deposit, Withdraw, Charge }"));
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_85_a_rename_is_remembered() {
    let site = Site::new();
    site.run([First::Deposit(170)]).await;
    assert_eq!(site.run::<Renamed>([]).await, 170);
    assert!(
        site.refusal::<RenamedAndSwapped>(1).await.contains("{ Credit|Deposit, Debit|Withdraw }")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_86_a_log_without_commands_or_without_a_layout_adopts_one() -> Result<()> {
    let site = Site::new();
    site.run::<Inserted>([]).await;
    site.run([First::Deposit(170)]).await;
    // A store may have no layout.
    let files = files_below(&site.dir(1));
    fs::remove_file(files.iter().find(|path| path.ends_with("schema")).expect("a record"))?;
    assert_eq!(site.run::<NamesExchanged>([]).await, 170);
    assert!(site.refusal::<First>(1).await.contains("{ Withdraw, Deposit }` in "));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_85_the_layout_survives_a_restore_and_a_recovery() -> Result<()> {
    let site = Site::new();
    site.run([First::Deposit(170)]).await;
    let file = site.1.path().join("backup");
    backup::save(site.dir(1), &file, |_| {})?;
    backup::restore(&file, site.dir(2), &backup::RestoreOptions::default(), |_| {})?;
    assert!(site.refusal::<Inserted>(2).await.contains(DIFFERENCE));
    backup::force_new_cluster(site.dir(1), None, |_| {})?;
    assert!(site.refusal::<Inserted>(1).await.contains(DIFFERENCE));
    assert_eq!(site.run::<First>([]).await, 170);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_87_an_empty_member_with_other_commands_withdraws() {
    // Either member may open the bond.
    for (old, new) in [(1, 2), (2, 1)] {
        let id = NetworkId::random();
        let nodes = [numbered_node(id, old).await, numbered_node(id, new).await];
        let old = bank(&nodes[0]).join();
        book(&old, [First::Deposit(200)]).await;
        discover_all(&nodes).await;
        let new = bank(&nodes[1]).join();
        let early = new.execute(Inserted::Deposit(1));
        assert!(withdrawal(&new).await.contains(DIFFERENCE));
        assert!(soon(early).await.is_err());
        let late = soon(new.execute(Inserted::Deposit(1))).await.expect_err("refused");
        assert!(late.to_string().contains(DIFFERENCE), "{late}");
        assert!(soon(new.query((), Weak)).await.is_err());
        assert_eq!(new.committed(), 0);
        assert_eq!(book(&old, [First::Withdraw(30)]).await, 170);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_85_a_member_remembers_and_passes_on_the_variants_of_a_peer() {
    let site = Site::new();
    let nodes = [site.durable(1).await, site.durable(2).await, site.durable(3).await];
    let old = bank(&nodes[0]).with_max_voters(1).join();
    book(&old, [First::Deposit(170)]).await;
    discover_all(&nodes).await;
    let new = bank(&nodes[1]).non_voting().join();
    assert_eq!(book(&new, [Appended::Withdraw(70)]).await, 100);
    soon(nodes[1].shutdown()).await;

    // The third member never meets the one with the longer enum.
    let other = bank::<BeforeCharge>(&nodes[2]).join();
    assert!(withdrawal(&other).await.contains("{ Deposit, Withdraw, Charge }"));
    soon(other.leave()).await;
    assert_eq!(book(&bank::<First>(&nodes[2]).non_voting().join(), []).await, 100);
    // A backup repairs the small files from their copies in memory.
    soon(nodes[0].backup(site.1.path().join("backup"))).await.expect("a backup");
    for node in [&nodes[2], &nodes[0]] {
        soon(node.shutdown()).await;
    }
    for number in [1, 3] {
        let why = site.refusal::<BeforeCharge>(number).await;
        assert!(why.contains("{ Deposit, Withdraw, Charge }"), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_87_a_rolling_upgrade_that_replaces_the_layout_loses_nothing() {
    let site = Site::new();
    let old_nodes = [site.durable(1).await, site.durable(2).await, site.durable(3).await];
    discover_all(&old_nodes).await;
    let old = old_nodes.each_ref().map(|node| bank(node).with_founders(3).join());
    book(&old[0], [First::Deposit(200)]).await;
    for group in &old {
        status_where(group, |status| status.voters.len() == 3).await;
        assert_eq!(book(group, []).await, 200);
    }
    let upgrade = |node| bank(node).with_founders(3).replacing_command_layout().join();

    soon(old_nodes[0].shutdown()).await;
    let first_node = site.durable(1).await;
    let first = upgrade(&first_node);
    discover_all([&first_node, &old_nodes[1], &old_nodes[2]]).await;
    // The member that opens a bond refuses it.
    let ids = old_nodes.each_ref().map(|node| node.local().id());
    eventually(|| ids.iter().any(|id| log::lines(&format!("on member {id}")) > 0)).await;
    assert_eq!(book(&old[1], [First::Withdraw(30)]).await, 170);
    assert_eq!(book(&old[2], []).await, 170);
    assert!(!is_ready(first.when().online()) && first.committed() <= 1);

    soon(old_nodes[1].shutdown()).await;
    let second_node = site.durable(2).await;
    let second = upgrade(&second_node);
    discover_all([&first_node, &second_node, &old_nodes[2]]).await;
    assert_eq!(book(&first, [NamesExchanged::Withdraw(5)]).await, 175);
    assert_eq!(old[2].committed(), 2);

    // The option is needed only once.
    soon(first_node.shutdown()).await;
    let again = site.durable(1).await;
    let first = bank::<NamesExchanged>(&again).with_founders(3).join();
    discover_all([&again, &second_node]).await;
    assert_eq!([book(&first, []).await, book(&second, []).await], [175; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_88_no_cluster_starts_beside_a_refused_log() {
    let site = Site::new();
    site.run([First::Deposit(170)]).await;
    let dead_voter_timeout = Duration::from_secs(1);
    let timing = ConsensusConfig { dead_voter_timeout, ..fast_elections() };
    let nodes =
        [site.durable(1).await, numbered_node(site.0, 2).await, numbered_node(site.0, 3).await];
    let refusing = bank::<Inserted>(&nodes[0]).join();
    store_fault(&refusing).await;
    discover_all(&nodes).await;
    let join = |node| bank::<Inserted>(node).with_consensus_config(timing.clone()).join();
    let empty = [&nodes[1], &nodes[2]].map(join);
    let started = tokio::time::timeout(6 * dead_voter_timeout, empty[0].when().online()).await;
    assert!(started.is_err(), "the empty members have started a cluster");
    let blocked = empty[0].status().blocked.clone();
    assert!(matches!(blocked, Some(Blocked::AwaitingStores { timeout: None, .. })), "{blocked:?}");
}
