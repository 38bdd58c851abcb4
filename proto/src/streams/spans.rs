//! The spans of traced items on their way to a consumer.

use super::{context::Cx, frames, outgoing_subscription::Outgoing};
use crate::{
    limits,
    trace::{SpanTable, wants_spans},
};

/// TRC-02: sends the spans of `count` items from `first` on, which are written next.
#[inline]
pub(super) fn send(
    spans: &SpanTable,
    (first, count): (u64, u32),
    to: &mut Outgoing,
    cx: &mut Cx<'_>,
) {
    if spans.is_empty() || !wants_spans(Some(&to.entry)) {
        return;
    }
    for spans in spans.range((0, first), count, first).chunks(limits::SPANS_PER_FRAME) {
        to.notify(frames::SPANS, &spans, cx);
    }
}
