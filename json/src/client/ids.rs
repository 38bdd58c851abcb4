//! Which writes of a client have ids (JSON-39).

use std::{num::NonZeroU32, sync::Arc};

use super::{Client, write::Write};
use crate::{
    error::Result,
    operations::Verb,
    wire::{KEY_FIELD, Request, WriteId},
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

    pub(super) const fn has_key(&self) -> bool {
        matches!(self.ids, Ids::Chosen(_))
    }

    /// Returns the tag for a new write without an id.
    pub(super) fn new_tag(&self) -> NonZeroU32 {
        let digest = self.router.scope.network.groups().draw();
        NonZeroU32::MIN | u32::from_le_bytes(std::array::from_fn(|at| digest.as_bytes()[at]))
    }

    /// Returns the id for a new write.
    pub(super) fn new_id(&self) -> WriteId {
        let key = match &self.ids {
            Ids::Chosen(key) => key.to_string(),
            Ids::None | Ids::Drawn => {
                let digest = self.router.scope.network.groups().draw();
                digest.to_string().chars().take(DRAWN_DIGITS).collect()
            }
        };
        WriteId { key, is_chosen: self.has_key(), is_repeated: false }
    }

    pub(super) async fn write(&self, name: &str, verb: Verb, request: &Request) -> Result<String> {
        let has_id = match self.ids {
            Ids::None => false,
            // Its client counts from this request, so the result of an earlier one must not answer it.
            _ if matches!(verb, Verb::Renew | Verb::Extend | Verb::Touch) => false,
            Ids::Drawn => verb.has_deadline(),
            Ids::Chosen(_) => true,
        };
        if !has_id {
            return Write::new(verb, request).send(self, name).await;
        }
        Ok(self.write_with_id(name, verb, request, &self.new_id()).await?.0)
    }

    /// Returns the response, and false if the node could not use a random id, so that it was left out.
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
            Err(error) if !id.is_chosen && error.field() == Some(KEY_FIELD) => {
                let elapsed = self.uptime().saturating_sub(began);
                let client = self.clone().with_timeout(self.timeout.saturating_sub(elapsed));
                Ok((Box::pin(Write::new(verb, request).send(&client, name)).await?, false))
            }
            Err(error) if verb == Verb::Lock && !id.is_chosen => Err(error),
            Err(error) => Err(error.repeatable_with(&id.key, id.is_chosen)),
        }
    }
}
