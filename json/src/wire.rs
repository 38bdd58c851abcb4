//! The functions and messages between a client and a service.
//!
//! Nodes of 0.2.0 exchange the same messages, so new arguments and results go into their JSON text.

use std::{num::NonZeroU32, sync::Arc, time::Duration};

use mosaik_proto::{Digest, PeerId, collections::queue::Receipt};
use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::value::RawValue;

use crate::{
    error::{Error, ErrorKind, KEY_FIELD, Result},
    operations::{Kind, Verb},
};

/// The maximum size of the arguments of one request, in bytes.
pub const MAX_REQUEST_BYTES: usize = 8_000_000;
/// The same with `entries` or `values`, so that the export of the largest value fits a batch.
pub const MAX_BATCH_BYTES: usize = MAX_REQUEST_BYTES + 64 * 1024;
/// The maximum number of names that a program lists in one [`Api`](crate::Api), and of those that
/// are [created](crate::Client::create) in its store.
// Each needs up to three of the 1,024 functions that a node can advertise.
pub const MAX_NAMES: usize = 256;
/// The name whose operations create and drop the others, and the cell that lists them.
pub(crate) const NAMES: &str = "_names";
/// The function that returns whether a name was created.
pub(crate) const EXISTS: &str = "mosaik.json/exists";
/// The function whose presence shows that a node with created names checks rights (JSON-55).
pub(crate) const CHECKS_RIGHTS: &str = "mosaik.json/rights";
/// What [`is_valid_name`] accepts.
pub(crate) const NAME_RULE: &str = "use 1 to 128 ASCII letters, digits, `_`, `-`, `.` or `:`, and \
                                    start with a letter, a digit or `_`";
/// The number of `Api`s that one node can serve. Each needs a function of its own for listings.
pub(crate) const LISTINGS: usize = 16;
/// The operation that returns the kind of a name, to readers and to writers.
pub(crate) const KIND: &str = "kind";
/// The result of a `take` that found no job.
pub(crate) const NO_JOB: &str = r#"{"job":null}"#;
/// The cursor that makes a watch start with a reset, because no replica has reached this version.
pub(crate) const RESET: u64 = u64::MAX;
/// What precedes the JSON of a [`BatchHeader`].
const BATCH: &str = "batch ";
/// What precedes the JSON of a [`WriteHeader`].
const WRITE: &str = "write ";
/// The operation that voids the write with the same [`Validity`] (JSON-42).
pub(crate) const REVOKE: &str = "revoke";
/// The only argument of a worker's `take`, a [`Demand`], and of its `confirm`, its [`Report`]s (JSON-80).
pub(crate) const WORKER: &str = "mosaik.worker";
/// The longest time that a write can have.
pub(crate) const WRITE_TIME_MAX: Duration = Duration::from_secs(86_400);
const KEY_BYTES: usize = 255;
const NAME_BYTES: usize = 128;

/// A name that an [`Api`](crate::Api) serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Description {
    /// The name.
    pub name: String,
    /// What it stands for.
    pub kind: Kind,
    /// The Rust type of the handle, without module paths.
    #[serde(rename = "type")]
    pub rust_type: String,
    /// The operations that the caller may use.
    pub operations: Vec<String>,
    /// The nodes that serve it.
    pub nodes: Vec<PeerId>,
}

/// The functions that serve a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Function {
    Read,
    Write,
    /// Tells a writer when a queue has a job for it. A waiting `take` would otherwise hold one of the few
    /// uploads of its peer, and have an unknown outcome if its node were lost.
    Wait,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) operation: String,
    /// Shared by the attempts at the request.
    #[serde(with = "shared_string")]
    pub(crate) arguments: Arc<String>,
    /// The last cursor of a stream that is resumed. For a `call`, the client's timeout in milliseconds.
    /// For a `pub`, any value asks a node that is cut off to refuse it. For any other write, its [`Validity`].
    pub(crate) cursor: Option<u64>,
}

