//! [`Administration`], which lets the `mosaik` CLI operate a node over the network.

use std::{fmt, sync::Arc};

use mosaik_driver::{Network, functions::handler::BuilderError, internal::control::responder};
use mosaik_operator::internal::remote::{self, Ending, Observer, Service};
use mosaik_proto::{discovery::PeerEntry, time::Now};

use crate::{
    audience::Audience,
    audit::{Audit, AuditEntry, Caller},
    error::{Error, ErrorKind},
    rights::claims::Grant,
};

/// Serves `mosaik groups`, `members`, `backup` and `remove-member` with `--remote`, until it is dropped.
///
/// Administrators are an audience of their own: the readers and writers of an [`Api`](crate::Api) are
/// not among them. **A backup has all data of the node**, including that of zones. Each command and
/// each refusal is logged with its peer, and also under the target `mosaik::audit`. A node sends four
/// backups at a time, and cancels one whose client has stopped reading.
///
/// ```no_run
/// use mosaik::json::{Administration, Audience};
///
/// # async fn example(network: mosaik::Network, operator: mosaik::PeerId) -> Result<(), Box<dyn std::error::Error>> {
/// let _administration = Administration::serve(&network, Audience::only(operator))?;
/// network.closed().await;
/// # Ok(())
/// # }
/// ```
#[must_use = "dropping it ends remote administration"]
pub struct Administration {
    administrators: Audience,
    _service: Option<Service>,
}

/// Writes remote administration to the audit log (ADM-17).
struct Auditor {
    audit: Audit,
    administrators: Audience,
    clock: Box<dyn Fn() -> Now + Send + Sync>,
}

/// Why a node cannot serve [`Administration`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AdministrationError {
    /// The audience is [`Audience::anybody`].
    #[error(
        "administrators must be named by key or by ticket; use `Audience::only` or `Audience::with_ticket`"
    )]
    OpenToAnybody,
    /// The node serves it already.
    #[error(
        "this node already serves remote administration; drop the other `Administration` first"
    )]
    AlreadyServed,
    /// The node cannot advertise another function.
    #[error("cannot serve remote administration: {0}")]
    NotAdvertised(String),
}

impl Administration {
    /// Starts serving. With [`Audience::nobody`] it serves nothing. The handle does not keep the node running.
    ///
    /// A ticket's validator must accept only administrators, for example by requiring a claim.
    ///
    /// # Errors
    /// [`AdministrationError`] if the audience is anybody, or the node serves it already.
    pub fn serve(network: &Network, administrators: Audience) -> Result<Self, AdministrationError> {
        if administrators.is_anybody() {
            return Err(AdministrationError::OpenToAnybody);
        }
        // Nothing runs tasks here, so suppressed lines are reported with a later line, or at the end.
        let audit = Audit::new(network, drop);
        let clock = Box::new(responder(network).clock());
        let auditor: Arc<dyn Observer> =
            Arc::new(Auditor { audit, administrators: administrators.clone(), clock });
        let named = administrators.administrators();
        let service = named.map(|named| remote::serve(network, named, Some(auditor)));
        let service = service.transpose().map_err(|error| match error {
            BuilderError::AlreadyExists => AdministrationError::AlreadyServed,
            error => AdministrationError::NotAdvertised(error.to_string()),
        })?;
        Ok(Self { administrators, _service: service })
    }
}

impl Auditor {
    fn begin(&self, peer: &PeerEntry, operation: &'static str, name: &str) -> AuditEntry {
        let now = (self.clock)().wall;
        let subject =
            self.administrators.validator().and_then(|it| Grant::of(peer, it, now).subject);
        self.audit.begin_other(Caller::Peer { id: peer.id(), subject }, operation, name)
    }
}

impl Observer for Auditor {
    fn on_refused(&self, peer: &PeerEntry) {
        self.begin(peer, "administer", "").refuse("the caller is not among the administrators");
    }

    fn on_command(
        &self,
        peer: &PeerEntry,
        command: &'static str,
        object: &str,
        is_critical: bool,
    ) -> Ending {
        let mut entry = self.begin(peer, command, object);
        if is_critical {
            entry.mark_destructive();
        }
        // A removal or a backup can fail after a part of it is done.
        let kind = if is_critical { ErrorKind::UnknownOutcome } else { ErrorKind::Unavailable };
        Box::new(move |has_succeeded: bool| {
            entry.finish(&if has_succeeded { Ok(()) } else { Err(Error::new(kind, "")) });
        })
    }
}

impl fmt::Debug for Administration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Administration")
            .field("administrators", &self.administrators)
            .finish_non_exhaustive()
    }
}
