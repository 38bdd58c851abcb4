//! [`Administration`], which lets the `mosaik` CLI operate a node over the network.

use std::{fmt, time::Duration};

use mosaik_driver::{Network, functions::handler::BuilderError};
use mosaik_operator::internal::remote::{self, Service};

use crate::audience::Audience;

/// Serves `mosaik groups`, `members`, `backup` and `remove-member` with `--remote`, until it is dropped.
///
/// Administrators are an audience of their own: the readers and writers of an [`Api`](crate::Api) are
/// not among them. **A backup has all data of the node**, including that of zones. Each command and
/// each refusal is logged with its peer.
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
    /// The remote backups that a node sends at a time. It refuses further ones.
    pub const MAX_BACKUPS: usize = remote::BACKUPS;
    /// The time after which a node cancels a backup whose client does not read.
    pub const MAX_IDLE: Duration = remote::IDLE;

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
        let service = administrators.administrators().map(|named| remote::serve(network, named));
        let service = service.transpose().map_err(|error| match error {
            BuilderError::AlreadyExists => AdministrationError::AlreadyServed,
            error => AdministrationError::NotAdvertised(error.to_string()),
        })?;
        Ok(Self { administrators, _service: service })
    }
}

impl fmt::Debug for Administration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Administration")
            .field("administrators", &self.administrators)
            .finish_non_exhaustive()
    }
}
