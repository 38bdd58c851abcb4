//! Tells a client when the service refuses the server, and not the client's token (JSON-66).

use std::{
    future::pending,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use chrono::Utc;
use mosaik::{
    Network,
    json::{Client, Error, ErrorKind, internal::Reason},
};
use mosaik_proto::time::UnixMillis;
use mosaik_tickets::Jwt;
use tokio::time::sleep;

/// The minimum interval between warnings that the server is shut out.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long a listing may take before the server asks whether it is shut out.
const LISTING_PATIENCE: Duration = Duration::from_millis(1_500);

pub(super) struct Blame {
    network: Network,
    warned: Mutex<Option<Instant>>,
}

impl Blame {
    pub(super) const fn new(network: Network) -> Self {
        Self { network, warned: Mutex::new(None) }
    }

    /// Like [`assign`](Self::assign). The code of a refusal does not say whether a ticket is needed for
    /// one name or for the connection, so this looks whether `client` has one.
    pub(super) async fn investigate(&self, client: &Client, error: Error) -> Error {
        if is_ticket_needed_to_connect(client, &error).await {
            return self.shut_out(&error);
        }
        self.assign(error)
    }

    /// Rewords the error of a request that its token permits.
    pub(super) fn assign(&self, error: Error) -> Error {
        if error.is_shut_out() {
            return self.shut_out(&error);
        }
        if error.reason() == Some(Reason::MemberRejected) {
            return self.unavailable(error.message().trim_start_matches("not permitted: "));
        }
        // A member whose ticket has expired finds no member, not even itself.
        if error.kind() == ErrorKind::Unavailable && self.has_only_expired_tickets() {
            let text =
                format_args!("the HTTP server's own ticket has expired, so renew it: {error}");
            return Error::new(ErrorKind::Unavailable, text);
        }
        if error.reason() != Some(Reason::MissingRight) {
            return error;
        }
        let text = "The token has this right, but the HTTP server's --ticket lacks it";
        Error::new(ErrorKind::NotPermitted, format_args!("{error}. {text}"))
    }

    fn has_only_expired_tickets(&self) -> bool {
        let now = UnixMillis(Utc::now().timestamp_millis().try_into().unwrap_or_default());
        let me = self.network.discovery().me();
        let mut tickets = me.tickets().values().map(|ticket| Jwt::inspect(&ticket.data));
        !me.tickets().is_empty()
            && tickets.all(|it| it.is_ok_and(|(_, claims)| claims.expiration().is_expired_at(now)))
    }

    fn shut_out(&self, error: &Error) -> Error {
        let cause = error.message().trim_start_matches("not permitted: ");
        let cause = cause.split("; check the `readers`").next().unwrap_or(cause);
        let cause = cause.trim_end_matches("; nothing changed");
        self.unavailable(&format!(
            "the service refuses the HTTP server itself: {cause}. Check the server's --ticket, --key \
             and network secret"
        ))
    }

    fn unavailable(&self, text: &str) -> Error {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *warned = Some(Instant::now());
            drop(warned);
            errln!("warning: {text}");
        }
        Error::new(ErrorKind::Unavailable, format_args!("{text}; nothing changed"))
    }
}

async fn is_ticket_needed_to_connect(client: &Client, error: &Error) -> bool {
    error.reason() == Some(Reason::TicketNeeded) && !client.is_connected().await
}

/// Resolves if the server is shut out. A listing cannot tell that from the absence of nodes.
pub(super) async fn until_shut_out(client: &Client) -> Error {
    sleep(LISTING_PATIENCE).await;
    match client.kind("_names").await {
        Err(error) if error.is_shut_out() || error.reason() == Some(Reason::MemberRejected) => {
            error
        }
        Err(error) if is_ticket_needed_to_connect(client, &error).await => error,
        _ => pending().await,
    }
}
