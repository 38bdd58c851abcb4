//! A test state machine: a set of registers and a record of all applied commands.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};
use mosaik_group_host::Machine;
use mosaik_proto::{Digest, groups::Index, wire};

/// An operation of a client on a register, besides reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// Writes this value.
    Put(u64),
    /// Compare-and-swap: writes the second value if the register holds the first.
    Cas(Option<u64>, u64),
}

/// A command as it stands in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Command {
    /// The id of the command in the whole world.
    pub(crate) id: u64,
    pub(crate) key: u8,
    pub(crate) op: Op,
}

/// Id, register, the value that a [`Op::Cas`] expects, the new value.
type Encoded = (u64, u8, Option<Option<u64>>, u64);

impl Command {
    /// Encodes the command, followed by `padding` extra bytes.
    pub(crate) fn encode(&self, padding: usize) -> Bytes {
        let (expected, value) = match self.op {
            Op::Put(value) => (None, value),
            Op::Cas(expected, value) => (Some(expected), value),
        };
        let mut bytes = BytesMut::from(&*wire::encode(&(self.id, self.key, expected, value)));
        bytes.put_bytes(self.id as u8, padding);
        bytes.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let ((id, key, expected, value), _) = wire::decode_first::<Encoded>(bytes).ok()?;
        let op = expected.map_or(Op::Put(value), |expected| Op::Cas(expected, value));
        Some(Self { id, key, op })
    }
}

/// The test state machine. Replicas that applied the same commands are byte-for-byte equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Registers {
    values: BTreeMap<u8, u64>,
    /// A hash over all applied commands, in their order.
    chain: [u8; 32],
    /// The ids of the applied commands.
    ids: BTreeSet<u64>,
    /// The commands of the last batch, until the world has shown them to clients and checkers.
    pub(crate) unseen: Vec<Applied>,
}

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Applied {
    pub(crate) at: Index,
    pub(crate) command: u64,
    /// True if the command changed its register.
    pub(crate) changed: bool,
    /// The digest of the state after the command.
    pub(crate) digest: Digest,
}

impl Registers {
    pub(crate) fn read(&self, key: u8) -> Option<u64> {
        self.values.get(&key).copied()
    }

    pub(crate) fn has(&self, command: u64) -> bool {
        self.ids.contains(&command)
    }
}

impl Machine for Registers {
    fn apply(&mut self, at: Index, bytes: &[u8]) -> Result<(), String> {
        let command = Command::decode(bytes).ok_or_else(|| format!("no command at {at}"))?;
        if !self.ids.insert(command.id) {
            return Err(format!("command {} is applied a second time, at {at}", command.id));
        }
        let (changed, value) = match command.op {
            Op::Put(value) => (true, value),
            Op::Cas(expected, value) => (self.read(command.key) == expected, value),
        };
        if changed {
            self.values.insert(command.key, value);
        }
        let digest = self.digest().derive(at.0.to_be_bytes()).derive(bytes);
        self.chain = *digest.as_bytes();
        self.unseen.push(Applied { at, command: command.id, changed, digest });
        Ok(())
    }

    fn encode(&self) -> Bytes {
        wire::encode(&(&self.values, self.chain, &self.ids))
    }

    fn restore(&mut self, state: &[u8]) -> Option<()> {
        ((self.values, self.chain, self.ids), _) = wire::decode_first(state).ok()?;
        Some(())
    }

    fn digest(&self) -> Digest {
        Digest::from_bytes(self.chain)
    }
}
