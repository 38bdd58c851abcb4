//! Records the state and activity of each host over time, for visualization.

mod html;

use std::{cell::RefCell, collections::VecDeque};

use mosaik_proto::{
    PeerId,
    groups::{Output, Status},
    ids::GroupId,
    internal::sorted::{SortedMap, sort},
    node::{Action, Event},
    raft::Role,
    streams::Change,
    time::Instant,
};

use crate::net::HostId;

/// The entry limit. Faults and state changes are kept until twice this limit.
const ENTRIES: usize = 20_000;
/// The last lines of the trace that are kept.
const TAIL: usize = 300;
/// Characters of an entry or a line that are kept.
const TEXT: usize = 600;
/// The interval covered by one bar of the throughput chart, in milliseconds.
const BAR_MS: u64 = 100;

thread_local! {
    /// The timeline that is being recorded. Scenarios make their worlds themselves, and a world stays on its thread.
    static RECORDING: RefCell<Option<Timeline>> = const { RefCell::new(None) };
}

/// The story of one world: faults, lives of processes, links, roles in a group, and work. Recording it does not change
/// the run.
///
/// ```no_run
/// use mosaik_sim::{Timeline, catch, scenario::Streams};
///
/// let (result, timeline) = Timeline::record(|| catch(|| Streams::new(7).run()));
/// std::fs::write("seed-7.html", timeline.to_html("streams, seed 7", &result))?;
/// # Ok::<_, std::io::Error>(())
/// ```
#[derive(Debug, Default)]
pub struct Timeline {
    lanes: SortedMap<HostId, Lane>,
    hosts: SortedMap<PeerId, HostId>,
    entries: Vec<Entry>,
    omitted: u64,
    tail: VecDeque<String>,
    end: Instant,
}

/// The timeline of one host.
#[derive(Debug, Default)]
struct Lane {
    /// Each phase with its beginning and its description.
    phases: Vec<(Instant, Phase, String)>,
    /// The group whose roles the phases show: the first that the process joined.
    group: Option<GroupId>,
    linked: Vec<PeerId>,
    /// Items delivered and commands applied, by bar.
    work: SortedMap<u64, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Down,
    Running,
    Blocked,
    Following,
    Leading,
}

#[derive(Debug)]
struct Entry {
    at: Instant,
    kind: Kind,
    /// The hosts concerned; none for the whole world.
    hosts: Vec<HostId>,
    text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Fault,
    Repair,
    State,
    Link,
    Note,
}

impl Timeline {
    /// Records the one world that `run` makes and runs on this thread, of either level.
    pub fn record<T>(run: impl FnOnce() -> T) -> (T, Self) {
        let outer = RECORDING.replace(Some(Self::default()));
        let result = run();
        (result, RECORDING.replace(outer).unwrap_or_default())
    }

    /// Changes the timeline that is being recorded, if there is one.
    pub(crate) fn with(change: impl FnOnce(&mut Self)) {
        RECORDING.with_borrow_mut(|timeline| timeline.as_mut().map(change));
    }

    /// Keeps a line of the trace for as long as it is among the last.
    pub(crate) fn line(&mut self, at: Instant, line: &str) {
        if self.tail.len() == TAIL {
            self.tail.pop_front();
        }
        self.tail.push_back(line[..line.floor_char_boundary(TEXT)].trim_end().to_owned());
        self.end = self.end.max(at);
    }

    pub(crate) fn event(&mut self, at: Instant, host: HostId, event: &Event) {
        let Event::LocalEntry(entry) = event else { return };
        self.hosts.insert(entry.id(), host);
        if self.lane(host).phases.last().is_none_or(|(_, phase, _)| *phase == Phase::Down) {
            self.enter(at, host, Phase::Running, format!("runs as {:?}", entry.id()));
        }
    }

