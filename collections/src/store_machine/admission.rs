//! Refuses a transaction as a whole if a queue or a counter cannot take its steps (QUE-03, QUE-07, COL-59),
//! or if it is not known whether a key is absent (COL-58).

use std::vec::Vec;

use bytes::Bytes;
use mosaik_driver::groups::ApplyContext;
use mosaik_proto::{
    collections::{
        Exchanged,
        queue::Refusal,
        store::{Kind, Part},
        table::{self, Condition},
    },
    internal::sorted::SortedMap,
    wire,
};

use super::{REFUSED, StoreMachine};
use crate::{Error, content::counter::Flagged};

/// The first byte of the response to a transaction that was not admitted.
const NOT_ADMITTED: u8 = 0xfd;

impl StoreMachine {
    /// Checks the steps of one write. Returns the response if they must not be applied.
    pub(super) fn admit<'a>(
        &mut self,
        steps: impl Iterator<Item = (Part, &'a [u8])>,
        context: &dyn ApplyContext,
    ) -> Result<(), Bytes> {
        let mut by_part = SortedMap::<_, Vec<_>>::new();
        for (part, command) in steps.filter(|(it, _)| matches!(it.kind, Kind::Queue | Kind::Sum)) {
            by_part.entry(part).or_default().push(command);
        }
        for (part, commands) in &by_part {
            if let Err(why) = self.inspect(part, |replica| replica.admits(commands)) {
                if why == Refusal::Overflow {
                    // The counter keeps out the members that would not have refused.
                    self.write(*part, &wire::encode(&Flagged { value: 0, flag: true }), context);
                }
                return Err(not_admitted(why));
            }
        }
        Ok(())
    }

    /// Decides the conditions on absent keys in their tables, which from then on record added keys.
    /// Returns the response to a transaction that needs one which is undecided.
    pub(super) fn confirm_absent<'a>(
        &mut self,
        conditions: impl Iterator<Item = (Part, &'a Condition)>,
        context: &dyn ApplyContext,
    ) -> Result<(), Bytes> {
        let mut result = Ok(());
        for (part, condition) in conditions.filter(|(_, it)| matches!(it, Condition::Absent(..))) {
            let probe = wire::encode(&table::Command::of(vec![condition.clone()], Vec::new()));
            let response = self.write(part, &probe, context);
            if response.is_some_and(|it| wire::decode(&it) == Ok(Exchanged::Undecided)) {
                result = Err(not_admitted(Refusal::Undecided));
            }
        }
        result
    }

    pub(crate) fn is_undecided(response: &[u8]) -> bool {
        response.first() == Some(&NOT_ADMITTED) && not_admitted(Refusal::Undecided) == response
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

fn not_admitted(why: Refusal) -> Bytes {
    [&[NOT_ADMITTED], &wire::encode(&why)[..]].concat().into()
}
