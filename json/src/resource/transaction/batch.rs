//! Applies a batch of an import at most once, whichever nodes receive it (JSON-37).

use std::{sync::Arc, time::Duration};

use futures::FutureExt;

use super::{
    super::{Request, Write, write_error},
    Participant,
};
use crate::{
    convert::Object,
    error::Result,
    wire::{self, BatchHeader},
};

/// How long a store remembers a batch after its client has stopped repeating it. A node that has been
/// paused can still hold a copy.
const MEMORY: Duration = Duration::from_secs(3_600);

pub(super) fn convert(
    participant: Arc<dyn Participant>,
    header: &BatchHeader,
    request: &Request<'_>,
) -> Result<Write> {
    let batch = participant.batch(request)?.ok_or_else(wire::no_batches)?;
    let ttl = MEMORY + Duration::from_secs(header.timeout_s.into());
    let commit = batch.commit(header.import.clone(), header.number, ttl);
    Ok(async move {
        participant.prepare().await;
        commit.await.map_err(write_error)?;
        Object::default().finish()
    }
    .boxed())
}
