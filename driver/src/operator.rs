//! The commands that operate on a data directory, for the `mosaik` CLI and the simulator. Not a
//! stable API.
//!
//! A command reaches a running node through `connection`, and otherwise works on the files. It
//! takes time, entropy and confirmations from a [`Console`], and prints to it. File access blocks
//! the task that runs the command, unless it runs in the node for a [`remote`] administrator.

mod backups;
mod blocked_nodes;
mod compaction;
mod connection;
mod console;
mod deletion;
mod failure;
mod forgetting;
pub mod format;
mod listing;
mod membership;
mod missing_groups;
mod output;
mod recovery;
mod redundancy;
pub mod remote;
mod safety_copy;
mod select;
mod session;
mod target;

pub use self::{
    backups::{backup, backup_to_pipe, check_backup, restore},
    blocked_nodes::blocked_node,
    compaction::compact,
    console::Console,
    deletion::delete,
    failure::Failure,
    forgetting::forget,
    listing::{Goal, Listing, groups, members},
    membership::{remove_member, retire, transfer},
    recovery::{recover, yield_saving_to, yield_to},
    target::Target,
};
pub use crate::shared::data_dir::unfinished::RestoreMark;

/// Compiles only if every command can be spawned on a runtime with several threads.
#[cfg(test)]
fn _commands_are_send(console: &dyn Console, target: &Target) -> impl Send {
    async move {
        let options = crate::backup::RestoreOptions::default();
        groups(console, target, None).await?;
        backup(console, &target.dir, &target.dir, false, target.timeout).await?;
        restore(console, &target.dir, &target.dir, &options).await?;
        remove_member(console, target, "").await?;
        retire(console, target).await?;
        transfer(console, target, None).await?;
        compact(console, target).await?;
        forget(console, target).await?;
        recover(console, target).await?;
        yield_to(console, target, None).await?;
        delete(console, target, None).await
    }
}
