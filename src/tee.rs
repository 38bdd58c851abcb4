//! Hardware attestation: tickets that prove which software a node runs (feature `tdx`).

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use mosaik_driver::{
    LocalNode, Network,
    discovery::{Discovery, Error as DiscoveryError},
};
use mosaik_proto::{
    tickets::{Expiration, Ticket},
    time::UnixMillis,
};
use mosaik_tee::tdx::{Measurements, ProviderError, QuoteProvider, TdxTicket, local};

/// Remote attestation with Intel TDX.
pub mod tdx {
    #[cfg(feature = "libtdx-attest")]
    pub use mosaik_tee::tdx_attest;

    pub use mosaik_tee::tdx::*;

    pub use super::{NetworkTdxError, NetworkTdxExt, NetworkTdxOps};
}

/// The default lifetime of a TDX ticket.
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// How far the start of a ticket is backdated, to allow for peers whose clocks are behind.
const BACKDATE: Duration = Duration::from_secs(60);
/// The delay before retrying a failed quote. It doubles up to [`MAX_RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(250);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Adds TDX attestation to a [`Network`] on any runtime.
pub trait NetworkTdxExt {
    /// Returns a handle that generates TDX quotes and tickets for this node.
    fn tdx(&self) -> NetworkTdxOps;
}

impl NetworkTdxExt for Network {
    fn tdx(&self) -> NetworkTdxOps {
        NetworkTdxOps {
            node: self.local().clone(),
            discovery: self.discovery().clone(),
            provider: None,
            lifetime: LIFETIME,
        }
    }
}

/// Generates TDX quotes and tickets for a node. Returned by [`network.tdx()`](NetworkTdxExt::tdx).
///
/// All methods that generate a quote, except [`keep_ticket`](Self::keep_ticket), block for a few
/// milliseconds, or for seconds if the hardware is busy. In async code, call them through
/// [`LocalNode::blocking`].
#[derive(Clone)]
#[must_use]
pub struct NetworkTdxOps {
    node: LocalNode,
    discovery: Discovery,
    provider: Option<Arc<dyn QuoteProvider>>,
    lifetime: Duration,
}

impl NetworkTdxOps {
    /// Uses `provider` to generate quotes instead of this machine's hardware.
    pub fn with_provider(mut self, provider: impl QuoteProvider + 'static) -> Self {
        self.provider = Some(Arc::new(provider));
        self
    }

    /// Sets the lifetime of new tickets. The default is one day.
    pub const fn with_lifetime(mut self, lifetime: Duration) -> Self {
        self.lifetime = lifetime;
        self
    }

    /// Returns true if this machine can generate quotes. Generates one to find out.
    #[must_use]
    pub fn available(&self) -> bool {
        self.measurements().is_ok()
    }

    /// Returns this machine's measurement registers.
    ///
    /// # Errors
    /// Returns [`ProviderError`] if there is no TDX hardware or quote generation fails.
    pub fn measurements(&self) -> Result<Measurements, ProviderError> {
        self.with_quote_provider(|provider| provider.measurements())
    }

    /// Generates a ticket that attests to the software on this node. It is valid only for this
    /// node, which must publish it with [`Discovery::add_ticket`].
    ///
    /// # Errors
    /// Returns [`NetworkTdxError`] if there is no TDX hardware or quote generation fails.
    pub fn ticket(&self) -> Result<Ticket, NetworkTdxError> {
        self.ticket_with_expiration(self.expiration())
    }

    /// Generates a ticket that expires at `end`. By default, validators reject tickets with a
    /// lifetime of more than a week.
    ///
    /// # Errors
    /// Fails like [`ticket`](Self::ticket), or with [`NetworkTdxError::ExpirationInThePast`].
    pub fn ticket_with_expiration(&self, end: Expiration) -> Result<Ticket, NetworkTdxError> {
        if end.is_expired_at(now()) {
            return Err(NetworkTdxError::ExpirationInThePast);
        }
        let from = UnixMillis(now().0.saturating_sub(BACKDATE.as_millis() as u64));
        let data = TdxTicket::report_data(&self.node.id(), self.node.network_id(), from, end);
        let quote = self.with_quote_provider(|provider| provider.tdx_quote(&data))?;
        Ok((&TdxTicket::new(quote, from, end)).into())
    }

