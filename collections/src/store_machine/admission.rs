//! Refuses a transaction as a whole if one of its queues cannot take its steps (QUE-03, QUE-07).

use std::vec::Vec;

use bytes::Bytes;
use mosaik_proto::{
    collections::{
        queue::Refusal,
        store::{Kind, Part},
    },
    internal::sorted::SortedMap,
    wire,
};

use super::{REFUSED, StoreMachine, untyped};
use crate::Error;

/// The first byte of the response to a transaction that a queue has refused.
const NOT_ADMITTED: u8 = 0xfd;

impl StoreMachine {
    /// Checks the steps of one write. Returns the response if they must not be applied.
    pub(super) fn admit<'a>(
        &self,
        steps: impl Iterator<Item = (Part, &'a [u8])>,
    ) -> Result<(), Bytes> {
        let mut by_part = SortedMap::<_, Vec<_>>::new();
        for (part, command) in steps.filter(|(part, _)| part.kind == Kind::Queue) {
            by_part.entry(part).or_default().push(command);
        }
        let parts = self.read_parts();
        let admitted = by_part.iter().try_for_each(|(part, commands)| match parts.get(part) {
            Some(replica) => replica.admits(commands),
            None => untyped(part.kind, 0, self.session).admits(commands),
        });
        admitted.map_err(|why| [&[NOT_ADMITTED], &wire::encode(&why)[..]].concat().into())
    }

    /// Fails unless `response` is that of an applied transaction.
    pub(crate) fn check_response(response: &[u8]) -> Result<(), Error<()>> {
        match response {
            [REFUSED, why @ ..] => Err(Error::Unavailable((), String::from_utf8_lossy(why).into())),
            [NOT_ADMITTED, why @ ..] => {
                Err(Error::of_refusal(wire::decode(why).unwrap_or(Refusal::JobLost), ()))
            }
            _ => Ok(()),
        }
    }
}
