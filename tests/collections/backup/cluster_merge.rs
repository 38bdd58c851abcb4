//! Restores that deviate from the procedure still end in one cluster (STORE-29).

use mosaik_testkit::{eventually, soon};

use super::test_hosts::Deployment;

#[tokio::test]
async fn hosts_restored_from_the_same_file_form_one_cluster() {
    let site = Deployment::with_backup().await;
    let names = ["a", "b", "c"];
    names.iter().for_each(|name| site.restore(name));
    for host in &site.cluster(names, 2..3).await {
        assert_eq!(host.sync().await, [0, 1, 2]);
    }
}

#[tokio::test]
async fn empty_hosts_that_started_first_join_the_restored_one() {
    let site = Deployment::with_backup().await;
    let (b, c) = tokio::join!(site.start("b"), site.start("c"));
    eventually(|| b.map.admin().status().online && c.map.admin().status().online).await;
    site.restore("a");
    let a = site.start("a").await;
    a.insert(2..3).await;
    soon(a.map.admin().redundant()).await;
    tokio::join!(b.reaches(&[0, 1, 2]), c.reaches(&[0, 1, 2]));
}

#[tokio::test]
async fn a_trial_restore_leaves_the_original_alone() {
    let site = Deployment::with_backup().await;
    let original = site.start("old").await;
    original.insert(2..3).await;
    site.restore("trial");
    let trial = site.start("trial").await;
    let mut notices = trial.map.admin().notices().with_history();
    while !matches!(soon(notices.recv()).await, Ok(mosaik::groups::Notice::Stopped(_))) {}
    original.insert(3..4).await;
    assert_eq!(original.sync().await, [0, 1, 2, 3]);
}