    pub(crate) fn action(&mut self, at: Instant, host: HostId, action: &Action) {
        match action {
            Action::Stopped => self.ended(at, host),
            Action::Path { peer, rtt } => self.link(at, host, *peer, rtt.is_some()),
            Action::Deliver(delivery) => self.work(at, host, delivery.items),
            Action::Streams(Change::Gap { first, last, .. }) => {
                self.add(
                    at,
                    Kind::Note,
                    vec![host],
                    &format!("items {first} to {last} are missed"),
                );
            }
            Action::Group { group, output } => {
                let shown = *self.lane(host).group.get_or_insert(*group) == *group;
                match output {
                    Output::Apply(run) => self.work(at, host, run.count),
                    Output::Notice(notice) => {
                        self.add(at, Kind::Note, vec![host], &notice.to_string())
                    }
                    Output::Status(status) if shown => self.status(at, host, status),
                    Output::Closed if shown => {
                        self.enter(at, host, Phase::Running, "has left the group".into())
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }

    /// Records a trace note. Faults are parsed from their `Debug` text, so new ones need no code.
    pub(crate) fn note(&mut self, at: Instant, note: &str) {
        let mut pieces = note.split("HostId(");
        let (mut text, mut hosts) = (pieces.next().unwrap_or_default().to_owned(), Vec::new());
        for (number, rest) in pieces.filter_map(|piece| piece.split_once(')')) {
            hosts.extend(number.parse().map(HostId));
            text = format!("{text}h{number}{rest}");
        }
        let first = note.split([' ', '(']).next().unwrap_or_default();
        hosts.extend(first.strip_prefix('h').and_then(|number| number.parse().ok()).map(HostId));
        sort(&mut hosts);
        hosts.dedup();
        let kind = match first {
            "EarlyTimeout" => return,
            "Start" | "Mend" | "Calm" | "Join" => Kind::Repair,
            _ if text.ends_with("Mend)") => Kind::Repair,
            _ if first.starts_with(char::is_uppercase) => Kind::Fault,
            _ => Kind::Note,
        };
        self.add(at, kind, hosts, &text);
    }

    /// Notes that the process of a host is over.
    pub(crate) fn ended(&mut self, at: Instant, host: HostId) {
        let lane = self.lane(host);
        (lane.group, lane.linked) = Default::default();
        self.enter(at, host, Phase::Down, "is down".into());
    }

    fn lane(&mut self, host: HostId) -> &mut Lane {
        self.lanes.entry(host).or_default()
    }

    fn name(&self, peer: &PeerId) -> String {
        self.hosts.get(peer).map_or_else(|| format!("{peer:?}"), HostId::to_string)
    }

    fn status(&mut self, at: Instant, host: HostId, status: &Status) {
        let history =
            status.lineage.map(|it| format!(" in term {} of lineage {it:?}", status.term.0));
        let history = history.unwrap_or_default();
        let (phase, text) = match (&status.blocked, status.leader) {
            (Some(why), _) => (Phase::Blocked, format!("is blocked{history}: {why}")),
            _ if status.role == Role::Leader => (Phase::Leading, format!("leads{history}")),
            (None, leader) => {
                let leader = leader.map_or_else(|| "nobody".into(), |leader| self.name(&leader));
                (Phase::Following, format!("follows {leader}{history}"))
            }
        };
        self.enter(at, host, phase, text);
    }

    fn enter(&mut self, at: Instant, host: HostId, phase: Phase, text: String) {
        if self.lane(host).phases.last().is_none_or(|(.., before)| *before != text) {
            self.add(at, Kind::State, vec![host], &text);
            self.lane(host).phases.push((at, phase, text));
        }
    }

    fn link(&mut self, at: Instant, host: HostId, peer: PeerId, up: bool) {
        let linked = &mut self.lane(host).linked;
        if linked.contains(&peer) != up {
            linked.retain(|other| *other != peer);
            linked.extend(up.then_some(peer));
            let text =
                format!("link with {} is {}", self.name(&peer), if up { "up" } else { "down" });
            self.add(at, Kind::Link, vec![host], &text);
        }
    }

    fn work(&mut self, at: Instant, host: HostId, count: u32) {
        *self.lane(host).work.entry(at.as_millis() / BAR_MS).or_default() += u64::from(count);
    }

    fn add(&mut self, at: Instant, kind: Kind, hosts: Vec<HostId>, text: &str) {
        let room = if matches!(kind, Kind::Link | Kind::Note) { ENTRIES } else { 2 * ENTRIES };
        if self.entries.len() < room {
            self.entries.push(Entry { at, kind, hosts, text: text.chars().take(TEXT).collect() });
        } else {
            self.omitted += 1;
        }
    }
}
