//! What the CLI and the other mosaik crates use. Not a stable API.

pub use crate::{
    backups::{backup, backup_to_pipe, check_backup, restore},
    blocked_nodes::blocked_node,
    compaction::compact,
    console::Console,
    deletion::delete,
    failure::Failure,
    forgetting::forget,
    listing::{Goal, groups, members, online_and_corrupt_groups},
    membership::{remove_member, retire, transfer},
    recovery::{recover, yield_to},
    session::Listing,
    target::Target,
};
pub use mosaik_driver::internal::data_dir::RestoreMark;

pub mod format {
    pub use crate::format::*;
}

pub mod remote {
    pub use crate::remote::*;
}

/// Compiles only if every command can be spawned on a runtime with several threads.
#[cfg(test)]
fn _commands_are_send(console: &dyn Console, target: &Target) -> impl Send {
    async move {
        let options = mosaik_driver::backup::RestoreOptions::default();
        groups(console, target, None).await?;
        backup(console, &target.dir, &target.dir, false, target.timeout).await?;
        restore(console, &target.dir, &target.dir, &options).await?;
        remove_member(console, target, "").await?;
        retire(console, target).await?;
        transfer(console, target, None).await?;
        compact(console, target).await?;
        forget(console, target).await?;
        recover(console, target).await?;
        yield_to(console, target, None, None).await?;
        delete(console, target, None).await
    }
}
