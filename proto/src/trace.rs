//! Distributed tracing: the span contexts sent along with items, calls and commands
//! (`docs/spec/traces.md`).
//!
//! A span is sent in its own frame, just before its payload on the same channel, and only to peers
//! that advertise [`Abilities::SPANS`]. Logs, storage and all other peers therefore see the same
//! bytes with and without tracing.

use alloc::{collections::VecDeque, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    discovery::{Abilities, PeerEntry},
    limits,
    support::sorted::SortedMap,
};

/// The maximum encoded size of a list of [`limits::SPANS_PER_FRAME`] spans.
pub(crate) const LIST_BYTES: usize = 2 + limits::SPANS_PER_FRAME * (10 + 24);

/// The identity of a sampled span, as in W3C Trace Context.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpanContext {
    /// The id of the trace.
    pub trace: [u8; 16],
    /// The id of the span within the trace.
    pub span: [u8; 8],
}

/// Span contexts, each with the sequence number of its item or command.
pub type Spans = Vec<(u64, SpanContext)>;

/// TRC-01: returns true if the peer accepts tracing spans.
pub(crate) fn wants_spans(peer: Option<&PeerEntry>) -> bool {
    peer.is_some_and(|peer| peer.abilities().has(Abilities::SPANS))
}

/// The latest [`limits::SPANS_KEPT`] spans, keyed by a sequence (a subscription or client) and a
/// number within it.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct SpanTable {
    spans: SortedMap<(u64, u64), SpanContext>,
    /// Keys in the order of their arrival.
    order: VecDeque<(u64, u64)>,
}

impl SpanTable {
    /// Returns true if the table has no spans.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Stores spans of one sequence, evicting the oldest if the table is full (TRC-05).
    pub fn keep(&mut self, sequence: u64, spans: Spans) {
        for (number, span) in spans {
            if self.spans.insert((sequence, number), span).is_none() {
                self.order.push_back((sequence, number));
            }
            if self.order.len() > limits::SPANS_KEPT
                && let Some(oldest) = self.order.pop_front()
            {
                self.spans.remove(&oldest);
            }
        }
    }

    /// Removes and returns one span.
    pub fn take(&mut self, sequence: u64, number: u64) -> Option<SpanContext> {
        self.spans.remove(&(sequence, number))
    }

    /// Returns the spans of `count` numbers starting at `first`, renumbered so that `first` becomes
    /// `base`.
    pub(crate) fn range(&self, (sequence, first): (u64, u64), count: u32, base: u64) -> Spans {
        let range = (sequence, first)..(sequence, first.saturating_add(count.into()));
        self.spans
            .range(range)
            .map(|((_, number), span)| (base + (number - first), *span))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPAN: SpanContext = SpanContext { trace: [255; 16], span: [255; 8] };

    #[test]
    fn trc_05_the_oldest_spans_make_room() {
        let mut table = SpanTable::default();
        table.keep(9, alloc::vec![(5, SPAN), (7, SPAN), (8, SPAN)]);
        assert_eq!(table.range((9, 4), 4, 100), [(101, SPAN), (103, SPAN)]);
        table.keep(1, (1..limits::SPANS_KEPT as u64).map(|number| (number, SPAN)).collect());
        assert_eq!(table.range((9, 0), 10, 0), [(8, SPAN)]);
        assert_eq!((table.take(1, 1), table.take(1, 1)), (Some(SPAN), None));
    }

    #[test]
    fn the_longest_list_fits_its_frame() {
        let list = alloc::vec![(u64::MAX, SPAN); limits::SPANS_PER_FRAME];
        assert_eq!(crate::wire::encode(&list).len(), LIST_BYTES);
    }
}
