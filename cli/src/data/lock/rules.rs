//! The decisions of the supervisor, as a state machine without I/O.
//!
//! The lock is released only after [`Action::Finish`], and SIGKILL is sent only when the lease is ending.

use std::{collections::BTreeSet, time::Duration};

use libc::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use serde::{Deserialize, Serialize};

/// The time after which a message lists the remaining processes of the command.
const EXPLAIN_AFTER: Duration = Duration::from_secs(10);
/// How long the processes that a failed command leaves may run before they get SIGTERM. A `tee` is still
/// writing the error, and the children of `timeout` have had a signal already.
const FAILURE_GRACE: Duration = Duration::from_secs(5);

/// The supervision of one command. Its times are uptimes of the host.
pub(super) struct Supervision {
    state: State,
    ttl: Duration,
    /// When the lease may expire.
    until: Duration,
    /// The signals that `mosaik lock` has received.
    signals: BTreeSet<i32>,
    /// True once the process group has got SIGINT, as from Ctrl-C.
    is_job_interrupted: bool,
    /// True once the command is known to have left no process.
    have_all_ended: bool,
}

#[derive(Clone, Copy)]
enum State {
    Running,
    /// The command has ended. A signal to the process group may have ended it before `mosaik lock` could
    /// report that signal.
    Ended(Exit),
    /// The command has failed or was interrupted, and the lock is kept until its descendants have ended too.
    Draining {
        command: Exit,
        terminate_at: Duration,
        explain_at: Option<Duration>,
    },
    /// The lease is ending, and all processes have got SIGTERM.
    Stopping,
    Finished,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Instruction(Instruction),
    CommandEnded(Exit),
    /// The command and all its descendants have ended.
    AllEnded,
    /// A [`period`] has passed, and no instruction is waiting.
    Tick,
}

/// A message from `mosaik lock`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Instruction {
    /// The lease may expire at this time.
    Until(Duration),
    Signal {
        number: i32,
        scope: Scope,
    },
    /// Answers [`Report::CommandEnded`]: every earlier signal has been sent as an instruction.
    NoMoreSignals,
    /// The lease will not be renewed again. The end of `mosaik lock` means the same.
    Stop,
}

/// The processes that a signal is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Scope {
    /// The command alone.
    Command,
    /// The command, and its descendants in the process group.
    Descendants,
    /// The process group, which has already received it.
    Group,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Forwards the signal to its targets, except those that have received it with the group.
    PassOn {
        number: i32,
        scope: Scope,
    },
    /// Sends SIGTERM to the orphans that have had no request to stop.
    TerminateOrphans,
    /// Sends [`Report::WaitingFor`].
    ExplainWait,
    TerminateAll,
    KillAll,
    /// Sends [`Report::CommandEnded`].
    AskForSignals,
    /// Sends [`Report::Finished`], and exits.
    Finish(Exit),
}

/// A message to `mosaik lock`.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    CommandEnded,
    /// A list of the processes for which the lock is kept.
    WaitingFor(String),
    Finished(Exit),
}

/// How the command has ended, or how `mosaik lock` is to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Exit {
    Code(u8),
    Signal(i32),
    LockLost,
}

impl Supervision {
    /// Returns `None` if too little of the lease is left to start a command.
    pub(super) fn new(now: Duration, ttl: Duration, until: Duration) -> Option<Self> {
        let signals = BTreeSet::new();
        let new = Self {
            state: State::Running,
            ttl,
            until,
            signals,
            is_job_interrupted: false,
            have_all_ended: false,
        };
        (!new.is_time_to_terminate(now)).then_some(new)
    }

    pub(super) fn handle(&mut self, now: Duration, event: Event, out: &mut Vec<Action>) {
        match (event, self.state) {
            (_, State::Finished) => {}
            (Event::Instruction(Instruction::Until(until)), _) => self.until = until,
            (Event::Instruction(Instruction::Signal { number, scope }), _) => {
                self.signals.insert(number);
                self.is_job_interrupted |= number == SIGINT && scope == Scope::Group;
                out.push(Action::PassOn { number, scope });
            }
            (Event::Instruction(Instruction::NoMoreSignals), _) => self.finish_or_drain(now, out),
            (Event::Instruction(Instruction::Stop), _) => self.stop(now, out),
            (Event::CommandEnded(exit), State::Running) => {
                self.state = State::Ended(exit);
                out.push(Action::AskForSignals);
            }
            (Event::AllEnded, State::Draining { command, .. }) => {
                self.finish(self.exit_after(command), out);
            }
            (Event::AllEnded, State::Stopping) => self.finish(Exit::LockLost, out),
            (Event::AllEnded, State::Ended(_)) => self.have_all_ended = true,
            (Event::CommandEnded(_) | Event::AllEnded, _) => {}
            (Event::Tick, State::Stopping) => self.stop(now, out),
            (Event::Tick, _) if self.is_time_to_terminate(now) => self.stop(now, out),
            (Event::Tick, State::Draining { command, terminate_at, explain_at }) => {
                if terminate_at <= now || self.is_interrupted(command) {
                    out.push(Action::TerminateOrphans);
                }
                if explain_at.is_some_and(|time| time <= now) {
                    self.state = State::Draining { command, terminate_at, explain_at: None };
                    out.push(Action::ExplainWait);
                }
            }
            (Event::Tick, State::Running | State::Ended(_)) => {}
        }
    }

