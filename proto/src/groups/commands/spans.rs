//! Tracing spans of commands, propagated from the caller to the leader and all members outside the
//! log (TRC-04).

use crate::{
    groups::{
        Index, MachineOutput,
        bonds::frames::{Class, Frame},
        step_context::Step,
    },
    ids::PeerId,
    limits,
    raft::{Origin, Run},
    trace::{SpanTable, Spans, wants_spans},
};

/// The tracing spans known to one member. Commands are keyed by session and sequence number, which
/// survive leader changes.
#[derive(Debug, Default)]
pub(in crate::groups) struct CommandSpans {
    /// The spans of local commands, keyed by the driver's sequence numbers.
    own: SpanTable,
    by_session: SpanTable,
}

impl CommandSpans {
    /// True if there is no span to send or to report.
    pub(in crate::groups) fn is_empty(&self) -> bool {
        self.by_session.is_empty()
    }

    /// Stores the spans of local commands.
    pub(super) fn on_own(&mut self, spans: Spans) {
        self.own.keep(0, spans);
    }

    /// Stores the spans received from another member.
    pub(in crate::groups) fn on_sent(&mut self, session: u64, spans: Spans) {
        self.by_session.keep(session, spans);
    }

    /// Re-keys the spans of the local commands from `first` by the session sequence numbers that
    /// they were assigned.
    pub(super) fn on_numbered(&mut self, first: u64, count: u32, origin: Origin) {
        if !self.own.is_empty() {
            self.by_session.keep(origin.session, self.own.range((0, first), count, origin.number));
        }
    }

    /// Drops all spans keyed by session, because session ids are only valid within one lineage.
    pub(super) fn on_lineage_left(&mut self) {
        self.by_session = SpanTable::default();
    }

    /// Sends the spans of the commands that are about to be sent to a member. Spans are omitted on
    /// a congested channel, so they never displace commands.
    pub(in crate::groups) fn send(
        &self,
        (Origin { session, number }, count): (Origin, u32),
        (to, class): (&PeerId, Class),
        step: &mut Step<'_, '_>,
    ) {
        if self.is_empty() || !wants_spans(step.cx.env.catalog.get(to)) {
            return;
        }
        let Some(lineage) = step.lineage() else { return };
        for spans in
            self.by_session.range((session, number), count, number).chunks(limits::SPANS_PER_FRAME)
        {
            if step.bonds.undrained(to, class) < limits::CHANNEL_DEBT / 2 {
                let spans = spans.to_vec();
                step.bonds.send(to, &Frame::Spans { class, lineage, session, spans }, step.cx);
            }
        }
    }

    /// Reports to the driver the spans of the commands that it is about to apply, starting at index
    /// `first`.
    pub(super) fn report(&self, run: &Run, first: Index, step: &mut Step<'_, '_>) {
        if self.is_empty() {
            return;
        }
        let spans =
            self.by_session.range((run.origin.session, run.origin.number), run.count, first.0);
        if !spans.is_empty() && step.cx.shared.reports.len() < limits::SPANS_KEPT {
            step.cx.report(step.group, MachineOutput::Spans { spans });
        }
    }
}
