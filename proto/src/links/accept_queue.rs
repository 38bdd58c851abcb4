//! The order in which a listener serves connection attempts, and which of them it sheds (LINK-47).

use alloc::collections::VecDeque;

use crate::{limits, reach::race, time::Instant};

/// The connection attempts that wait for their handshake. `A` is the transport's handle of one.
#[derive(Debug)]
pub struct AcceptQueue<A> {
    /// With their times of arrival, the oldest first.
    waiting: VecDeque<(Instant, A)>,
    /// When the queue was last empty.
    busy_since: Instant,
}

/// What a listener does with a connection attempt.
#[derive(Debug, PartialEq, Eq)]
pub enum Turn<A> {
    /// Start its handshake, if the limits allow.
    Serve(A),
    /// Refuse it as busy, so that its dialler backs off.
    Refuse(A),
    /// Drop it without a response. A dialler that still waits sends it again.
    Ignore(A),
}

impl<A> AcceptQueue<A> {
    /// Adds an attempt that has just arrived.
    pub fn push(&mut self, attempt: A, now: Instant) {
        if self.waiting.is_empty() {
            self.busy_since = now;
        }
        self.waiting.push_back((now, attempt));
    }

    /// Removes the next attempt, and decides what happens to it.
    pub fn next_turn(&mut self, now: Instant) -> Option<Turn<A>> {
        let waited = now.since(self.waiting.front()?.0);
        if waited <= limits::ACCEPT_WAIT {
            return self.pop_oldest().map(Turn::Serve);
        }
        if self.waiting.len() > limits::ACCEPT_BACKLOG {
            // One burst ends by itself, so only lasting overload fails a dial before its timeout.
            if now.since(self.busy_since) > limits::ACCEPT_OVERLOAD {
                return self.pop_oldest().map(Turn::Refuse);
            }
            if waited > race::TIMEOUT {
                return self.pop_oldest().map(Turn::Ignore);
            }
        }
        // The diallers of the oldest attempts may give up before their handshakes end.
        self.waiting.pop_back().map(|(_, attempt)| Turn::Serve(attempt))
    }

    /// Removes the attempt that arrived first.
    pub fn pop_oldest(&mut self) -> Option<A> {
        self.waiting.pop_front().map(|(_, attempt)| attempt)
    }

    /// Returns true if no attempt is waiting.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

impl<A> Default for AcceptQueue<A> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), busy_since: Instant::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;
    use core::{iter, time::Duration};

    use super::*;

    const TICK: Duration = Duration::from_millis(1);

    fn burst(queue: &mut AcceptQueue<usize>, count: usize, now: Instant) {
        (0..count).for_each(|attempt| queue.push(attempt, now));
    }

    fn turns(queue: &mut AcceptQueue<usize>, now: Instant) -> Vec<Turn<usize>> {
        iter::from_fn(|| queue.next_turn(now)).collect()
    }

    #[test]
    fn link_47_a_listener_that_keeps_up_serves_in_order() {
        let mut queue = AcceptQueue::default();
        burst(&mut queue, 3, Instant::ZERO);
        let turns = turns(&mut queue, Instant::ZERO + limits::ACCEPT_WAIT);
        assert_eq!(turns, [0, 1, 2].map(Turn::Serve));
    }

    #[test]
    fn link_47_a_burst_is_served_newest_first_until_its_dials_time_out() {
        let mut queue = AcceptQueue::default();
        burst(&mut queue, 200, Instant::ZERO);
        let timeout = Instant::ZERO + race::TIMEOUT;
        assert_eq!(queue.next_turn(timeout), Some(Turn::Serve(199)));

        let kept = 199 - limits::ACCEPT_BACKLOG;
        let expected = (0..kept).map(Turn::Ignore).chain((kept..199).rev().map(Turn::Serve));
        assert_eq!(turns(&mut queue, timeout + TICK), expected.collect::<Vec<_>>());
    }

    #[test]
    fn link_47_only_lasting_overload_is_refused() {
        let mut queue = AcceptQueue::default();
        let overloaded = Instant::ZERO + limits::ACCEPT_OVERLOAD + TICK;
        burst(&mut queue, limits::ACCEPT_BACKLOG + 2, Instant::ZERO);
        let first = turns(&mut queue, overloaded);
        assert_eq!(first[..2], [0, 1].map(Turn::Refuse));
        assert!(first[2..].iter().all(|turn| matches!(turn, Turn::Serve(_))));

        // An empty queue has ended the overload.
        burst(&mut queue, 200, overloaded);
        let second = turns(&mut queue, overloaded + 2 * limits::ACCEPT_WAIT);
        assert!(second.iter().all(|turn| matches!(turn, Turn::Serve(_))));
    }
}
