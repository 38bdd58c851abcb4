//! Conditions on values (JSON-21).
//!
//! Members compare bytes, and equal values can have different ones. So the serving node compares the
//! values, and makes the write conditional on the bytes that it has found.

use mosaik_collections::{Exchange, Value, WriteFuture};
use mosaik_proto::collections::Blob;

use super::write_error;
use crate::{
    arguments::Json,
    equality::are_equal,
    error::{Error, Result},
};

/// How often a write is sent while others keep replacing a value with an equal one.
const ATTEMPTS: usize = 16;

/// The comparisons of one attempt at a write.
#[derive(Default, PartialEq)]
pub(crate) struct Comparisons {
    found: Vec<Blob>,
    has_mismatch: bool,
}

impl Comparisons {
    /// Returns the bytes that a condition must expect, given those of the local replica.
    pub(super) fn bytes<V: Value + Json>(
        &mut self,
        expected: &V,
        stored: Option<Blob>,
    ) -> Result<Blob> {
        let encoded = Blob::from(expected.encode().map_err(|why| Error::invalid("if", why))?);
        let is_equal = |stored: &Blob| {
            *stored == encoded || V::decode(stored).is_ok_and(|value| are_equal(&value, expected))
        };
        let Some(stored) = stored.filter(is_equal) else {
            // The replica may be behind, so the log decides.
            self.has_mismatch = true;
            return Ok(encoded);
        };
        self.found.push(stored.clone());
        Ok(stored)
    }
}

/// Sends the write that `prepare` returns, and again if only the encoding of a value was wrong.
pub(super) async fn commit<W, T>(
    prepare: impl Fn(&mut Comparisons) -> Result<W>,
    send: impl Fn(W) -> WriteFuture<T, Exchange>,
) -> Result<Exchange> {
    let mut refused = None;
    for _ in 0..ATTEMPTS {
        let mut comparisons = Comparisons::default();
        let write = prepare(&mut comparisons)?;
        // After a refusal, the replica has the values that caused it, or later ones.
        if let Some((earlier, exchange)) = refused
            && (comparisons.has_mismatch || comparisons == earlier)
        {
            return Ok(exchange);
        }
        let exchange = send(write).await.map_err(write_error)?;
        if exchange.matched() {
            return Ok(exchange);
        }
        refused = Some((comparisons, exchange));
    }
    Err(Error::unavailable("the value is rewritten too often to compare it; nothing changed"))
}
