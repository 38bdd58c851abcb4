//! Lets a client void a write without an id, through another node than the one that has it (JSON-42).

use futures::FutureExt;
use mosaik_collections::internal::{Attempt, Progress, RequestId, Retention};
use mosaik_proto::PeerId;

use super::{Replica, Write};
use crate::{
    convert::Object,
    error::{Error, Result},
    wire::Validity,
};

/// Makes a write to a store depend on not having been revoked.
pub(crate) fn guard(replica: &Replica, client: PeerId, validity: Validity, write: Write) -> Write {
    let Replica::Raft(_, when) = replica else { return write };
    match id_of(client, validity).and_then(|id| Attempt::revocable(when, id)) {
        Some(attempt) => async move { attempt.run(write).await }.boxed(),
        None => write,
    }
}

/// Succeeds once the write has been applied or never will be.
pub(crate) async fn revoke(
    replica: &Replica,
    client: PeerId,
    validity: Validity,
) -> Result<String> {
    let attempt = match replica {
        Replica::Raft(_, when) => id_of(client, validity).and_then(|id| Attempt::new(when, id)),
        Replica::Eventual(_) | Replica::None => None,
    };
    let attempt = attempt
        .ok_or_else(|| Error::invalid("operation", "only a write to a store can be revoked"))?;
    if !attempt.make_room(u64::MAX).await.map_err(Error::unavailable)? {
        return Err(Error::unavailable("the store has too many recent writes with ids"));
    }
    match attempt.end(Progress::Forgotten, u64::MAX).await {
        // The record of an earlier revocation is as good.
        Err(error) if !attempt.is_overtaken() => Err(Error::unavailable(error)),
        _ => Object::default().finish(),
    }
}

fn id_of(client: PeerId, validity: Validity) -> Option<RequestId> {
    let mut id: [u8; 16] = *client.as_bytes().first_chunk()?;
    id[..4].copy_from_slice(&validity.tag?.get().to_le_bytes());
    Some(RequestId { id, fingerprint: id, remaining: validity.time, retention: Retention::Hour })
}
