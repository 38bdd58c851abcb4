//! Whether a replica in memory outlasts its handles (GRP-147, EVT-46).
//!
//! A replica that its driver has *released* hands its data over like one that closes. But it closes
//! only when the driver confirms that, so a new handle can take it back until then.

/// The progress of a release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Release {
    /// The replica has handles, or closes whatever happens to its data.
    #[default]
    None,
    /// The writes of the dropped handles are in flight, and decide whether there is anything to keep.
    Writing,
    /// The replica is passing its data on, and stays if that fails.
    HandingOver,
    /// The driver was told that the replica can close.
    Dispensable,
    /// The replica runs without handles.
    Idle,
}

/// The state that decides whether a replica without handles stays.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    pub(crate) release: Release,
    /// True once the replica was kept. It is not handed over again, because the next member to open
    /// it may be a short-lived process.
    pub(crate) is_kept: bool,
}

impl Retention {
    pub(crate) const KEPT: Self = Self { release: Release::Idle, is_kept: true };
    pub(crate) const HANDING_OVER: Self = Self { release: Release::HandingOver, is_kept: false };

    /// Ends the release. Returns true if it had begun to close the replica.
    pub(crate) fn end_release(&mut self) -> bool {
        matches!(core::mem::take(&mut self.release), Release::HandingOver | Release::Dispensable)
    }
}
