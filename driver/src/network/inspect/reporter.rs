//! Builds a node's inspection report, and serves it to peers as an RPC function.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use mosaik_os::internal::{fs, process, simulation};
use mosaik_proto::{
    PeerId,
    inspect::{FUNCTION, LOCAL_FUNCTION, Report, Request, Topic},
    limits,
    reach::Way,
};

use super::settings::{Audience, Inspection};
use crate::{
    bootstrap::saved_members,
    datum::Cbor,
    eventual,
    functions::{Functions, Handler},
    groups::Groups,
    shared::Shared,
    streams::Streams,
    telemetry::id_names,
    transport::nat_traversal::state::ReachState,
};

/// The handler that serves reports. Dropping it stops serving them.
pub(crate) type Served = Handler<Cbor<Request>, Cbor<Report>>;

/// References to the parts of a node that a report is built from.
pub(crate) struct Reporter {
    pub(crate) inspection: Inspection,
    pub(crate) shared: Arc<Shared>,
    pub(crate) reach: Arc<ReachState>,
    pub(crate) streams: Streams,
    pub(crate) functions: Functions,
    pub(crate) groups: Groups,
    pub(crate) eventual: Arc<eventual::Registry>,
}

impl Reporter {
    /// INS-01: starts serving reports to the allowed peers. Returns `None` if inspection is
    /// disabled.
    pub(crate) fn serve(self: &Arc<Self>) -> Option<Served> {
        let handler = self.functions.handler().with_function_id(FUNCTION);
        let handler = match self.inspection.audience.clone() {
            Audience::Nobody | Audience::Local(None) => return None,
            Audience::Local(Some(_)) => handler.with_function_id(LOCAL_FUNCTION),
            Audience::Anybody => handler,
            Audience::Peers(peers) => handler.require(move |peer| peers.contains(&peer.id())),
            Audience::Ticket(validator) => handler.require_ticket(validator),
        };
        let this = Arc::clone(self);
        let answer = move |Cbor(request): Cbor<Request>, _| {
            let this = Arc::clone(&this);
            async move {
                if !this.inspection.accepts_key(request.key) {
                    return Err(());
                }
                this.report(request).await.map(Cbor).ok_or(())
            }
        };
        handler.with_max_concurrent(limits::REPORTS).serve(answer).ok()
    }

    /// Builds a report of the node's current state. Returns `None` after the node has shut down.
    pub(crate) async fn report(&self, request: Request) -> Option<Report> {
        let mut report = self.shared.query(|node, now| node.inspect(now)).await?;
        (report.name, report.labels) = self.inspection.names();
        report.labels.extend(id_names::of(&self.shared.network));
        report.tags.extend(self.shared.me().tags().iter().filter_map(id_names::of));
        report.host = host_name();
        report.pid = Some(process::id());
        env!("CARGO_PKG_VERSION").clone_into(&mut report.version);
        report.secrets = Some(self.shared.policy(|policy| {
            let own = policy.secrets().filter(|_| !policy.is_private());
            own.map(|it| it.fingerprints(&self.shared.network)).unwrap_or_default()
        }));
        let mut reach = self.reach.status.read(Clone::clone);
        let catalog = self.shared.catalog();
        reach.links.retain(|peer, _| catalog.get(peer).is_none_or(|entry| !entry.is_guest()));
        report.reachability = reach.to_string();
        for link in &mut report.links {
            link.bulk_over_tcp = reach.bulk_over_tcp.contains(&link.peer);
            match reach.links.get(&link.peer) {
                Some(Way::Relayed { by }) => link.relay = Some(*by),
                way => link.tcp = way == Some(&Way::Tcp),
            }
        }
        if !request.topics {
            return Some(report);
        }
        let mut topics = self.streams.registry.topics();
        topics.extend(self.functions.registry.topics());
        for topic in topics.iter_mut().filter(|topic| !topic.typed) {
            topic.name = id_names::of(&topic.id);
        }
        topics.extend(self.groups.registry.topics());
        topics.extend(self.eventual.topics());
        report.omitted = topics.len().saturating_sub(limits::REPORT_TOPICS) as u64;
        topics.truncate(limits::REPORT_TOPICS);
        while !topics.is_empty() {
            let mut some =
                topics.split_off(topics.len().saturating_sub(limits::REPORT_TOPICS_PER_TURN));
            let filled = self.shared.query(move |node, now| {
                some.iter_mut().for_each(|topic| node.inspect_topic(now, topic));
                some
            });
            report.topics.extend(filled.await?);
        }
        report.topics = self.with_disks(report.topics).await;
        report.absent = self.absent_voters(&report.topics).await;
        Some(report)
    }

    /// Returns the saved names of missing voters, which a client that starts now cannot ask.
    async fn absent_voters(&self, topics: &[Topic]) -> Vec<(PeerId, String)> {
        let mut absent = BTreeSet::new();
        for topic in topics {
            let voters = topic.membership.iter().flat_map(|member| &member.voters).copied();
            absent.extend(voters.filter(|voter| topic.partners.iter().all(|it| it.peer != *voter)));
        }
        absent.remove(&self.shared.me);
        let Some(data_dir) = self.shared.data_dir.clone().filter(|_| !absent.is_empty()) else {
            return Vec::new();
        };
        let read = move || saved_members::names(data_dir.dir());
        let names = self.shared.background.run_and_wait(read).await;
        names.into_iter().filter(|(peer, _)| absent.contains(peer)).collect()
    }

    /// Fills in the on-disk size of each group that is stored in the node's data directory.
    async fn with_disks(&self, mut topics: Vec<Topic>) -> Vec<Topic> {
        let has_groups = topics.iter().any(|topic| topic.membership.is_some());
        let Some(data_dir) = self.shared.data_dir.clone().filter(|_| has_groups) else {
            return topics;
        };
        let measure = move || {
            for Topic { id, membership, .. } in &mut topics {
                if let Some(member) = membership {
                    member.disk_bytes = size_of_files(&data_dir.dir().join(id.to_string()));
                }
            }
            topics
        };
        self.shared.background.run_and_wait(measure).await
    }
}

fn host_name() -> Option<String> {
    if let Some(system) = simulation::current() {
        return Some(system.host_name());
    }
    #[cfg(unix)]
    return rustix::system::uname().nodename().to_str().ok().map(str::to_owned);
    #[cfg(not(unix))]
    std::env::var("COMPUTERNAME").ok()
}

fn size_of_files(dir: &Path) -> Option<u64> {
    let files = fs::read_dir(dir).ok()?.flatten();
    Some(files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum())
}
