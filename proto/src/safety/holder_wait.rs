//! Delays a deletion for the holders of locks and ephemeral entries (GRP-136).
//!
//! A holder that is cut off would not hear of the deletion, and its lease would delay the next lock of
//! the name. The wait ends when all holders have just responded, or after
//! [`limits::HOLDER_WAIT`]. The leader meanwhile ends the sessions of those that do not respond.

use alloc::vec::Vec;

use crate::{
    core::{Core, Outbox},
    groups::OperatorError,
    ids::PeerId,
    limits,
    support::sorted::sort,
    time::Instant,
};

/// One wait for the holders. It emits one output at a time, and has a deadline if it emits none.
#[derive(Debug)]
pub struct HolderWait {
    me: PeerId,
    /// From this time, no further round of pings begins.
    until: Instant,
    state: State,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Paused { next_round: Instant },
    Listing,
    Pinging { peers: usize },
    Done,
}

/// An input of [`HolderWait`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The deadline has passed. The first one is due at once.
    Timeout,
    /// The response to [`Output::ListHolders`]. It may have duplicates, and this node.
    Holders(Vec<PeerId>),
    /// The response to [`Output::Ping`], with a result for each peer.
    Pinged(Vec<Result<(), OperatorError>>),
}

/// An output of [`HolderWait`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// List the nodes that have locks or ephemeral entries in the local replica.
    ListHolders,
    /// Ping these peers concurrently.
    Ping(Vec<PeerId>),
    /// The wait is over.
    Done,
}

impl HolderWait {
    /// Begins a wait on the node `me`.
    #[must_use]
    pub fn new(me: PeerId, now: Instant) -> Self {
        Self { me, until: now + limits::HOLDER_WAIT, state: State::Paused { next_round: now } }
    }

    fn on_holders(&mut self, mut peers: Vec<PeerId>, out: &mut Outbox<Output>) {
        sort(&mut peers);
        peers.dedup();
        peers.retain(|peer| *peer != self.me);
        if peers.is_empty() {
            return self.finish(out);
        }
        self.state = State::Pinging { peers: peers.len() };
        out.push(Output::Ping(peers));
    }

    fn finish(&mut self, out: &mut Outbox<Output>) {
        self.state = State::Done;
        out.push(Output::Done);
    }
}

impl Core for HolderWait {
    type Env<'a> = Instant;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, now: Instant, input: Input, out: &mut Outbox<Output>) {
        match (self.state, input) {
            (State::Paused { next_round }, Input::Timeout) if next_round <= now => {
                if now < self.until {
                    self.state = State::Listing;
                    out.push(Output::ListHolders);
                } else {
                    self.finish(out);
                }
            }
            (_, Input::Timeout) => {}
            (State::Listing, Input::Holders(peers)) => self.on_holders(peers, out),
            (State::Pinging { peers }, Input::Pinged(results)) => {
                debug_assert_eq!(results.len(), peers, "each ping has a result");
                // The deletion itself reports any other error.
                if results.contains(&Err(OperatorError::TimedOut)) {
                    // A request beyond the limit times out at once, so the rounds need a pause.
                    self.state = State::Paused { next_round: now + limits::COMMAND_RETRY };
                } else {
                    self.finish(out);
                }
            }
            (state, input) => debug_assert!(false, "{input:?} was not requested in {state:?}"),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self.state {
            State::Paused { next_round } => Some(next_round),
            State::Listing | State::Pinging { .. } | State::Done => None,
        }
    }
}
