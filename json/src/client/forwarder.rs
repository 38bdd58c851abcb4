//! [`Forwarder`], the client side of a server that passes requests on for clients of its own.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture};
use mosaik_driver::Network;
use mosaik_proto::limits::FLOW_WINDOW;

use super::{
    Client,
    lines::{self, Cursor, Lines},
    new_request,
};
use crate::{
    error::Result,
    memory::{Buffers, Item, LineKind, Outgoing, Piece, Reservation, Spawn, Step, Text},
    operations::{Class, Verb},
    surrogates::{LoneSurrogate, Replacer},
};

/// Sends requests like a [`Client`], and keeps them and their responses within the node's memory limit.
/// Lone surrogates in responses are replaced (JSON-13).
#[derive(derive_more::Debug)]
#[debug("Forwarder {{ .. }}")]
pub struct Forwarder {
    buffers: Arc<Buffers>,
    spawn: Spawn,
}

/// A response of one line.
#[derive(Debug)]
pub enum Reply {
    /// The line, without a newline.
    Short(String),
    /// The size of the line with its newline, and its pieces.
    Long(usize, Pieces),
}

/// The lines of a response in pieces of a few kilobytes. Errors are as for [`Lines`].
#[derive(derive_more::Debug)]
#[debug("Pieces {{ .. }}")]
pub struct Pieces {
    outgoing: Outgoing,
    version: Option<Cursor>,
    is_within_line: bool,
    surrogates: Replacer,
}

impl Forwarder {
    /// Creates a forwarder, which runs short tasks through `spawn`.
    pub fn new(
        network: &Network,
        spawn: impl Fn(BoxFuture<'static, ()>) + Send + Sync + 'static,
    ) -> Self {
        Self { buffers: Buffers::of(network), spawn: Arc::new(spawn) }
    }

    /// Reserves the memory to receive and send arguments of this size.
    ///
    /// # Errors
    /// If they do not fit, or other requests do not make room within `patience`.
    pub async fn admit(&self, bytes: usize, patience: Duration) -> Result<Reservation> {
        // Each attempt encodes the arguments, and copies that into its upload.
        self.buffers.admit(Step::Body, 3 * bytes as u64, patience).await
    }

    /// Sends a request whose response is a stream.
    ///
    /// # Errors
    /// As for [`Client::request`].
    pub async fn stream(
        &self,
        client: &Client,
        name: &str,
        verb: Verb,
        arguments: &str,
    ) -> Result<Pieces> {
        let lines = Lines::open(client, name, verb, arguments, Some(&self.buffers)).await?;
        let items = lines.texts.map(|line| match line {
            Ok(text) => Item::Text(text, None),
            Err(error) => Item::Line(Err(error), None),
        });
        let follows = verb.class() == Class::Follow;
        let outgoing = Outgoing::new(items.boxed(), follows, &self.buffers, &self.spawn);
        Ok(Pieces::new(outgoing, lines.version))
    }

    /// Sends a request whose response is one line.
    ///
    /// # Errors
    /// As for [`Client::request`].
    pub async fn request(
        &self,
        client: &Client,
        name: &str,
        verb: Verb,
        arguments: String,
    ) -> Result<Reply> {
        let request = new_request(name, verb.name(), arguments)?;
        if verb.class() == Class::Read {
            let text = lines::read_text(client, name, &request, Some(&self.buffers)).await?;
            return Ok(self.reply_with(text, LineKind::Entry));
        }
        Ok(self.reply(client.send_request(name, verb, request).await?))
    }

    /// Passes on the result of a write.
    #[must_use]
    pub fn reply(&self, line: String) -> Reply {
        self.reply_with(Text::of_outcome(line, &self.buffers), LineKind::Outcome)
    }

    fn reply_with(&self, text: Text, kind: LineKind) -> Reply {
        if !text.has_parts() {
            return Reply::Short(LoneSurrogate::replace_all(text.into_string()));
        }
        let bytes = text.len() + 1;
        let outgoing = Outgoing::one(text, kind, &self.buffers, &self.spawn);
        Reply::Long(bytes, Pieces::new(outgoing, None))
    }
}

impl Pieces {
    fn new(outgoing: Outgoing, version: Option<Cursor>) -> Self {
        Self { outgoing, version, is_within_line: false, surrogates: Replacer::default() }
    }

    /// Returns the next piece. The last one of each line ends with a newline. A line begins only when
    /// all of it has arrived. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<String>> {
        loop {
            let piece = match self.outgoing.next().await? {
                Piece::Part(part) => part,
                Piece::End(Ok(end), _) => end + "\n",
                Piece::End(Err(error), _) => return Some(Err(error)),
            };
            let text = self.surrogates.push(piece);
            if !text.is_empty() {
                self.is_within_line = !text.ends_with('\n');
                return Some(Ok(text));
            }
        }
    }

    /// Returns true if the last piece has not ended its line. After an error, that line stays incomplete.
    #[must_use]
    pub const fn is_within_line(&self) -> bool {
        self.is_within_line
    }

    /// Records that the caller now waits for its own client, while further lines may arrive.
    pub fn on_sending(&mut self) {
        self.outgoing.set_window(FLOW_WINDOW);
    }

    /// See [`Lines::version`](super::lines::Lines::version).
    #[must_use]
    pub fn version(&self) -> Option<u64> {
        self.version.as_ref()?.version()
    }
}
