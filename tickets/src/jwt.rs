//! The validator of JWT tickets.

use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};

use metrics::{Counter, counter};
use mosaik_os::internal::text;
use mosaik_proto::{
    discovery::PeerEntry,
    ids::{Digest, PeerId, TicketClass, UniqueId},
    internal::{Recent, validators::RevocationStore},
    tickets::{Expiration, InvalidTicket, Refusal, Ticket, TicketValidator, Weakness},
    time::UnixMillis,
};
use serde::Serialize;
use serde_json::Value;

use crate::{
    claims::{Claims, elements},
    clock::{Span, limit, now},
    field_hasher::FieldHasher,
    holder,
    keys::{self, KeySet, VerifyingKey, constant},
    rejection::Rejection,
    revocations::Revocations,
    rules::Rules,
    token::{self, TOKEN_BYTES, Token},
};

/// A ticket validator that accepts the JWTs of an issuer.
///
/// A ticket is valid if one of the validator's keys verifies its signature, and:
/// - Its `sub`, or a [chosen claim](Self::peer_claim), is the id of the peer that presents it.
///   Tickets are public, so one that is not bound to a peer can be copied by anyone who sees it.
/// - It has an `exp` that has not passed.
/// - Its `nbf`, if present, is at most a minute away; see [`leeway`](Self::leeway).
/// - Its `aud`, if present, contains an [allowed](Self::allow_audience) audience.
///
/// ```
/// use mosaik::SecretKey;
/// use mosaik::tickets::{ChronoDuration, EdDsaSigningKey, Jwt, JwtTicketBuilder, now};
///
/// let issuer = EdDsaSigningKey::random();
/// let validator = Jwt::with_key(issuer.verifying_key()).allow_issuer("example.org");
///
/// let peer = SecretKey::generate().public();
/// let tickets = JwtTicketBuilder::new(issuer).issuer("example.org").expires_in(ChronoDuration::hours(1));
/// let ticket = tickets.build(&peer);
///
/// let claims = validator.verify(ticket.data(), &peer, now())?;
/// assert_eq!(claims.issuer(), Some("example.org"));
/// # Ok::<(), mosaik_tickets::Refusal>(())
/// ```
///
/// Clones share a cache of verified signatures.
///
/// # Reasons for a rejection
///
/// | reason | cause |
/// |---|---|
/// | `malformed` | not three parts of base64 and JSON, as in a nested or compressed token; a duplicate field; a time that is negative, not a number or after the year 9999 |
/// | `too_large` | larger than 16 KiB |
/// | `unsupported` | a `kid` or algorithm for which the validator has no key, including `none`; `crit`, `b64`, encryption, or an embedded `jwk`. `jku`, `x5u`, `x5c`, `cty` and `zip` are ignored |
/// | `forged` | not signed by a known key |
/// | `other_peer` | `sub`, or the claim set by `peer_claim`, is not the id of the presenting peer |
/// | `issuer`, `audience`, `claim` | a required value does not match, or the token has an `aud` and the validator allows none; a shared issuer, if no claim [identifies the holder](Self::peer_claim) |
/// | `endless`, `too_long`, `too_old` | no `exp`; a lifetime above `max_lifetime`; older than `max_age` |
/// | `early`, `expired` | before `nbf`; at or after `exp`; in both cases beyond the leeway |
/// | `revoked` | on the revocation list |
/// | `too_many` | the peer presented more than 64 new tickets in 8 s; it is checked again later |
///
/// Times can have fractions. ECDSA signatures with a high *s* are accepted, and revoking a ticket
/// also revokes the same token with the other valid *s*.
#[derive(Clone)]
pub struct Jwt {
    class: TicketClass,
    keys: Keys,
    rules: Rules,
    revocations: Vec<Revocations>,
    checked: Arc<Mutex<SignatureCache>>,
}

