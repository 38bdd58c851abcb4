//! `mosaik forget`.

use std::time::UNIX_EPOCH;

use mosaik_driver::{groups::control::Operation, internal::store_removal};
use mosaik_os::internal::fs;

use super::{
    console::{Console, ask},
    failure::Failure,
    format::title,
    select,
    session::Session,
    target::Target,
};

/// Sets the storage of the closed group that the target names aside, on a running or stopped node.
pub async fn forget(console: &dyn Console, target: &Target) -> Result<(), Failure> {
    let text = target.group.as_ref().ok_or("name the group to forget; nothing was changed")?;
    let session = Session { console, target };
    let node = session.connect()?;
    let open = match &node {
        Some(node) => node.groups().await?,
        None => target.stopped().map(|()| Vec::new())?,
    };
    let group =
        match (select::group(&target.named_except(&open)?, text), select::group(&open, text)) {
            (Ok(closed), _) => closed,
            (Err(_), Ok(open)) => {
                let advice = "Close it first, or use `mosaik delete`";
                return Err(
                    format!("{} is open; nothing was changed. {advice}", title(&open)).into()
                );
            }
            (Err(failure), Err(_)) => return Err(failure),
        };
    let plan = "This node sets its copy of this group aside. It no longer checks it, backs it up or \
                offers it to other members, whose copies stay.";
    ask(console, plan, &[title(&group)]).await?;
    let store = target.dir.join(group.id.to_string());
    let time_ms = fs::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
    let done = format!("forgotten; its files are in {:?}", store_removal::aside(&store, time_ms));
    if let Some(node) = node {
        let plan = vec![(group, Operation::Forget(time_ms))];
        return session.execute(&node, &plan, &done).await?.into_result();
    }
    store_removal::set_aside(&store, time_ms)?;
    console.out(&format!("{}: {done}", title(&group)));
    Ok(())
}
