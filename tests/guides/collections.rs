//! The programs of `collections.md` and `changing-types.md`.

use mosaik::{
    Cbor,
    collections::{Lock, Map, Store},
};

use super::site::{Scenario, Site, assert_no_error, printed, printed_by};

#[rustfmt::skip]
mod watcher {
    use mosaik::{collections::{Change, MapReader}, futures::StreamExt};

    pub(super) async fn watch(scores: MapReader<String, u64>) -> anyhow::Result<()> {
        scores.sync().await?;
        let mut changes = scores.changes();
        while let Some(change) = changes.next().await {
            if let Change::Updated { key, from, to, .. } = change {
                println!("{key}: {from} -> {to}");
            }
        }
        Ok(())
    }
}

#[test]
fn a_watcher_prints_the_changes_after_its_start_once() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let [scores, ..] = &site.open(|server| Map::<String, u64>::new(server, "scores"));
        for score in [0, 1] {
            site.cluster.wait(scores.insert("ada".into(), score)).expect("committed");
        }
        site.start(|network| watcher::watch(Map::<String, u64>::reader(&network, "scores")));
        site.settle();
        site.cluster.wait(scores.insert("ada".into(), 2)).expect("committed");
        site.interrupt(site.all_have_printed("ada: "));
        site.settle();
        site.cluster.wait(scores.insert("ada".into(), 3)).expect("committed");
        site.cluster.wait_until(|| printed_by(site.instances[0], "ada: ") == ["1 -> 2", "2 -> 3"]);
        assert_no_error();
    }
}

#[rustfmt::skip]
mod holder {
    use mosaik::prelude::*;

    pub(super) async fn with_lock(lock: &Lock) -> anyhow::Result<()> {
        let guard = lock.lock().await?; // or `try_lock`, which does not wait for the holder
        tokio::select! {
            () = reindex(guard.token()) => {}
            () = guard.lost() => anyhow::bail!("another node may hold the lock"),
        }
        guard.unlock().await?; // optional: waits until the release is committed
        Ok(())
    }

    use crate::guides::site;

    /// Takes long enough for another instance to ask for the lock.
    async fn reindex(token: u64) {
        for _ in 0..1_500 {
            println!("write {token}");
            site::sleep(std::time::Duration::from_millis(1)).await;
        }
    }
}

#[test]
fn the_holders_of_a_lock_never_overlap() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let [lock, ..] = &site.open(|server| Lock::new(server, "reindex"));
        let guard = site.cluster.wait(lock.lock()).expect("locked");
        site.start(|network| async move {
            let lock = Lock::new(&network, "reindex");
            holder::with_lock(&lock).await
        });
        site.cluster.wait_until(|| lock.waiters() == site.instances.len());
        drop(guard);
        site.interrupt(|| !printed("write ").is_empty());
        site.cluster.wait_until(|| !printed_by(site.instances[0], "returned Ok").is_empty());
        let tokens = printed("write ").into_iter().map(|it| it.parse::<u64>().expect("a token"));
        assert!(tokens.is_sorted(), "a former holder has written after its successor");
        site.cluster.wait_until(|| !lock.is_locked());
    }
}

#[rustfmt::skip]
mod versions {
    pub(super) async fn add_five(cents: mosaik::collections::Map<u32, u64>) -> anyhow::Result<()> {
        cents.enable_versions().await?;
        loop {
            let old = cents.get_versioned(&1)?;
            let new = old.map_or(0, |old| old.value) + 5;
            if cents.compare_exchange_version(1, old.map(|old| old.version), Some(new)).await?.matched() {
                return Ok(());
            }
        }
    }
}

#[test]
fn no_acknowledged_addition_is_lost() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let [cents, ..] = &site.open(|server| Map::<u32, u64>::new(server, "cents"));
        site.start(|network| async move {
            let cents = Map::<u32, u64>::new(&network, "cents");
            for _ in 0..10 {
                versions::add_five(cents.clone()).await?;
                println!("added");
            }
            Ok(())
        });
        site.interrupt(|| printed("added").len() >= 3);
        site.cluster.wait_until(|| !printed_by(site.instances[0], "returned Ok").is_empty());
        site.cluster.wait(cents.sync()).expect("a quorum");
        let acknowledged = printed("added").len() as u64;
        // The interrupted addition may have been committed.
        assert!((acknowledged..=acknowledged + 1).contains(&(cents.get(&1).expect("a sum") / 5)));
    }
}

#[rustfmt::skip]
mod migration {
    use mosaik::{collections::{Condition, Step}, prelude::*};

    pub(super) mod v1 {
        #[derive(Clone, serde::Serialize, serde::Deserialize)]
        pub struct Account { pub cents: u64 }
    }

    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    pub(super) struct Account { pub(super) cents: u64, frozen: bool }

    pub(super) async fn migrate(store: &Store) -> anyhow::Result<()> {
        let old = store.map::<u32, v1::Account>("accounts");
        let new = store.map::<u32, Cbor<Account>>("accounts-v2");
        old.sync().await?;
        while let Some(entry) = old.try_iter().next() {
            let (id, account) = entry?;
            let converted = Cbor(Account { cents: account.cents, frozen: false });
            let unchanged = store.transact().when(&old, Condition::Is(id, account));
            unchanged.then(&new, Step::Insert(id, converted)).then(&old, Step::Remove(id)).await?;
        }
        Ok(())
    }
}

#[test]
fn a_migration_in_a_store_moves_each_entry() {
    for scenario in Scenario::all() {
        let mut site = Site::new(scenario);
        let [bank, ..] = &site.stores("bank");
        let old = bank.map::<u32, migration::v1::Account>("accounts");
        let new = bank.map::<u32, Cbor<migration::Account>>("accounts-v2");
        let accounts = (0..20).map(|id| (id, migration::v1::Account { cents: id.into() }));
        site.cluster.wait(old.extend(accounts)).expect("committed");
        site.start(
            |network| async move { migration::migrate(&Store::new(&network, "bank")).await },
        );
        site.interrupt(|| new.len() >= 5);
        site.cluster.wait_until(|| old.is_empty());
        assert!(new.iter().map(|(_, account)| account.cents).eq(0..20));
    }
}
