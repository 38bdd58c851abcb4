//! Validates the claims of a JWT: issuer, subject, audience, times and custom claims.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mosaik_proto::{
    ids::PeerId,
    tickets::{Expiration, Refusal},
    time::UnixMillis,
};
use serde_json::Value;

use crate::{
    claims::{Claims, elements},
    field_hasher::FieldHasher,
    rejection::{Rejection, any_of},
};

/// How far `nbf` and `iat` may be in the future if no leeway is set. Providers set both to their
/// own current time, so any clock skew would otherwise reject a fresh token.
const DEFAULT_START_LEEWAY: Duration = Duration::from_secs(60);

/// The requirements that a validator places on claims.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) issuers: BTreeSet<String>,
    pub(crate) audiences: BTreeSet<String>,
    pub(crate) subject: Option<String>,
    /// The claim that holds the peer's id. The default is `sub`, unless a subject is required.
    pub(crate) peer_claim: Option<String>,
    pub(crate) claims: BTreeMap<String, Value>,
    /// The required claims that may also be this string.
    pub(crate) literals: BTreeMap<String, Value>,
    /// Says which rule was given two values, of which no ticket can have both.
    pub(crate) contradiction: Option<String>,
    pub(crate) endless: bool,
    pub(crate) max_lifetime: Option<Duration>,
    pub(crate) max_age: Option<Duration>,
    pub(crate) leeway: Option<Duration>,
}

impl Rules {
    /// Checks the claims for `peer` at `now`, and returns when they stop being valid.
    pub(crate) fn check(
        &self,
        claims: &Claims,
        peer: &PeerId,
        now: UnixMillis,
    ) -> Result<Expiration, Rejection> {
        let mismatch = |refusal, name, expected: String| {
            Err(Rejection::mismatch(refusal, name, expected, claims.value(name)))
        };
        if let Some(why) = &self.contradiction {
            return Err(Rejection::new(Refusal::Claim, why.clone()));
        }
        let issuer = claims.issuer();
        if !self.issuers.is_empty() && !issuer.is_some_and(|name| self.issuers.contains(name)) {
            return mismatch(Refusal::Issuer, "iss", any_of(&self.issuers));
        }
        if self.subject.is_some() && self.subject.as_deref() != claims.subject() {
            return mismatch(Refusal::OtherPeer, "sub", any_of(&self.subject));
        }
        let binding =
            self.peer_claim.as_deref().or_else(|| self.subject.is_none().then_some("sub"));
        if let Some(name) = binding {
            let ids = claims.value(name).map_or(&[][..], elements);
            if !ids.iter().filter_map(Value::as_str).any(|id| is_id(id, peer)) {
                return mismatch(Refusal::OtherPeer, name, format!("the peer's id \"{peer}\""));
            }
        }
        if self.audiences.is_empty() {
            if !claims.audience().is_empty() && binding != Some("aud") {
                return mismatch(Refusal::Audience, "aud", "none (no audience is allowed)".into());
            }
        } else if !claims.audience().iter().any(|name| self.audiences.contains(name)) {
            return mismatch(Refusal::Audience, "aud", any_of(&self.audiences));
        }
        for (name, required) in &self.claims {
            let mut accepted = self.literals.get(name).into_iter().chain([required]);
            if !claims.value(name).is_some_and(|it| accepted.any(|one| satisfies(name, it, one))) {
                return mismatch(Refusal::Claim, name, required.to_string());
            }
        }
        self.check_times(claims, now)
    }

