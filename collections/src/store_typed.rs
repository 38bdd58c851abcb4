//! What a store does with the types of a collection, in code that does not know them.

use std::sync::Arc;

use bytes::Bytes;
use mosaik_driver::internal::{Gate, WriteOptions, outlined};
use mosaik_proto::collections::store::{Kind, Part};

use crate::{
    content::{Basis, Content},
    held::Held,
    key::{Difference, EncodeError},
    refusal::Refusal,
    store_binding::{Binding, Typed},
    store_machine::{Command, backlog::Ended, conversion},
};

impl Typed {
    pub(crate) fn of<C: Content>() -> Self {
        Self {
            kind: C::KIND,
            convert: const {
                if matches!(C::KIND, Kind::Entries | Kind::Ranks) {
                    Some(convert::<C>)
                } else {
                    None
                }
            },
            prepares: C::prepares(),
            prepare: |binding, bytes, gate| {
                if read::<C, _>(binding, gate, |content, _| content.is_settled()) {
                    return Ok(());
                }
                let mut command =
                    outlined::decode::<C::Command>(bytes).map_err(EncodeError::from)?;
                let differences =
                    read::<C, _>(binding, gate, |it, basis| it.prepare(&mut command, basis))?;
                differences.into_iter().for_each(Difference::resolve);
                *bytes = outlined::encode(&command).map_err(EncodeError::from)?;
                Ok(())
            },
            prepare_condition: |binding, condition, gate| {
                let difference = read::<C, _>(binding, gate, |it, basis| {
                    it.prepare_condition(condition, basis)
                })?;
                difference.into_iter().for_each(Difference::resolve);
                Ok(())
            },
        }
    }
}

fn convert<C: Content>(binding: &Binding) -> Option<Ended> {
    conversion::begin::<C>(&binding.group, |machine| binding.part(machine))
}

fn read<C: Content, R>(binding: &Binding, gate: Gate, f: impl FnOnce(&C, Basis) -> R) -> R {
    binding.group.read_at(|machine, at| {
        machine.read(&binding.part(machine), |it| f(it.content(), Basis { at, gate }))
    })
}

/// The collections of a command, each with the id under which the command addresses it.
#[derive(Default)]
pub(crate) struct Targets(Vec<(Part, Arc<Binding>)>);

impl Targets {
    pub(crate) fn add(&mut self, part: Part, binding: &Arc<Binding>) {
        if self.find(part).is_none() {
            self.0.push((part, Arc::clone(binding)));
        }
    }

    /// Prepares the conditions and steps of a transaction.
    pub(crate) fn prepare(&self, command: &mut Command) -> Result<(), Refusal> {
        self.prepare_where(command, Gate::Unchecked, |typed| typed.prepares)
    }

    /// Holds a command. COL-53: only a replica that has caught up knows whether a name has other data.
    pub(crate) fn hold(self, command: &Command, options: &mut WriteOptions) -> Held {
        Held::new(command, options, move |command, gate| {
            let mismatch = self.0.iter().find_map(|(_, binding)| binding.mismatch());
            mismatch.map_or(Ok(()), |why| Err(Refusal::Mismatch(why)))?;
            // Unlike a step, a write by itself can have conditions.
            self.prepare_where(command, gate, |_| true)
        })
    }

    fn prepare_where(
        &self,
        command: &mut Command,
        gate: Gate,
        prepares_writes: fn(&Typed) -> bool,
    ) -> Result<(), Refusal> {
        let write = |part: Part, bytes: &mut Bytes| match self.find(part) {
            Some(binding) if prepares_writes(&binding.typed) => {
                (binding.typed.prepare)(binding, bytes, gate)
            }
            _ => Ok(()),
        };
        match command {
            Command::Since(_, command) => self.prepare_where(command, gate, prepares_writes),
            Command::Write(part, bytes) => write(*part, bytes),
            Command::Transact { when, then, or_else } => {
                for (part, condition) in when {
                    let Some(binding) = self.find(*part) else { continue };
                    (binding.typed.prepare_condition)(binding, condition, gate)?;
                }
                then.iter_mut().chain(or_else).try_for_each(|(part, bytes)| write(*part, bytes))
            }
            Command::Delete { .. } | Command::KeepIds(_) | Command::EnableSessions => Ok(()),
        }
    }

    fn find(&self, part: Part) -> Option<&Binding> {
        self.0.iter().find(|(target, _)| *target == part).map(|(_, binding)| &**binding)
    }
}
