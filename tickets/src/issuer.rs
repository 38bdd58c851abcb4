//! The issuer of JWT tickets.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use chrono::{DateTime, TimeDelta, Utc};
use mosaik_proto::{
    ids::{PeerId, TicketClass},
    tickets::{Expiration, Ticket},
    time::UnixMillis,
};
use serde::Serialize;
use serde_json::Value;

use crate::{
    Jwt,
    clock::{Span, now},
    keys::SigningKey,
};

/// Issues JWT tickets with one key.
///
/// A builder can be kept: each ticket counts its time from when it is built, so renewing one is building the next.
///
/// ```
/// use mosaik::SecretKey;
/// use mosaik::tickets::{ChronoDuration, Hs256, JwtTicketBuilder};
///
/// let tickets = JwtTicketBuilder::new(Hs256::random())
///     .issuer("example.org")
///     .claim("role", "reader")
///     .expires_in(ChronoDuration::minutes(10));
/// let ticket = tickets.build(&SecretKey::generate().public());
/// ```
#[derive(Clone, Debug)]
pub struct JwtTicketBuilder {
    key: SigningKey,
    class: TicketClass,
    /// The claims, sorted by name so that the token does not depend on the features of
    /// `serde_json`.
    claims: BTreeMap<String, Value>,
    audience: Vec<String>,
    expires_in: Option<TimeDelta>,
}

impl JwtTicketBuilder {
    /// Creates a builder that signs tickets with `key`.
    ///
    /// Tickets contain the peer's id and the issue time. Also set an expiry, because validators
    /// reject non-expiring tickets by default.
    #[must_use]
    pub fn new(key: impl Into<SigningKey>) -> Self {
        Self {
            key: key.into(),
            class: Jwt::CLASS,
            claims: BTreeMap::new(),
            audience: Vec::new(),
            expires_in: None,
        }
    }

    /// Sets the ticket class. The default is [`Jwt::CLASS`].
    #[must_use]
    pub const fn for_class(mut self, class: TicketClass) -> Self {
        self.class = class;
        self
    }

    /// Sets the issuer (`iss`).
    #[must_use]
    pub fn issuer(self, issuer: impl Into<String>) -> Self {
        self.claim("iss", issuer.into())
    }

    /// Adds an audience (`aud`). Call it repeatedly to add several.
    #[must_use]
    pub fn audience(mut self, audience: impl Into<String>) -> Self {
        self.audience.push(audience.into());
        self
    }

    /// Sets a subject (`sub`) other than the peer's id. See the warning on
    /// [`Jwt::require_subject`].
    #[must_use]
    pub fn subject(self, subject: impl Into<String>) -> Self {
        self.claim("sub", subject.into())
    }

    /// Sets the token id (`jti`), by which the ticket can be revoked.
    #[must_use]
    pub fn token_id(self, id: impl Into<String>) -> Self {
        self.claim("jti", id.into())
    }

    /// Sets the expiry time (`exp`), rounded down to a whole second.
    #[must_use]
    pub fn expires_at(mut self, expiration: Expiration) -> Self {
        self.expires_in = None;
        self.claims.remove("exp");
        match expiration {
            Expiration::Never => self,
            Expiration::At(at) => self.claim("exp", seconds(at)),
        }
    }

    /// Makes each ticket expire `lifetime` after it is built, rounded up to a whole second.
    #[must_use]
    pub fn expires_in(mut self, lifetime: impl Span) -> Self {
        self.expires_in = Some(lifetime.signed());
        self
    }

    /// Sets the issue time (`iat`). The default is the time at which the ticket is built.
    #[must_use]
    pub fn issued_at(self, at: DateTime<Utc>) -> Self {
        self.claim("iat", seconds(at))
    }

    /// Sets the time at which tickets become valid (`nbf`).
    #[must_use]
    pub fn not_before(self, at: DateTime<Utc>) -> Self {
        self.claim("nbf", seconds(at))
    }

    /// Sets a custom claim.
    ///
    /// # Panics
    /// Panics if `value` cannot be serialized as JSON.
    #[must_use]
    pub fn claim(mut self, name: impl Into<String>, value: impl Serialize) -> Self {
        let value = serde_json::to_value(value).expect("a claim must be serializable as JSON");
        self.claims.insert(name.into(), value);
        self
    }

    /// Signs a ticket for `peer`, issued at the current system time.
    #[must_use]
    pub fn build(&self, peer: &PeerId) -> Ticket {
        self.build_at(peer, now())
    }

    /// Signs a ticket for `peer`, issued at `now`.
    #[must_use]
    pub fn build_at(&self, peer: &PeerId, now: UnixMillis) -> Ticket {
        let mut claims = self.claims.clone();
        claims.entry("sub".into()).or_insert_with(|| peer.to_string().into());
        claims.entry("iat".into()).or_insert_with(|| (now.0 / 1_000).into());
        match &self.audience[..] {
            [] => {}
            [one] => _ = claims.insert("aud".into(), one.as_str().into()),
            several => _ = claims.insert("aud".into(), several.into()),
        }
        if let Some(lifetime) = self.expires_in {
            let end = now.0.saturating_add_signed(lifetime.num_milliseconds());
            claims.insert("exp".into(), end.div_ceil(1_000).into());
        }
        let signed = format!("{}.{}", part(&self.key.header()), part(&claims));
        let signature = URL_SAFE_NO_PAD.encode(self.key.sign(signed.as_bytes()));
        Ticket::new(self.class, format!("{signed}.{signature}").into())
    }
}

fn part(content: &impl Serialize) -> String {
    URL_SAFE_NO_PAD
        .encode(serde_json::to_vec(content).expect("a claim must be serializable as JSON"))
}

fn seconds(at: DateTime<Utc>) -> u64 {
    u64::try_from(at.timestamp()).unwrap_or_default()
}