    fn check_times(&self, claims: &Claims, now: UnixMillis) -> Result<Expiration, Rejection> {
        let outside = |refusal, name, relation, limit, found| {
            let (limit, found) = (time(Some(limit)), time(found));
            let detail = format!("`{name}`: expected a time {relation} {limit}, found {found}");
            Err(Rejection::new(refusal, detail))
        };
        let leeway = self.leeway.unwrap_or_default();
        let soon = later(now, self.leeway.unwrap_or(DEFAULT_START_LEEWAY));
        let (from, issued) = (claims.not_before(), claims.issued_at());
        if from.is_some_and(|from| from > soon) {
            return outside(Refusal::Early, "nbf", "up to", soon, from);
        }
        let expires = claims.expiration().unix_millis();
        if expires.is_none() && !self.endless {
            return outside(Refusal::Endless, "exp", "after", now, None);
        }
        if let Some(longest) = self.max_lifetime {
            // Issuers round `exp` up to a whole second, and their clocks may be ahead.
            let start = later(now, leeway).max(issued.filter(|at| *at <= soon).unwrap_or(now));
            let last = later(start, longest);
            if expires.is_none_or(|end| end.0.saturating_sub(last.0) >= 1_000) {
                return outside(Refusal::TooLong, "exp", "up to", last, expires);
            }
        }
        let mut end = expires;
        if let Some(oldest) = self.max_age {
            if issued.is_some_and(|issued| issued > soon) {
                return outside(Refusal::Early, "iat", "up to", soon, issued);
            }
            let old = issued.map(|issued| later(issued, oldest));
            if old.is_none_or(|old| later(old, leeway) <= now) {
                let first = earlier(earlier(now, oldest), leeway);
                return outside(Refusal::TooOld, "iat", "after", first, issued);
            }
            end = end.into_iter().chain(old).min();
        }
        let end = end.map_or(Expiration::Never, |end| Expiration::at(later(end, leeway)));
        if end.is_expired_at(now) {
            return outside(Refusal::Expired, "exp", "after", earlier(now, leeway), expires);
        }
        Ok(end)
    }

    /// Adds the rules to the hash that identifies the validator.
    pub(crate) fn describe(&self, fields: &mut FieldHasher) {
        self.issuers.iter().for_each(|name| _ = fields.text("issuer", name));
        self.audiences.iter().for_each(|name| _ = fields.text("audience", name));
        self.subject.iter().for_each(|name| _ = fields.text("subject", name));
        self.peer_claim.iter().for_each(|name| _ = fields.text("peer claim", name));
        self.contradiction.iter().for_each(|why| _ = fields.text("contradiction", why));
        for (name, value) in &self.claims {
            fields.text("claim", name).text("value", &value.to_string());
        }
        for (name, text) in &self.literals {
            fields.text("literal", name).text("value", &text.to_string());
        }
        fields.number("endless", self.endless.into());
        for (name, limit) in [
            ("longest", self.max_lifetime),
            ("oldest", self.max_age),
            ("leeway", Some(self.leeway.unwrap_or_default())),
        ] {
            limit.iter().for_each(|limit| _ = fields.number(name, limit.as_millis() as u64));
        }
    }
}

/// Returns true if the claim `name` equals the required value, or is a list that contains it. A
/// required list needs all of its elements.
fn satisfies(name: &str, found: &Value, required: &Value) -> bool {
    let contains = |value: &Value| match found {
        Value::Array(values) => values.contains(value),
        // OAuth lists scopes in one string.
        Value::String(scopes) if matches!(name, "scope" | "scp") => {
            scopes.split(' ').any(|scope| value == scope)
        }
        _ => found == value,
    };
    let all = elements(required);
    found == required || !all.is_empty() && all.iter().all(contains)
}

/// Returns true if the text is the peer's id in hex.
fn is_id(text: &str, peer: &PeerId) -> bool {
    let digit = |value: u8| char::from_digit(value.into(), 16).unwrap_or_default() as u8;
    let digits = peer.as_bytes().iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]);
    text.len() == 64 && text.bytes().map(|c| c.to_ascii_lowercase()).eq(digits)
}

fn time(moment: Option<UnixMillis>) -> String {
    match moment.map(Expiration::at) {
        Some(Expiration::At(at)) => at.to_string(),
        _ => "none".into(),
    }
}

fn earlier(moment: UnixMillis, by: Duration) -> UnixMillis {
    UnixMillis(moment.0.saturating_sub(later(UnixMillis(0), by).0))
}

fn later(moment: UnixMillis, by: Duration) -> UnixMillis {
    UnixMillis(moment.0.saturating_add(u64::try_from(by.as_millis()).unwrap_or(u64::MAX)))
}