    /// Returns true if [`Event::AllEnded`] is awaited.
    pub(super) const fn awaits_descendants(&self) -> bool {
        matches!(
            self.state,
            State::Ended(Exit::Code(1..)) | State::Draining { .. } | State::Stopping
        )
    }

    fn finish_or_drain(&mut self, now: Duration, out: &mut Vec<Action>) {
        let State::Ended(command) = self.state else { return };
        if self.is_interrupted(command) {
            out.push(Action::TerminateOrphans);
        } else if command == Exit::Code(0) || self.have_all_ended {
            // A command that succeeds may leave a daemon behind on purpose.
            return self.finish(command, out);
        }
        let explain_at = Some(now + EXPLAIN_AFTER);
        self.state = State::Draining { command, terminate_at: now + FAILURE_GRACE, explain_at };
    }

    fn is_interrupted(&self, command: Exit) -> bool {
        matches!(command, Exit::Signal(_)) || self.signals.iter().copied().any(is_request_to_stop)
    }

    /// A shell continues its script unless its child has died of the signal that both have got.
    fn exit_after(&self, command: Exit) -> Exit {
        let code = match command {
            Exit::Code(code) => code,
            Exit::Signal(number) => exit_code(number),
            Exit::LockLost => return command,
        };
        if self.is_job_interrupted && code != 0 {
            return Exit::Signal(SIGINT);
        }
        let received = self.signals.iter().find(|number| exit_code(**number) == code);
        received.map_or(Exit::Code(code), |number| Exit::Signal(*number))
    }

    fn stop(&mut self, now: Duration, out: &mut Vec<Action>) {
        self.finish_or_drain(now, out);
        if matches!(self.state, State::Running | State::Draining { .. }) {
            self.state = State::Stopping;
            out.push(Action::TerminateAll);
        }
        if matches!(self.state, State::Stopping) && now + self.ttl / 10 >= self.until {
            out.push(Action::KillAll);
        }
    }

    fn finish(&mut self, exit: Exit, out: &mut Vec<Action>) {
        self.state = State::Finished;
        out.push(Action::Finish(exit));
    }

    /// `mosaik lock` sends [`Instruction::Stop`] at a quarter of the TTL, unless it is paused.
    fn is_time_to_terminate(&self, now: Duration) -> bool {
        now + self.ttl / 6 >= self.until
    }
}

/// Returns the time between two checks of a lease.
pub(super) fn period(ttl: Duration) -> Duration {
    (ttl / 40).min(Duration::from_millis(250))
}

/// Returns the scope of a signal that was sent to `mosaik lock` alone.
pub(super) const fn scope_of(signal: i32, is_terminal_closed: bool) -> Scope {
    // Any other SIGHUP may ask a server to reload, and would kill its workers.
    if is_request_to_stop(signal) && (signal != SIGHUP || is_terminal_closed) {
        Scope::Descendants
    } else {
        Scope::Command
    }
}

pub(super) const fn is_request_to_stop(signal: i32) -> bool {
    matches!(signal, SIGINT | SIGTERM | SIGHUP | SIGQUIT)
}

