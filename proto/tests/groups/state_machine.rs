//! A test state machine that records every applied command.

use bytes::Bytes;
use mosaik_group_host::Machine;
use mosaik_proto::{groups::Index, wire};

/// One host's applied commands.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    commands: Vec<u64>,
    /// The number of snapshots from which it was restored.
    pub(crate) installed: usize,
    /// True if it skips commands, to simulate a bug.
    pub(crate) strays: bool,
}

impl Journal {
    pub(crate) fn commands(&self) -> &[u64] {
        &self.commands
    }
}

impl Machine for Journal {
    fn apply(&mut self, at: Index, command: &[u8]) -> Result<(), String> {
        let number = command.first_chunk().ok_or_else(|| format!("no command at {at}"))?;
        if !self.strays {
            self.commands.push(u64::from_be_bytes(*number));
        }
        Ok(())
    }

    fn encode(&self) -> Bytes {
        wire::encode(&self.commands)
    }

    fn restore(&mut self, state: &[u8]) -> Option<()> {
        (self.commands, _) = wire::decode_first(state).ok()?;
        self.installed += 1;
        Some(())
    }
}
