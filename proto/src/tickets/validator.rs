//! The ticket validator trait, and checking a peer against several validators.

use alloc::{
    boxed::Box,
    string::String,
    sync::{Arc, Weak},
    vec::Vec,
};
use core::cmp;

use super::{Expiration, Refusal, revoked::RevocationStore};
use crate::{
    discovery::PeerEntry,
    ids::{TicketClass, UniqueId},
    time::UnixMillis,
};

/// The error returned when a validator rejects a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the ticket was refused")]
pub struct InvalidTicket;

/// Validates the tickets (credentials) of one class.
///
/// Validators run inside the event loop, so they must be fast and must not block or perform I/O.
/// The driver catches a panic and treats it as a rejection.
pub trait TicketValidator: Send + Sync + 'static {
    /// Returns the class of tickets that this validator checks.
    fn class(&self) -> TicketClass;

    /// Returns an id for this validator and its configuration.
    fn signature(&self) -> UniqueId;

    /// Validates one ticket of `peer`, and returns its expiration.
    ///
    /// # Errors
    /// Returns [`InvalidTicket`] if the ticket is rejected.
    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket>;

    /// Like [`validate`](Self::validate), but at wall time `now`, and with a reason for a rejection,
    /// which both peers see. This is the method that the cores call. Validators that compare times
    /// should override it, so that they also work with simulated clocks.
    ///
    /// # Errors
    /// Returns the [`Refusal`] reason if the ticket is rejected.
    fn judge(
        &self,
        ticket: &[u8],
        peer: &PeerEntry,
        now: UnixMillis,
    ) -> Result<Expiration, Refusal> {
        let _ = now;
        self.validate(ticket, peer).map_err(Refusal::from)
    }

    /// Returns true if an accepted ticket can be revoked before it expires. Such tickets are
    /// revalidated every second.
    fn revocable(&self) -> bool {
        false
    }

    /// Returns why this validator's configuration admits more peers than its author is likely to
    /// intend. A node asks once, when it is given the validator.
    fn weakness(&self) -> Option<Weakness> {
        None
    }

    /// Returns what this validator needs that expires. A node asks once, when it is given the validator.
    #[doc(hidden)]
    fn expiring_input(&self) -> Option<Weak<dyn ExpiringInput>> {
        None
    }

    /// Identifies the restrictions that [`signature`](Self::signature) omits. The ids mean nothing
    /// outside this process.
    #[doc(hidden)]
    fn local_rules(&self) -> Vec<UniqueId> {
        Vec::new()
    }

    /// Makes the validator's revocation lists use the data directory of a node that is given it.
    #[doc(hidden)]
    fn store_revocations(&self, _: &Weak<dyn RevocationStore>) {}
}

/// Returns true if each of the `wanted` validators is among those `applied`, so that it would reject
/// no further peer.
pub fn applies_all(
    applied: &[Arc<dyn TicketValidator>],
    wanted: &[Arc<dyn TicketValidator>],
) -> bool {
    wanted.iter().all(|wanted| {
        let (signature, rules) = (wanted.signature(), wanted.local_rules());
        let mut alike =
            applied.iter().filter(|it| Arc::ptr_eq(it, wanted) || it.signature() == signature);
        alike.any(|it| rules.iter().all(|rule| it.local_rules().contains(rule)))
    })
}

/// An input of validators that expires, such as TDX collateral.
pub trait ExpiringInput: Send + Sync {
    /// Updates its gauges, and logs a warning if one is due. A node calls this often.
    fn report_expiry(&self, now: UnixMillis);
}

/// A flaw in the configuration of a [`TicketValidator`], with a text that names it and the remedy.
/// Nodes refuse a validator that has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Weakness {
    /// The validator may admit strangers.
    #[error("{0}")]
    Risky(String),
    /// The validator is known to admit strangers, or its rules contradict each other.
    #[error("{0}")]
    Open(String),
}

macro_rules! forward {
    ($pointer:ident) => {
        impl<T: TicketValidator + ?Sized> TicketValidator for $pointer<T> {
            fn class(&self) -> TicketClass {
                (**self).class()
            }
            fn signature(&self) -> UniqueId {
                (**self).signature()
            }
            fn validate(&self, t: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
                (**self).validate(t, peer)
            }
            fn judge(
                &self,
                t: &[u8],
                peer: &PeerEntry,
                now: UnixMillis,
            ) -> Result<Expiration, Refusal> {
                (**self).judge(t, peer, now)
            }
            fn revocable(&self) -> bool {
                (**self).revocable()
            }
            fn weakness(&self) -> Option<Weakness> {
                (**self).weakness()
            }
            fn expiring_input(&self) -> Option<Weak<dyn ExpiringInput>> {
                (**self).expiring_input()
            }
            fn local_rules(&self) -> Vec<UniqueId> {
                (**self).local_rules()
            }
            fn store_revocations(&self, store: &Weak<dyn RevocationStore>) {
                (**self).store_revocations(store);
            }
        }
    };
}

forward!(Box);
forward!(Arc);

/// The combined result for a peer whose tickets satisfy all validators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The earliest expiration among the required tickets.
    pub until: Expiration,
    /// True if any of the tickets can be revoked before it expires.
    pub revocable: bool,
}

/// Checks that `peer` satisfies all `validators` at `now`. Each validator contributes the latest
/// expiration among the unexpired tickets that it accepts, and the earliest of those is returned.
///
/// # Errors
/// Returns a [`Refusal`] if any validator accepts none of the peer's tickets.
#[doc(alias = "verify")]
pub fn judge_all(
    validators: &[Arc<dyn TicketValidator>],
    peer: &PeerEntry,
    now: UnixMillis,
) -> Result<Verdict, Refusal> {
    judge_with(validators, peer, now, |until| until.is_expired_at(now))
}

/// Like [`judge_all`], but `is_over` decides for each accepted ticket whether it has expired.
pub(super) fn judge_with(
    validators: &[Arc<dyn TicketValidator>],
    peer: &PeerEntry,
    now: UnixMillis,
    mut is_over: impl FnMut(Expiration) -> bool,
) -> Result<Verdict, Refusal> {
    let mut all = Verdict { until: Expiration::Never, revocable: false };
    for validator in validators {
        let mut best = Err(Refusal::Missing);
        for ticket in peer.tickets_of(validator.class()) {
            let verdict = validator.judge(&ticket.data, peer, now);
            let verdict = verdict
                .and_then(|until| if is_over(until) { Err(Refusal::Expired) } else { Ok(until) });
            best = match (best, verdict) {
                (Ok(best), Ok(until)) => Ok(until.max(best)),
                // A temporary reason takes precedence, so that the peer is checked again (TKT-05).
                (Err(best), Err(refusal)) => {
                    Err(cmp::max_by_key(best, refusal, |it| (it.may_pass(), *it)))
                }
                (good @ Ok(_), _) | (_, good) => good,
            };
        }
        all.until = all.until.min(best?);
        all.revocable |= validator.revocable();
    }
    Ok(all)
}

/// Like [`judge_all`], but without the reason for a rejection.
///
/// # Errors
/// Returns [`InvalidTicket`] if any validator accepts none of the peer's tickets.
pub fn validate_all(
    validators: &[Arc<dyn TicketValidator>],
    peer: &PeerEntry,
    now: UnixMillis,
) -> Result<Expiration, InvalidTicket> {
    judge_all(validators, peer, now).map(|verdict| verdict.until).map_err(InvalidTicket::from)
}
