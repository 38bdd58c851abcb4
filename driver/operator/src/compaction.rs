//! `mosaik compact`.

use mosaik_driver::groups::control::{Condition, Operation};

use super::{console::Console, failure::Failure, format::title, session::Session, target::Target};

/// Replaces the logs of a running node with snapshots.
pub async fn compact(console: &dyn Console, target: &Target) -> Result<(), Failure> {
    let session = Session { console, target };
    let node = session.running()?;
    let mut plan = Vec::new();
    for group in session.all().await? {
        if group.condition == Condition::Closed && target.group.is_none() {
            console.out(&format!("{}: skipped (not open)", title(&group)));
        } else {
            plan.push((group, Operation::Compact));
        }
    }
    session.execute(&node, &plan, "compacted").await?.into_result()
}