/// Returns the exit code by which shells report a signal.
pub(super) fn exit_code(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests {
    use libc::{SIGKILL, SIGUSR1};

    use super::*;

    const TTL: Duration = Duration::from_secs(60);
    const ANSWER: Event = Event::Instruction(Instruction::NoMoreSignals);

    fn start() -> Supervision {
        Supervision::new(Duration::ZERO, TTL, TTL).unwrap()
    }

    fn at(supervision: &mut Supervision, second: u64, events: &[Event]) -> Vec<Action> {
        let mut out = Vec::new();
        for event in events {
            supervision.handle(Duration::from_secs(second), *event, &mut out);
        }
        out
    }

    const fn signal(number: i32, scope: Scope) -> Event {
        Event::Instruction(Instruction::Signal { number, scope })
    }

    #[test]
    fn the_result_does_not_depend_on_whether_the_signal_or_the_exit_is_seen_first() {
        use Exit::{Code, Signal};
        for (signal, command, expected) in [
            (signal(SIGINT, Scope::Group), Code(130), Signal(SIGINT)),
            (signal(SIGINT, Scope::Group), Code(1), Signal(SIGINT)),
            (signal(SIGINT, Scope::Group), Code(0), Code(0)),
            (signal(SIGINT, Scope::Descendants), Code(1), Code(1)),
            (signal(SIGTERM, Scope::Group), Code(9), Code(9)),
            (signal(SIGTERM, Scope::Descendants), Signal(SIGTERM), Signal(SIGTERM)),
            (signal(SIGUSR1, Scope::Command), Signal(SIGKILL), Code(137)),
        ] {
            let end = Event::CommandEnded(command);
            for events in [[signal, end, ANSWER], [end, signal, ANSWER]] {
                let mut supervision = start();
                assert_eq!(
                    at(&mut supervision, 0, &events).last(),
                    Some(&Action::TerminateOrphans)
                );
                assert_eq!(at(&mut supervision, 0, &[Event::AllEnded]), [Action::Finish(expected)]);
            }
        }
    }

    #[test]
    fn a_cleanup_is_not_killed_while_the_lease_is_renewed() {
        let mut supervision = start();
        let end = Event::CommandEnded(Exit::Signal(SIGTERM));
        at(&mut supervision, 0, &[signal(SIGTERM, Scope::Descendants), end, ANSWER]);
        let mut actions = Vec::new();
        for second in 0..=1_000 {
            let renewal = Event::Instruction(Instruction::Until(Duration::from_secs(second) + TTL));
            actions.extend(at(&mut supervision, second, &[renewal, Event::Tick]));
        }
        actions.retain(|action| *action != Action::TerminateOrphans);
        assert_eq!(actions, [Action::ExplainWait]);
        assert_eq!(at(&mut supervision, 1_050, &[Event::Tick]), [Action::TerminateAll]);
        assert_eq!(at(&mut supervision, 1_054, &[Event::Tick]), [Action::KillAll]);
    }

    #[test]
    fn a_stopped_command_has_the_rest_of_the_lease() {
        let mut supervision = start();
        assert_eq!(
            at(&mut supervision, 1, &[Event::Instruction(Instruction::Stop)]),
            [Action::TerminateAll]
        );
        assert_eq!(at(&mut supervision, 53, &[Event::Tick]), []);
        assert_eq!(at(&mut supervision, 54, &[Event::Tick]), [Action::KillAll]);
        let ends = [Event::CommandEnded(Exit::Code(0)), Event::AllEnded];
        assert_eq!(at(&mut supervision, 54, &ends), [Action::Finish(Exit::LockLost)]);
    }

    #[test]
    fn a_command_that_has_succeeded_keeps_its_code_and_its_daemon() {
        for (second, last) in
            [(0, ANSWER), (0, Event::Instruction(Instruction::Stop)), (59, Event::Tick)]
        {
            let actions = at(&mut start(), second, &[Event::CommandEnded(Exit::Code(0)), last]);
            assert_eq!(actions, [Action::AskForSignals, Action::Finish(Exit::Code(0))]);
        }
    }

    #[test]
    fn a_failed_command_keeps_its_code_unless_the_loss_of_the_lock_stops_a_child() {
        let failed = Event::CommandEnded(Exit::Code(3));
        for loss in [Event::Instruction(Instruction::Stop), Event::Tick] {
            for (events, exit) in [
                ([failed, Event::AllEnded, loss], Exit::Code(3)),
                ([failed, loss, Event::AllEnded], Exit::LockLost),
            ] {
                assert_eq!(at(&mut start(), 59, &events).last(), Some(&Action::Finish(exit)));
            }
        }
    }

    #[test]
    fn a_failed_command_keeps_the_lock_until_its_children_have_ended() {
        let failed = Event::CommandEnded(Exit::Code(3));
        for exit in [Exit::Code(3), Exit::LockLost] {
            let mut supervision = start();
            assert_eq!(at(&mut supervision, 0, &[failed, ANSWER]), [Action::AskForSignals]);
            assert_eq!(at(&mut supervision, 4, &[Event::Tick]), []);
            assert_eq!(at(&mut supervision, 5, &[Event::Tick]), [Action::TerminateOrphans]);
            if exit == Exit::LockLost {
                assert_eq!(
                    at(&mut supervision, 54, &[Event::Tick]),
                    [Action::TerminateAll, Action::KillAll]
                );
            }
            assert_eq!(at(&mut supervision, 54, &[Event::AllEnded]), [Action::Finish(exit)]);
        }
    }

    #[test]
    fn no_command_starts_at_the_end_of_a_lease() {
        assert!(Supervision::new(Duration::from_secs(50), TTL, TTL).is_none());
    }
}