/// Identifies a batch of an import (JSON-37). It takes the place of the operation, so that a node which
/// could apply the batch twice refuses it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BatchHeader {
    pub(crate) operation: String,
    /// The random id of the import.
    pub(crate) import: String,
    /// Higher than that of each earlier batch.
    pub(crate) number: u64,
    /// How long the client repeats the batch.
    pub(crate) timeout_s: u32,
}

/// What a write has besides its arguments. Like a [`BatchHeader`], it takes the place of the operation,
/// so that no node ignores it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WriteHeader {
    pub(crate) operation: String,
    pub(crate) id: Option<WriteId>,
    pub(crate) stage: Option<Stage>,
    /// The name of the HTTP token whose key this write has (JSON-44), or that makes this call (JSON-83).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<String>,
    /// The tokens of further claims that a `renew` renews (LOCK-13).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) waiters: Vec<u64>,
}

/// Until when a write may be accepted. It is sent as the cursor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validity {
    /// For how long the client still waited when the node had accepted the upload (JSON-38). The lower
    /// half of the cursor has it in milliseconds.
    pub(crate) time: Duration,
    /// The random number by which the client can revoke it earlier (JSON-42), in the upper half.
    pub(crate) tag: Option<NonZeroU32>,
}

/// The id of a write (JSON-39).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WriteId {
    pub(crate) key: String,
    /// True if the user has chosen the key, and false if the client has drawn it.
    pub(crate) is_chosen: bool,
    /// True if the client has made an attempt whose outcome is unknown.
    pub(crate) is_repeated: bool,
}

/// What a request does to a provisional claim (LOCK-11).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// This `renew` gives it the holder's TTL.
    Grant { ttl_ms: u64 },
    /// This `unlock` leaves it alone if it was granted.
    Withdraw,
}

/// What a worker asks for.
#[derive(Serialize, Deserialize)]
pub(crate) struct Demand {
    pub(crate) count: usize,
    pub(crate) timeout_ms: u64,
}

/// A job in the response to a [`Demand`].
#[derive(Deserialize)]
pub(crate) struct Taken {
    pub(crate) receipt: Receipt,
    pub(crate) deliveries: u32,
    pub(crate) is_last_attempt: bool,
    pub(crate) value: Box<RawValue>,
}

/// What a worker says about a delivery. The numbers are milliseconds.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Report {
    Confirm,
    Renew,
    Postpone(u64),
    RetryAfter(u64),
    /// The job was dropped, and waits for this time instead of its backoff.
    Drop(Option<u64>),
    Reject(String),
}

/// An order key or a `once` key of any type, as a `NewJob` encodes it (JSON-85).
#[derive(Serialize, Deserialize)]
pub(crate) struct JobKey {
    pub(crate) encoded: Vec<u8>,
}

/// An item of a read's response. The response to a write is one `Line`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Frame {
    /// This node has accepted the read. With a cursor, another node can continue it. A watch
    /// repeats the frame when its cursor has passed versions without a line.
    Open(PeerId, Option<u64>),
    /// The next bytes of a long line.
    Part(String),
    /// The end of a line, and the cursor after it if that has changed.
    Line(String, Option<u64>),
    /// The node is alive. Nothing else tells a client soon that an idle stream has lost its node.
    Heartbeat,
}

/// The node that failed a request, and the JSON of its error.
pub(crate) type Failure = (PeerId, String);

/// Returns true if an [`Api`](crate::Api) accepts this name: 1 to 128 ASCII letters, digits, `_`, `-`,
/// `.` or `:`, the first of which is none of the last three. Such a name needs no quoting in a shell or a URL.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    name.len() <= NAME_BYTES
        && name.starts_with(is_word)
        && name.chars().all(|c| is_word(c) || "-.:".contains(c))
}

impl Function {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Wait => "wait",
        }
    }

    pub(crate) fn of(self, name: &str) -> String {
        format!("mosaik.json/{}/{name}", self.name())
    }
}

impl Request {
    /// Returns the verb, also if it is in a header.
    pub(crate) fn verb(&self) -> Option<Verb> {
        let batch = BatchHeader::from_operation(&self.operation).map(|batch| batch.operation);
        let header = || WriteHeader::from_operation(&self.operation).map(|it| it.operation);
        batch.or_else(header).as_ref().unwrap_or(&self.operation).parse().ok()
    }
}