/// Counts hits in the signature cache. It is registered on first use, after the application has had
/// time to install a recorder.
static CACHE_HITS: LazyLock<Counter> = LazyLock::new(|| counter!("mosaik.tickets.known"));

#[derive(Clone, Debug)]
enum Keys {
    Fixed(Arc<[VerifyingKey]>),
    Live(KeySet),
}

/// The cache of signature checks. Valid and invalid tickets do not evict each other.
struct SignatureCache {
    good: Recent<Arc<Signed>>,
    /// Tickets with an invalid signature, each with the keys that were tried.
    bad: Recent<Arc<[VerifyingKey]>>,
    /// The last logged reason for each rejected ticket, and the rate limit of that log.
    logged: Recent<Refusal>,
}

/// The claims of a ticket with a valid signature, and the key that verified it.
struct Signed {
    claims: Claims,
    key: VerifyingKey,
    ids: Vec<UniqueId>,
}

impl Jwt {
    /// The default class of JWT tickets: the id of `mosaik.tickets.jwt.v1`. Use
    /// [`for_class`](Self::for_class) to change it.
    pub const CLASS: TicketClass = TicketClass::from_bytes(constant(
        "4586eafab50d29f2ad5212e08f84d0a789cd6a565ce8d344652b1b7b60973d8c",
    ));
    /// The capacity of each cache.
    const CACHE_CAPACITY: usize = 4_096;

    /// Accepts tickets that this key verifies.
    #[must_use]
    pub fn with_key(key: impl Into<VerifyingKey>) -> Self {
        Self::new(Keys::Fixed([key.into()].into()))
    }

    /// Accepts tickets that any key in `keys` verifies. Later changes to the set take effect.
    #[must_use]
    pub fn with_keys(keys: &KeySet) -> Self {
        Self::new(Keys::Live(keys.clone()))
    }

    fn new(keys: Keys) -> Self {
        let checked = SignatureCache {
            good: Recent::new(Self::CACHE_CAPACITY),
            bad: Recent::new(Self::CACHE_CAPACITY),
            logged: Recent::new(Self::CACHE_CAPACITY),
        };
        Self {
            class: Self::CLASS,
            keys,
            rules: Rules::default(),
            revocations: Vec::new(),
            checked: Arc::new(Mutex::new(checked)),
        }
    }

    /// Also accepts tickets that `key` verifies. If the validator uses a [`KeySet`], which allows
    /// key rotation at run time, the key is added to that set.
    ///
    /// An invalid signature costs one check for each key of its algorithm and `kid`.
    #[must_use]
    pub fn add_key(mut self, key: impl Into<VerifyingKey>) -> Self {
        match &mut self.keys {
            Keys::Fixed(keys) => *keys = keys.iter().cloned().chain([key.into()]).collect(),
            Keys::Live(keys) => _ = keys.add(key),
        }
        self
    }

    /// Validates tickets of `class` instead of [`CLASS`](Self::CLASS). The issuer must use the same
    /// class.
    #[must_use]
    pub const fn for_class(mut self, class: TicketClass) -> Self {
        self.class = class;
        self
    }

    /// Adds an accepted issuer (`iss`). By default, any issuer is accepted.
    #[must_use]
    pub fn allow_issuer(mut self, issuer: impl Into<String>) -> Self {
        self.rules.issuers.insert(issuer.into());
        self
    }

    /// Adds an accepted audience (`aud`). Tickets without an audience are then rejected.
    #[must_use]
    pub fn allow_audience(mut self, audience: impl Into<String>) -> Self {
        self.rules.audiences.insert(audience.into());
        self
    }

    /// Requires this subject (`sub`) instead of the id of the peer that presents the ticket.
    ///
    /// **Such a ticket is a bearer token that every peer can read.** Tickets are published in their
    /// owner's peer record, so any peer can copy this one. It is safe only in a network that
    /// untrusted nodes cannot join.
    ///
    /// A node refuses a validator with two different subjects or [peer claims](Self::peer_claim).
    #[must_use]
    pub fn require_subject(mut self, subject: impl Into<String>) -> Self {
        let conflict = set_rule("require_subject", &mut self.rules.subject, subject.into());
        self.rules.contradiction = self.rules.contradiction.or(conflict);
        self
    }

