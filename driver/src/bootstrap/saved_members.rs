//! The addresses of group members, saved in the data directory so that a restarted node finds its
//! voters without a seed (DISC-59).

use std::{
    collections::BTreeMap,
    io::{self, Read as _},
    path::{Path, PathBuf},
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{
    StreamExt as _,
    future::{Either, select},
    stream::FuturesUnordered,
};
use mosaik_proto::{
    PeerId,
    discovery::EndpointAddr,
    host::fs::{self, File},
    limits,
    node::Node,
    time::Instant,
};

use crate::{
    shared::{Lifecycle, Shared},
    sync::watch::Watched,
    transport::Transport,
};

/// The name of the file, which has one `id@addr,addr` per line.
const FILE: &str = "peers";
/// The maximum number of bytes read from the file.
const FILE_BYTES: u64 = 1_024 * limits::SAVED_MEMBERS as u64;
/// Shortest interval between two attempts to reach a saved member.
const RETRY: Duration = Duration::from_millis(1_500);

/// The event loop's handle to the task that reads and writes the saved member addresses.
pub(crate) struct SavedMembers {
    requests: Arc<Watched<Requests>>,
    version: u64,
}

#[derive(Default)]
struct Requests {
    save: Vec<EndpointAddr>,
    locate: Vec<PeerId>,
}

impl SavedMembers {
    /// Returns the handle and its task, which runs until the node stops. Returns `None` if the node
    /// has no data directory.
    pub(crate) fn new<T: Transport>(
        shared: &Arc<Shared>,
        transport: Weak<T>,
    ) -> Option<(Self, impl Future<Output = ()> + Send + use<T>)> {
        let path = shared.data_dir.as_ref()?.dir().join(FILE);
        let (shared, requests) = (Arc::clone(shared), Arc::default());
        let handle = Self { requests: Arc::clone(&requests), version: 0 };
        Some((handle, async move {
            let stopped = shared
                .lifecycle
                .until(|lifecycle| (*lifecycle != Lifecycle::Running).then_some(()));
            select(pin!(stopped), pin!(serve(&shared, &transport, &requests, path))).await;
        }))
    }

    /// Saves the node's members if their addresses have changed.
    pub(crate) fn follow(&mut self, node: &Node) {
        if std::mem::replace(&mut self.version, node.members_version()) != self.version {
            let members = node.members().filter(|member| !member.addrs.is_empty());
            self.requests.change(|it| it.save = members.take(limits::SAVED_MEMBERS).collect());
        }
    }

    /// Tries the saved addresses of a peer that is dialled without any.
    pub(crate) fn locate(&self, peer: PeerId) {
        self.requests
            .change(|it| it.locate.extend((it.locate.len() < limits::DIALS).then_some(peer)));
    }
}

async fn serve<T: Transport>(
    shared: &Shared,
    transport: &Weak<T>,
    requests: &Watched<Requests>,
    path: PathBuf,
) {
    let file = path.clone();
    let mut saved = shared.background.run_and_wait(move || read(&file).unwrap_or_default()).await;
    let (mut retry_at, mut probes) = (BTreeMap::<PeerId, Instant>::new(), FuturesUnordered::new());
    loop {
        let next = pin!(requests.until(|it| {
            (!it.save.is_empty() || !it.locate.is_empty()).then(|| std::mem::take(it))
        }));
        let Requests { save, locate } = match select(next, probes.by_ref().count()).await {
            Either::Left((requests, _)) => requests,
            Either::Right((_, next)) => next.await,
        };
        let now = shared.background.now();
        retry_at.retain(|_, at| *at > now);
        for member in saved.iter().filter(|member| locate.contains(&member.id)) {
            retry_at.entry(member.id).or_insert_with(|| {
                let addrs = member.addrs.iter().take(limits::ADDRS_PER_PEER);
                probes.extend(addrs.map(|addr| probe(shared, transport, member.id, *addr)));
                now + RETRY
            });
        }
        if !save.iter().all(|member| saved.contains(member)) {
            saved.retain(|old| save.iter().all(|new| new.id != old.id));
            saved.splice(0..0, save);
            saved.truncate(limits::SAVED_MEMBERS);
            let (file, members) = (path.clone(), saved.clone());
            if let Err(error) = shared.background.run_and_wait(move || write(&file, &members)).await
            {
                tracing::info!(?path, %error, "cannot save member addresses; a restart will need a seed");
            }
        }
    }
}

/// Reports an address only once the peer answers there: a dial to a stale address would delay the
/// dial to the current one.
async fn probe<T: Transport>(
    shared: &Shared,
    transport: &Weak<T>,
    peer: PeerId,
    addr: std::net::SocketAddr,
) {
    let Some(transport) = transport.upgrade() else { return };
    if !shared.me().address().addrs.contains(&addr) && transport.identify(addr).await == Ok(peer) {
        shared.found(vec![EndpointAddr::new(peer, [addr])]);
    }
}

/// Reads the saved members. Corrupt lines are skipped, because the file only holds hints.
fn read(path: &Path) -> io::Result<Vec<EndpointAddr>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().filter_map(|line| line.parse().ok()).take(limits::SAVED_MEMBERS).collect())
}

fn write(path: &Path, members: &[EndpointAddr]) -> io::Result<()> {
    let lines: Vec<_> = members.iter().map(|member| format!("{member}\n")).collect();
    let new = path.with_extension("new");
    fs::write(&new, lines.concat())?;
    fs::rename(new, path)
}
