//! [`Import`], a series of writes that continues on another node (JSON-37).

use super::{Client, new_request, write::Write};
use crate::{
    error::{Error, KEY_FIELD, Result},
    wire::{self, BatchHeader, Request},
};

/// Writes batches to one name, in order. It must not be used after an error or a cancellation.
#[derive(Debug)]
pub struct Import {
    client: Client,
    name: String,
    operation: String,
    /// The header of the last batch, or `None` once a node has refused one.
    header: Option<BatchHeader>,
}

impl Client {
    /// Begins an import with an operation that takes `entries` or `values`. It sends nothing yet.
    #[doc(hidden)]
    #[must_use]
    pub fn import(&self, name: &str, operation: &str) -> Import {
        let header = BatchHeader {
            operation: operation.into(),
            import: self.router.scope.network.groups().draw().to_string(),
            number: 0,
            timeout_s: self.timeout.as_secs().try_into().unwrap_or(u32::MAX),
        };
        let header = Some(header);
        Import { client: self.clone(), name: name.into(), operation: operation.into(), header }
    }
}

impl Import {
    /// Writes the next batch.
    ///
    /// # Errors
    /// As for [`Client::request`].
    pub async fn write(&mut self, arguments: &str) -> Result<()> {
        let Self { client, name, .. } = self;
        if client.has_key() {
            return Err(Error::invalid(
                KEY_FIELD,
                "an import takes several writes, so it cannot have a key",
            ));
        }
        let verb = self.operation.parse()?;
        let mut request = new_request(name, &self.operation, arguments)?;
        if let Some(header) = &mut self.header {
            header.number += 1;
            let numbered = Request { operation: header.to_operation(), ..request };
            match Write::of_numbered_batch(&numbered).send(client, name).await {
                Err(error) if wire::refuses_batches(&error) => self.header = None,
                result => return result.map(drop),
            }
            request = Request { operation: self.operation.clone(), ..numbered };
        }
        Write::of_plain_batch(verb, &request).send(client, name).await.map(drop)
    }
}