    /// Binds tickets to peers by the claim `name` instead of `sub`, for identity providers that
    /// choose the subject themselves. The claim must be the peer's id or a list that contains it,
    /// and can be [nested](Self::require_claim).
    ///
    /// The subject can then be anything, unless you also call
    /// [`require_subject`](Self::require_subject). With `"aud"`, the peer's id need not be an
    /// [allowed](Self::allow_audience) audience.
    ///
    /// **Whoever requests a token chooses claims such as `aud` and `nonce`.** With such a peer
    /// claim, also require the subject or a [claim](Self::require_claim) that identifies the holder.
    /// Otherwise a node refuses the validator.
    ///
    /// The claims that a requester chooses are `aud`, `nonce`, `eat_nonce`, `state`, `login_hint`,
    /// `scope` and `scp`. Claims that anyone can have do not identify the holder, such as
    /// `email_verified`, a branch or the name of a Kubernetes service account.
    ///
    /// Every node refuses a validator that allows a shared issuer, has any peer claim other than
    /// `sub`, and requires no claim that names an account. The known shared issuers are Google,
    /// Apple, GitHub Actions, GitLab.com, Buildkite, Codefresh, HCP Terraform, Vercel, and Entra
    /// ID's `common`, `organizations` and personal accounts. A validator that names no issuer
    /// applies this rule to the `iss` of each token. If the requester chooses its peer claim, that
    /// includes all tenants of Entra ID and GitHub, because they share their keys.
    ///
    /// A refused validator for connections or inspection stops the node from starting. Anywhere
    /// else, the node logs an error and the validator rejects every ticket.
    #[doc(alias("bind_peer", "bind_by"))]
    #[must_use]
    pub fn peer_claim(mut self, name: impl Into<String>) -> Self {
        let conflict = set_rule("peer_claim", &mut self.rules.peer_claim, name.into());
        self.rules.contradiction = self.rules.contradiction.or(conflict);
        self
    }

    /// Requires the claim `name` to equal `value`, or to be a list that contains it. If `value` is
    /// a list, the claim must contain all of its elements. `scope` and `scp` can also be
    /// space-separated lists.
    ///
    /// Dots select a nested claim, as in `realm_access.roles`. A claim whose own name contains dots
    /// takes precedence. After a second call with the same `name`, the claim must contain both values.
    ///
    /// # Panics
    /// Panics if `value` cannot be serialized as JSON.
    #[must_use]
    pub fn require_claim(mut self, name: impl Into<String>, value: impl Serialize) -> Self {
        let mut value = serde_json::to_value(value).expect("a claim must be serializable as JSON");
        value.sort_all_objects();
        let name = name.into();
        if let Some(earlier) = self.rules.claims.get(&name).filter(|earlier| **earlier != value) {
            value = [elements(earlier), elements(&value)].concat().into();
        }
        self.rules.literals.remove(&name);
        self.rules.claims.insert(name, value);
        self
    }

    /// Like [`require_claim`](Self::require_claim), for a value from a command line or a
    /// configuration file. The claim can be the string `text`, or the value that `text` has as JSON.
    /// Providers send ids such as `12345` as strings.
    #[doc(hidden)]
    #[must_use]
    pub fn require_claim_text(self, name: &str, text: &str) -> Self {
        match serde_json::from_str(text) {
            Ok(Value::String(unquoted)) => self.require_claim(name, unquoted),
            // A float would round a long id, and match its neighbours.
            Ok(value) if !(value.is_f64() && text.bytes().all(|c| c.is_ascii_digit())) => {
                let mut validator = self.require_claim(name, &value);
                // The text alone would satisfy the rule, so it must not bypass an earlier value.
                if validator.rules.claims.get(name) == Some(&value) {
                    validator.rules.literals.insert(name.into(), text.into());
                }
                validator
            }
            _ => self.require_claim(name, text),
        }
    }

