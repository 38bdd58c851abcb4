//! The arguments and the display of the commands on a data directory, some of which also run
//! remotely. Their decisions are made in the driver's `operator` module.

mod backup;
mod compact;
mod console;
mod delete;
mod forget;
mod list;
mod membership;
mod outcome;
mod recovery;
mod remote;
mod spool;
mod target;

use clap::Subcommand;

use crate::process::Outcome;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Lists the groups and collections in a data directory, or waits until they are healthy
    Groups(list::Groups),
    /// Lists the members of each group
    Members(list::Members),
    /// Saves a running or stopped member to a backup file
    Backup(backup::Backup),
    /// Restores a backup as the first member of a new cluster
    Restore(backup::Restore),
    /// Removes a voter that is permanently lost; needs a quorum
    RemoveMember(membership::Remove),
    /// Takes a running node out of its groups, to scale down
    Retire(membership::Retire),
    /// Transfers leadership from a running node to another voter
    Transfer(membership::Transfer),
    /// Replaces logs with snapshots, to give back the space of overwritten and removed data
    Compact(compact::Compact),
    /// Forces a new cluster from this member after quorum was lost permanently, or a store was corrupt
    Recover(recovery::Recover),
    /// Resolves a split brain by discarding the writes of this member's cluster
    Yield(recovery::Yield),
    /// Deletes a group, a collection or a store with its data, on every member
    Delete(delete::Delete),
    /// Sets aside this node's copy of a closed group that is no longer needed
    Forget(forget::Forget),
}

pub(crate) fn run(command: &Command) -> Outcome {
    match command {
        Command::Groups(command) => command.run(),
        Command::Members(command) => command.run(),
        Command::Backup(command) => command.run(),
        Command::Restore(command) => command.run(),
        Command::RemoveMember(command) => command.run(),
        Command::Retire(command) => command.run(),
        Command::Transfer(command) => command.run(),
        Command::Compact(command) => command.run(),
        Command::Recover(command) => command.run(),
        Command::Yield(command) => command.run(),
        Command::Delete(command) => command.run(),
        Command::Forget(command) => command.run(),
    }
}
