//! `mosaik delete`.

use mosaik_driver::groups::control::{Condition, Operation};

use super::{
    console::{Console, ask},
    failure::Failure,
    format::{self, join, title},
    session::Session,
    target::Target,
};

/// Deletes the group that the target names on every member, or only one `collection` of that store.
pub async fn delete(
    console: &dyn Console,
    target: &Target,
    collection: Option<&str>,
) -> Result<(), Failure> {
    if target.group.is_none() {
        return Err("name the group to delete; nothing was changed".into());
    }
    let session = Session { console, target };
    let node = session.running()?;
    let group = session.all().await?.pop().ok_or("found no such group")?;
    let name = title(&group);
    let refusal = match group.condition {
        Condition::Eventual => Some("is an eventual collection, which cannot be deleted"),
        Condition::Closed => Some(
            "is not open on this node; open it in the program, here and on a majority of its voters",
        ),
        _ => None,
    };
    if let Some(why) = refusal {
        return Err(format!("{name} {why}; nothing was changed").into());
    }
    let members = join(group.members.iter().map(|member| format::short(member.id)));
    let (what, done, operation) = match collection {
        Some(part) => (
            format!("the collection {part:?} in the store {name}"),
            format!("deleted the collection {part:?}"),
            Operation::DeleteCollection(part.into()),
        ),
        None => (format!("all of {name}"), "deleted".into(), Operation::Delete(group.lineage)),
    };
    let text = "This deletes data on every member. Only an earlier backup can bring it back.";
    ask(console, text, &[format!("{what}; known members: {members}")]).await?;
    session.execute(&node, &vec![(group, operation)], &done).await?.into_result()
}
