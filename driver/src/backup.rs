//! Backup, restore and offline recovery of a node's groups and collections.
//!
//! A backup is one checksummed file with the snapshot and log of every group in a data directory.
//! Each group is captured at one moment; different groups are captured one after another. The file
//! is not encrypted. It contains neither the node's secret key nor the keys of its groups.
//!
//! | task | function | the node is |
//! |---|---|---|
//! | back up every acknowledged write | [`Network::backup`](crate::Network::backup) | running |
//! | back up what a directory contains | [`save`] | running or stopped |
//! | check a backup | [`verify`] | |
//! | show the groups of a directory | [`list`] | running or stopped |
//! | create a new cluster from a backup | [`restore`] | stopped |
//! | bring back one group or collection | [`restore`] with [`RestoreOptions::with_group`] | stopped; the others run |
//! | continue without the other voters | [`force_new_cluster`] | stopped |
//! | show what is left of corrupt stores | [`prefixes`] | running or stopped |
//!
//! The functions of this module block. They stream the data, so memory use does not depend on its size,
//! except with [`RestoreOptions::with_reinsert`] and for the log of a corrupt store.
//!
//! # Restoring a cluster
//!
//! Stop all writers, restore on one host and start it. Then start the other hosts with empty data
//! directories; they join and become voters. Readers can keep running. The restored cluster is
//! unrelated to the original and does not replace one that is still running.
//!
//! Empty hosts that were started first, and hosts restored from the same file, also merge into one
//! cluster, unless they accept writes before they meet. In that case the cluster that was created
//! or restored later becomes read-only, whatever its size.
//!
//! An eventual collection is restored as it was, and then merges with the members that are still
//! running. That undoes no write or removal which one of them has seen. To bring removed entries
//! back, use [`RestoreOptions::with_reinsert`].
//!
//! ```no_run
//! # use mosaik_driver::backup::{self, RestoreOptions};
//! backup::save("data", "monday.backup", |_| {})?;
//! backup::restore("monday.backup", "new-data", &RestoreOptions::default(), |progress| {
//!     println!("{:?}: {} of {} bytes", progress.phase, progress.done, progress.total);
//! })?;
//! # Ok::<(), backup::Error>(())
//! ```
//!
//! The restored node raises [`Notice::Restored`](crate::groups::Notice::Restored), and watchers of
//! collections get a `Reset`. Command indexes, and with them versions and fencing tokens, continue at
//! the time of the restore in microseconds since 1970. That exceeds every earlier index, provided that
//! the clock is right and a previously restored cluster averaged under a million writes per second.

pub(crate) mod confirmation;
mod dir_reader;
pub(crate) mod error;
pub(crate) mod file;
mod item;
mod manifest;
pub(crate) mod prefix;
mod rebuild;
mod reinsert;
pub(crate) mod restoring;
pub(crate) mod room;
mod saved;
pub(crate) mod saving;
mod single_group;

pub(crate) use self::saving::describe;
pub use self::{
    error::Error,
    manifest::{GroupInfo, Manifest, Phase, Progress},
    prefix::{Prefix, prefixes},
    restoring::{RestoreOptions, Restored, force_new_cluster, restore},
    saved::Saved,
    saving::{list, save, verify},
};
