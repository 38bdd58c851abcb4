//! Reads keys and tickets that are named on the command line.

use std::{fs, io, path::Path};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use clap::ValueEnum;
use mosaik::{
    PeerId, SecretKey,
    tickets::{KeySet, WatchedFile},
};
use mosaik_proto::tickets::Ticket;
use mosaik_tickets::{EdDsaSigningKey, Jwt, KeyError, SigningKey, VerifyingKey};
use serde_json::{Map, Value};

use super::{read, read_text, text};
use crate::process::Fallible;

/// Reads a JWT ticket. `given` is the token itself, a file name, or `-` for standard input.
pub(crate) fn ticket(given: &str) -> Fallible<Ticket> {
    let (file, inline) = (Path::new(given), Jwt::ticket(given));
    if !file.exists() && starts_like_a_jwt(inline.data()) {
        return Ok(inline);
    }
    Ok(Jwt::ticket(&read_text(file)?))
}

/// Tells a token from a file name that also has two dots, such as `my.reader.jwt`.
fn starts_like_a_jwt(text: &[u8]) -> bool {
    let header = text.split(|byte| *byte == b'.').next().unwrap_or_default();
    let json = URL_SAFE_NO_PAD.decode(header).unwrap_or_default();
    header.starts_with(b"eyJ") || serde_json::from_slice::<Map<String, Value>>(&json).is_ok()
}

/// Reads the values of `--ticket`. Only JWTs are accepted, because a node publishes its tickets
/// and must not publish a key file that was passed by mistake.
pub(crate) fn tickets(given: &[String]) -> Fallible<Vec<Ticket>> {
    let read = |given: &String| {
        let ticket = ticket(given)?;
        Jwt::inspect(ticket.data()).map_err(|error| format!("--ticket: {error}"))?;
        Ok(ticket)
    };
    given.iter().map(read).collect()
}

/// Parses `--alg` in any letter case, and returns the standard spelling.
pub(crate) fn algorithm(text: &str) -> Result<String, &'static str> {
    match text.trim().to_uppercase().as_str() {
        "EDDSA" | "ED25519" => Ok("EdDSA".into()),
        name @ ("ES256" | "ES384" | "HS256" | "HS384" | "HS512") => Ok(name.into()),
        name @ ("RS256" | "RS384" | "RS512" | "PS256" | "PS384" | "PS512") => Ok(name.into()),
        _ => Err("expected EdDSA, ES256, ES384, or HS, RS or PS followed by 256, 384 or 512"),
    }
}

/// Reads the keys that verify tickets. A private key is accepted too, and its public key is used.
pub(crate) fn verifying_keys(file: &Path, algorithm: Option<&str>) -> Fallible<Vec<VerifyingKey>> {
    Ok(VerifyingKey::read_all(&read(file)?, algorithm)
        .map_err(|error| issuer_key_error(file, error))?)
}

/// Returns the validator for the file of `--require-ticket`, and that file unless it is a pipe.
pub(crate) fn issuer(file: &Path, algorithm: Option<&str>) -> Fallible<(Jwt, Option<WatchedFile>)> {
    let keys = KeySet::new("--require-ticket");
    keys.replace(verifying_keys(file, algorithm)?);
    let watched = file.is_file().then(|| WatchedFile::keys(file, &keys, algorithm)).transpose()?;
    Ok((Jwt::with_keys(&keys), watched))
}

/// How a shared secret that is valid hex or base64 is used for signing.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum SecretEncoding {
    /// The text itself, as most JWT libraries use it
    Text,
    /// The bytes that the hex or base64 encodes
    #[value(aliases = ["hex", "base64"])]
    Decoded,
}

/// Reads the private key or shared secret of a ticket issuer.
pub(crate) fn signing_key(
    file: &Path,
    algorithm: Option<&str>,
    encoding: Option<SecretEncoding>,
) -> Fallible<SigningKey> {
    reject_public_key(file)?;
    let bytes = read(file)?;
    let as_text = || SigningKey::read_text_secret(&bytes, algorithm.unwrap_or_default());
    let key = match encoding {
        Some(SecretEncoding::Text) => as_text(),
        _ => SigningKey::read(&bytes, algorithm),
    };
    let key = key.map_err(|error| issuer_key_error(file, error))?;
    if encoding.is_none() && as_text().is_ok_and(|text| text.verifying_key() != key.verifying_key())
    {
        errln!(
            "note: the secret was decoded from hex or base64, but most JWT libraries use its text; \
             choose with --secret-encoding text or --secret-encoding decoded"
        );
    }
    Ok(key)
}

/// Reads the private key of a node, or creates it if the file does not exist. In addition to the
/// formats of [`SecretKey::load`], this accepts an Ed25519 key in PEM, DER or OpenSSH's format.
pub(crate) fn node_key(file: &Path) -> Fallible<SecretKey> {
    super::reject_dash(file).map_err(|why| format!("--key: {why}"))?;
    reject_public_key(file)?;
    let error = match SecretKey::load_or_create(file) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => error,
        key => return Ok(key?),
    };
    let bytes = read(file)?;
    // Only PEM and DER name their algorithm. Base64 alone could be a truncated key.
    if let Err(KeyError::Unnamed | KeyError::Unreadable | KeyError::Empty) =
        SigningKey::read(&bytes, None)
    {
        return Err(error.into());
    }
    let key = EdDsaSigningKey::read(&bytes).map_err(|error| key_error(file, error))?;
    Ok(SecretKey::from_bytes(&key.to_bytes()))
}

/// Fails if `file` holds a public key. A peer id has the same format as a private key, so this
/// goes by the `.pub` extension and by the `key.pub` in the same directory.
fn reject_public_key(file: &Path) -> Result<(), String> {
    let is_pub = |path: &Path| path.extension().is_some_and(|extension| extension == "pub");
    let id = |path: &Path| text::decode(&fs::read(path).ok()?).ok()?.parse::<PeerId>().ok();
    let is_copy = || id(&file.with_file_name("key.pub")).is_some_and(|it| id(file) == Some(it));
    if is_pub(file) || fs::canonicalize(file).is_ok_and(|target| is_pub(&target)) || is_copy() {
        return Err(key_error(file, KeyError::Public));
    }
    Ok(())
}

fn issuer_key_error(file: &Path, error: KeyError) -> String {
    key_error(file, error) + if error == KeyError::Unnamed { " with --alg" } else { "" }
}

fn key_error(file: &Path, error: KeyError) -> String {
    format!("{}: {error}", file.display())
}
