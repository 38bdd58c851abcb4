//! The programs that hosts run.

use std::{fmt, rc::Rc};

use futures_util::future::BoxFuture;

use crate::executor::{Host, NetworkBuilder};

/// The `main` function of a process. An error is its message.
pub(super) type Program =
    Rc<dyn Fn(Host, NetworkBuilder) -> BoxFuture<'static, Result<(), String>>>;

pub(super) fn boxed<F, E>(program: impl Fn(Host, NetworkBuilder) -> F + 'static) -> Program
where
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: fmt::Display,
{
    Rc::new(move |host, builder| {
        let main = program(host, builder);
        Box::pin(async move { main.await.map_err(|error| format!("{error:#}")) })
    })
}

/// The program of a process that only runs workloads.
pub(super) async fn plain_node(host: Host, builder: NetworkBuilder) -> Result<(), String> {
    let network = builder.build().await.map_err(|error| error.to_string())?;
    host.stopping().await;
    network.shutdown().await;
    Ok(())
}
