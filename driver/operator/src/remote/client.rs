//! The administrator's end.

use std::{fmt, io::Write, path::Path, time::Duration};

use bytes::Bytes;
use futures_util::StreamExt as _;
use mosaik_driver::{
    Network,
    backup::{self, Manifest},
    functions::{Answers, CallError, Caller},
    groups::control::GroupState,
    internal::backup::saving_progress,
};
use mosaik_proto::{
    PeerId, ids::FunctionId, streams::Predicate, tickets::Refusal, wire::CloseCode,
};

use super::wire::{self, Command, FUNCTION, Frame, Request};
use crate::{
    console::Console, failure::Failure, format::printable, listing::Goal, output::Download,
    session::Listing,
};

/// The time in which a node must accept a call. It exceeds `CALL_GRACE`, after which a refusal is final.
const ATTEMPT: Duration = Duration::from_secs(2);
/// The time between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The refusals of a connection that last until an operator acts.
pub const SHUT_OUT: [CloseCode; 4] = [
    CloseCode::NOT_ADMITTED,
    CloseCode::SECRET_MISMATCH,
    CloseCode::SECRET_REQUIRED,
    CloseCode::SECRET_UNEXPECTED,
];

/// Runs commands on another node. They print to the console what they would print there.
pub struct Remote<'a> {
    /// The administrator's console.
    pub console: &'a dyn Console,
    /// The administrator's node.
    pub network: &'a Network,
    /// The node to administer. If it is `None`, the first node that accepts a command is put here.
    pub node: Option<PeerId>,
    /// The nodes to trust, because any peer can claim to have administrators.
    pub members: Predicate,
    /// The name of one group, or a prefix of its id. `None` selects all groups.
    pub group: Option<String>,
    /// The timeout for reaching the node, and for each step that waits for the cluster.
    pub timeout: Duration,
}

/// The reason why a remote command did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The command has failed as it would on the node.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// This node is not an administrator, or is not admitted to the network.
    #[error("{0}")]
    Refused(String),
    /// No node has accepted the command.
    #[error("{0}")]
    Unavailable(String),
    /// The node has stopped or was cut off while it ran the command.
    #[error("{0}")]
    Lost(String),
}

/// A command that a node has accepted.
struct Call<'a> {
    console: &'a dyn Console,
    frames: Answers<Bytes>,
    /// What to say if the response ends early.
    effect: &'static str,
    /// The announcement of what the command is waiting for.
    wait: Option<Box<dyn Send + 'a>>,
}

impl<'a> Remote<'a> {
    /// See [`groups`](crate::internal::groups). A wait continues when the node restarts.
    pub async fn groups(&mut self, goal: Option<Goal>) -> Result<Vec<GroupState>, Error> {
        self.list(goal, false).await
    }

    /// See [`online_and_corrupt_groups`](crate::internal::online_and_corrupt_groups).
    pub async fn online_and_corrupt_groups(&mut self) -> Result<Vec<GroupState>, Error> {
        self.list(Some(Goal::Online), true).await
    }

    /// See [`members`](crate::internal::members).
    pub async fn members(&mut self) -> Result<Listing, Error> {
        self.call(Command::Members).await?.finish().await
    }

    /// See [`remove_member`](crate::internal::remove_member).
    pub async fn remove_member(&mut self, peer: &str) -> Result<(), Error> {
        let command = |approved| Command::RemoveMember { peer: peer.into(), approved };
        let mut call = self.call(command(None)).await?;
        let plan = match call.next_frame().await? {
            Frame::Plan(plan) => plan,
            frame => return result_of(frame).map(drop),
        };
        // The node ends the command by itself.
        drop(call.finish().await);
        drop(call);
        let lines = plan.iter().map(|line| printable(line)).collect();
        self.console.approve(lines).await.map_err(Failure::from)?;
        self.call(command(Some(plan))).await?.finish().await.map(drop)
    }

    /// See [`backup`](crate::internal::backup). The file gets its name when it is verified and durable.
    pub async fn backup(&mut self, file: &Path, allow_stale: bool) -> Result<Manifest, Error> {
        self.download(Download::to_file(file)?, allow_stale).await
    }

