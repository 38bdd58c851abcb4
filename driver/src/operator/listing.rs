//! `mosaik groups` and `mosaik members`.

use super::{
    connection::Connection,
    console::Console,
    failure::{Failure, Fallible},
    format::{self, title},
    session::Session,
    target::Target,
};
use crate::groups::control::{Condition, GroupState, Response};

/// A state of the open groups that [`groups`] can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Up to date and accepting writes.
    Online,
    /// Online, and able to lose any one voter: each that counts has just stored a write.
    Redundant,
}

/// Returns the selected groups with their members, whether they are open or only on disk.
///
/// With a `goal`, waits until the node runs and its open groups reach it, and returns only those.
pub async fn groups(
    console: &dyn Console,
    target: &Target,
    goal: Option<Goal>,
) -> Result<Vec<GroupState>, Failure> {
    let session = Session { console, target };
    let (groups, late) = match goal {
        None => return session.all().await,
        Some(Goal::Online) => {
            let groups = session.wait("the groups to come online", GroupState::is_online).await?;
            let late = groups.iter().filter(|group| !group.is_online()).map(title).collect();
            (groups, late)
        }
        Some(Goal::Redundant) => wait_for_redundancy(&session).await?,
    };
    if late.is_empty() {
        return Ok(groups);
    }
    Err(Failure::TimedOut { groups, late: format::list(late) })
}

/// Returns the last state of the groups, and the titles of those that are not redundant.
async fn wait_for_redundancy(session: &Session<'_>) -> Fallible<(Vec<GroupState>, Vec<String>)> {
    let check = |node| check_redundancy(session, node);
    let passed = |checked: &Vec<Checked>| checked.iter().all(|(_, result)| result.is_ok());
    let mut groups = Vec::new();
    let mut late = Vec::new();
    for (mut group, result) in session.poll("redundancy", check, passed).await? {
        if let Err(why) = result {
            if group.is_online() {
                group.condition = Condition::Online;
                session.console.err(&format!("{}: {}", title(&group), format::clean(&why)));
            }
            late.push(title(&group));
        }
        groups.push(group);
    }
    Ok((groups, late))
}

/// A group, with the reason if it is not redundant.
type Checked = (GroupState, Result<(), String>);

async fn check_redundancy(session: &Session<'_>, node: Connection<'_>) -> Fallible<Vec<Checked>> {
    let ids: Vec<_> = session.open(&node).await?.iter().map(|group| group.id).collect();
    let Response { results, groups } = node.check_redundancy(ids.clone()).await?;
    let result = |group: &GroupState| {
        // An older node cannot check. Before the first write, its members are not voters yet.
        let known = group.condition == Condition::Redundant
            || group.last == 0 && group.is_online() && group.members.len() >= 3;
        match ids.iter().position(|id| *id == group.id) {
            Some(at) if at < results.len() => results[at].clone(),
            Some(_) if known => Ok(()),
            _ => Err("not redundant".into()),
        }
    };
    let groups = session.target.select(groups)?;
    Ok(groups.into_iter().map(|group| (group.clone(), result(&group))).collect())
}
