//! The commands that read and write what a service exposes with `mosaik::json::Api`.
//!
//! The service converts and checks all JSON. These commands only choose the operation that fits the
//! kind of a name, and pass values on as text.

mod arguments;
mod import;
mod interruption;
mod jobs;
#[cfg(unix)]
mod lock;
mod names;
mod print;
mod read;
mod session;
mod transaction;
mod values;
mod waiting;
mod write;

use std::process::ExitCode;

use clap::Subcommand;
use mosaik::json::internal::Verb;

pub(crate) use self::{read::has_tuple_keys, session::Nodes};
use crate::process::Outcome;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Lists the collections, streams and functions that services expose
    Ls(read::Ls),
    /// Adds a map, queue, log, lock or topic to the members that `mosaik serve` runs
    Create(names::Create),
    /// Removes a name that `create` has added, with all its data
    Drop(names::DropName),
    /// Prints the value of a key, or exports a collection with one entry per line
    Get(read::Get),
    /// Writes a value, or imports the output of `get` from standard input
    Put(write::Put),
    /// Removes a key or the keys with a prefix, or empties a cell
    Del(write::Del),
    /// Removes all entries of a collection
    Clear(write::Clear),
    /// Prints the TTL of a key, and what is left of it
    Ttl(read::Ttl),
    /// Restarts the TTL of a key
    Touch(write::Touch),
    /// Writes to several collections of one store atomically, if all conditions hold
    Txn(transaction::Txn),
    /// Runs a command while holding a lock, and stops it if the lock is lost
    #[cfg(unix)]
    Lock(lock::Lock),
    #[cfg(unix)]
    #[command(hide = true)]
    LockSupervisor(lock::Supervisor),
    /// Prints the changes of a collection, or of a queue's dead letters, as they happen
    Watch(read::Watch),
    /// Adds values to a queue, log or vector
    Push(write::Push),
    /// Lists a page of the jobs of a queue
    Jobs(jobs::Jobs),
    /// Stops the assignment of a queue's jobs
    Pause(jobs::Queue),
    /// Ends the pause of a queue
    Resume(jobs::Queue),
    /// Removes the jobs of a queue that are in one state, or all
    Purge(jobs::Purge),
    /// Sends values on a stream
    Pub(write::Pub),
    /// Prints the items of a stream or log as they arrive
    Tail(read::Tail),
    /// Calls a function, and prints its result
    Call(write::Call),
    /// Runs any operation, and prints its whole response
    Request(write::Request),
}

pub(crate) fn run(command: &Command) -> Outcome {
    match command {
        Command::Ls(ls) => ls.run(),
        Command::Create(create) => create.run(),
        Command::Drop(drop) => drop.run(),
        Command::Get(get) => get.run(),
        Command::Put(put) => put.run(),
        Command::Del(del) => del.run(),
        Command::Clear(clear) => clear.run(),
        Command::Ttl(ttl) => ttl.run(),
        Command::Touch(touch) => touch.run(),
        Command::Txn(txn) => txn.run(),
        #[cfg(unix)]
        Command::Lock(lock) => return lock.run(),
        #[cfg(unix)]
        Command::LockSupervisor(supervisor) => return supervisor.run(),
        Command::Watch(watch) => watch.run(),
        Command::Push(push) => push.run(),
        Command::Jobs(jobs) => jobs.run(),
        Command::Pause(queue) => queue.write(Verb::Pause, "{}"),
        Command::Resume(queue) => queue.write(Verb::Resume, "{}"),
        Command::Purge(purge) => purge.run(),
        Command::Pub(publish) => publish.run(),
        Command::Tail(tail) => tail.run(),
        Command::Call(call) => call.run(),
        Command::Request(request) => request.run(),
    }?;
    Ok(ExitCode::SUCCESS)
}
