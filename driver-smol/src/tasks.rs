//! Selects the executor that runs a node's tasks.

use std::{fmt, future::Future, sync::Arc};

use async_executor::Executor;

/// The executor of a node's tasks. Clones refer to the same executor.
#[derive(Clone, Default)]
pub(crate) enum Tasks {
    /// The pool that all nodes of the process share.
    #[default]
    Pool,
    /// An executor that the application runs.
    Executor(Arc<Executor<'static>>),
}

impl Tasks {
    /// Spawns a detached task. A panic ends only this task.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match self {
            Self::Pool => mosaik_smol_pool::executor().spawn(task).detach(),
            Self::Executor(executor) => executor.spawn(task).detach(),
        }
    }
}

impl fmt::Debug for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pool => "Pool",
            Self::Executor(_) => "Executor",
        })
    }
}
