//! What the core of a group or an eventual collection knows about its handles (GRP-147, EVT-46).

/// The use of a replica. It changes under the lock that counts the handles, so a new handle either
/// takes the replica back or finds it closing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReplicaUse {
    #[default]
    Open,
    /// The core was told that there are no handles, and decides whether the replica stays.
    Released,
    /// A released replica has got a handle, and the core has not been told yet.
    Reopened,
    /// The core has no reason to keep the released replica.
    Dispensable,
    /// The core was told to close the replica.
    Closing,
}

/// What to tell the core about a replica without handles.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Unused {
    Release,
    Close,
}

impl ReplicaUse {
    pub(crate) const fn is_released(self) -> bool {
        matches!(self, Self::Released | Self::Dispensable)
    }

    /// Records a new handle. Returns false if it comes too late.
    pub(crate) const fn reopen(&mut self) -> bool {
        if self.is_released() {
            *self = Self::Reopened;
        }
        !matches!(self, Self::Closing)
    }

    /// Returns true once for each time that the core has to be told of a new handle.
    pub(crate) fn take_reopened(&mut self) -> bool {
        let is_reopened = *self == Self::Reopened;
        if is_reopened {
            *self = Self::Open;
        }
        is_reopened
    }

    pub(crate) fn on_dispensable(&mut self) {
        if *self == Self::Released {
            *self = Self::Dispensable;
        }
    }

    /// Returns the next message about a replica that has neither handles nor queued writes.
    pub(crate) const fn next_unused(&mut self, may_stay: bool) -> Option<Unused> {
        match self {
            Self::Reopened | Self::Closing => None,
            Self::Released if may_stay => None,
            Self::Open if may_stay => {
                *self = Self::Released;
                Some(Unused::Release)
            }
            Self::Open | Self::Released | Self::Dispensable => {
                *self = Self::Closing;
                Some(Unused::Close)
            }
        }
    }
}
