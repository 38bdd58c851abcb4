//! What the workloads on Raft collections have in common.

use std::time::Duration;

use mosaik_collections::{Error, OpenError, Store};
use mosaik_driver::groups::SyncError;
use mosaik_proto::{
    groups::{Blocked, Rejection},
    rng::Rng,
};

use crate::{Collection, Node, Outcome, Rule};

/// The name of a workload's collection within its store.
pub(super) const PART: &str = "data";

/// The place of a workload's collection: a group of its own, or a store.
#[derive(Debug)]
pub(super) struct Home {
    pub(super) name: String,
    pub(super) in_store: bool,
}

impl Home {
    pub(super) fn draw(name: String, rng: &mut Rng) -> Self {
        Self { name, in_store: rng.chance(500_000) }
    }

    pub(super) fn collection(&self) -> Collection {
        if self.in_store {
            Collection::in_store(&self.name, PART)
        } else {
            Collection::named(&self.name)
        }
    }

    /// Opens the store, if there is one.
    pub(super) fn store(&self, node: &Node) -> Option<Store> {
        let open =
            || <Store>::writer_with_config(node.network(), self.name.as_str(), node.config());
        self.in_store.then(open)
    }
}

/// Notes the error of a write, and returns its outcome.
pub(super) fn outcome<T, I>(node: &Node, result: &Result<T, Error<I>>) -> Outcome {
    if let Err(error) = result {
        node.note_error(error);
    }
    result.into()
}

/// Opens a queue or a log in a store. A program that starts without a quorum has to get its handle.
pub(super) async fn open_part<T, F>(node: &Node, store: &Store, open: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, OpenError>>,
{
    loop {
        let is_starting = store.admin().when().first_online().is_none();
        let error = match open().await {
            Ok(part) => return part,
            Err(error) => error,
        };
        node.note_error(&error);
        match &error {
            OpenError::Write(Error::Refused(_, Rejection::DiskFull)) => {
                node.note_outcome(Outcome::DiskFull);
            }
            // Starting the other hosts does not cure these, so they are reported at once.
            OpenError::Unavailable(SyncError::Unavailable(
                Blocked::Deleted | Blocked::StoreFailed(_) | Blocked::Snapshot(_),
            )) => {}
            OpenError::Unavailable(SyncError::Unavailable(_))
            | OpenError::Write(Error::Offline(()) | Error::Refused((), Rejection::Founders))
                if is_starting =>
            {
                node.fail(Rule::Progress, format_args!("the program cannot start: {error}"));
            }
            _ => {}
        }
        node.next_operation(Duration::from_secs(2)).await;
    }
}

/// Fails the run if an outsider ever has data.
pub(super) async fn watch_outsider(node: &Node, has_data: impl Fn() -> bool) {
    while !has_data() {
        node.host().sleep(Duration::from_secs(1)).await;
    }
    node.fail(Rule::Isolation, "an outsider has received data");
}
