//! The spans of traced commands, which go from caller to leader to all members beside the log (TRC-04).

use crate::{
    groups::{
        Index,
        bonds::frames::{Class, Frame},
        facts::Report,
        step::Step,
    },
    ids::PeerId,
    limits,
    raft::{Origin, Run},
    trace::{SpanTable, Spans, wants_spans},
};

/// The spans that one member knows. A command is named by its session and its number there, which no change of the
/// leader alters.
#[derive(Debug, Default)]
pub(in crate::groups) struct CommandSpans {
    /// Spans of this node's commands, by the numbers that the host gave them.
    own: SpanTable,
    by_session: SpanTable,
}

impl CommandSpans {
    /// True if there is no span to send or to report.
    pub(in crate::groups) fn is_empty(&self) -> bool {
        self.by_session.is_empty()
    }

    /// Takes spans from the host.
    pub(in crate::groups) fn on_own(&mut self, spans: Spans) {
        self.own.keep(0, spans);
    }

    /// Takes spans from another member.
    pub(in crate::groups) fn on_sent(&mut self, session: u64, spans: Spans) {
        self.by_session.keep(session, spans);
    }

    /// Notes the numbers in a session that the host's commands from `first` on were given.
    pub(super) fn on_numbered(&mut self, first: u64, count: u32, origin: Origin) {
        if !self.own.is_empty() {
            self.by_session.keep(origin.session, self.own.range((0, first), count, origin.number));
        }
    }

    /// Forgets all sessions, whose ids mean others in another lineage.
    pub(super) fn on_lineage_left(&mut self) {
        self.by_session = SpanTable::default();
    }

    /// Sends the spans of commands that are written to a member next. They are left out on a channel that is
    /// congested, so that they never cost a command its room.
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
            if step.bonds.debt(to, class) < limits::CHANNEL_DEBT / 2 {
                let spans = spans.to_vec();
                step.bonds.send(to, &Frame::Spans { class, lineage, session, spans }, step.cx);
            }
        }
    }

    /// Tells the host the spans of a run that it is about to apply, from the place `first` on.
    pub(super) fn report(&self, run: &Run, first: Index, step: &mut Step<'_, '_>) {
        if self.is_empty() {
            return;
        }
        let spans =
            self.by_session.range((run.origin.session, run.origin.number), run.count, first.0);
        let reports = &mut step.cx.shared.reports;
        if !spans.is_empty() && reports.len() < limits::SPANS_KEPT {
            reports.push_back(Report::Spans { group: step.group, spans });
        }
    }
}
