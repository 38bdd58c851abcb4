//! A soak test in which real processes use every kind of collection while they are killed and
//! restarted.
//!
//! This crate depends on no async runtime, so the caller supplies the member program, such as the
//! `soak_collections` example. The parent and the members use a line protocol:
//!
//! | to a member | meaning |
//! |---|---|
//! | `known ADDRESS` | the address of another member |
//! | `write` | start writing |
//! | `over` | stop writing |
//!
//! | from a member | meaning |
//! |---|---|
//! | `at ADDRESS` | the member's address |
//! | `online` | all of its collections are online |
//! | `event HEX` | a collection kind and an [`Event`] |

use std::{
    collections::BTreeMap,
    fmt, fs,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use mosaik_proto::{internal::sorted::SortedMap, rng::Rng, wire};

use super::{Checked, Event, History, Kind};
use crate::{cluster::lock, failure::Failure, scenario::generator, swarm::millis};

/// The interval at which members are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long all members must report the same versions before the run ends.
const STABLE_PERIOD: Duration = Duration::from_secs(2);

/// Parameters of a run.
#[derive(Clone, Debug)]
pub struct Soak {
    /// Members that write.
    pub writers: usize,
    /// Members that only read.
    pub readers: usize,
    /// The duration of the phase in which members are killed.
    pub time: Duration,
    /// The longest time in milliseconds from one kill to the next, and for which a member stays away.
    pub pauses: (u64, u64),
    /// The seed of the schedule.
    pub seed: u64,
    /// How long members may take to be online, and to agree in the end.
    pub settle: Duration,
    /// The directory for the data and the logs of members.
    pub dir: PathBuf,
}

/// The parameters for starting a member process.
#[derive(Clone, Debug)]
pub struct Start {
    /// The member's data directory.
    pub dir: PathBuf,
    /// True if it may write.
    pub writes: bool,
    /// The seed of its writes; each start has another.
    pub seed: u64,
}

impl Start {
    /// The command that starts the example `soak_collections`, in a network of this name.
    #[must_use]
    pub fn command(&self, program: &Path, network: &str) -> Command {
        let mut command = Command::new(program);
        command.args(["--network", network, "--dir"]).arg(&self.dir);
        if self.writes {
            command.args(["--writes", &self.seed.to_string()]);
        }
        command
    }
}

/// Makes the command that starts a member.
pub type Launch<'a> = dyn Fn(&Start) -> Command + 'a;

/// The results of a successful run.
#[derive(Clone, Debug)]
pub struct Soaked {
    /// Processes that were killed.
    pub kills: u64,
    /// The statistics of the check, for each kind of collection.
    pub checked: BTreeMap<Kind, Checked>,
}

/// Encodes an event as the line that a member prints to report it.
#[must_use]
pub fn line(kind: Kind, event: &Event) -> String {
    let bytes = wire::encode(&(kind, event));
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("event {hex}\n")
}

fn event(hex: &str) -> Option<(Kind, Event)> {
    let digits = hex.as_bytes().chunks(2);
    let byte = |digits: &[u8]| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
    wire::decode(&digits.map(byte).collect::<Option<Vec<u8>>>()?).ok()
}

impl Soak {
    /// Creates a run with three writers and two readers.
    #[must_use]
    pub const fn new(seed: u64, time: Duration, dir: PathBuf) -> Self {
        let (pauses, settle) = ((4_000, 2_000), Duration::from_secs(60));
        Self { writers: 3, readers: 2, time, pauses, seed, settle, dir }
    }

    /// Starts the members, kills them at random, and checks the events that they report.
    ///
    /// # Errors
    /// Fails if the history is inconsistent, or if a member exits or does not come online.
    pub fn run(&self, launch: &Launch<'_>) -> Result<Soaked, Failure> {
        let mut rng = generator(self.seed).fork("collections soak");
        let count = self.writers + self.readers;
        let histories = Histories::default();
        let mut fleet = Fleet { soak: self, launch, members: Vec::new(), histories, begun: false };
        fleet.members.resize_with(count, || None);
        (0..count).try_for_each(|index| fleet.start(index, &mut rng))?;
        fleet.wait("are not online", Fleet::online)?;
        fleet.begun = true;
        fleet.say("write");
        let (until, mut kills) = (Instant::now() + self.time, 0);
        while Instant::now() < until {
            fleet.watch(millis(&mut rng, 10, self.pauses.0))?;
            let mut members: Vec<_> = (0..count).collect();
            rng.shuffle(&mut members);
            members.truncate([1, 1, 1, 1, 2, 2, 3, count][rng.below(8) as usize]);
            members.iter().for_each(|index| fleet.kill(*index));
            kills += members.len() as u64;
            for index in members {
                fleet.watch(millis(&mut rng, 10, self.pauses.1))?;
                fleet.start(index, &mut rng)?;
            }
        }
        fleet.wait("are not online again", Fleet::online)?;
        fleet.say("over");
        let (last, histories) = fleet.settle()?;
        let judge = |(kind, history): (&Kind, &History)| {
            let version = last.get(kind).copied().unwrap_or_default();
            history
                .check(*kind, version)
                .map(|checked| (*kind, checked))
                .map_err(|failure| Failure::Safety(format!("{kind:?}: {failure}")))
        };
        let checked = histories.iter().map(judge).collect::<Result<_, _>>()?;
        Ok(Soaked { kills, checked })
    }
}

type Versions = SortedMap<Kind, u64>;
type Histories = Arc<Mutex<SortedMap<Kind, History>>>;

/// The member processes and the histories that they reported.
struct Fleet<'a> {
    soak: &'a Soak,
    launch: &'a Launch<'a>,
    members: Vec<Option<Process>>,
    histories: Histories,
    /// True once the members have been told to write.
    begun: bool,
}

