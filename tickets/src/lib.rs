//! JWT tickets: signed credentials that an issuer creates and every node can verify.
//!
//! A ticket binds its claims to one peer id. The peer publishes it in its peer record, where all
//! nodes can read it but no other peer can use it. [`JwtTicketBuilder`] issues tickets, [`Jwt`]
//! validates them, [`Revocations`] revokes them, and [`KeySet`] rotates keys at run time.
//!
//! | algorithm | signs | verifies |
//! |---|---|---|
//! | HS256, HS384, HS512 | [`Hs256`], [`Hs384`], [`Hs512`] | the same |
//! | ES256, ES384 | [`Es256SigningKey`], [`Es384SigningKey`] | [`Es256`], [`Es384`] |
//! | EdDSA, also named Ed25519 | [`EdDsaSigningKey`] | [`EdDsa`] |
//! | RS256 to RS512, PS256 to PS512 | [`SigningKey::read`] | [`VerifyingKey::read`] |
//!
//! [`VerifyingKey::read_all`] reads an identity provider's JWKS.
//!
//! ES512 is not supported. Tokens are compatible with the `jsonwebtoken` crate, but this crate does
//! not use or install its process-wide crypto provider.
//!
//! The key decides the algorithm, never the token.
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod claims;
mod clock;
mod field_hasher;
mod holder;
mod issuer;
mod jwt;
mod keys;
mod rejection;
mod revocations;
mod rules;
mod token;

pub use chrono::Duration as ChronoDuration;
pub use claims::Claims;
pub use clock::{Span, now};
pub use issuer::JwtTicketBuilder;
pub use jwt::Jwt;
pub use keys::{
    EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es384, Es384SigningKey, Hs256, Hs384, Hs512,
    KeyError, KeySet, SigningKey, VerifyingKey,
};
pub use mosaik_proto::tickets::Refusal;
pub use rejection::Rejection;
pub use revocations::{Revocation, Revocations, RevocationsFull};
