//! The interface between a cluster and what runs on it.

use std::{error::Error, fmt, sync::Arc};

use futures_util::future::BoxFuture;

use super::node::Node;

/// The error of a [`Workload::check`].
pub type CheckError = Box<dyn Error + Send + Sync>;

/// Operations that run on every host during the faults, and a check of their result.
///
/// The value outlives all processes, so its fields can hold what a client would keep elsewhere.
/// Take random numbers only from the [`Node`]. tokio's tasks and timers work, but a detached task
/// outlives a workload that is closed, unlike one of [`Node::spawn`].
///
/// # Testing through your own API
/// To call your service's own handle, share an `Arc<Mutex<BTreeMap<HostId, Shop>>>` between the
/// program and the workload. Create it inside the closure of `sweep`, and have the program remove
/// its host's entry first. Look the handle up before each operation: `run` starts as soon as the
/// node is built, when the handle may still be absent.
///
/// Pass the result of each write to `finish` as an `Outcome`, including `Outcome::DiskFull`. A
/// workload without writes calls [`Node::expect_progress`] once, and [`Node::note_progress`] after
/// each operation.
pub trait Workload: Send + Sync + 'static {
    /// Runs in the process of each server and client, from the moment its node has started. It is
    /// dropped with the process, or when the operator closes the workload.
    fn run(&self, node: Node) -> impl Future<Output = ()> + Send;

    /// Runs on each server and client at the end, when all are healthy and the load has stopped.
    fn check(&self, node: Node) -> impl Future<Output = Result<(), CheckError>> + Send;

    /// Runs on a host that has neither the secret nor a ticket. Report whatever it receives as a
    /// violation of [`Rule::Isolation`](crate::Rule::Isolation).
    fn intrude(&self, node: Node) -> impl Future<Output = ()> + Send {
        drop(node);
        async {}
    }

    /// Returns the name of this kind of workload, for plans and reports.
    fn kind(&self) -> &'static str {
        let path = std::any::type_name::<Self>();
        path.rsplit("::").next().unwrap_or(path)
    }

    /// Returns the collection that only this workload opens. With one, the operator may
    /// [close, delete and recreate](crate::Action) it.
    fn collection(&self) -> Option<Collection> {
        None
    }
}

/// A Raft collection, as `mosaik delete` names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collection {
    pub(crate) group: String,
    pub(crate) part: Option<String>,
    /// True if a store with writes may exist after the deletion.
    pub(crate) leaves_store: bool,
}

impl Collection {
    /// A standalone collection, or a whole store.
    pub fn named(name: impl Into<String>) -> Self {
        Self { group: name.into(), part: None, leaves_store: false }
    }

    /// A whole store that an `Api` serves, and so creates again as soon as it is deleted.
    pub(crate) fn served(store: impl Into<String>) -> Self {
        Self { leaves_store: true, ..Self::named(store) }
    }

    /// One collection of a store.
    pub fn in_store(store: impl Into<String>, name: impl Into<String>) -> Self {
        Self { group: store.into(), part: Some(name.into()), leaves_store: true }
    }
}

impl fmt::Display for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.part {
            Some(part) => write!(f, "{}/{part}", self.group),
            None => f.write_str(&self.group),
        }
    }
}

/// A workload of a cluster, and what the operator has decided about it.
#[derive(Clone)]
pub(crate) struct Slot {
    pub(super) workload: Arc<dyn DynWorkload>,
    pub(crate) kind: &'static str,
    pub(crate) collection: Option<Collection>,
    pub(crate) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// No process has opened it yet.
    Unused,
    /// Each process opens it at its start.
    Open,
    Closed,
    Deleted,
}

impl Slot {
    pub(crate) fn new(workload: impl Workload, state: State) -> Self {
        let kind = workload.kind();
        let collection = workload.collection();
        Self { workload: Arc::new(workload), kind, collection, state }
    }

    /// Returns true if the hosts may have a store of this workload that is not open.
    pub(crate) fn has_closed_store(&self) -> bool {
        let leaves_store = self.collection.as_ref().is_some_and(|deleted| deleted.leaves_store);
        self.state == State::Closed || self.state == State::Deleted && leaves_store
    }

    pub(crate) fn group(&self) -> Option<&str> {
        self.collection.as_ref().map(|collection| collection.group.as_str())
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.collection {
            Some(collection) => write!(f, "{} {collection}", self.kind),
            None => f.write_str(self.kind),
        }
    }
}

/// [`Workload`] as a trait object.
pub(super) trait DynWorkload: Send + Sync {
    fn run(self: Arc<Self>, node: Node) -> BoxFuture<'static, ()>;
    fn check(self: Arc<Self>, node: Node) -> BoxFuture<'static, Result<(), CheckError>>;
    fn intrude(self: Arc<Self>, node: Node) -> BoxFuture<'static, ()>;
}

impl<W: Workload> DynWorkload for W {
    fn run(self: Arc<Self>, node: Node) -> BoxFuture<'static, ()> {
        Box::pin(async move { Workload::run(&*self, node).await })
    }

    fn check(self: Arc<Self>, node: Node) -> BoxFuture<'static, Result<(), CheckError>> {
        Box::pin(async move { Workload::check(&*self, node).await })
    }

    fn intrude(self: Arc<Self>, node: Node) -> BoxFuture<'static, ()> {
        Box::pin(async move { Workload::intrude(&*self, node).await })
    }
}
