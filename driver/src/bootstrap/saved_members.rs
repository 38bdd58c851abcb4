//! The addresses of group members, saved in the data directory so that a restarted node finds its
//! voters without a seed (DISC-59).

mod file;
mod origin;

use std::{
    collections::{BTreeMap, BTreeSet},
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
    internal::{NodeCoreExt, PeerEntryExt, address::Address, sorted::SortedMap},
    limits,
    node::NodeCore,
    time::Instant,
};

use self::file::Member;
pub(crate) use self::origin::SeedAddresses;
use crate::{
    shared::{Lifecycle, Shared},
    sync::watch::Watched,
    transport::{Endpoint, Flow},
};

/// The name of the file in the data directory.
const FILE: &str = "peers";
/// Shortest interval between two attempts to reach a saved member.
const RETRY: Duration = Duration::from_millis(1_500);

/// The event loop's handle to the task that reads and writes the saved member addresses.
pub(crate) struct SavedMembers {
    requests: Arc<Watched<Requests>>,
    version: u64,
}

#[derive(Default)]
struct Requests {
    save: Vec<Member>,
    locate: Vec<PeerId>,
}

impl SavedMembers {
    /// Returns the handle and its task, which runs until the node stops. Returns `None` if the node
    /// has no data directory.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        transport: Weak<Endpoint>,
        seeds: SeedAddresses,
    ) -> Option<(Self, impl Future<Output = ()> + Send + use<>)> {
        let path = shared.data_dir.as_ref()?.dir().join(FILE);
        let (shared, requests) = (Arc::clone(shared), Arc::default());
        let handle = Self { requests: Arc::clone(&requests), version: 0 };
        Some((handle, async move {
            let stopped = shared
                .lifecycle
                .until(|lifecycle| (*lifecycle != Lifecycle::Running).then_some(()));
            select(pin!(stopped), pin!(serve(&shared, &transport, &requests, path, seeds))).await;
        }))
    }

    /// Saves the node's members if their addresses have changed.
    pub(crate) fn follow(&mut self, node: &NodeCore) {
        if std::mem::replace(&mut self.version, node.members_version()) != self.version {
            let members = node.members().map(|member| member.id);
            let members = members
                .map(|id| Member { id, addrs: BTreeSet::from_iter(node.last_addresses(&id)) });
            let members = members.filter(|member| !member.addrs.is_empty());
            self.requests.change(|it| it.save = members.take(limits::SAVED_MEMBERS).collect());
        }
    }

    /// Tries the saved addresses of a peer that is dialled without any.
    pub(crate) fn locate(&self, peer: PeerId) {
        self.requests
            .change(|it| it.locate.extend((it.locate.len() < limits::DIALS).then_some(peer)));
    }
}

/// Returns the addresses that the node of a data directory has saved. Blocks.
pub fn addresses(dir: &Path) -> BTreeMap<PeerId, Vec<String>> {
    let members = file::read(&dir.join(FILE)).unwrap_or_default().into_iter();
    members
        .map(|member| (member.id, member.addrs.iter().map(Address::to_string).collect()))
        .collect()
}

async fn serve(
    shared: &Shared,
    transport: &Weak<Endpoint>,
    requests: &Watched<Requests>,
    path: PathBuf,
    seeds: SeedAddresses,
) {
    let source = path.clone();
    let read = move || {
        if origin::forget_if_cloned(&source, &seeds) {
            return Vec::new();
        }
        file::read(&source).unwrap_or_default()
    };
    let mut saved = shared.background.run_and_wait(read).await;
    let (mut retry_at, mut probes) = (SortedMap::<PeerId, Instant>::new(), FuturesUnordered::new());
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
                let addrs = member.addrs.iter().take(2 * limits::ADDRS_PER_PEER);
                probes.extend(addrs.map(|addr| probe(shared, transport, member.clone(), *addr)));
                now + RETRY
            });
        }
        if !save.iter().all(|member| saved.contains(member)) {
            saved.retain(|old| save.iter().all(|new| new.id != old.id));
            saved.splice(0..0, save);
            saved.truncate(limits::SAVED_MEMBERS);
            let (target, members) = (path.clone(), saved.clone());
            let write = move || file::write(&target, &members);
            if let Err(error) = shared.background.run_and_wait(write).await {
                tracing::info!(?path, %error, "cannot save member addresses; a restart will need a seed");
            }
        }
    }
}

/// Reports an address only once the peer answers there: a dial to a stale address would delay the
/// dial to the current one.
async fn probe(shared: &Shared, transport: &Weak<Endpoint>, member: Member, addr: Address) {
    let Some(transport) = transport.upgrade() else { return };
    let is_ours = shared.me().addresses().any(|ours| ours == addr);
    if is_ours || transport.identify(addr, Flow::Usual).await != Ok(member.id) {
        return;
    }
    // The transport adds a TCP address that has answered to the dial, after the head start of UDP.
    let udp: Vec<_> = match addr {
        Address::Udp(addr) => vec![addr],
        Address::Tcp(_) => member.addrs.iter().filter_map(|addr| addr.udp()).collect(),
    };
    shared.found(vec![EndpointAddr::new(member.id, udp)]);
}
