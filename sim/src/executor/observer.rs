//! Feeds a node's events and actions to the trace and the checkers.

use std::fmt;

use mosaik_driver::conformance::Tap;
use mosaik_proto::{
    discovery::{Change, SearchEvent},
    groups::Output,
    node::{Action, Event},
    time::Now,
};

use super::shared_state::{Kernel, State};
use crate::{failure::Failure, net::Process};

/// A bond's ping and pong. Their number depends on how many hosts lead a group (GRP-61).
const PINGS: [&[u8]; 2] = [&[11, 0, 0, 0, 1, 0], &[11, 0, 0, 0, 1, 1]];
/// The header of a full frame of a path's trial (LINK-40).
const TRIAL: &[u8] = &[4, 0, 0, 0x40, 0];

/// A tap that traces and checks the events and actions of one node.
pub(super) struct Recorder {
    pub(super) kernel: Kernel,
    pub(super) process: Process,
    /// False if the tap only times the writes to a throttled disk.
    pub(super) observes: bool,
}

impl Tap for Recorder {
    fn event(&self, _: Now, event: &Event) {
        if !self.observes {
            return;
        }
        self.kernel.with(|state| {
            state.trace.event(state.now, self.process.host, event);
            if let Event::LocalEntry(entry) = event {
                state.trace.bytes(entry.digest().as_bytes());
            }
            // The driver dialled an address to learn who listens there.
            if let Event::Found(peers) = event {
                state.hosts[self.process.host.0].probes += peers.len() as u64;
            }
            // The probe of a candidate costs as much as a dial.
            if let Event::Search(SearchEvent::Identified(..)) = event {
                state.hosts[self.process.host.0].dials += 1;
            }
            if let Some(oracles) = &mut state.oracles {
                oracles.signals.event(state.now, self.process.host, event);
            }
            state.checkers.versions.event(self.process, event);
            let checked = match event {
                event if state.options.stamped => state.checkers.event(self.process, event),
                Event::LocalEntry(entry) => {
                    state.checkers.versions.signed(entry);
                    Ok(())
                }
                Event::Shutdown(tombstone) => {
                    state.checkers.shutdown(self.process, tombstone);
                    Ok(())
                }
                event => state.checkers.bounds.event(self.process, event),
            };
            check(state, checked);
        });
    }

    fn action(&self, _: Now, action: &Action) {
        if let Action::Group { output: Output::Persist { .. }, .. } = action {
            self.kernel.with(|state| {
                let device = &mut state.hosts[self.process.host.0].device;
                device.busy_until = Some(state.now + device.throttle);
            });
        }
        if !self.observes {
            return;
        }
        self.kernel.with(|state| {
            state.trace.action(state.now, self.process.host, action);
            let (now, process) = (state.now, self.process);
            let host = &mut state.hosts[process.host.0];
            match action {
                Action::Write { head, .. } if head.as_slice() == TRIAL => host.trial_frames += 1,
                Action::Write { head, body, .. } if !PINGS.contains(&head.as_slice()) => {
                    host.frame_bytes += (head.len() + body.len()) as u64
                }
                Action::OpenChannel { .. } => host.channels += 1,
                Action::Dial { .. } => host.dials += 1,
                _ => {}
            }
            if let Some(oracles) = &mut state.oracles {
                oracles.action(now, process.host, action);
            }
            let checked = match action {
                action if state.options.stamped => state.checkers.action(now, process, action),
                Action::Catalog(Change::Entry { entry, .. }) => {
                    state.checkers.versions.seen(process, entry)
                }
                Action::Catalog(Change::Gone { peer, .. }) => {
                    state.checkers.versions.gone(process, *peer);
                    Ok(())
                }
                action => state.checkers.bounds.action(process, action),
            };
            check(state, checked);
        });
    }
}

fn check(state: &mut State, checked: Result<(), String>) {
    if let Err(what) = checked {
        state.fail(Failure::Safety(what));
    }
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").field("process", &self.process).finish_non_exhaustive()
    }
}
