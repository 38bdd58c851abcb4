//! What a collection tells the group about one write, so that no failure goes unseen (GRP-70).

/// Returns true if a response, or the lack of one, means that the command may have been refused.
pub type IsRefusal = fn(Option<&[u8]>) -> bool;

/// The options of one write of a collection.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct WriteOptions {
    /// Set if the state machine may refuse the command after it was committed.
    pub is_refusal: Option<IsRefusal>,
    /// True for a write of a worker or a lock, such as a confirmation, which is no effect of a job.
    pub of_session: bool,
}
