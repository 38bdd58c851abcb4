//! The addresses of group members and other peers, saved in the data directory so that a restarted
//! node needs no seed (DISC-59, DISC-70).

mod file;
mod origin;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
};

use futures_util::future::select;
use mosaik_proto::{
    PeerId,
    discovery::{Candidate, CandidateSource, EndpointAddr, PeerEntry, SearchEvent},
    internal::address::Address,
    limits,
    node::NodeCore,
};

use self::file::Member;
pub(crate) use self::origin::SeedAddresses;
use crate::{shared::Shared, sync::watch::Watched, transport::quic::interfaces};

/// The name of the file in the data directory.
const FILE: &str = "peers";

/// The event loop's handle to the task that reads and writes the saved member addresses.
pub(crate) struct SavedMembers {
    requests: Arc<Watched<Vec<Member>>>,
    version: u64,
}

impl SavedMembers {
    /// Returns the handle and its task, which runs until the node stops. Returns `None` if the node
    /// has no data directory.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        seeds: SeedAddresses,
    ) -> Option<(Self, impl Future<Output = ()> + Send + use<>)> {
        let path = shared.data_dir.as_ref()?.dir().join(FILE);
        let (shared, requests) = (Arc::clone(shared), Arc::default());
        let handle = Self { requests: Arc::clone(&requests), version: 0 };
        Some((handle, async move {
            select(pin!(shared.until_stopping()), pin!(serve(&shared, &requests, path, seeds)))
                .await;
        }))
    }

    /// Saves the node's members and peers if their addresses have changed.
    pub(crate) fn follow(&mut self, node: &NodeCore) {
        if std::mem::replace(&mut self.version, node.saved_version()) != self.version {
            let saved = |id, in_group| {
                let addrs = BTreeSet::from_iter(node.last_addresses(&id));
                let name = node.catalog().get(&id).filter(|_| in_group).and_then(PeerEntry::name);
                (!addrs.is_empty()).then_some(Member { id, addrs, in_group, name })
            };
            let members = node.members().filter_map(|member| saved(member.id, true));
            let others = node.peers_to_save().into_iter().filter_map(|id| saved(id, false));
            let current = members.take(limits::SAVED_MEMBERS).chain(others).collect();
            self.requests.change(|pending| *pending = merge(current, pending));
        }
    }
}

/// Returns the addresses that the node of a data directory has saved. Blocks.
pub fn addresses(dir: &Path) -> BTreeMap<PeerId, Vec<String>> {
    let members = file::read(&dir.join(FILE)).unwrap_or_default().into_iter();
    members
        .map(|member| (member.id, member.addrs.iter().map(Address::to_string).collect()))
        .collect()
}

/// Returns the names of members that the node of a data directory has saved. Blocks.
pub fn names(dir: &Path) -> BTreeMap<PeerId, String> {
    let members = file::read(&dir.join(FILE)).unwrap_or_default().into_iter();
    members.filter_map(|member| Some((member.id, member.name?))).collect()
}

/// Returns a saved member of a group that runs on another host, as `id@address`. Blocks.
pub(crate) fn find_remote(dir: &Path) -> Option<String> {
    let is_remote = |member: &Member| {
        let ips = Vec::from_iter(member.addrs.iter().map(|it| it.socket().ip().to_canonical()));
        !ips.iter().any(IpAddr::is_loopback) || interfaces::is_neighbour(&ips)
    };
    let mut members = file::read(&dir.join(FILE)).unwrap_or_default().into_iter();
    let member = members.find(|it| it.in_group && is_remote(it))?;
    let addr = member.addrs.iter().find(|addr| !addr.socket().ip().is_loopback())?;
    Some(format!("{}@{addr}", member.id))
}

async fn serve(
    shared: &Shared,
    requests: &Watched<Vec<Member>>,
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
    supply(shared, &saved);
    shared.on_source_scanned();
    loop {
        let current = requests.until(|it| (!it.is_empty()).then(|| std::mem::take(it))).await;
        let merged = merge(current, &saved);
        if merged.iter().all(|member| saved.contains(member)) {
            continue;
        }
        saved.clone_from(&merged);
        supply(shared, &saved);
        let target = path.clone();
        let write = move || file::write(&target, &merged);
        if let Err(error) = shared.background.run_and_wait(write).await {
            tracing::info!(?path, %error, "cannot save member addresses; a restart will need a seed");
        }
    }
}

/// Puts the current peers ahead of the earlier ones. A member stays one, because its group may only
/// be closed.
fn merge(current: Vec<Member>, earlier: &[Member]) -> Vec<Member> {
    let mut merged: Vec<Member> = Vec::new();
    for member in current.into_iter().chain(earlier.iter().cloned()) {
        match merged.iter_mut().find(|newer| newer.id == member.id) {
            Some(newer) => {
                newer.in_group |= member.in_group;
                newer.name = newer.name.take().or(member.name);
            }
            None => merged.push(member),
        }
    }
    file::truncate(&mut merged);
    merged
}

fn supply(shared: &Shared, saved: &[Member]) {
    let candidates = saved.iter().map(|Member { id, addrs, .. }| {
        let udp = EndpointAddr::new(*id, addrs.iter().filter_map(|addr| addr.udp()));
        Candidate::peer(udp).with_tcp(&Vec::from_iter(addrs.iter().filter_map(|addr| addr.tcp())))
    });
    shared.report_search(SearchEvent::Candidates(CandidateSource::Saved, candidates.collect()));
}
