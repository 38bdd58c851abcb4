//! Runs the commands of administrators in a node.

use std::{
    mem::{self, DropGuard},
    path::Path,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt as _,
    future::{Either, select},
    stream,
};
use mosaik_driver::{
    Network,
    backup::{self, Manifest, Progress},
    functions::handler::{BuilderError, Handler},
    groups::control::Responder,
    internal::{backup::Saving, control::responder},
};
use mosaik_proto::{PeerId, discovery::PeerEntry};

use super::{
    gate::Administrators,
    observer::{Ending, Observer},
    relay::Relay,
    wire::{self, Command, FUNCTION, Frame, Request},
};
use crate::{
    backups,
    failure::Fallible,
    listing::{self, Goal},
    membership,
    session::Listing,
    session::Session,
    target::Target,
};

/// The remote backups that a node sends at a time.
pub const BACKUPS: usize = 4;
/// The commands that a node runs at a time, including backups.
const COMMANDS: usize = 64;
/// The bytes of a backup that are read at once, unless a single item is larger.
const BATCH_BYTES: usize = 256 * 1024;
/// The bytes of a backup in one frame.
const FRAME_BYTES: usize = 64 * 1024;

/// The function that administrators call.
pub type Service = Handler<Bytes, Bytes>;

/// One command of an administrator. Its end is logged when it is dropped.
struct Run {
    administrator: PeerId,
    relay: Arc<Relay>,
    /// The number of backups that the node is sending.
    backups: Arc<AtomicUsize>,
    /// Why the command has not succeeded.
    failure: Option<String>,
    ending: Option<Ending>,
}

/// Serves remote administration until the handler is dropped. It does not keep the node running.
/// The observer receives each command and refusal.
///
/// # Errors
/// Fails if the node serves it already, or cannot advertise another function.
pub fn serve(
    network: &Network,
    administrators: Administrators,
    observer: Option<Arc<dyn Observer>>,
) -> Result<Service, BuilderError> {
    let node = Arc::new(responder(network));
    let groups = network.groups().clone();
    let backups = Arc::default();
    let handler = network.functions().handler().with_function_id(FUNCTION);
    let handler = administrators.restrict(handler, node.clock(), observer.clone());
    handler.with_max_concurrent(COMMANDS).serve_stream(move |request, call| {
        let request = wire::decode::<Request>(&request);
        let frames = if request.as_ref().is_some_and(|it| it.may_decline) && groups.is_cut_off() {
            stream::iter([Frame::Declined(node.peer())]).left_stream()
        } else {
            let observed = observer.as_deref().zip(request.as_ref());
            let ending = observed.map(|(it, request)| announce(it, call.caller(), request));
            respond(&node, &backups, call.caller().id(), request, ending).right_stream()
        };
        frames.map(|frame| Ok(wire::encode(&frame)))
    })
}

fn announce(observer: &dyn Observer, peer: &PeerEntry, request: &Request) -> Ending {
    let group = request.group.as_deref().unwrap_or_default();
    match &request.command {
        Command::Groups { .. } => observer.on_command(peer, "groups", group, false),
        Command::Members => observer.on_command(peer, "members", group, false),
        Command::Backup { .. } => observer.on_command(peer, "backup", group, true),
        Command::RemoveMember { peer: member, approved } => {
            let command = if approved.is_some() { "remove-member" } else { "plan-removal" };
            observer.on_command(peer, command, member, approved.is_some())
        }
    }
}

fn respond(
    node: &Arc<Responder>,
    backups: &Arc<AtomicUsize>,
    administrator: PeerId,
    request: Option<Request>,
    ending: Option<Ending>,
) -> impl Stream<Item = Frame> + Send + use<> {
    let approved = match &request {
        Some(Request { command: Command::RemoveMember { approved, .. }, .. }) => approved.clone(),
        _ => None,
    };
    let relay = Relay::new(Arc::clone(node), approved);
    relay.send(Frame::Accepted(node.peer()));
    let run = Run {
        administrator,
        relay: Arc::clone(&relay),
        backups: Arc::clone(backups),
        failure: Some(
            "the administrator has left, stopped reading or lost access, or the node stops".into(),
        ),
        ending,
    };
    relay.respond(Box::pin(run.complete(request)))
}

