//! Collections whose types change between deployments.

use std::fs;

use anyhow::Result;
use mosaik::{
    collections::{Cell, Condition, Error, Map, Once, PriorityQueue, ReadError, Set, Step, Store},
    declare::collection,
    tickets::Zone,
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::{
    collections::deployment_helpers::{Deployment, on_both_runtimes, renamed, v1, v2},
    common::{Pass, is_ready, when_online},
};

on_both_runtimes!(
    grp_83_a_variant_is_appended_to_durable_data,
    grp_83_an_incompatible_type_does_not_open_durable_data,
    store_26_types_are_checked_after_a_restore_or_recovery,
    grp_81_a_rolling_deployment_shares_one_collection,
    grp_82_an_incompatible_member_does_not_serve,
    grp_82_incompatible_clusters_keep_their_data,
    grp_84_types_change_in_a_store,
    col_53_a_renamed_type_is_refused_unless_pinned,
    compare_exchange_works_after_a_cbor_type_has_grown,
    a_migration_copies_to_a_new_collection,
);

const DIFFERENCE: &str =
    "`value` is `struct { cents, frozen }` in this program but `struct { cents }`";

/// Waits until a map is unavailable, and checks that it names the difference.
async fn is_refused<const W: bool>(map: &Map<u32, v2::Account, W>) {
    eventually(|| map.try_get(&1).is_err_and(|why| why.to_string().contains(DIFFERENCE))).await;
    assert!(map.try_len().is_err() && map.try_iter().next().is_some_and(|first| first.is_err()));
    assert!(!is_ready(map.when().online()) && is_ready(map.when().offline()));
    assert!(soon(map.sync()).await.is_err());
}

async fn grp_83_a_variant_is_appended_to_durable_data(site: Deployment) -> Result<()> {
    macro_rules! deploy {
        ($plan:ty, |$map:ident, $set:ident, $vec:ident, $cell:ident, $once:ident, $queue:ident| $body:block) => {{
            let node = site.durable(&[]).await;
            let ($map, $set) = (Map::<u32, $plan>::new(&node, "map"), Set::<$plan>::new(&node, "set"));
            let $vec = collections::Vec::<$plan>::new(&node, "vec");
            let ($cell, $once) = (Cell::<$plan>::new(&node, "cell"), Once::<$plan>::new(&node, "once"));
            let $queue = PriorityQueue::<$plan, $plan, $plan>::new(&node, "queue");
            for when in [$map.when(), $set.when(), $vec.when(), $cell.when(), $once.when(), $queue.when()] {
                soon(when.online()).await;
            }
            $body
            soon(node.shutdown()).await;
        }};
    }
    deploy!(v1::Plan, |map, set, vec, cell, once, queue| {
        let paid = v1::Plan::Paid;
        map.insert(1, paid).await?;
        set.insert(paid).await?;
        vec.push_back(paid).await?;
        cell.write(paid).await?;
        once.write(paid).await?;
        queue.insert(paid, paid, paid).await?;
    });
    // A store may have no schema.
    let schemas = fs::read_dir(site.dir())?.flatten().map(|store| store.path().join("schema"));
    assert_eq!(schemas.filter(|schema| fs::remove_file(schema).is_ok()).count(), 6);
    deploy!(v2::Plan, |map, set, vec, cell, once, queue| {
        let paid = v2::Plan::Paid;
        assert_eq!([map.get(&1), vec.front(), cell.get(), once.get()], [Some(paid); 4]);
        assert!(set.contains(&paid) && queue.get_min() == Some((paid, paid, paid)));
        map.insert(2, v2::Plan::Trial).await?;
    });
    deploy!(v1::Plan, |map, set, vec, cell, once, queue| {
        assert_eq!((map.len(), map.get(&1)), (2, Some(v1::Plan::Paid)), "after a rollback");
    });
    Ok(())
}

async fn grp_83_an_incompatible_type_does_not_open_durable_data(site: Deployment) -> Result<()> {
    let node = site.durable(&[]).await;
    let accounts = when_online!(Map::<u32, v1::Account>::new(&node, "accounts"));
    accounts.insert(1, v1::Account { cents: 5 }).await?;
    soon(node.shutdown()).await;

    let node = site.durable(&[]).await;
    let accounts = Map::<u32, v2::Account>::new(&node, "accounts");
    is_refused(&accounts).await;
    assert!(soon(accounts.insert(1, v2::Account::default())).await.is_err());
    assert!(node.why("accounts").await.to_string().contains(DIFFERENCE));
    soon(node.shutdown()).await;

    let node = site.durable(&[]).await;
    let accounts = when_online!(Map::<u32, v1::Account>::new(&node, "accounts"));
    assert_eq!(accounts.get(&1), Some(v1::Account { cents: 5 }));
    Ok(())
}

async fn store_26_types_are_checked_after_a_restore_or_recovery(site: Deployment) -> Result<()> {
    let node = site.durable(&[]).await;
    let accounts = when_online!(Map::<u32, v1::Account>::new(&node, "accounts"));
    accounts.insert(1, v1::Account { cents: 5 }).await?;
    soon(node.shutdown()).await;
    let file = site.dir().with_file_name("backup");
    backup::save(site.dir(), &file, |_| {})?;

    for is_restored in [true, false] {
        if is_restored {
            let options = backup::RestoreOptions::default().with_replace(true);
            backup::restore(&file, site.dir(), &options, |_| {})?;
        } else {
            backup::force_new_cluster(site.dir(), None, |_| {})?;
        }
        // Only the stored schema can name the difference.
        let node = site.durable(&[]).await;
        is_refused(&Map::<u32, v2::Account>::new(&node, "accounts")).await;
        soon(node.shutdown()).await;

        let node = site.durable(&[]).await;
        let accounts = when_online!(Map::<u32, v1::Account>::new(&node, "accounts"));
        assert_eq!(accounts.get(&1), Some(v1::Account { cents: 5 }));
        soon(node.shutdown()).await;
    }
    Ok(())
}

async fn grp_81_a_rolling_deployment_shares_one_collection(site: Deployment) -> Result<()> {
    let pass = Pass::new("staff");
    let zone = Zone::new("office", pass);
    for config in [CollectionConfig::default(), CollectionConfig::default().in_zone(&zone)] {
        let first = site.in_memory(&[]).await;
        first.discovery().add_ticket(pass.ticket())?;
        let old = Map::<u32, v1::Plan>::new_with_config(&first, "locks", config.clone());
        soon(old.when().online()).await;
        old.insert(1, v1::Plan::Paid).await?;

        let second = site.in_memory(&[&first]).await;
        second.discovery().add_ticket(pass.ticket())?;
        let new = Map::<u32, v2::Plan>::new_with_config(&second, "locks", config.clone());
        eventually(|| new.try_contains_key(&1) == Ok(true)).await;
        soon(new.when().online()).await;
        assert!(!new.compare_exchange(1, None, Some(v2::Plan::Trial)).await?.matched());
        soon(old.when().reaches(new.insert(2, v2::Plan::Free).await?)).await;
        assert_eq!(old.get(&2), Some(v1::Plan::Free));

        // The first node changes versions without a restart.
        eventually(|| old.admin().status().voters.len() == 2).await;
        let upgraded = Map::<u32, v2::Plan, false>::reader_with_config(&first, "locks", config);
        drop(old);
        eventually(|| upgraded.try_len() == Ok(2)).await;
        for node in [first, second] {
            soon(node.shutdown()).await;
        }
    }
    Ok(())
}

async fn grp_82_an_incompatible_member_does_not_serve(site: Deployment) -> Result<()> {
    let first = site.in_memory(&[]).await;
    let old = when_online!(Map::<u32, v1::Account>::new(&first, "accounts"));
    // The leader's types apply before the first write, and the stored types after it.
    let (second, third) = (site.durable(&[&first]).await, site.in_memory(&[&first]).await);
    let new = Map::<u32, v2::Account>::new(&second, "accounts");
    let early = new.insert(2, v2::Account::default());
    is_refused(&new).await;
    assert!(soon(early).await.is_err());
    let refused = soon(new.insert(2, v2::Account::default())).await;
    assert!(
        matches!(&refused, Err(Error::Unavailable(_, why)) if why.contains(DIFFERENCE)),
        "{refused:?}"
    );
    soon(old.when().online()).await;
    soon(old.insert(1, v1::Account { cents: 5 })).await?;
    is_refused(&Map::<u32, v2::Account, false>::reader(&third, "accounts")).await;
    assert!(old.keys().eq([1]));
    soon(second.shutdown()).await;

    // The refused deployment left nothing on disk that stops a rollback.
    let second = site.durable(&[&first]).await;
    let back = Map::<u32, v1::Account>::new(&second, "accounts");
    eventually(|| back.try_contains_key(&1) == Ok(true)).await;
    Ok(())
}

async fn grp_82_incompatible_clusters_keep_their_data(site: Deployment) -> Result<()> {
    let (first, second) = (site.in_memory(&[]).await, site.in_memory(&[]).await);
    let old = Map::<u32, v1::Account>::new(&first, &*site.name());
    let new = Map::<u32, v2::Account>::new(&second, &*site.name());
    soon(old.when().online()).await;
    soon(new.when().online()).await;
    old.insert(1, v1::Account::default()).await?;
    new.insert(2, v2::Account::default()).await?;
    soon(second.discovery().sync_with(first.local().addr())).await?;
    eventually(|| site.warned("incompatible type change")).await;
    old.insert(3, v1::Account::default()).await?;
    new.insert(4, v2::Account::default()).await?;
    assert!(old.keys().eq([1, 3]) && new.keys().eq([2, 4]));
    Ok(())
}

async fn grp_84_types_change_in_a_store(site: Deployment) -> Result<()> {
    let node = site.durable(&[]).await;
    let store = when_online!(<Store>::new(&node, "shop"));
    store.map("plans").insert(1_u32, v1::Plan::Paid).await?;
    store.map("accounts").insert(1_u32, v1::Account { cents: 5 }).await?;
    let jobs = store.vec("jobs");
    store
        .transact()
        .then(&jobs, v1::Plan::Paid)
        .then(&store.cell("cell"), Some(v1::Plan::Paid))
        .await?;
    soon(node.shutdown()).await;

    // These writes are sent before the node has read its data.
    let node = site.durable(&[]).await;
    let store = <Store>::new(&node, "shop");
    let (plans, accounts) = (store.map::<u32, v2::Plan>("plans"), store.map("accounts"));
    let sold = store.counter("sold");
    let (inserted, popped) = (plans.insert(2, v2::Plan::Trial), store.vec("jobs").pop_front());
    let refused = accounts.insert(2, v2::Account::default());
    let sale = store.transact().when(&accounts, Condition::Absent(1)).then(&sold, 1).commit();
    soon(inserted).await?;
    assert_eq!(soon(popped).await?.item, Some(v2::Plan::Paid));
    assert!(matches!(soon(refused).await, Err(Error::Unavailable(..))));
    assert!(matches!(soon(sale).await, Err(Error::Unavailable(..))) && sold.get() == 0);
    assert!(plans.iter().eq([(1, v2::Plan::Paid), (2, v2::Plan::Trial)]));
    assert_eq!(store.cell("cell").get(), Some(v2::Plan::Paid));
    is_refused(&accounts).await;

    let other = site.in_memory(&[&node]).await;
    let old = <Store>::reader(&other, "shop");
    soon(old.when().reaches(store.version())).await;
    assert_eq!(old.map::<u32, v1::Plan>("plans").len(), 2);
    assert!(old.map::<u32, v1::Account>("accounts").keys().eq([1]));
    Ok(())
}

collection!(Pinned = Store, "shop", renamed_type: renamed::Tier = "Plan");

async fn col_53_a_renamed_type_is_refused_unless_pinned(site: Deployment) -> Result<()> {
    let name = &*site.name();
    let node = site.durable(&[]).await;
    let (plans, store) = (Map::new(&node, name), <Store>::new(&node, "shop"));
    soon(plans.when().online()).await;
    soon(store.when().online()).await;
    plans.insert(1_u32, v1::Plan::Paid).await?;
    store.map(name).insert(1_u32, Cbor(v1::Plan::Paid)).await?;
    soon(node.shutdown()).await;

    let node = site.durable(&[]).await;
    let (tiers, store) = (Map::<u32, renamed::Tier>::new(&node, name), <Store>::new(&node, "shop"));
    let stored = store.map::<u32, Cbor<renamed::Tier>>(name);
    let names = |why: ReadError, stored| {
        why.to_string().contains(stored) && why.to_string().contains("with_renamed_type")
    };
    eventually(|| tiers.try_get(&1).is_err_and(|why| names(why, "Map<u32, Plan>"))).await;
    eventually(|| stored.try_get(&1).is_err_and(|why| names(why, "Map<u32, Cbor<Plan>>"))).await;
    assert!(soon(tiers.insert(1, renamed::Tier::Free)).await.is_err());
    assert!(soon(stored.insert(1, Cbor(renamed::Tier::Free))).await.is_err());
    soon(node.shutdown()).await;

    let node = site.durable(&[]).await;
    let config = CollectionConfig::default().with_renamed_type::<renamed::Tier>("Plan");
    let (tiers, store) =
        (Map::<u32, _>::new_with_config(&node, name, config), Pinned::writer(&node));
    soon(tiers.when().online()).await;
    soon(store.when().online()).await;
    assert_eq!(tiers.get(&1_u32), Some(renamed::Tier::Paid));
    assert_eq!(store.map::<u32, _>(name).get(&1), Some(Cbor(renamed::Tier::Paid)));
    Ok(())
}

async fn compare_exchange_works_after_a_cbor_type_has_grown(site: Deployment) -> Result<()> {
    macro_rules! open {
        ($node:expr, $account:ty) => {{
            type Value = Cbor<$account>;
            let (map, store) = (Map::<u32, Value>::new($node, "map"), <Store>::new($node, "store"));
            soon(map.when().online()).await;
            soon(store.when().online()).await;
            let queue = store.priority_queue::<u8, u32, Value>("queue");
            (map, store.map::<u32, Value>("map"), store.cell::<Value>("cell"), queue, store)
        }};
    }
    let node = site.durable(&[]).await;
    let (map, stored, cell, queue, _) = open!(&node, v1::Account);
    let old = || Cbor(v1::Account { cents: 100 });
    map.extend([(1, old()), (2, old())]).await?;
    stored.insert(1, old()).await?;
    cell.write(old()).await?;
    queue.insert(0, 1, old()).await?;
    soon(node.shutdown()).await;

    let node = site.durable(&[]).await;
    let (map, stored, cell, queue, store) = open!(&node, v2::Account);
    let (read, new) =
        (map.get(&1).expect("readable"), Cbor(v2::Account { cents: 101, frozen: true }));
    let frozen = Cbor(v2::Account { cents: 100, frozen: true });
    assert!(!map.compare_exchange(1, Some(frozen), None).await?.matched());
    assert!(map.compare_exchange(1, Some(read.clone()), Some(new.clone())).await?.matched());
    assert!(!map.compare_exchange(1, Some(read.clone()), None).await?.matched());
    assert!(
        map.transact().when(Condition::Is(2, read.clone())).then(Step::Remove(2)).await?.matched()
    );
    assert!(store.transact().when(&stored, Condition::Is(1, read.clone())).await?.matched());
    assert!(cell.compare_exchange(Some(read.clone()), Some(new.clone())).await?.matched());
    assert!(queue.compare_exchange_value(&1, read, Some(new)).await?.matched());
    Ok(())
}

/// Runs the migration from `docs/guides/changing-types.md`: once interrupted, then twice in full.
async fn a_migration_copies_to_a_new_collection(site: Deployment) -> Result<()> {
    let node = site.durable(&[]).await;
    let store = when_online!(<Store>::new(&node, "bank"));
    store.map("accounts").extend((0..3_u32).map(|id| (id, v1::Account { cents: 5 }))).await?;
    soon(node.shutdown()).await;

    for steps in [1, usize::MAX, usize::MAX] {
        let node = site.durable(&[]).await;
        let store = <Store>::new(&node, "bank");
        let old = store.map::<u32, v1::Account>("accounts");
        let new = store.map::<u32, v2::Account>("accounts-v2");
        soon(old.when().online()).await;
        for entry in old.try_iter().take(steps) {
            let (id, account) = entry?;
            let converted = v2::Account { cents: account.cents, frozen: false };
            let unchanged = store.transact().when(&old, Condition::Is(id, account));
            unchanged.then(&new, Step::Insert(id, converted)).then(&old, Step::Remove(id)).await?;
        }
        assert_eq!((old.len(), new.len()), if steps == 1 { (2, 1) } else { (0, 3) });
        soon(node.shutdown()).await;
    }
    Ok(())
}