    /// Accepts tickets without `exp`. They stay valid until their key is removed or they are
    /// [revoked](Self::revocations).
    #[must_use]
    pub const fn allow_non_expiring(mut self) -> Self {
        self.rules.endless = true;
        self
    }

    /// Rejects tickets whose remaining lifetime exceeds `longest` by a second or more. Of several
    /// limits, the shortest applies.
    #[must_use]
    pub fn max_lifetime(mut self, longest: impl Span) -> Self {
        self.rules.max_lifetime = self.rules.max_lifetime.into_iter().chain([limit(longest)]).min();
        self
    }

    /// Rejects tickets that were issued (`iat`) more than `oldest` ago, or that have no `iat`.
    /// Connections and subscriptions that rely on a ticket are closed when it reaches that age. Of
    /// several limits, the shortest applies.
    #[must_use]
    pub fn max_age(mut self, oldest: impl Span) -> Self {
        self.rules.max_age = self.rules.max_age.into_iter().chain([limit(oldest)]).min();
        self
    }

    /// Allows for clock skew: a ticket is accepted this long before its `nbf` and after its `exp`.
    /// The value is capped at five minutes.
    ///
    /// By default, a ticket is accepted one minute before its `nbf`, and not after its `exp`.
    #[must_use]
    pub fn leeway(mut self, leeway: impl Span) -> Self {
        self.rules.leeway = Some(limit(leeway).min(Self::MAX_LEEWAY));
        self
    }

    /// The maximum [`leeway`](Self::leeway): five minutes.
    #[doc(hidden)]
    pub const MAX_LEEWAY: std::time::Duration = std::time::Duration::from_secs(300);

    /// Rejects the tickets in `revocations`, including those that are revoked later. If called
    /// repeatedly, all lists apply.
    #[must_use]
    pub fn revocations(mut self, revocations: &Revocations) -> Self {
        self.revocations.push(revocations.clone());
        self
    }

    /// Returns the algorithm and the claims of a token **without verifying it**. Use this only for
    /// display and diagnostics.
    ///
    /// # Errors
    /// Returns a [`Rejection`] if the token cannot be parsed.
    pub fn inspect(token: impl AsRef<[u8]>) -> Result<(&'static str, Claims), Rejection> {
        Token::read(token.as_ref()).map(|token| (keys::name(token.algorithm), token.claims))
    }

    /// Wraps a JWT string in a [`Ticket`]. Whitespace, line breaks, surrounding quotes and the
    /// prefixes `Authorization:` and `Bearer` are removed.
    #[must_use]
    pub fn ticket(token: &str) -> Ticket {
        Ticket::new(Self::CLASS, token::extract(token).into())
    }

    /// Parses a file that holds a token, without verifying it. Unlike [`ticket`](Self::ticket), this
    /// detects a truncated token, and a key file that must not be published.
    ///
    /// # Errors
    /// Returns a [`Rejection`] if the file does not hold one complete token.
    #[doc(hidden)]
    pub fn read_ticket(file: &[u8]) -> Result<(Ticket, Claims), Rejection> {
        let unreadable = |error| Rejection::malformed(format!("the file is {error}"));
        let ticket = Self::ticket(&text::decode(file).map_err(unreadable)?);
        let token = Token::read(ticket.data())?;
        token.check_complete()?;
        let claims = token.claims;
        Ok((ticket, claims))
    }