impl Run {
    async fn complete(mut self, request: Option<Request>) {
        let result =
            match select(pin!(self.relay.node.stopping()), pin!(self.execute(request))).await {
                Either::Left(_) => return,
                Either::Right((result, _)) => result,
            };
        self.failure = result.as_ref().err().map(ToString::to_string);
        if let Some(ending) = self.ending.take() {
            ending(result.is_ok());
        }
        self.relay.send(Frame::Done(result));
    }

    async fn execute(&self, request: Option<Request>) -> Fallible<Listing> {
        let Request { command, group, timeout, .. } = request.ok_or(
            "the node does not understand the request, and changed nothing; use the CLI of its version",
        )?;
        tracing::info!(peer = %self.administrator, ?group, "remote administration: {command}");
        let console = &*self.relay;
        let dir = console.node.data_dir().map(Path::to_owned);
        let target = &Target { dir: dir.unwrap_or_default(), group, timeout };
        match command {
            Command::Groups { goal: Some(Goal::Online), with_corrupt: true } => {
                let groups = listing::online_and_corrupt_groups(console, target).await?;
                return Ok(Listing { groups, ..Listing::default() });
            }
            Command::Groups { goal, .. } => {
                let groups = listing::groups(console, target, goal).await?;
                return Ok(Listing { groups, ..Listing::default() });
            }
            Command::Members => return listing::members(console, target).await,
            Command::Backup { allow_stale } => self.back_up(target, allow_stale).await?,
            Command::RemoveMember { peer, .. } => {
                membership::remove_member(console, target, &peer).await?;
            }
        }
        Ok(Listing::default())
    }

    async fn back_up(&self, target: &Target, allow_stale: bool) -> Fallible<()> {
        if self.relay.node.data_dir().is_none() {
            return Err(backup::Error::NoDataDir.into());
        }
        let _slot = DropGuard::new(&self.backups, |it| _ = it.fetch_sub(1, Ordering::Relaxed));
        if self.backups.fetch_add(1, Ordering::Relaxed) >= BACKUPS {
            return Err(format!(
                "the node is sending {BACKUPS} backups, which is its limit. No backup was written. \
                 Retry later, or choose another member with --node"
            )
            .into());
        }
        let mut is_first = true;
        let save = || {
            if !mem::take(&mut is_first) {
                self.relay.send(Frame::Restart);
            }
            self.send_backup(&target.dir)
        };
        let session = Session { console: &*self.relay, target };
        let (_, problems) = backups::take(&session, allow_stale, save).await?;
        problems.into_result()
    }

    /// ADM-06: reads the next batch only when the previous one is sent.
    async fn send_backup(&self, dir: &Path) -> Result<Manifest, backup::Error> {
        let background = self.relay.node.background();
        let dir = dir.to_owned();
        let mut saving = background.run_and_wait(move || Saving::begin(&dir)).await?;
        loop {
            let batch;
            (saving, batch) = background.run_and_wait(move || read_batch(saving)).await?;
            if batch.is_empty() {
                return Ok(saving.into_manifest());
            }
            let Progress { done, total, .. } = saving.progress();
            for part in batch.chunks(FRAME_BYTES) {
                self.relay.send(Frame::Data { bytes: batch.slice_ref(part), done, total });
            }
            self.relay.flush().await;
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let peer = self.administrator;
        if let Some(reason) = &self.failure {
            tracing::info!(%peer, ?reason, "the remote command did not complete");
        } else {
            tracing::info!(%peer, "the remote command has succeeded");
        }
    }
}

/// Returns the next bytes of a backup, which are none at its end. Blocks.
fn read_batch(mut saving: Saving) -> Result<(Saving, Bytes), backup::Error> {
    let mut batch = saving.next_part()?.unwrap_or_default();
    while batch.len() < BATCH_BYTES
        && let Some(part) = saving.next_part()?
    {
        batch.extend_from_slice(&part);
    }
    Ok((saving, batch.into()))
}