    /// See [`backup_to_pipe`](crate::internal::backup_to_pipe).
    pub async fn backup_to_pipe(
        &mut self,
        pipe: &mut (dyn Write + Send),
        allow_stale: bool,
    ) -> Result<Manifest, Error> {
        self.download(Download::to_pipe(pipe), allow_stale).await
    }

    async fn list(
        &mut self,
        goal: Option<Goal>,
        with_corrupt: bool,
    ) -> Result<Vec<GroupState>, Error> {
        let begun = self.console.now();
        loop {
            let mut call = self.call_since(begun, Command::Groups { goal, with_corrupt }).await?;
            match call.finish().await {
                Err(Error::Lost(_)) if goal.is_some() && !self.time_left(begun).is_zero() => {
                    self.console.sleep(PAUSE).await;
                }
                result => return Ok(result?.groups),
            }
        }
    }

    async fn download(
        &mut self,
        mut download: Download<'_>,
        allow_stale: bool,
    ) -> Result<Manifest, Error> {
        let console = self.console;
        let mut call = self.call(Command::Backup { allow_stale }).await?;
        let mut progress = console.progress();
        loop {
            match call.next_frame().await? {
                Frame::Data { bytes, done, total } => {
                    download.write(&bytes)?;
                    progress(saving_progress(done, total));
                }
                Frame::Restart => download = download.restart()?,
                // The backup is complete, but may be stale (STORE-24).
                Frame::Done(Err(stale @ Failure::Problems(_))) => {
                    download.finish(console, true)?;
                    return Err(stale.into());
                }
                frame => {
                    result_of(frame)?;
                    return Ok(download.finish(console, false)?);
                }
            }
        }
    }

