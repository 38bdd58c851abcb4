//! Decides whether a request is retried, and which error it returns otherwise (JSON-05).
//!
//! The core has no clock and does no I/O. [`Run`](super::run::Run) feeds it.

#[cfg(test)]
mod tests;

use std::time::Duration;

use mosaik_proto::PeerId;

use crate::error::{Error, ErrorKind, Reason, unknown_outcome};

/// The time beyond the timeout for the response to a repeated write. Without it, a write that every
/// node refuses would have an unknown outcome whenever its last attempt is in flight.
const OVERTIME: Duration = Duration::from_secs(2);

/// The attempts of one request, the first of which has begun.
#[derive(Clone, Debug)]
pub(super) struct Retries {
    effect: Effect,
    attempt: Attempt,
    earlier: Earlier,
    /// The nodes that have failed the request. Those that did not answer are unknown, and count as one.
    tried: Vec<Option<PeerId>>,
}

/// What a request does if it is executed several times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Nothing, as for a read or a dry run.
    None,
    /// The same as if it were executed once.
    Once,
    EachTime,
}

/// The state of the current attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    /// It cannot have changed anything.
    Harmless,
    /// A node responds, but has not begun the read.
    Held,
    /// A node may be executing the write.
    Sent,
    /// Like `Sent`, after the timeout.
    Overtime,
}

/// The result of the earlier attempts.
#[derive(Clone, Debug)]
enum Earlier {
    None,
    /// They changed nothing, and this is the last reason.
    Failed(Error),
    /// One may have been applied, or may still be. The text says why it has no result.
    InDoubt(String),
}

#[derive(Clone, Debug)]
pub(super) enum Event {
    /// The node of a read has sent a heartbeat, but has not begun.
    Held,
    /// The node of a read has begun.
    Opened,
    /// The upload of a write is about to be completed.
    Sent,
    Setback(Setback),
    /// A node may yet serve the name. The error says why none does, if that is known.
    NameChecked(Option<Error>),
    Timeout,
    /// The request has to end, whether or not it could be repeated.
    Aborted(Error),
}

/// Why an attempt has failed.
#[derive(Clone, Debug, derive_more::From)]
pub(super) enum Setback {
    /// The node has answered with an error that other nodes would give too.
    #[from]
    Final(Error),
    /// The node has recorded this error under the id of the write, so it is the result of every attempt.
    Recorded(Error),
    /// The node has answered that it cannot execute the request at present.
    Refused(Error, PeerId),
    /// The node has answered that it does not know this form of request. Others may.
    Unsupported(Error, PeerId),
    /// The call has ended without an answer. The error applies if the node lacked the whole request.
    Interrupted(Error),
    /// No node was connected.
    NoNode,
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    /// Continue the current attempt.
    Continue,
    /// Continue it, with a new timeout.
    Extend(Duration),
    /// Begin the next attempt at once.
    Retry,
    /// Begin the next attempt after a short pause.
    Pause,
    /// Find out whether waiting for a node can help. Report `NameChecked`, or else `Aborted`.
    CheckName,
    Fail(Error),
    /// Fail because a node has held the read until the timeout.
    FailUnconfirmed,
    /// Fail because no node has answered before the timeout.
    FailUnanswered,
}

impl Retries {
    pub(super) const fn new(effect: Effect) -> Self {
        Self { effect, attempt: Attempt::Harmless, earlier: Earlier::None, tried: Vec::new() }
    }

    pub(super) fn handle(&mut self, event: Event) -> Action {
        match event {
            Event::Held => self.enter(Attempt::Held),
            Event::Opened => self.enter(Attempt::Harmless),
            Event::Sent if self.effect == Effect::None => Action::Continue,
            Event::Sent => self.enter(Attempt::Sent),
            Event::Setback(setback) => self.on_setback(setback),
            Event::NameChecked(reason) => {
                if let Some(reason) = reason {
                    self.remember(reason);
                }
                Action::Pause
            }
            Event::Timeout => self.on_timeout(),
            Event::Aborted(error) if self.is_sent() => Action::Fail(unknown_outcome(cause(&error))),
            Event::Aborted(error) => self.fail(error),
        }
    }

    /// Returns why the last attempt has failed, if no attempt can have changed anything.
    pub(super) const fn last_error(&self) -> Option<&Error> {
        match &self.earlier {
            Earlier::Failed(error) => Some(error),
            Earlier::None | Earlier::InDoubt(_) => None,
        }
    }