    /// Verifies a token that `peer` presents at `now`, and returns its claims. Does not use the
    /// cache. Like a node, it accepts only the token itself; pass copied text through
    /// [`ticket`](Self::ticket) first.
    ///
    /// # Errors
    /// Returns the [`Refusal`] that explains why the token was rejected.
    pub fn verify(
        &self,
        token: impl AsRef<[u8]>,
        peer: &PeerId,
        now: UnixMillis,
    ) -> Result<Claims, Refusal> {
        Ok(self.explain(token, peer, now)?)
    }

    /// Like [`verify`](Self::verify), but the error names the claim that failed, with its expected
    /// and actual values.
    ///
    /// # Errors
    /// Returns a [`Rejection`] if the token is not valid.
    pub fn explain(
        &self,
        token: impl AsRef<[u8]>,
        peer: &PeerId,
        now: UnixMillis,
    ) -> Result<Claims, Rejection> {
        let keys = self.keys.now();
        let (token, keys) = self.read(token.as_ref(), &keys, peer, now)?;
        let signed = self.check(token, keys).ok_or_else(forged)?;
        self.check_claims(&signed, peer, now).map(|_| signed.claims)
    }

    /// Verifies a token through the cache. `hash` is the token's hash.
    fn verify_cached(
        &self,
        token: &[u8],
        hash: Digest,
        peer: &PeerId,
        now: UnixMillis,
    ) -> Result<Expiration, Rejection> {
        let keys = self.keys.now();
        let (good, bad) = self.checked(|known| (known.good.get(&hash), known.bad.get(&hash)));
        if let Some(signed) = good.filter(|signed| keys.iter().any(|key| key.is_same(&signed.key)))
        {
            CACHE_HITS.increment(1);
            return self.check_claims(&signed, peer, now);
        }
        if bad.is_some_and(|then| Arc::ptr_eq(&then, &keys)) {
            return Err(forged());
        }
        let (token, candidates) = self.read(token, &keys, peer, now)?;
        if !self.checked(|known| known.good.may_check(peer, now)) {
            return Err(Rejection::new(
                Refusal::TooMany,
                "the peer presented too many new tickets",
            ));
        }
        let Some(signed) = self.check(token, candidates).map(Arc::new) else {
            self.checked(|known| known.bad.insert(hash, keys.clone()));
            return Err(forged());
        };
        self.checked(|known| known.good.insert(hash, signed.clone()));
        self.check_claims(&signed, peer, now)
    }

    /// Parses the token, selects its keys and runs the cheap checks, so that only plausible tickets
    /// cost a signature check.
    fn read<'a, 'k>(
        &self,
        token: &'a [u8],
        keys: &'k [VerifyingKey],
        peer: &PeerId,
        now: UnixMillis,
    ) -> Result<(Token<'a>, Vec<&'k VerifyingKey>), Rejection> {
        let token = Token::read(token)?;
        let keys = token.candidates(keys)?;
        self.rules.check(&token.claims, peer, now)?;
        Ok((token, keys))
    }

    /// Checks the signature.
    fn check(&self, token: Token<'_>, keys: Vec<&VerifyingKey>) -> Option<Signed> {
        let key = VerifyingKey::find_signer(keys, token.algorithm, token.signed, &token.signature)?;
        Some(Signed { ids: token.ids(self.class), claims: token.claims, key: key.clone() })
    }

    /// Checks the claims and the revocation list, whose results cannot be cached.
    fn check_claims(
        &self,
        signed: &Signed,
        peer: &PeerId,
        now: UnixMillis,
    ) -> Result<Expiration, Rejection> {
        let until = self.rules.check(&signed.claims, peer, now)?;
        // The token names its issuer even if the rules do not.
        let issuer = signed.claims.issuer();
        if let Some(detail) = issuer.and_then(|it| holder::admits_strangers(&self.rules, it)) {
            return Err(Rejection::new(Refusal::Issuer, detail));
        }
        for revocations in &self.revocations {
            let bound = self.rules.peer_claim.as_ref().map(|_| peer);
            revocations.check(&signed.claims, &signed.ids, bound)?;
        }
        Ok(until)
    }

