//! The faults of the device that holds the files of a host.

use std::{io::ErrorKind, time::Duration};

use mosaik_group_host::Hangs;
use mosaik_proto::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Device {
    /// The error with which every write fails.
    error: Option<ErrorKind>,
    /// True once it has had an error.
    pub(super) has_failed: bool,
    /// The maximum time that is added to each batch of operations.
    pub(super) latency: Duration,
    /// The time that is added to every batch, besides `latency`.
    pub(super) throttle: Duration,
    /// The time before which the latest write of a group cannot be durable.
    pub(super) busy_until: Option<Instant>,
    pub(super) hangs: Hangs,
}

impl Device {
    pub(super) const fn error(&self) -> Option<ErrorKind> {
        self.error
    }

    pub(super) const fn set_error(&mut self, error: Option<ErrorKind>) {
        self.has_failed |= error.is_some();
        self.error = error;
    }
}
