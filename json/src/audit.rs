//! [`Audit`], the log of who did what to which name (JSON-56, JSON-57).

mod quota;

use std::{
    fmt,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use futures::{FutureExt, future::BoxFuture};
use mosaik_driver::{LocalNode, Network};
use mosaik_proto::PeerId;
use tracing::{Level, field::display};

use self::quota::{Quota, WINDOW};
use crate::{
    error::{Error, ErrorKind},
    memory::Spawn,
    operations::Verb,
    rights::{is_destructive, names_of},
    wait::lock,
};

/// The `tracing` target of the audit log.
pub const AUDIT_TARGET: &str = "mosaik::audit";
/// The characters of a name or a subject that a line has.
const TEXT_CHARS: usize = 256;

/// Writes the audit log at a bounded rate. Clones share their limits.
#[derive(Clone, derive_more::Debug)]
#[debug("Audit {{ .. }}")]
pub struct Audit {
    clock: LocalNode,
    spawn: Spawn,
    quotas: Arc<Mutex<Quotas>>,
}

/// The sender of a request.
#[derive(Clone, Debug)]
pub enum Caller {
    /// A node. A delegate counts as its principal.
    Peer {
        /// Its id.
        id: PeerId,
        /// The `sub` of its verified ticket.
        subject: Option<String>,
    },
    /// An HTTP client.
    Token {
        /// The name of its token, or `None` if it has no valid one.
        name: Option<String>,
        /// Where it has connected from.
        address: SocketAddr,
    },
}

/// A request in progress. If it is dropped before it is finished, its outcome is logged as unknown.
#[must_use = "dropping it logs an unknown outcome"]
pub struct AuditEntry {
    audit: Audit,
    caller: Caller,
    operation: &'static str,
    name: String,
    is_write: bool,
    is_destructive: bool,
    outcome: Outcome,
}

enum Outcome {
    Ok,
    /// With the reason.
    Refused(String),
    Failed(ErrorKind),
    Unknown,
}

/// A flood of refusals must not hide a destructive operation, so each has its own limits.
struct Quotas {
    destructive: Quota,
    refused: Quota,
    /// True while a task waits to report suppressed lines.
    is_report_due: bool,
}

impl Audit {
    /// Creates a log, which runs a short task through `spawn` to report suppressed lines.
    pub fn new(
        network: &Network,
        spawn: impl Fn(BoxFuture<'static, ()>) + Send + Sync + 'static,
    ) -> Self {
        Self::with_spawn(network.local().clone(), Arc::new(spawn))
    }

    pub(crate) fn with_spawn(clock: LocalNode, spawn: Spawn) -> Self {
        let quotas = Quotas {
            destructive: Quota::new("destructive"),
            refused: Quota::new("refused"),
            is_report_due: false,
        };
        Self { clock, spawn, quotas: Arc::new(Mutex::new(quotas)) }
    }

    /// Begins the entry of a request. Only names are taken from its `arguments`.
    pub fn begin(&self, caller: Caller, name: &str, verb: Verb, arguments: &str) -> AuditEntry {
        let mut entry = self.begin_other(caller, verb.name(), "");
        entry.name = names_of(name, verb, arguments, logs_everything());
        entry.is_write = verb.writes();
        entry.is_destructive = is_destructive(verb, arguments);
        entry
    }

    /// Begins the entry of a request that has no verb, such as `ls`. The name can be empty.
    pub fn begin_other(&self, caller: Caller, operation: &'static str, name: &str) -> AuditEntry {
        AuditEntry {
            audit: self.clone(),
            caller,
            operation,
            name: name.into(),
            is_write: false,
            is_destructive: false,
            outcome: Outcome::Unknown,
        }
    }

    /// Returns false if the line exceeds a limit, and counts it then.
    fn admit(&self, entry: &AuditEntry, name: &str) -> bool {
        let line = format!("{} {} {name}", entry.operation, entry.outcome.name());
        let mut quotas = lock(&self.quotas);
        let quota = match entry.outcome {
            Outcome::Refused(_) => &mut quotas.refused,
            _ => &mut quotas.destructive,
        };
        if quota.admit(&entry.caller.source(), line, self.clock.uptime()) {
            return true;
        }
        if !std::mem::replace(&mut quotas.is_report_due, true) {
            drop(quotas);
            self.report_later();
        }
        false
    }

    /// Reports the suppressed lines even if no further line follows.
    fn report_later(&self) {
        let clock = self.clock.clone();
        let quotas = Arc::downgrade(&self.quotas);
        let report = async move {
            clock.sleep(WINDOW).await;
            let Some(quotas) = quotas.upgrade() else { return };
            let mut quotas = lock(&quotas);
            quotas.is_report_due = false;
            quotas.destructive.report();
            quotas.refused.report();
        };
        (self.spawn)(report.boxed());
    }
}

impl Caller {
    /// Returns what the rate limits tell apart. Each connection has another port.
    fn source(&self) -> String {
        match self {
            Self::Peer { id, .. } => id.to_string(),
            Self::Token { name: Some(_), .. } => self.to_string(),
            Self::Token { name: None, address } => address.ip().to_string(),
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Peer { id, .. } => write!(f, "{id}"),
            Self::Token { name: Some(name), .. } => {
                write!(f, "token:{}", shortened(name).escape_debug())
            }
            Self::Token { name: None, .. } => f.write_str("anonymous"),
        }
    }
}

impl AuditEntry {
    /// Logs the request with the outcome that its result implies.
    pub fn finish<T>(self, result: &Result<T, Error>) {
        self.end(result.as_ref().err());
    }

    /// Logs the request as refused. The reason must contain no secret.
    pub fn refuse(mut self, reason: &str) {
        self.outcome = Outcome::Refused(reason.replace("; nothing changed", ""));
    }

    /// Logs the request by default, for a cause that its operation does not show.
    pub(crate) const fn mark_destructive(&mut self) {
        self.is_destructive = true;
    }

    fn end(mut self, error: Option<&Error>) {
        self.outcome = match error.map(|error| (error.kind(), error)) {
            None => Outcome::Ok,
            Some((ErrorKind::NotPermitted, error)) => return self.refuse(error.message()),
            Some((ErrorKind::UnknownOutcome, _)) => Outcome::Unknown,
            // The write may have taken effect, and only its result has no JSON form.
            Some((ErrorKind::Unconvertible, _)) if self.is_write => Outcome::Unknown,
            Some((kind, _)) => Outcome::Failed(kind),
        };
    }
}

impl Drop for AuditEntry {
    fn drop(&mut self) {
        let Self { caller, operation, outcome, .. } = &*self;
        let name = shortened(&self.name);
        let (subject, address) = match caller {
            Caller::Peer { subject, .. } => (subject.as_deref().map(shortened), None),
            Caller::Token { address, .. } => (None, Some(display(address))),
        };
        let (reason, error) = match outcome {
            Outcome::Refused(reason) => (Some(reason.as_str()), None),
            Outcome::Failed(kind) => (None, Some(tracing::field::debug(kind))),
            Outcome::Ok | Outcome::Unknown => (None, None),
        };
        // Text from outside is passed as `str`, which subscribers quote and escape.
        macro_rules! log {
            ($level:expr) => {
                tracing::event!(
                    target: AUDIT_TARGET, $level, %caller, subject, address, %operation, name,
                    outcome = %outcome.name(), error, reason
                )
            };
        }
        let is_refused = reason.is_some();
        if !(is_refused || self.is_destructive) || !self.audit.admit(self, name) {
            log!(Level::DEBUG);
        } else if is_refused {
            log!(Level::WARN);
        } else {
            log!(Level::INFO);
        }
    }
}

impl Outcome {
    const fn name(&self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Refused(_) => "refused",
            Self::Failed(_) => "failed",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Debug for AuditEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditEntry").field("operation", &self.operation).finish_non_exhaustive()
    }
}

fn logs_everything() -> bool {
    tracing::enabled!(target: AUDIT_TARGET, Level::DEBUG)
}

fn shortened(text: &str) -> &str {
    text.char_indices().nth(TEXT_CHARS).map_or(text, |(end, _)| &text[..end])
}
