//! The CLI's end of the control channel.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use mosaik_proto::{limits, time::Backoff};

use super::{
    clock::Clock,
    mailbox::{Mailbox, REQUEST, RESPONSE, directory_id},
    message::{Request, Response},
    transfer::{PIECE_POLL, Transfer},
};

/// Time for the node to pick up a request and to respond, on top of the timeout of the operations.
pub const GRACE: Duration = Duration::from_secs(10);

/// A connection to the node that runs in a data directory.
#[derive(Debug)]
pub struct Client {
    requests: PathBuf,
    responses: Mailbox,
}

impl Client {
    /// Connects to the node. Returns `None` if no node serves the channel.
    ///
    /// # Errors
    /// Fails if the caller may not use the channel, or the file system has no locks.
    pub fn connect(dir: &Path) -> io::Result<Option<Self>> {
        let responses = match Mailbox::open(&dir.join(RESPONSE), false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        Ok(responses.is_locked()?.then(|| Self { requests: dir.join(REQUEST), responses }))
    }

    /// Sends one request, and waits for the response.
    pub async fn send(&self, clock: &dyn Clock, request: Request) -> io::Result<Response> {
        let timeout = request.timeout.min(limits::CONTROL_TIMEOUT);
        let requests = Mailbox::open(&self.requests, true)?;
        let linked_dir = self.requests.parent().filter(|_| requests.is_linked());
        let request = Request { directory: linked_dir.and_then(directory_id), ..request };
        let busy = "another command is using this data directory";
        let unchanged = "nothing was changed";
        let lock = || Ok(requests.try_lock()?.then_some(()));
        self.wait(clock, timeout, limits::CONTROL_POLL_MIN, busy, unchanged, lock).await?;
        let effect = request.possible_effect();
        let mut transfer = Transfer::default();
        let mut id = clock.entropy();
        transfer.send(&requests, &id, &request)?;
        let mut poll = limits::CONTROL_POLL_MIN;
        let body = loop {
            let response = || Ok(self.responses.read(|found| *found == id));
            let late = "the node does not respond";
            let (_, body) = self.wait(clock, timeout, poll, late, effect, response).await?;
            if let Some(message) = transfer.receive(body) {
                break message;
            }
            id = clock.entropy();
            poll = PIECE_POLL;
            let failed =
                |error: io::Error| io::Error::new(error.kind(), format!("{error}; {effect}"));
            transfer.proceed(&requests, &id).map_err(failed)?;
        };
        let response: Result<Response, String> =
            ciborium::from_reader(&body[..]).map_err(io::Error::other)?;
        response.map_err(io::Error::other)
    }

    async fn wait<T>(
        &self,
        clock: &dyn Clock,
        timeout: Duration,
        mut poll: Duration,
        late: &str,
        effect: &str,
        ready: impl Fn() -> io::Result<Option<T>>,
    ) -> io::Result<T> {
        let deadline = clock.now() + timeout + GRACE;
        loop {
            // Checked first, because a node may respond and then exit.
            let running = self.responses.is_locked()?;
            let why = match ready()? {
                Some(value) => return Ok(value),
                None if !running => "the node has stopped",
                None if clock.now() >= deadline => late,
                None => {
                    clock.sleep(poll).await;
                    poll = Backoff::double(poll, limits::CONTROL_POLL_MIN);
                    continue;
                }
            };
            return Err(io::Error::other(format!("{why}; {effect}")));
        }
    }
}
