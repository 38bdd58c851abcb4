//! Checks the core against a model, for every sequence of events up to a length.

use super::*;

const DEPTH: usize = 6;

/// What has really happened, as far as the events show.
#[derive(Clone, Default)]
struct Model {
    phase: Phase,
    /// The ended attempts that a node may have executed.
    executed: u32,
    timeouts: u32,
    /// The attempts that began without a pause.
    hasty: u32,
    events: Vec<Event>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    Unsent,
    Sent,
    CheckingName,
    Pausing,
}

fn error(kind: ErrorKind) -> Error {
    Error::new(kind, "it failed; nothing changed")
}

fn node(number: u8) -> PeerId {
    PeerId::from_bytes([number; 32])
}

fn possible_events(phase: Phase, effect: Effect) -> Vec<Event> {
    let mut events = vec![Event::Timeout, Event::Aborted(error(ErrorKind::NotPermitted))];
    let mut setbacks = vec![
        Setback::Final(error(ErrorKind::Conflict)),
        Setback::Refused(error(ErrorKind::Unavailable), node(1)),
        Setback::Refused(error(ErrorKind::Unavailable), node(2)),
        Setback::Unsupported(error(ErrorKind::Invalid), node(1)),
        Setback::Interrupted(error(ErrorKind::Unavailable)),
        Setback::Interrupted(error(ErrorKind::NotPermitted)),
        Setback::NoNode,
    ];
    match phase {
        Phase::Unsent if effect == Effect::None => events.extend([Event::Held, Event::Sent]),
        Phase::Unsent => events.push(Event::Sent),
        Phase::Sent if effect == Effect::None => {}
        Phase::Sent => setbacks.push(Setback::Final(unknown_outcome("the leader was lost"))),
        Phase::CheckingName => {
            setbacks.clear();
            events.extend([None, Some(error(ErrorKind::Unavailable))].map(Event::NameChecked));
        }
        Phase::Pausing => setbacks.clear(),
    }
    events.extend(setbacks.into_iter().map(Event::Setback));
    events
}

impl Model {
    fn observe(&mut self, event: &Event) {
        let is_unanswered = match event {
            Event::Sent => {
                self.phase = Phase::Sent;
                false
            }
            Event::Setback(Setback::Final(error)) => error.kind() == ErrorKind::UnknownOutcome,
            Event::Setback(Setback::Interrupted(_) | Setback::NoNode) => true,
            _ => false,
        };
        if matches!(event, Event::Setback(_)) {
            self.executed += u32::from(is_unanswered && self.phase == Phase::Sent);
            self.phase = Phase::Unsent;
        }
        self.timeouts += u32::from(matches!(event, Event::Timeout));
        self.events.push(event.clone());
    }

    /// Checks an action, and returns the phases that can follow it.
    fn check(&mut self, effect: Effect, action: &Action) -> Vec<Phase> {
        let events = &self.events;
        let may_be_applied =
            effect != Effect::None && (self.executed > 0 || self.phase == Phase::Sent);
        if matches!(action, Action::Retry | Action::Pause | Action::CheckName) {
            assert!(effect != Effect::EachTime || !may_be_applied, "applied twice: {events:?}");
            assert_eq!(self.timeouts, 0, "an attempt after the timeout: {events:?}");
        }
        match action {
            Action::Continue | Action::Extend(_) => {
                assert!(self.timeouts <= u32::from(may_be_applied), "no end: {events:?}");
                vec![self.phase]
            }
            Action::Retry => {
                self.hasty += 1;
                assert!(self.hasty <= 3, "more than one for each node, and a lost one: {events:?}");
                vec![Phase::Unsent]
            }
            Action::Pause => vec![Phase::Pausing, Phase::Unsent],
            Action::CheckName => vec![Phase::CheckingName],
            Action::Fail(error) => {
                let is_unknown = error.kind() == ErrorKind::UnknownOutcome;
                assert_eq!(is_unknown, may_be_applied, "{error}: {events:?}");
                assert_eq!(error.message().contains("nothing changed"), !is_unknown, "{error}");
                Vec::new()
            }
            Action::FailUnconfirmed | Action::FailUnanswered => {
                assert!(!may_be_applied, "{events:?}");
                Vec::new()
            }
        }
    }
}

fn explore(core: &Retries, model: &Model) {
    if model.events.len() == DEPTH {
        return;
    }
    for event in possible_events(model.phase, core.effect) {
        let mut core = core.clone();
        let mut model = model.clone();
        model.observe(&event);
        let action = core.handle(event);
        for phase in model.check(core.effect, &action) {
            explore(&core, &Model { phase, ..model.clone() });
        }
    }
}

#[test]
fn json_05_no_write_is_applied_twice_and_an_outcome_is_unknown_only_if_it_is() {
    for effect in [Effect::None, Effect::Once, Effect::EachTime] {
        explore(&Retries::new(effect), &Model::default());
    }
}

#[test]
fn json_05_a_request_that_can_be_repeated_outlasts_lost_nodes() {
    for effect in [Effect::None, Effect::Once] {
        let mut core = Retries::new(effect);
        for _ in 0..5 {
            core.handle(Event::Sent);
            let lost = Setback::Interrupted(error(ErrorKind::Unavailable));
            assert!(matches!(core.handle(Event::Setback(lost)), Action::Retry | Action::Pause));
        }
    }
}

#[test]
fn json_37_a_batch_in_doubt_waits_for_a_node_that_knows_batches() {
    let old_node = Event::Setback(Setback::Unsupported(error(ErrorKind::Invalid), node(1)));
    let mut core = Retries::new(Effect::Once);
    assert!(matches!(core.clone().handle(old_node.clone()), Action::Fail(_)));
    core.handle(Event::Sent);
    core.handle(Event::Setback(Setback::Interrupted(error(ErrorKind::Unavailable))));
    assert!(matches!(core.handle(old_node), Action::Retry));
}
