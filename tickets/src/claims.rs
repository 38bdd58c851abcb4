//! Strict parsing of JWT claims, so that every node reads a ticket in the same way.

use mosaik_proto::{internal::UniqueKeys, tickets::Expiration, time::UnixMillis};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use crate::rejection::quoted;

/// The last second of the year 9999. A later time is a mistake, such as milliseconds for seconds.
const LAST_SECOND: f64 = 253_402_300_799.0;

/// The claims of a JWT ticket.
///
/// Times are Unix seconds up to the year 9999, and are rounded to a millisecond. A duplicate key, or
/// a standard claim of the wrong type, makes the whole ticket malformed instead of being ignored.
#[derive(Clone, Debug, PartialEq)]
pub struct Claims {
    all: Map<String, Value>,
    audience: Vec<String>,
    expires: Option<UnixMillis>,
    not_before: Option<UnixMillis>,
    issued: Option<UnixMillis>,
}

impl Claims {
    /// Parses the claims from a JSON object, and checks the types of the standard ones.
    pub(crate) fn read(json: &[u8]) -> Result<Self, String> {
        let all = object(json)?;
        let wrong = |name: &str, expected: &str, found: &Value| {
            format!("`{name}`: expected {expected}, found {}", quoted(&found.to_string()))
        };
        for name in ["iss", "sub", "jti"] {
            if let Some(value) = all.get(name).filter(|value| !value.is_string()) {
                return Err(wrong(name, "a string", value));
            }
        }
        let time = |name| {
            let Some(value) = all.get(name) else { return Ok(None) };
            let seconds = value.as_f64().filter(|it| it.is_sign_positive() && *it <= LAST_SECOND);
            let time = seconds.map(|seconds| Some(UnixMillis((seconds * 1e3).round() as u64)));
            time.ok_or_else(|| wrong(name, "Unix seconds up to the year 9999", value))
        };
        let audience = all.get("aud").map_or(Ok(Vec::new()), |value| {
            let names = elements(value).iter().map(|name| name.as_str().map(str::to_owned));
            let names: Option<_> = names.collect();
            names.ok_or_else(|| wrong("aud", "a string or an array of strings", value))
        })?;
        Ok(Self {
            audience,
            expires: time("exp")?,
            not_before: time("nbf")?,
            issued: time("iat")?,
            all,
        })
    }

    /// Returns the subject (`sub`), which is normally a peer id.
    #[must_use]
    pub fn subject(&self) -> Option<&str> {
        self.text("sub")
    }

    /// Returns the issuer (`iss`).
    #[must_use]
    pub fn issuer(&self) -> Option<&str> {
        self.text("iss")
    }

    /// Returns the audiences (`aud`), or an empty slice if the claim is absent.
    #[must_use]
    pub fn audience(&self) -> &[String] {
        &self.audience
    }

    /// Returns the token id (`jti`).
    #[must_use]
    pub fn token_id(&self) -> Option<&str> {
        self.text("jti")
    }

    /// Returns the expiry time (`exp`).
    #[must_use]
    pub fn expiration(&self) -> Expiration {
        self.expires.map_or(Expiration::Never, Expiration::at)
    }

    /// Returns the time at which the ticket becomes valid (`nbf`).
    #[must_use]
    pub fn not_before(&self) -> Option<UnixMillis> {
        self.not_before
    }

    /// Returns the time at which the ticket was issued (`iat`).
    #[must_use]
    pub fn issued_at(&self) -> Option<UnixMillis> {
        self.issued
    }

    /// Returns the claim `name`, or `None` if it is absent or does not deserialize as `T`.
    /// Dots select a nested claim, as in [`Jwt::require_claim`](crate::Jwt::require_claim).
    #[must_use]
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        T::deserialize(self.value(name)?).ok()
    }

    /// Iterates over the name and the JSON text of every claim.
    pub fn iter(&self) -> impl Iterator<Item = (&str, String)> {
        self.all.iter().map(|(name, value)| (name.as_str(), value.to_string()))
    }

    pub(crate) fn value(&self, name: &str) -> Option<&Value> {
        find(&self.all, name)
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.all.get(name)?.as_str()
    }
}

/// Serializes all claims as they appear in the ticket.
impl Serialize for Claims {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.all.serialize(serializer)
    }
}

/// Looks up a path such as `realm_access.roles`. Names can contain dots themselves, as in
/// `kubernetes.io.namespace`, so the longest name that exists is used at each level.
fn find<'a>(object: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    object.get(path).or_else(|| {
        let mut dots = path.rmatch_indices('.').map(|(at, _)| at);
        let (outer, at) = dots.find_map(|at| Some((object.get(&path[..at])?, at)))?;
        find(outer.as_object()?, &path[at + 1..])
    })
}

/// Returns the elements of an array, or else the value itself.
pub(crate) fn elements(value: &Value) -> &[Value] {
    value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice)
}

/// Parses a JSON object, rejecting duplicate keys at any depth.
pub(crate) fn object(json: &[u8]) -> Result<Map<String, Value>, String> {
    // Read twice, because only serde_json itself reads numbers right with all of its features.
    let UniqueKeys = serde_json::from_slice(json).map_err(|error| quoted(&error.to_string()))?;
    serde_json::from_slice(json).map_err(|error| error.to_string())
}
