//! Deletes a collection or a store.

use std::pin::pin;

use futures_util::future::{Either, select};
use mosaik_driver::{
    groups::{Group, GroupFuture, Index, OperatorError},
    internal::WriteContext,
};
use mosaik_proto::{
    collections::{Blob, Lease, store::Part},
    ids::StoreId,
    limits,
};

use crate::{
    Error, SyncError, Version, catalog,
    request_ids::forgetting::Doomed,
    store_binding::Binding,
    store_machine::{Command, StoreMachine, locks::keeping_leases},
};

/// A collection or store could not be deleted. It is unchanged, unless the error says otherwise.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeleteError {
    /// The group refused the request, for example because other nodes have it closed, or
    /// there is no quorum. After [`OperatorError::TimedOut`] the deletion may still take effect.
    #[error("deleting the collection failed: {0}")]
    Group(OperatorError),
    /// The store has no quorum, or the types of the collection are incompatible with its data.
    #[error("the collection was not deleted: {0}")]
    Unavailable(SyncError),
    /// The write that deletes a collection of a store failed. After [`Error::Unknown`] the deletion may
    /// still take effect.
    #[error("deleting the collection failed: {0}")]
    Write(Error<()>),
}

/// Deletes one collection of a store. `sync` is its read barrier.
pub(crate) async fn delete_bound(
    binding: &Binding,
    sync: impl FnOnce() -> GroupFuture<Result<Version, SyncError>>,
) -> Result<(), DeleteError> {
    check_open(&binding.group).await?;
    sync().await.map_err(DeleteError::Unavailable)?;
    let (group, since) = (&binding.group, binding.last_deletion());
    let part = group.read(|machine| binding.part(machine));
    if binding.generation.deleted().is_none() {
        binding.end(submit(group, binding.family(), Some(part), since).await?.0);
    }
    Ok(())
}

/// Deletes the collections of a name in a store, whatever their types. Returns false if there are none.
pub(crate) async fn delete_named(
    group: &Group<StoreMachine>,
    name: StoreId,
) -> Result<bool, DeleteError> {
    check_open(group).await?;
    group.admin().sync().await.map_err(DeleteError::Unavailable)?;
    let prefix = Blob::from(&name.as_bytes()[..]);
    if group.read(|machine| machine.catalog(|it| catalog::entries(it, &prefix).is_empty())) {
        return Ok(false);
    }
    submit(group, prefix, None, Index::ZERO).await.map(|_| true)
}

/// Serves `mosaik delete --collection`.
pub(crate) fn delete_for_cli(
    group: Group<StoreMachine>,
    name: &str,
) -> GroupFuture<Result<(), String>> {
    let name = StoreId::from(name);
    Box::pin(async move {
        let found = delete_named(&group, name).await.map_err(|error| error.to_string())?;
        let missing = "the store has no collection of this name; nothing was changed";
        if found { Ok(()) } else { Err(missing.into()) }
    })
}

/// GRP-132: fails if the store's data is on nodes that have it closed. The read that follows reports
/// any other problem.
async fn check_open(group: &Group<StoreMachine>) -> Result<(), DeleteError> {
    match group.member().check_open().await {
        Err(error @ OperatorError::NotOpen { .. }) => Err(DeleteError::Group(error)),
        _ => Ok(()),
    }
}

/// Commits a deletion, unless this member may not write.
async fn submit(
    group: &Group<StoreMachine>,
    prefix: Blob,
    part: Option<Part>,
    since: Index,
) -> Result<Version, DeleteError> {
    group.member().check_deletion().await.map_err(DeleteError::Group)?;
    if let Some(deleted) = wait_for_holders(group, &prefix, part).await {
        return Ok(Version(deleted));
    }
    // COL-46: the deletion erases from the files only what was removed before it.
    let responses = Doomed::new(group, &prefix, part);
    responses.forget(group, None).await.map_err(DeleteError::Write)?;
    let command = Command::Delete { prefix: prefix.clone(), part };
    let command = Command::KeepIds(Box::new(keeping_leases(command, since)));
    let deleted = WriteContext::EXEMPT.enter(|| group.execute(command)).await;
    let deleted = deleted.map_err(|error| DeleteError::Write(Error::of_command(error)))?;
    // Requests may have ended meanwhile. The collection is deleted even if this fails.
    _ = responses.forget(group, Some(deleted)).await;
    wait_for_release(group, &prefix).await;
    Ok(Version(deleted))
}

/// Gives a connected member a moment to release a deleted lock, so that the caller finds the name free.
async fn wait_for_release(group: &Group<StoreMachine>, prefix: &Blob) {
    let is_held = |machine: &StoreMachine| {
        machine.revoked_holder(prefix).is_some_and(|it| matches!(it.lease, Lease::While(_)))
    };
    let mut limit = pin!(group.member().pause(limits::LEASE_AGAIN));
    loop {
        let changed = group.when().committed().changed();
        if !group.read(is_held) {
            return;
        }
        if let Either::Left(_) = select(&mut limit, changed).await {
            return;
        }
    }
}

/// GRP-136: returns the index of a deletion that has removed the collections meanwhile. What has their
/// name then is new.
async fn wait_for_holders(
    group: &Group<StoreMachine>,
    prefix: &Blob,
    part: Option<Part>,
) -> Option<Index> {
    let listed = |machine: &StoreMachine| machine.catalog(|it| catalog::entries(it, prefix));
    let (entries, began) = group.read_at(|machine, at| (listed(machine), at));
    let deleted = |machine: &StoreMachine| {
        let of = |(_, part): &(Blob, Part)| machine.deleted_after(*part, began);
        entries.iter().map(of).collect::<Option<Vec<_>>>()?.into_iter().max()
    };
    group.member().wait_for_holders(|| group.read(|it| it.holders_of(prefix, part))).await;
    group.read(deleted)
}
