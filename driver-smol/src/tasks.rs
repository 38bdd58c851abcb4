//! The place where tasks of nodes run.

use std::{fmt, future::Future, pin::Pin, sync::Arc};

use async_executor::Executor;

/// A boxed task.
pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A place for tasks. Clones are the same place.
#[derive(Clone, Default)]
pub(crate) enum Tasks {
    /// The pool that all nodes of the process share.
    #[default]
    Pool,
    /// An executor that the program runs.
    Executor(Arc<Executor<'static>>),
    /// A function of the program that runs tasks.
    Function(Arc<dyn Fn(Task) + Send + Sync>),
}

impl Tasks {
    /// Runs a task to its end. A panic ends this task only.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match self {
            Self::Pool => mosaik_smol_pool::executor().spawn(task).detach(),
            Self::Executor(executor) => executor.spawn(task).detach(),
            Self::Function(spawn) => spawn(Box::pin(task)),
        }
    }
}

impl fmt::Debug for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pool => "Pool",
            Self::Executor(_) => "Executor",
            Self::Function(_) => "Function",
        })
    }
}
