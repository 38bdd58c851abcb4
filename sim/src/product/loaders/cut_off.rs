//! Writes that are cancelled on a member that has just been cut off, and before that (GRP-199).

use std::{future::pending, time::Duration};

use futures_util::FutureExt as _;
use mosaik_collections::Store;

use super::{Flow, unsafe_because};
use crate::{net::HostId, product::servers::Servers};

/// It outlasts a connection, so that no frame arrives late, but not the `command_timeout`.
const PARTITION: Duration = Duration::from_secs(15);

pub(super) fn run(servers: &mut Servers, host: HostId, store: &Store) -> Flow {
    let rows = store.vec::<String>("cancelled");
    // The writes end in call order, so none is pending after an awaited one.
    let complete = |servers: &mut Servers| {
        let write = rows.push_back("awaited".into()).map(|_| Ok(()));
        servers.wait("a write after a cancelled one", write)
    };
    complete(servers)?;
    rows.push_back("connected".into()).now_or_never();
    complete(servers)?;

    let heal = servers.cluster.isolate(host);
    rows.push_back("sent in vain".into()).now_or_never();
    servers.cluster.try_within(PARTITION, pending::<()>())?;
    rows.push_back("without a leader".into()).now_or_never();
    servers.cluster.try_within(PARTITION / 10, pending::<()>())?;
    servers.cluster.world().inject(heal);
    complete(servers)?;

    let applied = Vec::from_iter(rows.iter().filter(|row| row != "awaited"));
    if applied == ["connected"] {
        return Ok(());
    }
    unsafe_because(format!("of three cancelled writes, these are applied: {applied:?}"))
}