    /// Returns true if an earlier attempt may have been applied, or may still be.
    pub(super) const fn is_in_doubt(&self) -> bool {
        matches!(self.earlier, Earlier::InDoubt(_))
    }

    const fn is_sent(&self) -> bool {
        matches!(self.attempt, Attempt::Sent | Attempt::Overtime)
    }

    const fn enter(&mut self, attempt: Attempt) -> Action {
        self.attempt = attempt;
        Action::Continue
    }

    fn on_setback(&mut self, setback: Setback) -> Action {
        let is_in_doubt = self.is_in_doubt();
        let action = match setback {
            Setback::Final(error) if error.kind() == ErrorKind::UnknownOutcome => {
                self.on_unknown_outcome(error)
            }
            Setback::Final(error) => self.fail(error),
            Setback::Recorded(error) => Action::Fail(error),
            Setback::Refused(error, node) => self.retry(error, Some(node)),
            Setback::Unsupported(error, node) if is_in_doubt => self.retry(error, Some(node)),
            Setback::Unsupported(error, _) => Action::Fail(error),
            Setback::Interrupted(error) if self.is_sent() => self.on_doubt(cause(&error)),
            Setback::Interrupted(error) if error.kind() == ErrorKind::Unavailable => {
                self.retry(error, None)
            }
            Setback::Interrupted(error) => self.fail(error),
            Setback::NoNode if self.is_sent() => self.on_doubt("the serving node was lost".into()),
            Setback::NoNode => Action::CheckName,
        };
        self.attempt = Attempt::Harmless;
        action
    }

    /// Handles a node's answer that it does not know the outcome itself.
    fn on_unknown_outcome(&mut self, error: Error) -> Action {
        match self.effect {
            // The node knows more, for example that a part was applied.
            Effect::Once if !error.has(Reason::Unconfirmed) => self.on_doubt(cause(&error)),
            Effect::Once => self.on_doubt("the serving node could not confirm it".into()),
            Effect::None | Effect::EachTime => Action::Fail(error),
        }
    }

    /// Handles an attempt that may have been applied.
    fn on_doubt(&mut self, cause: String) -> Action {
        if self.effect == Effect::EachTime || self.attempt == Attempt::Overtime {
            return Action::Fail(unknown_outcome(cause));
        }
        self.earlier = Earlier::InDoubt(cause);
        self.next_attempt(None)
    }

    /// Handles an attempt that has changed nothing, and that another node may complete.
    fn retry(&mut self, error: Error, node: Option<PeerId>) -> Action {
        if self.attempt == Attempt::Overtime {
            return self.fail(error);
        }
        self.remember(error);
        self.next_attempt(node)
    }

    fn remember(&mut self, error: Error) {
        if !matches!(self.earlier, Earlier::InDoubt(_)) {
            self.earlier = Earlier::Failed(error);
        }
    }

    fn next_attempt(&mut self, failed: Option<PeerId>) -> Action {
        if self.tried.contains(&failed) {
            return Action::Pause;
        }
        self.tried.push(failed);
        Action::Retry
    }

    fn on_timeout(&mut self) -> Action {
        match (self.attempt, &self.earlier) {
            (Attempt::Sent, Earlier::Failed(_) | Earlier::InDoubt(_)) => {
                self.attempt = Attempt::Overtime;
                Action::Extend(OVERTIME)
            }
            (Attempt::Sent | Attempt::Overtime, _) => {
                Action::Fail(unknown_outcome("the request timed out"))
            }
            (_, Earlier::InDoubt(cause)) => Action::Fail(unknown_outcome(format_args!(
                "{cause}, and no node has confirmed it in time"
            ))),
            (_, Earlier::Failed(error)) => Action::Fail(error.clone()),
            (Attempt::Held, Earlier::None) => Action::FailUnconfirmed,
            (Attempt::Harmless, Earlier::None) => Action::FailUnanswered,
        }
    }

    /// Fails with an error that is true of the current attempt, but says nothing about earlier ones.
    fn fail(&self, error: Error) -> Action {
        Action::Fail(match &self.earlier {
            Earlier::InDoubt(first) => unknown_outcome(format_args!(
                "{first}, and a repetition failed ({})",
                cause(&error)
            )),
            Earlier::None | Earlier::Failed(_) => error,
        })
    }
}

/// Returns the message of an error without its claim about the outcome.
fn cause(error: &Error) -> String {
    error.message().replace("; nothing changed", "")
}