    /// Generates a ticket, publishes it in place of this node's older TDX tickets, and returns its
    /// expiry time.
    ///
    /// # Errors
    /// Fails like [`ticket`](Self::ticket), or with [`NetworkTdxError::Entry`] if the node's peer
    /// record is full.
    pub fn install_own_ticket(&self) -> Result<Expiration, NetworkTdxError> {
        let end = self.expiration();
        self.discovery.replace_ticket(self.ticket_with_expiration(end)?)?;
        Ok(end)
    }

    /// Publishes a ticket and renews it halfway through each lifetime, so that peers always see a
    /// valid one. Resolves when the node shuts down, so run it in its own task. Dropping the future
    /// stops renewal and leaves the current ticket in place.
    ///
    /// If a quote cannot be generated, the reason is logged and the attempt is repeated, at first
    /// quickly and then every minute. That includes the first quote, because the host's quote
    /// service may start later than the node.
    ///
    /// # Errors
    /// Fails, and logs the reason, if this machine has no interface for quotes or if the first
    /// ticket does not fit into the node's peer record.
    pub async fn keep_ticket(self) -> Result<(), NetworkTdxError> {
        let (mut first, mut retry) = (true, FIRST_RETRY_DELAY);
        loop {
            let ops = self.clone();
            let install = move || match ops.install_own_ticket() {
                Err(NetworkTdxError::Provider(error))
                    if ops.with_quote_provider(|_| Ok(())).is_ok() =>
                {
                    Ok(Err(error.into()))
                }
                Err(error) if first => Err(error),
                result => Ok(result),
            };
            let wait = match self.node.node_blocking(install).await {
                Ok(Ok(_)) => {
                    if retry > FIRST_RETRY_DELAY {
                        tracing::info!("published this node's TDX ticket after earlier failures");
                    }
                    (first, retry) = (false, FIRST_RETRY_DELAY);
                    self.lifetime / 2
                }
                Ok(Err(error)) => {
                    let wait = retry.min(self.lifetime / 2);
                    tracing::error!(%error, retry_in = ?wait, "failed to create this node's TDX ticket");
                    retry = (retry * 2).min(MAX_RETRY_DELAY);
                    wait
                }
                Err(error) => {
                    tracing::error!(%error, "cannot create a TDX ticket for this node; giving up");
                    return Err(error);
                }
            };
            if !self.node.sleep(wait).await {
                return Ok(());
            }
        }
    }

    fn expiration(&self) -> Expiration {
        let lifetime = u64::try_from(self.lifetime.as_millis()).unwrap_or(u64::MAX);
        Expiration::at(UnixMillis(now().0.saturating_add(lifetime)))
    }

    fn with_quote_provider<T>(
        &self,
        ask: impl FnOnce(&dyn QuoteProvider) -> Result<T, ProviderError>,
    ) -> Result<T, ProviderError> {
        match &self.provider {
            Some(provider) => ask(&**provider),
            None => ask(&*local()?),
        }
    }
}

impl fmt::Debug for NetworkTdxOps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetworkTdxOps").field("node", &self.node).finish_non_exhaustive()
    }
}

fn now() -> UnixMillis {
    let now =
        mosaik_os::internal::fs::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(now.as_millis()).unwrap_or(u64::MAX))
}

/// The error returned when a node cannot generate or publish a TDX ticket.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetworkTdxError {
    /// Quote generation failed.
    #[error(transparent)]
    Provider(#[from] ProviderError),
    /// The requested expiry time has already passed.
    #[error("the ticket's expiry time is in the past")]
    ExpirationInThePast,
    /// The ticket could not be added to the node's peer record.
    #[error(transparent)]
    Entry(#[from] DiscoveryError),
}