    /// Logs a rejection once for each ticket and reason. All peers share one rate limit.
    fn log(&self, rejection: &Rejection, hash: Digest, peer: &PeerId, now: UnixMillis) {
        let (refusal, everyone) = (rejection.refusal(), PeerId::from_bytes([0; 32]));
        if self.checked(|known| {
            known.logged.get(&hash) != Some(refusal) && known.logged.may_check(&everyone, now)
        }) {
            self.checked(|known| known.logged.insert(hash, refusal));
            tracing::info!(%peer, "rejected a JWT: {rejection}");
        }
    }

    fn checked<T>(&self, on: impl FnOnce(&mut SignatureCache) -> T) -> T {
        on(&mut self.checked.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn forged() -> Rejection {
    Rejection::new(Refusal::Forged, "it was modified, or signed with a different key")
}

impl Keys {
    fn now(&self) -> Arc<[VerifyingKey]> {
        match self {
            Self::Fixed(keys) => keys.clone(),
            Self::Live(keys) => keys.keys(),
        }
    }
}

/// Sets a rule that has one value. Returns the contradiction, if it had another.
fn set_rule(method: &str, rule: &mut Option<String>, value: String) -> Option<String> {
    let earlier = rule.replace(value.clone()).filter(|earlier| *earlier != value)?;
    Some(format!("`Jwt::{method}` was given both {earlier:?} and {value:?}; call it once"))
}

impl TicketValidator for Jwt {
    fn class(&self) -> TicketClass {
        self.class
    }

    fn signature(&self) -> UniqueId {
        let mut fields = FieldHasher::new("mosaik tickets: a validator of JWT");
        fields.bytes("class", self.class.as_bytes());
        match &self.keys {
            Keys::Live(keys) => _ = fields.text("keys", keys.name()),
            Keys::Fixed(keys) => {
                let mut keys: Vec<&Digest> = keys.iter().map(VerifyingKey::fingerprint).collect();
                keys.sort_unstable();
                keys.iter().for_each(|key| _ = fields.bytes("key", key.as_bytes()));
            }
        }
        self.rules.describe(&mut fields);
        fields.digest()
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        Ok(self.judge(ticket, peer, now())?)
    }

    fn judge(
        &self,
        ticket: &[u8],
        peer: &PeerEntry,
        now: UnixMillis,
    ) -> Result<Expiration, Refusal> {
        (ticket.len() <= TOKEN_BYTES).ok_or(Refusal::TooLarge)?;
        let (peer, hash) = (&peer.id(), Digest::hash(ticket));
        let verdict = self.verify_cached(ticket, hash, peer, now);
        Ok(verdict.inspect_err(|rejection| self.log(rejection, hash, peer, now))?)
    }

    fn revocable(&self) -> bool {
        !self.revocations.is_empty() || matches!(self.keys, Keys::Live(_))
    }

    fn weakness(&self) -> Option<Weakness> {
        let contradiction = self.rules.contradiction.clone().map(Weakness::Open);
        contradiction.or_else(|| holder::weakness(&self.rules))
    }

    fn local_rules(&self) -> Vec<UniqueId> {
        self.revocations.iter().map(Revocations::id).collect()
    }

    /// The issuer names a stored list, because the other rules may change between two runs.
    fn store_revocations(&self, store: &Weak<dyn RevocationStore>) {
        let issuers = match &self.keys {
            Keys::Fixed(keys) => keys.iter().map(|key| *key.fingerprint()).collect(),
            Keys::Live(keys) => vec![Digest::hash(keys.name().as_bytes())],
        };
        for list in &self.revocations {
            issuers.iter().for_each(|issuer| list.store_in(store, *issuer));
        }
    }
}

impl std::fmt::Debug for Jwt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Jwt").field("keys", &self.keys).field("rules", &self.rules).finish()
    }
}
