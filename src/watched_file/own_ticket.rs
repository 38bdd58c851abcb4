//! Publishes the ticket in a watched file, and keeps its predecessors while they may work (TKT-08).

use std::time::Duration;

use mosaik_driver::discovery::Discovery;
use mosaik_os::internal::process;
use mosaik_proto::{
    PeerId,
    tickets::{Expiration, Ticket},
};
use mosaik_tickets::{Claims, Jwt, now};

use super::{Cause, targets::Target};

/// The maximum tickets from one file that are published at a time.
const HELD_TICKETS: usize = 4;

/// The tickets that a file has held. A node cannot know which of them its peers accept: they may
/// not have the key of a renewal yet.
pub(super) struct OwnTicket {
    discovery: Discovery,
    me: PeerId,
    /// The published tickets, oldest first. The last one is the file's current ticket.
    held: Vec<Held>,
}

struct Held {
    ticket: Ticket,
    claims: Claims,
    loaded: Duration,
    /// The remaining lifetime when the ticket was loaded.
    lifetime: Duration,
}

impl OwnTicket {
    pub(super) const fn new(discovery: Discovery, me: PeerId) -> Self {
        Self { discovery, me, held: Vec::new() }
    }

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

    /// Returns the position of the earlier ticket that is least likely to be the only one that
    /// works, if there is an earlier ticket.
    fn most_redundant(&self) -> Option<usize> {
        (0..self.held.len().saturating_sub(1)).min_by_key(|&at| {
            let (this, later) = (&self.held[at], &self.held[at + 1..]);
            let renewed =
                later.iter().any(|it| it.header() == this.header() && it.end() >= this.end());
            // Tokens without a `kid` do not show a change of key, so keep the oldest ticket, and
            // spread the others over time.
            let gap = at.checked_sub(1).map(|before| later[0].loaded - self.held[before].loaded);
            (self.problem(&this.claims).is_none(), !renewed, gap.unwrap_or(Duration::MAX))
        })
    }

    fn withdraw(&mut self, at: usize) {
        // Removing a ticket cannot fail.
        let _ = self.discovery.remove_ticket(self.held.remove(at).ticket.id());
    }
}

impl Target for OwnTicket {
    fn load(&mut self, contents: &[u8], _: bool) -> Result<(), Cause> {
        let (ticket, claims) = Jwt::read_ticket(contents)?;
        if let Some(problem) = self.problem(&claims) {
            if self.held.iter().any(|old| self.problem(&old.claims).is_none()) {
                return Err(problem.into());
            }
            tracing::warn!("peers may reject this node's ticket: {problem}");
        }
        // Add first, so that no version of the peer record lacks a ticket.
        let earlier: usize = self.held.iter().rev().skip(1).map(|it| it.ticket.data.len()).sum();
        while let Err(full) = self.discovery.add_ticket(ticket.clone()) {
            // Withdraw nothing unless that is certain to make room.
            let at = self.most_redundant().filter(|_| earlier >= ticket.data.len());
            self.withdraw(at.ok_or(full)?);
        }
        self.held.retain(|old| old.ticket != ticket);
        self.held.push(Held::new(ticket, claims));
        if self.held.len() > HELD_TICKETS
            && let Some(at) = self.most_redundant()
        {
            self.withdraw(at);
        }
        self.on_poll();
        Ok(())
    }

    fn on_poll(&mut self) {
        for at in (0..self.held.len().saturating_sub(1)).rev() {
            if self.held[at].is_over() {
                self.withdraw(at);
            }
        }
    }
}

impl Held {
    fn new(ticket: Ticket, claims: Claims) -> Self {
        let mut held =
            Self { ticket, claims, loaded: process::monotonic(), lifetime: Duration::ZERO };
        held.lifetime = held.end().saturating_sub(Duration::from_millis(now().0));
        held
    }

    /// Returns the encoded header, which names the algorithm and usually the key.
    fn header(&self) -> Option<&[u8]> {
        self.ticket.data().split(|byte| *byte == b'.').next()
    }

    /// Returns the Unix time from which even a validator with the largest leeway rejects the ticket.
    fn end(&self) -> Duration {
        let expires = self.claims.expiration().unix_millis();
        expires.map_or(Duration::MAX, |at| Duration::from_millis(at.0) + Jwt::MAX_LEEWAY)
    }

    /// Returns true if the ticket has ended by both clocks. The wall clock alone may be wrong.
    fn is_over(&self) -> bool {
        self.end() <= Duration::from_millis(now().0)
            && self.lifetime <= process::monotonic().saturating_sub(self.loaded)
    }
}
