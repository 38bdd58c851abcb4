//! Executes the requests of commands, which come through the control channel or run in the node.

use std::{collections::BTreeSet, path::Path, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, join_all, select};
use mosaik_proto::{PeerId, discovery::PeerEntry, ids::GroupId, limits, time::Now};
use mosaik_storage::internal::Background;

use super::message::{Findings, GroupState, Operation, Request, Response, Scope};
use crate::{
    backup::confirmation::Confirmation,
    functions::suspension::Suspension,
    groups::{
        admin::Admin,
        audit::{Audit, Eventual, Peers},
        registry::Registry,
    },
    repair::NOT_OPEN,
    shared::Lifecycle,
};

/// A node's access to its own groups on behalf of an operator. It does not keep the node running.
#[derive(derive_more::Debug)]
#[debug("Responder {{ .. }}")]
pub struct Responder {
    registry: Arc<Registry>,
    eventual: Arc<dyn Eventual>,
}

impl Responder {
    pub(crate) fn new(registry: Arc<Registry>, eventual: Arc<dyn Eventual>) -> Self {
        Self { registry, eventual }
    }

    /// Returns the id of the node.
    #[must_use]
    pub fn peer(&self) -> PeerId {
        self.registry.shared.me
    }

    /// Returns the node's data directory, if it has one.
    #[must_use]
    pub fn data_dir(&self) -> Option<&Path> {
        self.registry.shared.data_dir.as_ref().map(|data_dir| data_dir.dir())
    }

    /// Returns where the node runs its blocking work.
    #[must_use]
    pub fn background(&self) -> &Background {
        &self.registry.shared.background
    }

    /// Returns a function that reads the node's clocks.
    pub fn clock(&self) -> impl Fn() -> Now + Send + Sync + use<> {
        let clock = self.registry.shared.clock.clone();
        move || clock.now()
    }

    /// Executes a request.
    pub async fn respond(&self, request: Request) -> Response {
        let Request { operations, timeout, checks, retires_node, audit, .. } = request;
        let functions = self.registry.functions.get().filter(|_| retires_node);
        let suspension = match functions.and_then(std::sync::Weak::upgrade) {
            Some(functions) => Some(Suspension::begin(functions, |time| self.pause(time)).await),
            None => None,
        };
        let results = operations.into_iter().map(|(group, operation)| async move {
            let late = match operation {
                Operation::Sync => "no quorum responded in time",
                _ => "timed out; the operation may still take effect",
            };
            let timeout = pin!(self.sleep(timeout.min(limits::CONTROL_TIMEOUT)));
            match select(pin!(self.execute(group, operation)), timeout).await {
                Either::Left((result, _)) => result,
                Either::Right(_) => Err(late.to_owned()),
            }
        });
        let results = join_all(results).await;
        let confirmations = results.iter().flatten().flatten().copied().collect();
        let mut results: Vec<_> = results.into_iter().map(|result| result.map(drop)).collect();
        let is_done = results.iter().all(Result::is_ok);
        results.extend(join_all(checks.into_iter().map(|group| self.check(group))).await);
        let findings = match audit {
            Some(scope) => Some(self.audit(scope).await),
            None => None,
        };
        let is_safe = findings.as_ref().is_none_or(|findings| findings.risks.is_empty());
        if let Some(suspension) = suspension.filter(|_| is_done && is_safe) {
            suspension.keep();
        }
        let groups = self.registry.members().into_iter().map(|member| self.state(Admin { member }));
        let groups = join_all(groups).await;
        let members = self.records(&groups);
        let addresses = |entry: &PeerEntry| entry.addresses().map(|at| at.to_string()).collect();
        Response {
            results: results.into_iter().map(|result| result.map_err(Into::into)).collect(),
            addresses: members.iter().map(|entry| (entry.id(), addresses(entry))).collect(),
            names: members.iter().filter_map(|entry| Some((entry.id(), entry.name()?))).collect(),
            groups,
            findings,
            confirmations,
            replicas: self.eventual.states(),
        }
    }

    /// Resolves when the node begins to shut down.
    pub async fn stopping(&self) {
        let lifecycle = &self.registry.shared.lifecycle;
        lifecycle.until(|lifecycle| (*lifecycle != Lifecycle::Running).then_some(())).await;
    }