impl BatchHeader {
    pub(crate) fn from_operation(operation: &str) -> Option<Self> {
        let header: Self = serde_json::from_str(operation.strip_prefix(BATCH)?).ok()?;
        (header.import.len() <= NAME_BYTES).then_some(header)
    }

    pub(crate) fn to_operation(&self) -> String {
        format!("{BATCH}{}", serde_json::to_string(self).expect("strings always serialize"))
    }
}

impl WriteHeader {
    pub(crate) fn from_operation(operation: &str) -> Option<Self> {
        serde_json::from_str(operation.strip_prefix(WRITE)?).ok()
    }

    pub(crate) fn to_operation(&self) -> String {
        format!("{WRITE}{}", serde_json::to_string(self).expect("strings always serialize"))
    }
}

impl Validity {
    pub(crate) fn from_cursor(cursor: u64) -> Self {
        let time = Duration::from_millis(cursor & u64::from(u32::MAX)).min(WRITE_TIME_MAX);
        Self { time, tag: NonZeroU32::new((cursor >> 32) as u32) }
    }

    pub(crate) fn to_cursor(self) -> u64 {
        let tag = u64::from(self.tag.map_or(0, NonZeroU32::get));
        (tag << 32) | self.time.min(WRITE_TIME_MAX).as_millis() as u64
    }
}

impl WriteId {
    pub(crate) fn check(&self) -> Result<()> {
        let is_printable = self.key.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if is_printable && (1..=KEY_BYTES).contains(&self.key.len()) {
            return Ok(());
        }
        Err(Error::invalid(
            KEY_FIELD,
            format_args!("expected 1 to {KEY_BYTES} printable ASCII characters"),
        ))
    }

    pub(crate) fn hash(&self) -> [u8; 16] {
        short_hash(&[&self.key])
    }

    /// Returns the hash for a named token. No key or name has a line break, so none can imitate it.
    pub(crate) fn scoped_hash(&self, token: &str) -> [u8; 16] {
        short_hash(&["\n", token, "\n", &self.key])
    }
}

pub(crate) fn short_hash(parts: &[&str]) -> [u8; 16] {
    let digest = Digest::from_parts(parts);
    std::array::from_fn(|at| digest.as_bytes()[at])
}

/// Returns the error for a [`BatchHeader`] at a name that cannot record it.
pub(crate) fn no_batches() -> Error {
    let why = "this is no collection of a store, so it takes no numbered batch; nothing changed";
    Error::new(ErrorKind::Invalid, why)
}

/// Returns true if the answer to a numbered batch refuses the request as a whole, as [`no_batches`] does.
/// Invalid input names its field.
pub(crate) fn refuses_batches(error: &Error) -> bool {
    error.kind() == ErrorKind::Invalid && error.field().is_none()
}

pub(crate) fn listing_name(slot: usize) -> String {
    format!("mosaik.json/ls/{slot}")
}

/// Returns the function to which a client reports that it was refused (JSON-58).
pub(crate) fn report_name(slot: usize) -> String {
    format!("mosaik.json/denied/{slot}")
}

pub(crate) fn check_size(arguments: &str) -> Result<()> {
    let bytes = arguments.len();
    if bytes <= MAX_REQUEST_BYTES || bytes <= MAX_BATCH_BYTES && is_batch(arguments) {
        return Ok(());
    }
    let why = format!("the request has {bytes} bytes, limit {MAX_REQUEST_BYTES}; nothing changed");
    Err(Error::new(ErrorKind::TooLarge, why))
}

fn is_batch(arguments: &str) -> bool {
    #[derive(Deserialize)]
    struct Batch {
        entries: Option<IgnoredAny>,
        values: Option<IgnoredAny>,
    }
    serde_json::from_str(arguments)
        .is_ok_and(|Batch { entries, values }| entries.or(values).is_some())
}

mod shared_string {
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(text: &str, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(text)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<String>, D::Error> {
        String::deserialize(from).map(Arc::new)
    }
}