    async fn call(&mut self, command: Command) -> Result<Call<'a>, Error> {
        self.call_since(self.console.now(), command).await
    }

    /// Repeats a call until a node accepts it, or refuses this administrator. The timeout counts
    /// from `begun`.
    async fn call_since(&mut self, begun: Duration, command: Command) -> Result<Call<'a>, Error> {
        let console = self.console;
        let effect = match &command {
            Command::Backup { .. } => "the backup is incomplete",
            command if command.writes() => "the operation may have taken effect",
            _ => "nothing was changed",
        };
        // A node that has just started may not serve yet.
        let is_patient = matches!(command, Command::Groups { goal: Some(_), .. });
        // ADM-10: a node that is cut off is the last choice.
        let mut may_decline = self.node.is_none();
        let mut declined = Vec::new();
        let mut search_end = None;
        let mut caller = self.caller(Vec::new());
        loop {
            let timeout = if is_patient { self.time_left(begun) } else { self.timeout };
            let group = self.group.clone();
            let request = Request { command: command.clone(), group, timeout, may_decline };
            let mut frames = caller.stream(wire::encode(&request));
            let error = match frames.next().await {
                Some(Ok(first)) => match wire::decode(&first) {
                    Some(Frame::Accepted(node)) => {
                        self.node = Some(node);
                        return Ok(Call { console, frames, effect, wait: None });
                    }
                    Some(Frame::Declined(node)) if may_decline && !declined.contains(&node) => {
                        declined.push(node);
                        let time = ATTEMPT.min(self.timeout / 2);
                        search_end.get_or_insert_with(|| console.now() + time);
                        caller = self.caller(declined.clone());
                        continue;
                    }
                    _ => return Err(unexpected()),
                },
                Some(Err(error)) => error,
                None => return Err(unexpected()),
            };
            if let Some(refusal) = self.refusal(&error) {
                return Err(refusal);
            }
            if command.writes() && error.may_have_run() {
                return Err(lost(effect));
            }
            let is_late = self.time_left(begun).is_zero();
            if search_end.take_if(|end| is_late || *end <= console.now()).is_some() {
                may_decline = false;
                caller = self.caller(Vec::new());
                continue;
            }
            if self.is_disabled() && (is_late || !is_patient) {
                return Err(self.disabled());
            }
            if is_late {
                return Err(self.unavailable(&error));
            }
            console.sleep(PAUSE).await;
        }
    }

    fn time_left(&self, begun: Duration) -> Duration {
        self.timeout.saturating_sub(self.console.now().saturating_sub(begun))
    }

    fn caller(&self, excluded: Vec<PeerId>) -> Caller<Bytes, Bytes> {
        let node = self.node;
        let caller = self.network.functions().caller().with_function_id(FUNCTION);
        let caller = caller.require(move |peer| node.is_none_or(|node| node == peer.id()));
        let caller = caller.require(move |peer| !excluded.contains(&peer.id()));
        let members = self.members.clone();
        caller.require(move |peer| members.accepts(peer)).with_call_timeout(ATTEMPT).build()
    }

    /// Returns the error for a refusal that lasts until an operator acts.
    fn refusal(&self, error: &CallError<()>) -> Option<Error> {
        let CallError::Rejected(why) = error else { return None };
        let code = why.error_code;
        let reason = if code == CloseCode::FUNCTION_NOT_ALLOWED {
            "its key is not listed".into()
        } else if Refusal::of(code).is_some() {
            why.to_string()
        } else {
            return SHUT_OUT
                .contains(&code)
                .then(|| Error::Refused(format!("not admitted: {why}")));
        };
        Some(Error::Refused(format!(
            "not permitted: this client is not an administrator ({reason}); nothing was changed. Pass \
             an administrator's key with --key, or its ticket with --ticket. Or name this client, {}, \
             with `mosaik serve --admins ID` or `mosaik::json::Administration`",
            self.network.local().id()
        )))
    }

    /// Returns true if the nodes in question are known, and none of them has administrators.
    fn is_disabled(&self) -> bool {
        let function = FunctionId::from(FUNCTION);
        let catalog = self.network.discovery().catalog();
        let nodes = catalog.peers().filter(|peer| self.node.is_none_or(|node| node == peer.id()));
        let serving: Vec<_> = nodes.map(|peer| peer.serves(&function)).collect();
        !serving.is_empty() && !serving.contains(&true)
    }

    fn disabled(&self) -> Error {
        let who = self.node.map_or_else(|| "any node".into(), |node| format!("the node {node}"));
        Error::Unavailable(format!(
            "remote administration is not enabled on {who}; nothing was changed. Name the \
             administrators with `mosaik serve --admins ID` or `mosaik::json::Administration`, or run the \
             command on a member with its data directory"
        ))
    }

    fn unavailable(&self, error: &CallError<()>) -> Error {
        Error::Unavailable(match (error, self.node) {
            (CallError::Rejected(why), _) => format!("{why}; nothing was changed"),
            (_, Some(node)) => format!("the node {node} does not respond; nothing was changed"),
            (_, None) => "no node with administrators responds; nothing was changed".into(),
        })
    }
}

impl fmt::Debug for Remote<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Call<'_> {
    async fn finish(&mut self) -> Result<Listing, Error> {
        result_of(self.next_frame().await?)
    }

    /// Returns the next frame that is not for the console.
    async fn next_frame(&mut self) -> Result<Frame, Error> {
        loop {
            let bytes = match self.frames.next().await {
                Some(Ok(bytes)) => bytes,
                Some(Err(CallError::Rejected(why))) if Refusal::of(why.error_code).is_some() => {
                    return Err(Error::Refused(format!("{why}; {}", self.effect)));
                }
                Some(Err(_)) | None => return Err(lost(self.effect)),
            };
            match wire::decode(&bytes).ok_or_else(unexpected)? {
                Frame::Out(line) => self.console.out(&printable(&line)),
                Frame::Err(line) => self.console.err(&printable(&line)),
                Frame::Waiting(what) => self.wait = Some(self.console.waiting(&printable(&what))),
                Frame::Resumed => self.wait = None,
                frame => return Ok(frame),
            }
        }
    }
}

impl From<backup::Error> for Error {
    fn from(error: backup::Error) -> Self {
        Self::Failed(error.into())
    }
}

fn result_of(frame: Frame) -> Result<Listing, Error> {
    let Frame::Done(result) = frame else { return Err(unexpected()) };
    Ok(result?)
}

fn lost(effect: &str) -> Error {
    Error::Lost(format!("the node has stopped or was cut off; {effect}"))
}

fn unexpected() -> Error {
    Failure::from("cannot read the response of the node; use the CLI of its version").into()
}
