//! Applies the contents of a watched file to a key set, the peer record or a collateral store.

use mosaik_driver::discovery::Discovery;
use mosaik_proto::{PeerId, UniqueId, tickets::Expiration};
use mosaik_tickets::{Claims, Jwt, KeySet, VerifyingKey, now};

use super::Cause;

/// The receiver of a file's contents.
pub(super) trait Target: Send {
    /// Applies new contents, or fails without changing anything. `first` is true at startup.
    fn load(&mut self, contents: &[u8], first: bool) -> Result<(), Cause>;

    /// Called after every periodic read.
    fn on_poll(&self) {}
}

pub(super) struct Keys {
    pub(super) keys: KeySet,
    pub(super) algorithm: Option<String>,
}

impl Target for Keys {
    fn load(&mut self, contents: &[u8], _: bool) -> Result<(), Cause> {
        self.keys.replace(VerifyingKey::read_all(contents, self.algorithm.as_deref())?);
        Ok(())
    }
}

pub(super) struct OwnTicket {
    pub(super) discovery: Discovery,
    pub(super) me: PeerId,
    pub(super) published: Option<(UniqueId, Claims)>,
}

impl OwnTicket {
    /// Returns why peers are likely to reject a ticket with these claims now.
    fn problem(&self, claims: &Claims) -> Option<String> {
        let me = self.me.to_string();
        // Any claim may bind the ticket, so a foreign subject counts only if none names this node.
        let mine = claims.iter().any(|(_, value)| value.to_lowercase().contains(&me));
        let owner = claims.subject().and_then(|subject| subject.parse::<PeerId>().ok());
        let from = claims.not_before().filter(|from| *from > now()).map(Expiration::at);
        match (owner.filter(|_| !mine), from, claims.expiration()) {
            (Some(owner), ..) => {
                Some(format!("`sub`: expected this node's id {me}, found {owner}"))
            }
            (_, Some(Expiration::At(from)), _) => Some(format!("`nbf`: not valid before {from}")),
            (.., end @ Expiration::At(at)) if end.is_expired_at(now()) => {
                Some(format!("`exp`: expired at {at}"))
            }
            _ => None,
        }
    }
}

impl Target for OwnTicket {
    fn load(&mut self, contents: &[u8], _: bool) -> Result<(), Cause> {
        let (ticket, claims) = Jwt::read_ticket(contents)?;
        if let Some(problem) = self.problem(&claims) {
            if self.published.as_ref().is_some_and(|(_, old)| self.problem(old).is_none()) {
                return Err(problem.into());
            }
            tracing::warn!("peers may reject this node's ticket: {problem}");
        }
        // Add first, so that no version of the peer record lacks a ticket.
        let id = ticket.id();
        self.discovery.add_ticket(ticket)?;
        match self.published.replace((id, claims)) {
            Some((old, _)) if old != id => Ok(self.discovery.remove_ticket(old)?),
            _ => Ok(()),
        }
    }
}

#[cfg(feature = "tdx")]
impl Target for mosaik_tee::tdx::Collaterals {
    fn load(&mut self, contents: &[u8], first: bool) -> Result<(), Cause> {
        let text =
            str::from_utf8(contents).map_err(|_| "invalid collateral: the file is not UTF-8")?;
        let inserted = self.insert(mosaik_tee::tdx::Collateral::parse(text)?)?;
        // At startup, several files may be loaded in any order.
        if inserted || first {
            Ok(())
        } else {
            Err("the collateral is older than the one in use".into())
        }
    }

    fn on_poll(&self) {
        self.report_expiry(now());
    }
}
