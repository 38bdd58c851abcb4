//! Watches one process through its handles, and writes through them.

use std::{collections::BTreeSet, future::ready, sync::Arc};

use futures_util::{FutureExt, StreamExt, future::LocalBoxFuture, stream::LocalBoxStream};
use mosaik_collections::{Admin, Version};
use mosaik_proto::{
    groups::{Blocked, Notice, Status},
    raft::Role,
    time::Instant,
};

use super::{
    ledger::{Ledger, Report, View},
    program::Handles,
};
use crate::{cluster::ledger::Outcome, net::HostId};

pub(super) struct Process {
    host: HostId,
    handles: Handles,
    pub(super) admin: Admin,
    notices: LocalBoxStream<'static, Notice>,
    pub(super) status: Arc<Status>,
    version: Option<Version>,
    /// The last status in the timeline.
    summary: String,
    write: Option<PendingWrite>,
    /// The time at which the last acknowledged write began.
    pub(super) served_at: Option<Instant>,
}

struct PendingWrite {
    key: u64,
    begun: Instant,
    outcome: LocalBoxFuture<'static, Outcome>,
}

impl Process {
    pub(super) fn new(host: HostId, handles: Handles) -> Self {
        let admin = handles.reader.admin();
        Self {
            host,
            handles,
            notices: admin.notices().with_history().filter_map(|it| ready(it.ok())).boxed_local(),
            status: admin.status(),
            admin,
            version: None,
            summary: String::new(),
            write: None,
            served_at: None,
        }
    }

    /// Tells the ledger what has changed, and returns the lines for the timeline.
    pub(super) fn observe(&mut self, ledger: &mut Ledger) -> Vec<String> {
        let mut lines = self.read_notices(ledger);
        let status = self.admin.status();
        let version = Some(self.handles.reader.version());
        if version != self.version || status != self.status {
            self.version = version;
            self.status = status;
            ledger.observe(self.host, self.view());
            let summary = self.summarize(ledger);
            if summary != self.summary {
                let keys = self.handles.reader.try_len().unwrap_or(0);
                lines.push(format!("{summary}, log {:?}, {keys} keys", self.status.log));
                self.summary = summary;
            }
        }
        self.finish_write(ledger);
        lines
    }

    /// Passes new notices to the ledger, and returns the lines for the timeline.
    pub(super) fn read_notices(&mut self, ledger: &mut Ledger) -> Vec<String> {
        let mut lines = Vec::new();
        while let Some(Some(notice)) = self.notices.next().now_or_never() {
            if let Some(report) = report_of(&notice) {
                ledger.report(self.host, report);
            }
            lines.push(format!("notice {notice:?}"));
        }
        lines
    }

    /// Inserts a new key, unless a write is pending or this process cannot write.
    pub(super) fn write(&mut self, ledger: &mut Ledger, bytes: usize) {
        let Some(map) = self.handles.writer.as_ref().filter(|_| self.write.is_none()) else {
            return;
        };
        let Some(lineage) = self.status.lineage else { return };
        let key = ledger.writes.begin(lineage);
        let insert = map.insert(key, "x".repeat(bytes));
        let outcome = async move { Outcome::from(&insert.await) }.boxed_local();
        self.write = Some(PendingWrite { key, begun: ledger.now, outcome });
    }

    pub(super) fn keys(&self) -> BTreeSet<u64> {
        self.handles.reader.try_keys().flatten().collect()
    }

    pub(super) fn leads(&self) -> bool {
        self.status.role == Role::Leader
    }

    /// Returns true unless this is a writer none of whose writes since then was acknowledged.
    pub(super) fn has_written_since(&self, time: Instant) -> bool {
        self.handles.writer.is_none() || self.served_at >= Some(time)
    }

    /// Returns `online`, or the name of the reason why the member is not.
    pub(super) fn condition(&self) -> String {
        let Some(blocked) = &self.status.blocked else { return "online".into() };
        format!("{blocked:?}").chars().take_while(char::is_ascii_alphabetic).collect()
    }

    /// Describes the state in which a failure leaves this process.
    pub(super) fn details(&self) -> String {
        let Status { lineage, bonds, blocked, .. } = &*self.status;
        let blocked = blocked.as_ref().map_or_else(|| "online".into(), ToString::to_string);
        format!("{} is in {lineage:?}, with {} bonds: {blocked}", self.host, bonds.len())
    }

    fn view(&self) -> View {
        let status = &self.status;
        View {
            replica: status.replica,
            lineage: status.lineage,
            parent: status.forked_from.map(|(parent, _)| parent),
            voters: status.voters.iter().map(|voter| voter.replica).collect(),
            bonds: status.bonds.clone(),
            leads: self.leads(),
            is_online: status.online,
            stopped_by: match status.blocked {
                Some(Blocked::Stopped(winner)) => Some(winner),
                _ => None,
            },
            has_commands: status.log.index().0 > 0,
            keys: self.keys(),
        }
    }

    fn summarize(&self, ledger: &Ledger) -> String {
        let Some(lineage) = self.status.lineage else { return self.condition() };
        let voters = self.status.voters.iter();
        let voters: BTreeSet<_> = voters.map(|voter| ledger.members.name(&voter.replica)).collect();
        let parent = self.status.forked_from.map(|(parent, _)| format!(" (fork of {parent:?})"));
        format!(
            "{}, {} {lineage:?}{}, voters [{}]",
            self.condition(),
            if self.leads() { "leads" } else { "in" },
            parent.unwrap_or_default(),
            Vec::from_iter(voters).join(" ")
        )
    }

    fn finish_write(&mut self, ledger: &mut Ledger) {
        let Some(write) = &mut self.write else { return };
        let Some(outcome) = write.outcome.as_mut().now_or_never() else { return };
        match outcome {
            Outcome::Acknowledged => {
                ledger.writes.acknowledge(write.key);
                self.served_at = Some(write.begun);
            }
            Outcome::Refused | Outcome::DiskFull => ledger.writes.refuse(write.key),
            Outcome::Unknown => {}
        }
        self.write = None;
    }
}

const fn report_of(notice: &Notice) -> Option<Report> {
    match notice {
        Notice::WritesDiscarded { lineage, .. } => Some(Report::WritesDiscarded(*lineage)),
        Notice::Recovered { .. } => Some(Report::Recovered),
        Notice::HandoverFailed => Some(Report::HandoverFailed),
        _ => None,
    }
}
