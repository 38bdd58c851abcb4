//! The node's end of the control channel.

use std::{
    future::poll_fn,
    io,
    path::Path,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::{Either, join_all, select};
use mosaik_proto::{
    ids::GroupId,
    inspect::{Membership, Role, Topic},
    limits,
    time::Backoff,
};

use super::{
    mailbox::{Mailbox, MessageId, REQUEST, RESPONSE},
    message::{Findings, GroupState, Operation, Request, Response, Scope},
    transfer::{PIECE_POLL, Transfer},
};
use crate::{
    functions::suspension::Suspension,
    groups::{
        admin::Admin,
        audit::{Audit, Eventual},
        registry::Registry,
    },
    runtime::{Runtime, Timer},
    shared::Lifecycle,
    sync::watch::lock,
};

const NOT_OPEN: &str = "the group is not open on this node";

/// Serves the control channel until the node shuts down. Does nothing without a data directory, or on
/// systems other than Unix, where file locks block reads.
pub(in crate::groups) fn spawn<R: Runtime>(
    runtime: &Arc<R>,
    registry: &Arc<Registry>,
    eventual: Arc<dyn Eventual>,
) {
    let Some(data_dir) = registry.shared.data_dir.as_ref().filter(|_| cfg!(unix)) else { return };
    let (dir, registry) = (data_dir.dir().into(), Arc::clone(registry));
    runtime.spawn(Server { runtime: Arc::clone(runtime), registry, dir, eventual }.run());
}

struct Server<R> {
    runtime: Arc<R>,
    registry: Arc<Registry>,
    dir: Arc<Path>,
    eventual: Arc<dyn Eventual>,
}

impl<R: Runtime> Server<R> {
    async fn run(self) {
        let Some(files) = self.open().await else { return };
        let background = &self.registry.shared.background;
        let (mut last, mut interval) = (MessageId::default(), limits::CONTROL_POLL_MIN);
        while self.pause(interval).await {
            interval = Backoff::double(interval, limits::CONTROL_POLL_MAX);
            let (polled, files) = (Arc::clone(&files), Arc::clone(&files));
            let Some((id, received)) = background.run_and_wait(move || polled.receive(&last)).await
            else {
                continue;
            };
            last = id;
            interval = limits::CONTROL_POLL_MIN;
            let response = match received {
                Received::Request(request) => Some(Ok(self.respond(request).await)),
                Received::Rejected(why) => Some(Err(why)),
                Received::Piece => {
                    interval = PIECE_POLL;
                    None
                }
            };
            if let Err(error) = background.run_and_wait(move || files.reply(&id, response)).await {
                tracing::warn!(%error, "cannot respond on the control channel");
            }
        }
    }

    /// Opens the files, and retries while the node runs: a full disk may get space again.
    async fn open(&self) -> Option<Arc<Files>> {
        let (mut warned, mut interval) = (false, Duration::ZERO);
        while self.pause(interval).await {
            let dir = Arc::clone(&self.dir);
            match self.registry.shared.background.run_and_wait(move || Files::create(&dir)).await {
                Ok(Some(files)) => return Some(Arc::new(files)),
                Err(error) if !warned => {
                    warned = true;
                    tracing::warn!(%error, "no control channel: the CLI cannot operate this node");
                }
                _ => {}
            }
            interval = limits::CONTROL_POLL_MAX;
        }
        None
    }

    async fn respond(&self, request: Request) -> Response {
        let Request { operations, timeout, checks, retires_node, audit } = request;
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
        let mut results = join_all(results).await;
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
        Response { results, groups: join_all(groups).await, findings }
    }

    async fn audit(&self, scope: Scope) -> Findings {
        let is_starting = self.registry.is_starting();
        let audit = Audit::begin(&self.registry, &*self.eventual).await;
        let risks = match scope {
            Scope::Retirement => audit.of_retirement().await,
            Scope::Redundancy => audit.of_redundancy().await,
            Scope::Backup => Vec::new(),
        };
        Findings { risks, elsewhere: audit.elsewhere(), is_starting }
    }

    async fn state(&self, admin: Admin) -> GroupState {
        let mut state = GroupState::of(&admin);
        // The members of another cluster are connected, and are not among the voters.
        if state.members.iter().any(|it| !it.voter && it.id != admin.member.me) {
            let mut topic = Topic::new(Role::Member, state.id, "");
            topic.membership = Some(Membership::new(&admin.status(), Default::default(), false));
            let warning = self.registry.shared.query(move |node, now| {
                node.inspect_topic(now, &mut topic);
                topic.membership?.warning
            });
            state.warning = warning.await.flatten();
        }
        state
    }

    async fn check(&self, group: GroupId) -> Result<(), String> {
        let member = self.registry.find(&group).ok_or(NOT_OPEN)?;
        member.callers.check_redundancy().await.map_err(|error| error.to_string())
    }

    async fn execute(&self, group: GroupId, operation: Operation) -> Result<(), String> {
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
        if operation != Operation::Sync {
            tracing::info!(group = %admin, ?operation, "received an operator request from the CLI");
        }
        let done = match operation {
            Operation::Sync => {
                let synced = !admin.member.settings.durable || admin.member.flush().await;
                return synced.then_some(()).ok_or_else(|| {
                    "cannot sync the log: no quorum, a lost split brain, or a failed disk".into()
                });
            }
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
            Operation::Repair => unreachable!("a repair needs no member"),
        };
        done.await.map_err(|error| error.to_string())
    }

    /// Sleeps, or returns false as soon as the node shuts down.
    async fn pause(&self, time: Duration) -> bool {
        let ended = self
            .registry
            .shared
            .lifecycle
            .until(|lifecycle| (*lifecycle != Lifecycle::Running).then_some(()));
        matches!(select(pin!(ended), pin!(self.sleep(time))).await, Either::Right(_))
    }

    async fn sleep(&self, time: Duration) {
        let mut timer = self.runtime.timer();
        timer.arm(Some(self.runtime.mono() + time));
        poll_fn(|cx| timer.poll_fired(cx)).await;
    }
}

/// The two mailboxes. All methods block.
struct Files {
    requests: Mailbox,
    responses: Mailbox,
    transfer: Mutex<Transfer>,
}

/// What a client has written.
enum Received {
    Request(Request),
    Rejected(&'static str),
    /// A piece of a request, or the wish for the next piece of a response.
    Piece,
}

impl Files {
    /// Returns `None` while the previous node, or a client that looks for one, holds the lock.
    fn create(dir: &Path) -> io::Result<Option<Self>> {
        let requests = Mailbox::create(&dir.join(REQUEST))?;
        let responses = Mailbox::create(&dir.join(RESPONSE))?;
        Ok(responses.try_lock()?.then_some(Self {
            requests,
            responses,
            transfer: Mutex::default(),
        }))
    }

    /// Returns the message that followed `last`.
    fn receive(&self, last: &MessageId) -> Option<(MessageId, Received)> {
        let (id, body) = self.requests.read(|id| id != last)?;
        if !self.requests.is_locked().ok()? {
            let why = "the sender of the request has exited; nothing was changed";
            return Some((id, Received::Rejected(why)));
        }
        let Some(body) = lock(&self.transfer).receive(body) else {
            return Some((id, Received::Piece));
        };
        let request = ciborium::from_reader::<Request, _>(&body[..]).ok();
        let request = request
            .filter(|request| request.operations.len() + request.checks.len() <= limits::GROUPS);
        let unknown = "the node does not understand the request, and changed nothing; use the CLI of its version";
        Some((id, request.map_or(Received::Rejected(unknown), Received::Request)))
    }

    /// Writes a response, or continues the transfer if there is none.
    fn reply(&self, id: &MessageId, response: Option<Result<Response, &str>>) -> io::Result<()> {
        let mut transfer = lock(&self.transfer);
        match response {
            Some(response) => transfer.send(&self.responses, id, &response),
            None => transfer.proceed(&self.responses, id),
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use mosaik_testkit::TempDir;

    use super::*;

    #[test]
    fn only_a_complete_new_request_of_a_waiting_client_is_accepted() {
        let dir = TempDir::new();
        let (files, path) = (Files::create(&dir).unwrap().unwrap(), dir.join(REQUEST));
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let accepted = |last| {
            files.receive(&[last; 32]).map(|(_, received)| matches!(received, Received::Request(_)))
        };
        let client = Mailbox::open(&path, true).unwrap();
        let request = Request {
            operations: Vec::new(),
            timeout: Duration::ZERO,
            checks: Vec::new(),
            retires_node: false,
            audit: None,
        };
        Transfer::default().send(&client, &[1; 32], &request).unwrap();
        assert_eq!(accepted(0), Some(false), "abandoned");
        assert!(client.try_lock().unwrap());
        assert_eq!((accepted(0), accepted(1)), (Some(true), None));

        let whole = fs::read(&path).unwrap();
        for at in 0..80 {
            let mut torn = whole.clone();
            torn[at] ^= 0xff;
            fs::write(&path, torn).unwrap();
            assert_eq!(accepted(0), None, "byte {at}");
        }
        Transfer::default().send(&client, &[2; 32], &"not a request").unwrap();
        assert_eq!(accepted(1), Some(false));

        Transfer::default().send(&client, &[3; 32], &request).unwrap();
        drop(files);
        assert!(Files::create(&dir).unwrap().unwrap().receive(&[0; 32]).is_none(), "restarted");

        std::os::unix::fs::symlink(&path, dir.join("link")).unwrap();
        assert!(Mailbox::open(&dir.join("link"), true).is_err());
    }
}
