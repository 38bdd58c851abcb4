//! The rights that the claims of a peer's tickets grant (JSON-52).

use std::sync::{Arc, Weak};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use mosaik_proto::{
    discovery::PeerEntry,
    ids::{TicketClass, UniqueId},
    internal::validators::RevocationStore,
    tickets::{Expiration, InvalidTicket, Refusal, TicketValidator, Weakness},
    time::UnixMillis,
};
use serde::Deserialize;
use serde_json::Value;

use super::{NameSet, Rights};

/// What the valid tickets of a peer say.
#[derive(Default)]
pub(crate) struct Grant {
    pub(crate) rights: Rights,
    pub(crate) subject: Option<String>,
    /// The name of a claim that grants nothing, because it is malformed.
    pub(crate) malformed: Option<&'static str>,
}

/// Accepts the tickets of another validator that grant reading or writing one name.
pub(crate) struct NameValidator {
    pub(crate) validator: Arc<dyn TicketValidator>,
    pub(crate) name: String,
    pub(crate) writes: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Claims {
    sub: Option<String>,
    read: Value,
    write: Value,
}

impl Grant {
    /// Adds up the tickets that `validator` accepts at this time.
    pub(crate) fn of(peer: &PeerEntry, validator: &dyn TicketValidator, now: UnixMillis) -> Self {
        let mut grant = Self::default();
        for ticket in peer.tickets_of(validator.class()) {
            let verdict = validator.judge(&ticket.data, peer, now);
            if verdict.is_ok_and(|until| !until.is_expired_at(now)) {
                grant.add(&ticket.data);
            }
        }
        // Most tickets have the peer's id as their subject, which says nothing new.
        grant.subject.take_if(|subject| subject.parse().ok() == Some(peer.id()));
        grant
    }

    fn add(&mut self, ticket: &[u8]) {
        let Some(Claims { sub, read, write }) = claims(ticket) else { return };
        self.subject = self.subject.take().or(sub);
        let sets =
            [("read", read, &mut self.rights.read), ("write", write, &mut self.rights.write)];
        for (claim, value, set) in sets {
            match names(&value) {
                Some(names) => set.0.extend(names.0),
                None => self.malformed = Some(claim),
            }
        }
    }
}

impl NameValidator {
    fn is_granted_by(&self, ticket: &[u8]) -> bool {
        let mut grant = Grant::default();
        grant.add(ticket);
        grant.rights.has(&self.name, self.writes)
    }
}

impl TicketValidator for NameValidator {
    fn class(&self) -> TicketClass {
        self.validator.class()
    }

    fn signature(&self) -> UniqueId {
        let right = if self.writes { "write" } else { "read" };
        self.validator.signature().derive(right).derive(&self.name)
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        let until = self.validator.validate(ticket, peer)?;
        self.is_granted_by(ticket).then_some(until).ok_or(InvalidTicket)
    }

    fn judge(
        &self,
        ticket: &[u8],
        peer: &PeerEntry,
        now: UnixMillis,
    ) -> Result<Expiration, Refusal> {
        let until = self.validator.judge(ticket, peer, now)?;
        self.is_granted_by(ticket).then_some(until).ok_or(Refusal::Claim)
    }

    fn revocable(&self) -> bool {
        self.validator.revocable()
    }

    fn weakness(&self) -> Option<Weakness> {
        self.validator.weakness()
    }

    fn store_revocations(&self, store: &Weak<dyn RevocationStore>) {
        self.validator.store_revocations(store);
    }
}

/// Reads the payload of a JWT whose signature was verified. A duplicate claim is an error.
fn claims(ticket: &[u8]) -> Option<Claims> {
    let payload = ticket.split(|byte| *byte == b'.').nth(1)?;
    let json = URL_SAFE_NO_PAD.decode(payload).ok()?;
    // Serde would take an array for the fields in their order.
    json.trim_ascii_start().starts_with(b"{").then(|| serde_json::from_slice(&json).ok())?
}

/// Returns `None` if any part of the claim is malformed.
fn names(claim: &Value) -> Option<NameSet> {
    match claim {
        Value::Null => Some(NameSet::default()),
        Value::String(list) => list.parse().ok(),
        Value::Array(items) => items.iter().try_fold(NameSet::default(), |mut all, item| {
            all.0.push(super::pattern(item.as_str()?).ok()?);
            Some(all)
        }),
        _ => None,
    }
}
