//! Which writes of a client have ids (JSON-39).

use std::{
    num::NonZeroU32,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use super::{Client, write::Write};
use crate::{
    arguments::Arguments,
    error::{Error, KEY_FIELD, Reason, Result},
    operations::{Class, Verb},
    wire::{Request, WriteId},
};

/// The hexadecimal digits of a random key.
const DRAWN_DIGITS: usize = 32;

#[derive(Clone)]
pub(super) enum Ids {
    /// Only claims on locks have ids.
    None,
    /// Each write has a random one, if its name can record it.
    Drawn,
    /// Each write has this key.
    Chosen(Arc<str>),
}

/// An HTTP request that a client passes on.
pub(super) struct Forwarded {
    /// The name of its token.
    token: Option<String>,
    /// True if a retry cannot take effect twice, so that the write needs no key.
    is_repeatable: bool,
    is_key_ignored: AtomicBool,
}

impl Client {
    /// Returns a client for one write to a collection of a store. The write takes effect once, however
    /// often and through whichever nodes it is sent with this key, and a repetition gets the first result.
    /// So it can be repeated after [`UnknownOutcome`](crate::ErrorKind::UnknownOutcome), and the client
    /// does that by itself until its timeout. Reads and renewals ignore the key.
    ///
    /// A key has 1 to 255 printable ASCII characters, and is unique among all clients of the store, which
    /// remembers about the latest 32,000. A different write with the same key is
    /// [`Invalid`](crate::ErrorKind::Invalid), and so is a write to a name outside a store.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(client: mosaik::json::Client) -> Result<(), mosaik::json::Error> {
    /// client.with_idempotency_key("invoice-7").counter("revenue").add(120).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_idempotency_key(&self, key: &str) -> Self {
        Self { ids: Ids::Chosen(key.into()), ..self.clone() }
    }

    /// Returns a client for one HTTP write. Its keys belong to the named `token` (JSON-44). A `key` that
    /// cannot be honoured is refused, or ignored if the write is safe to repeat without it (JSON-45).
    #[doc(hidden)]
    #[must_use]
    pub fn for_http(
        &self,
        verb: Verb,
        arguments: &str,
        token: Option<&str>,
        key: Option<&str>,
    ) -> Self {
        let mut client = key.map_or_else(|| self.clone(), |key| self.with_idempotency_key(key));
        let is_repeatable = key.is_some() && is_repeatable(verb, arguments);
        let is_ignored = is_repeatable && (!verb.takes_key() || client.new_id().check().is_err());
        let token = token.map(Into::into);
        let forwarded = Forwarded { token, is_repeatable, is_key_ignored: is_ignored.into() };
        client.forwarded = Some(Arc::new(forwarded));
        client
    }

    /// Returns true if the key of [`for_http`](Self::for_http) has turned out to have no effect.
    #[doc(hidden)]
    #[must_use]
    pub fn is_key_ignored(&self) -> bool {
        self.forwarded.as_ref().is_some_and(|it| it.is_key_ignored.load(Ordering::Relaxed))
    }

    /// Returns true if the write can continue without the key that `error` refuses, and records that.
    fn drops_key(&self, error: &Error) -> bool {
        let forwarded = self.forwarded.as_ref().filter(|it| it.is_repeatable);
        let forwarded = forwarded.filter(|_| error.has(Reason::NoStore));
        forwarded.inspect(|it| it.is_key_ignored.store(true, Ordering::Relaxed)).is_some()
    }

    /// Returns the name of the token to which this client's keys belong.
    pub(super) fn token(&self) -> Option<String> {
        self.forwarded.as_ref()?.token.clone()
    }

    pub(super) fn has_key(&self) -> bool {
        matches!(self.ids, Ids::Chosen(_)) && !self.is_key_ignored()
    }

    /// Returns the tag for a new write without an id.
    pub(super) fn new_tag(&self) -> NonZeroU32 {
        let digest = self.router.scope.network.groups().draw();
        NonZeroU32::MIN | u32::from_le_bytes(std::array::from_fn(|at| digest.as_bytes()[at]))
    }

    /// Returns the id for a new write.
    pub(super) fn new_id(&self) -> WriteId {
        let key = match &self.ids {
            Ids::Chosen(key) if self.has_key() => key.to_string(),
            _ => {
                let digest = self.router.scope.network.groups().draw();
                digest.to_string().chars().take(DRAWN_DIGITS).collect()
            }
        };
        WriteId { key, is_chosen: self.has_key(), is_repeated: false }
    }

    pub(super) async fn write(&self, name: &str, verb: Verb, request: &Request) -> Result<String> {
        let has_id = match self.ids {
            Ids::None => false,
            _ if verb.renews() => false,
            Ids::Drawn => verb.has_deadline(),
            Ids::Chosen(_) => self.has_key(),
        };
        if !has_id {
            return Write::new(verb, request).send(self, name).await;
        }
        Ok(self.write_with_id(name, verb, request, &self.new_id()).await?.0)
    }

    /// Returns the response, and false if the node could not use the id, so that it was left out.
    pub(super) async fn write_with_id(
        &self,
        name: &str,
        verb: Verb,
        request: &Request,
        id: &WriteId,
    ) -> Result<(String, bool)> {
        id.check()?;
        let began = self.uptime();
        match Box::pin(Write::new(verb, request).with_id(id.clone()).send(self, name)).await {
            Ok(line) => Ok((line, true)),
            Err(error)
                if error.field() == Some(KEY_FIELD)
                    && (!id.is_chosen || self.drops_key(&error)) =>
            {
                let elapsed = self.uptime().saturating_sub(began);
                let client = self.clone().with_timeout(self.timeout.saturating_sub(elapsed));
                Ok((Box::pin(Write::new(verb, request).send(&client, name)).await?, false))
            }
            Err(error) if verb == Verb::Lock && !id.is_chosen => Err(error),
            Err(error) => Err(error.repeatable_with(&id.key, id.is_chosen)),
        }
    }
}

/// Returns true for a renewal, a write that names one delivery or claim, and one with a key of its own.
fn is_repeatable(verb: Verb, arguments: &str) -> bool {
    let has_once = || Arguments::parse(arguments).is_ok_and(|it| it.has("once"));
    verb.renews()
        || verb.class() == Class::IdempotentWrite
        || matches!(verb, Verb::Call | Verb::Push) && has_once()
}