/// A running member.
struct Process {
    child: Child,
    input: ChildStdin,
    heard: Arc<Mutex<Heard>>,
    listener: JoinHandle<()>,
}

/// The state that a member has reported.
#[derive(Default)]
struct Heard {
    address: Option<String>,
    online: bool,
    /// The latest version reported for each kind of collection.
    shown: Versions,
}

impl Fleet<'_> {
    /// Starts a member, and tells all members of each other.
    fn start(&mut self, index: usize, rng: &mut Rng) -> Result<(), Failure> {
        let failed = |what: &dyn fmt::Display| Failure::Crash(format!("member {index}: {what}"));
        let dir = self.soak.dir.join(format!("member-{index}"));
        fs::create_dir_all(&dir).map_err(|error| failed(&error))?;
        let log = self.soak.dir.join(format!("member-{index}.log"));
        let log = fs::OpenOptions::new().create(true).append(true).open(log);
        let writes = index < self.soak.writers;
        let mut command = (self.launch)(&Start { dir, writes, seed: rng.next_u64() });
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(log.map_err(|error| failed(&error))?);
        let mut child = command.spawn().map_err(|error| failed(&error))?;
        let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(failed(&"failed to open the process's stdin and stdout"));
        };
        let heard = Arc::default();
        let (to, histories) = (Arc::clone(&heard), Arc::clone(&self.histories));
        let listener = thread::spawn(move || listen(output, &to, &histories));
        self.members[index] = Some(Process { child, input, heard, listener });
        self.wait("did not report an address", |fleet| fleet.address(index).is_some())?;
        let all: Vec<_> = (0..self.members.len()).filter_map(|at| self.address(at)).collect();
        all.iter().for_each(|address| self.say(&format!("known {address}")));
        if self.begun {
            self.say("write");
        }
        Ok(())
    }

    fn address(&self, index: usize) -> Option<String> {
        lock(&self.members[index].as_ref()?.heard).address.clone()
    }

    /// Kills a member with SIGKILL and reads its remaining output.
    fn kill(&mut self, index: usize) {
        let Some(mut member) = self.members[index].take() else { return };
        let _ = member.child.kill();
        let _ = member.child.wait();
        let _ = member.listener.join();
    }

    /// Sends a line to all members.
    fn say(&mut self, line: &str) {
        for member in self.members.iter_mut().flatten() {
            // `watch` detects members that have exited.
            let _ = writeln!(member.input, "{line}").and_then(|()| member.input.flush());
        }
    }

    /// Sleeps for `time`. Fails if a member exits unexpectedly.
    fn watch(&mut self, time: Duration) -> Result<(), Failure> {
        let until = Instant::now() + time;
        loop {
            for (index, member) in self.members.iter_mut().enumerate() {
                let status = member.as_mut().and_then(|member| member.child.try_wait().ok()?);
                if let Some(status) = status {
                    let dir = self.soak.dir.display();
                    let what = format!("member {index} exited unexpectedly, {status}; see {dir}");
                    return Err(Failure::Crash(what));
                }
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            thread::sleep(left.min(POLL_INTERVAL));
        }
    }

    fn wait(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) -> Result<(), Failure> {
        let until = Instant::now() + self.soak.settle;
        while !holds(self) {
            self.watch(POLL_INTERVAL)?;
            if Instant::now() > until {
                let shown = self.members.iter().flatten().map(|it| lock(&it.heard).shown.clone());
                let shown: Vec<_> = shown.collect();
                return Err(Failure::Liveness(format!("members {what}; they show {shown:?}")));
            }
        }
        Ok(())
    }

    /// Waits until all members stay at the same versions. Returns these, and the histories of that
    /// moment: an entry may still expire afterwards, which adds a version.
    fn settle(&mut self) -> Result<(Versions, SortedMap<Kind, History>), Failure> {
        let mut last = None;
        let mut since = Instant::now();
        let mut settled = SortedMap::new();
        self.wait("do not agree", |fleet| {
            let histories = lock(&fleet.histories);
            let known: Vec<_> = histories.values().map(History::known).collect();
            let now = fleet.alike().map(|shown| (shown, known));
            if now != last {
                (last, since) = (now, Instant::now());
            }
            let stable = last.is_some() && since.elapsed() > STABLE_PERIOD;
            if stable {
                settled.clone_from(&histories);
            }
            stable
        })?;
        Ok((last.map(|(shown, _)| shown).unwrap_or_default(), settled))
    }

    fn online(&self) -> bool {
        self.members.iter().all(|it| it.as_ref().is_some_and(|it| lock(&it.heard).online))
    }

    /// The versions that all members show, if they are the same.
    fn alike(&self) -> Option<Versions> {
        let mut shown = self.members.iter().flatten().map(|it| lock(&it.heard).shown.clone());
        let first = shown.next()?;
        shown.all(|other| other == first).then_some(first)
    }
}

impl Drop for Fleet<'_> {
    fn drop(&mut self) {
        (0..self.members.len()).for_each(|index| self.kill(index));
    }
}

/// Reads a member's output until it exits.
fn listen(output: ChildStdout, heard: &Mutex<Heard>, histories: &Histories) {
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        match line.split_once(' ') {
            Some(("at", address)) => lock(heard).address = Some(address.to_owned()),
            // The last line of a killed member may be half of one.
            Some(("event", hex)) => {
                let Some((kind, event)) = event(hex) else { continue };
                if let Event::Saw { version, .. } = event {
                    lock(heard).shown.insert(kind, version);
                }
                lock(histories).entry(kind).or_default().hear(event);
            }
            _ => lock(heard).online |= line == "online",
        }
    }
}

impl fmt::Display for Soaked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} kills; no writes lost, duplicated or reordered", self.kills)?;
        for (kind, checked) in &self.checked {
            let Checked { versions, acknowledged, unheard, seen } = checked;
            write!(
                f,
                "\n  {kind:?}: {acknowledged} of {versions} writes acknowledged, {unheard} \
                 with unknown outcome, {seen} versions seen"
            )?;
        }
        Ok(())
    }
}
