//! `mosaik groups` and `mosaik members`.

use std::path::Path;

use mosaik_driver::{groups::control::GroupState, internal::saved_members};
use mosaik_proto::internal::sorted::sort_by;
use serde::{Deserialize, Serialize};

use super::{
    console::Console,
    failure::Failure,
    format::{self, title},
    redundancy,
    session::{Listing, Session},
    target::{Target, is_stored},
};

/// What [`online_and_corrupt_groups`] waits for after the open groups.
const CHECK: &str = "the check of the stores that are not open";

/// A state of the open groups that [`groups`] can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Goal {
    /// Up to date and accepting writes.
    Online,
    /// Online, and able to lose any one voter: each that counts has just stored a write.
    Redundant,
}

/// Returns the selected groups, and where their members are.
pub async fn members(console: &dyn Console, target: &Target) -> Result<Listing, Failure> {
    let session = Session { console, target };
    warn_if_unfinished(&session).await?;
    let live = session.listing().await?;
    // Only the file still has a member that is lost.
    let saved = |dir: &Path| (saved_members::addresses(dir), saved_members::names(dir));
    let (mut addresses, mut names) = session.on_disk(move |target| Ok(saved(&target.dir))).await?;
    addresses.extend(live.addresses.into_iter().filter(|(_, addresses)| !addresses.is_empty()));
    names.extend(live.names);
    Ok(Listing { groups: with_damage(&session, live.groups).await?, addresses, names })
}

/// Returns the selected groups with their members, whether they are open or only on disk.
///
/// With a `goal`, waits until the node runs and its open groups reach it, and returns only those.
/// [`Goal::Redundant`] also checks and returns the closed ones.
pub async fn groups(
    console: &dyn Console,
    target: &Target,
    goal: Option<Goal>,
) -> Result<Vec<GroupState>, Failure> {
    let session = Session { console, target };
    warn_if_unfinished(&session).await?;
    let (groups, late) = match goal {
        None => return with_damage(&session, session.all().await?).await,
        Some(Goal::Online) => {
            let groups = session.wait("the groups to come online", GroupState::is_online).await?;
            let late = groups.iter().filter(|group| !group.is_online()).map(title).collect();
            (groups, late)
        }
        Some(Goal::Redundant) => redundancy::wait(&session).await?,
    };
    if late.is_empty() {
        return Ok(groups);
    }
    Err(Failure::TimedOut { groups, late: format::list(late) })
}

/// ADM-16: waits like [`groups`] with [`Goal::Online`], and adds the other selected groups whose
/// stores are corrupt. The wait and this check share the timeout.
pub async fn online_and_corrupt_groups(
    console: &dyn Console,
    target: &Target,
) -> Result<Vec<GroupState>, Failure> {
    let begun = console.now();
    let mut groups = groups(console, target, Some(Goal::Online)).await?;
    if target.group.is_some() {
        return Ok(groups);
    }
    let session = Session { console, target };
    let _waiting = console.waiting(CHECK);
    let mut others = session.named_except(&groups).await?;
    sort_by(&mut others, |a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
    for group in others {
        // A store that was not checked may be corrupt, so this is no success.
        if console.now().saturating_sub(begun) >= target.timeout {
            return Err(Failure::TimedOut { groups, late: CHECK.into() });
        }
        let stored = session.on_disk(move |target| Ok(target.read_or_mark(group))).await?;
        let checked = with_damage(&session, Vec::from_iter(stored)).await?;
        groups.extend(checked.into_iter().filter(|group| group.blocked.is_some()));
    }
    Ok(groups)
}

/// ADM-16: marks the stores whose snapshot is corrupt, which reading their logs does not show.
async fn with_damage(
    session: &Session<'_>,
    mut groups: Vec<GroupState>,
) -> Result<Vec<GroupState>, Failure> {
    for group in &mut groups {
        if is_stored(group) && group.blocked.is_none() {
            let id = group.id;
            group.blocked = session.on_disk(move |target| Ok(target.damage(id))).await?;
        }
    }
    Ok(groups)
}

/// STORE-91: explains why groups may be missing, or why the node does not start.
async fn warn_if_unfinished(session: &Session<'_>) -> Result<(), Failure> {
    if let Some(why) = session.on_disk(|target| Ok(target.unfinished())).await? {
        session.console.err(&format!("Warning: {why}."));
    }
    Ok(())
}