    /// Resolves after `time`. Dropping the future stops the timer.
    pub async fn sleep(&self, time: Duration) {
        self.registry.shared.background.sleep(time).await;
    }

    /// Returns the records of the members of these groups.
    fn records(&self, groups: &[GroupState]) -> Vec<PeerEntry> {
        let catalog = self.registry.shared.catalog();
        let members = groups.iter().flat_map(|group| &group.members);
        let members: BTreeSet<_> = members.map(|member| member.id).collect();
        catalog.iter().filter(|entry| members.contains(&entry.id())).cloned().collect()
    }

    async fn audit(&self, scope: Scope) -> Findings {
        let is_starting = self.registry.is_starting();
        let audit = Audit::begin(&self.registry, &*self.eventual).await;
        let (risks, peers) = match scope {
            Scope::Retirement => (audit.of_retirement().await, Peers::Voters),
            Scope::Redundancy => (audit.of_redundancy().await, Peers::Voters),
            Scope::Backup => (audit.of_backup().await, Peers::All),
        };
        Findings { risks, elsewhere: [], is_starting, missing: audit.elsewhere(peers) }
    }

    async fn state(&self, admin: Admin) -> GroupState {
        let mut state = GroupState::of(&admin);
        let status = admin.status();
        if status.blocked.is_none() {
            let warning = self.registry.split_brain_warning(state.id, &status).await;
            state.warning = warning.or(state.warning);
        }
        state
    }

    async fn check(&self, group: GroupId) -> Result<(), String> {
        let member = self.registry.find(&group).ok_or(NOT_OPEN)?;
        member.callers.check_redundancy().await.map_err(|error| error.to_string())
    }

    async fn execute(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> Result<Option<Confirmation>, String> {
        if operation != Operation::Sync {
            return self.change(group, operation).await.map(|()| None);
        }
        let member = self.registry.find(&group).ok_or(NOT_OPEN)?;
        Ok(self.registry.flush(&member).await?.confirmation())
    }

    async fn change(&self, group: GroupId, operation: Operation) -> Result<(), String> {
        if operation == Operation::Repair {
            return self.registry.shared.repairs.repair(group).await;
        }
        if operation == Operation::Compact
            && let Some(done) = self.eventual.compact(&group)
        {
            return done.await.map_err(|error| error.to_string());
        }
        if let Operation::Forget(time_ms) = operation
            && self.registry.find(&group).is_none()
        {
            return self.registry.forget(group, time_ms).await.map_err(|error| error.to_string());
        }
        let member = self.registry.find(&group).ok_or(NOT_OPEN)?;
        let admin = Admin { member };
        tracing::info!(group = %admin, ?operation, "received an operator request from the CLI");
        let done = match operation {
            Operation::Retire => return admin.retire().await.map_err(|error| error.to_string()),
            Operation::Delete(_) if admin.member.settings.retires_on_leave => {
                return Err("a singleton has no data to delete; nothing was changed".into());
            }
            Operation::Delete(lineage) if lineage != admin.status().lineage => {
                return Err("the group is in a different cluster now; nothing was changed".into());
            }
            Operation::Delete(_) => admin.delete_group(),
            Operation::DeleteCollection(name) => {
                let deleted = admin.member.delete_collection.get().and_then(|delete| delete(&name));
                return deleted.ok_or("the group is not a store; nothing was changed")?.await;
            }
            Operation::Forget(_) => return Err("the group is open; nothing was changed".into()),
            Operation::RemoveMember(peer) => admin.remove_member(peer),
            Operation::Recover(gone) => admin.recover(gone),
            Operation::Yield(lineage) => admin.yield_to(lineage),
            Operation::Transfer(to) => admin.transfer(to),
            Operation::Compact => admin.compact(),
            Operation::Sync => unreachable!("a sync changes nothing"),
            Operation::Repair => unreachable!("a repair needs no member"),
        };
        done.await.map_err(|error| error.to_string())
    }

    /// Sleeps, or returns false as soon as the node shuts down.
    pub(super) async fn pause(&self, time: Duration) -> bool {
        matches!(select(pin!(self.stopping()), pin!(self.sleep(time))).await, Either::Right(_))
    }
}
