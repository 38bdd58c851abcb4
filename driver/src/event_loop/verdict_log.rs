//! Logs once why a handle does not work (INS-05).
//!
//! Handles are reviewed only after something has changed. The log has no timer of its own: reviews
//! run when the event loop's other timers fire, which is at least every 1.5 s.

use std::{sync::Arc, time::Duration};

use mosaik_proto::{
    Digest,
    inspect::{Role, Topic},
    internal::{Verdict, sorted::SortedMap},
    limits,
    node::NodeCore,
    time::{Instant, Now, earliest},
};

use crate::{eventual, functions, groups, streams, telemetry::id_names};

/// The delay between a change and the review, which combines the changes of that time.
const REVIEW_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of handles that one round reviews.
const HANDLES_PER_ROUND: usize = 32;

/// Reviews the node's handles, and logs each verdict that lasts for [`limits::PROBLEM_GRACE`].
pub(super) struct VerdictLog {
    streams: Arc<streams::registry::Registry>,
    functions: Arc<functions::registry::Registry>,
    groups: Arc<groups::registry::Registry>,
    eventual: Arc<eventual::Registry>,
    changed_at: Instant,
    /// When the next review starts.
    next: Option<Instant>,
    /// The handles that the current review has not reached.
    remaining: Vec<Topic>,
    /// The key of each group in the current review.
    keys: Vec<(Digest, [u8; 11])>,
    histories: SortedMap<(Role, Digest), History>,
}

#[derive(Clone, Copy, Default)]
struct History {
    has_worked: bool,
    /// The level of the current verdict, and since when it has held.
    current: Option<(Level, Instant)>,
    /// The highest level that was logged since the handle last worked.
    logged: Option<Level>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Info,
    Warn,
}

impl VerdictLog {
    pub(super) fn new(
        streams: &Arc<streams::registry::Registry>,
        functions: &Arc<functions::registry::Registry>,
        groups: &Arc<groups::registry::Registry>,
        eventual: &Arc<eventual::Registry>,
    ) -> Self {
        Self {
            streams: Arc::clone(streams),
            functions: Arc::clone(functions),
            groups: Arc::clone(groups),
            eventual: Arc::clone(eventual),
            changed_at: Instant::ZERO,
            next: None,
            remaining: Vec::new(),
            keys: Vec::new(),
            histories: SortedMap::new(),
        }
    }

    /// Schedules a review, because a verdict may have changed.
    pub(super) fn on_change(&mut self, now: Instant) {
        self.changed_at = now;
        self.next = earliest([self.next, Some(now + REVIEW_DELAY)]);
    }

    /// Starts a review if one is due, and continues the current one.
    pub(super) fn on_time(&mut self, node: &NodeCore, now: Now) {
        if self.remaining.is_empty() && self.next.take_if(|at| *at <= now.mono).is_some() {
            self.list_handles();
        }
        for _ in 0..HANDLES_PER_ROUND {
            let Some(handle) = self.remaining.pop() else { return };
            self.review(node, now, handle);
        }
    }

    fn list_handles(&mut self) {
        if self.streams.shared.has_departed() {
            return;
        }
        let mut all = self.streams.topics();
        all.extend(self.functions.topics().into_iter().filter(|it| it.role == Role::Caller));
        all.extend(self.groups.outlines());
        all.extend(self.eventual.topics());
        // The consumers of one stream share a verdict, which is that of one with a problem.
        let mut handles = SortedMap::<_, Topic>::new();
        for handle in all {
            let key = (handle.role, handle.id);
            if handles.get(&key).is_none_or(|known| known.problem.is_none()) {
                handles.insert(key, handle);
            }
        }
        self.histories.retain(|key, _| handles.contains_key(key));
        self.remaining = handles.into_values().collect();
        let key_of = |handle: &Topic| Some((handle.id, handle.membership.as_ref()?.key));
        self.keys = self.remaining.iter().filter_map(key_of).collect();
    }

    fn review(&mut self, node: &NodeCore, now: Now, mut handle: Topic) {
        let history = self.histories.entry((handle.role, handle.id)).or_default();
        // A subscription can begin and end between two reviews.
        history.has_worked |= handle.count > 0;
        let key = handle.membership.as_ref().map(|member| member.key);
        let same_key = self.keys.iter().filter(|(_, other)| Some(*other) == key);
        let same_key: Vec<_> = same_key.map(|(id, _)| *id).collect();
        handle.name = handle.name.or_else(|| id_names::of(&handle.id));
        let (level, why) = match Verdict::of(node, now, &handle, &same_key, history.has_worked) {
            Verdict::Works => return *history = History { has_worked: true, ..History::default() },
            Verdict::Waits(why) => (Level::Info, why),
            Verdict::Mismatch(why) => (Level::Warn, why),
        };
        let unchanged = history.current.filter(|(before, _)| *before == level);
        let since = unchanged.map_or(self.changed_at, |(_, since)| since);
        history.current = Some((level, since));
        if history.logged >= Some(level) {
            return;
        }
        let due = since + limits::PROBLEM_GRACE;
        if now.mono < due {
            self.next = earliest([self.next, Some(due)]);
            return;
        }
        history.logged = Some(level);
        let network = id_names::title(&self.streams.shared.network);
        let verdict = why.to_string().trim_end().replace(":\n- ", ": ").replace("\n- ", "\n");
        let verdict = verdict.replace('\n', "; ");
        match level {
            Level::Info => tracing::info!(%network, "still waiting for a peer: {verdict}"),
            Level::Warn => tracing::warn!(%network, "probable mistake: {verdict}"),
        }
    }
}
