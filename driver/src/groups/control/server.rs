//! The node's end of the control channel.

use std::{
    io,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_proto::{limits, time::Backoff};

use super::{
    mailbox::{Mailbox, MessageId, REQUEST, RESPONSE, directory_id},
    message::{Request, Response, Scope},
    responder::Responder,
    transfer::{PIECE_POLL, Transfer},
};
use crate::{
    groups::{audit::Eventual, registry::Registry},
    runtime::DynRuntime,
    sync::watch::lock,
};

/// Serves the control channel until the node shuts down. Does nothing without a data directory.
pub(in crate::groups) fn spawn(
    runtime: &DynRuntime,
    registry: &Arc<Registry>,
    eventual: Arc<dyn Eventual>,
) {
    let Some(data_dir) = &registry.shared.data_dir else { return };
    let responder = Responder::new(Arc::clone(registry), eventual);
    runtime.spawn(responder.serve(data_dir.dir().into()));
}

/// The state of the polling of one channel.
pub(super) struct Polling {
    last: MessageId,
    /// True if that message was part of a backup.
    is_backing_up: bool,
    /// The time until the next poll.
    pub(super) interval: Duration,
}

impl Polling {
    pub(super) const START: Self =
        Self { last: [0; 32], is_backing_up: false, interval: limits::CONTROL_POLL_MIN };
}

impl Responder {
    async fn serve(self, dir: Arc<Path>) {
        let Some(files) = self.open(dir).await else { return };
        let mut polling = Polling::START;
        while self.pause(polling.interval).await {
            self.poll(&files, &mut polling).await;
        }
    }

    /// Responds to a new message. Returns false if there is none.
    pub(super) async fn poll(&self, files: &Arc<Files>, polling: &mut Polling) -> bool {
        let background = self.background();
        let last = polling.last;
        let polled = Arc::clone(files);
        let Some((id, received)) = background.run_and_wait(move || polled.receive(&last)).await
        else {
            polling.interval = Backoff::double(polling.interval, limits::CONTROL_POLL_MAX);
            return false;
        };
        let was_backing_up = polling.is_backing_up;
        *polling = Polling { last: id, ..Polling::START };
        let response = match received {
            Received::Request(request) => {
                polling.is_backing_up = matches!(request.audit, Some(Scope::Backup));
                // A backup repeats the operations that have failed. The command then reads the files
                // itself, so the node does not learn the outcome.
                if polling.is_backing_up && (!was_backing_up || request.operations.is_empty()) {
                    tracing::info!(
                        target: "mosaik::audit",
                        caller = %"local", operation = %"backup", name = "", outcome = %"unknown"
                    );
                }
                Some(Ok(self.respond(request).await))
            }
            Received::Rejected(why) => Some(Err(why)),
            Received::Piece => {
                polling.interval = PIECE_POLL;
                None
            }
        };
        let files = Arc::clone(files);
        if let Err(error) = background.run_and_wait(move || files.reply(&id, response)).await {
            tracing::warn!(%error, "cannot respond on the control channel");
        }
        true
    }

    /// Opens the files, and retries while the node runs: a full disk may get space again.
    async fn open(&self, dir: Arc<Path>) -> Option<Arc<Files>> {
        let (mut warned, mut interval) = (false, Duration::ZERO);
        while self.pause(interval).await {
            let dir = Arc::clone(&dir);
            match self.background().run_and_wait(move || Files::create(&dir)).await {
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
}

/// The two mailboxes. All methods block.
pub(super) struct Files {
    requests: Mailbox,
    responses: Mailbox,
    transfer: Mutex<Transfer>,
    directory: Option<u64>,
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
    pub(super) fn create(dir: &Path) -> io::Result<Option<Self>> {
        // Creating the mailboxes would empty or replace those of a node that still runs.
        let previous = Mailbox::open(&dir.join(RESPONSE), false);
        if previous.and_then(|responses| responses.is_locked()).unwrap_or(false) {
            return Ok(None);
        }
        let requests = Mailbox::create(&dir.join(REQUEST))?;
        let responses = Mailbox::create(&dir.join(RESPONSE))?;
        Ok(responses.try_lock()?.then_some(Self {
            requests,
            responses,
            transfer: Mutex::default(),
            directory: directory_id(dir),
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
        // ADM-14: a copy made of hard links has the same mailboxes.
        let named = request.as_ref().and_then(|request| request.directory);
        if named.is_some() && named != self.directory {
            let why = "this directory is a copy whose files are hard links to those of a running node; \
                       nothing was changed. Name that node's directory, or make a full copy with `cp -a`";
            return Some((id, Received::Rejected(why)));
        }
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
        let request = Request::default();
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
