//! The results of earlier runs, from which a run with a time budget continues.

use std::{
    collections::BTreeSet,
    fmt,
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
    time::UNIX_EPOCH,
};

use super::{RECORD_PATH, checkout::Checkout};
use crate::finding::Finding;

/// A field without a value.
const NONE: &str = "-";
/// The step of an entry that is about a whole part.
pub(super) const WHOLE: &str = "";
const HEADER: &str = "# Results of `cargo xtask long`: \
    Unix time, part, result, commit, hash of the sources, seed, step.";

/// The entries of the file, oldest first.
#[derive(Debug)]
pub(super) struct Record(Vec<Entry>);

impl Record {
    pub(super) fn load(root: &Path) -> Result<Self, Finding> {
        match fs::read(root.join(RECORD_PATH)) {
            Ok(bytes) => Self::parse(&String::from_utf8_lossy(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self(Vec::new())),
            Err(error) => Err(Finding::new(RECORD_PATH, format!("cannot be read: {error}"))),
        }
    }

    /// Adds an entry to the file as its newest.
    pub(super) fn add(root: &Path, entry: Entry) -> Result<(), Finding> {
        let path = root.join(RECORD_PATH);
        let unwritable = |error| Finding::new(RECORD_PATH, format!("cannot be written: {error}"));
        fs::create_dir_all(root.join("target")).map_err(unwritable)?;
        // The lock is a separate file, because each write replaces the record.
        let lock = File::create(path.with_extension("lock")).map_err(unwritable)?;
        lock.lock().map_err(unwritable)?;
        let mut record = Self::load(root)?;
        record.0.push(Entry { time: now(), ..entry });
        record.compact();
        record.write(&path).map_err(unwritable)
    }

    /// A sort key that puts first what never ran, and then what ran longest ago.
    pub(super) fn recency(&self, part: &str, step: &str) -> Option<usize> {
        self.0.iter().rposition(|entry| entry.part == part && entry.step == step)
    }

    pub(super) fn last(&self, part: &str, step: &str) -> Option<&Entry> {
        self.recency(part, step).map(|position| &self.0[position])
    }

    /// The passes and failures of a part and of its steps on committed sources, newest first.
    pub(super) fn verdicts(&self, part: &str) -> impl Iterator<Item = &Entry> {
        self.0.iter().rev().filter(move |entry| entry.part == part && entry.verdict().is_some())
    }

    /// Returns true if a step or a whole part passed on these sources, and has not failed since.
    pub(super) fn has_passed(&self, part: &str, step: &str, checkout: &Checkout) -> bool {
        self.verdicts(part)
            .find(|entry| entry.step == step || (step == WHOLE && entry.outcome == Outcome::Failed))
            .is_some_and(|entry| entry.outcome == Outcome::Passed && entry.is_on(checkout))
    }

    fn parse(text: &str) -> Result<Self, Finding> {
        let mut entries = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim_start_matches('\u{feff}').trim();
            if !line.is_empty() && !line.starts_with('#') {
                // Ignoring a damaged line could hide a failure.
                let what = "is not `TIME PART RESULT COMMIT SOURCES SEED [STEP]` in UTF-8; \
                    correct or delete the line";
                entries.push(
                    Entry::parse(line).ok_or_else(|| Finding::at(RECORD_PATH, number, what))?,
                );
            }
        }
        Ok(Self(entries))
    }

    /// Keeps the last pass, failure and other result of each part and step. Once a part has
    /// passed, its steps are dropped, so that its next run repeats them on fresh seeds.
    fn compact(&mut self) {
        let mut newer = BTreeSet::new();
        self.0.reverse();
        self.0.retain(|entry| {
            let key = |step: &str, verdict| (entry.part.clone(), step.to_owned(), verdict);
            let is_settled = newer.contains(&key(WHOLE, Some(Outcome::Passed)));
            if entry.verdict().is_some() {
                // A verdict replaces the entry for its start.
                newer.insert(key(&entry.step, None));
            }
            (entry.step == WHOLE || !is_settled) && newer.insert(key(&entry.step, entry.verdict()))
        });
        self.0.reverse();
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let lines = String::from_iter(self.0.iter().map(Entry::line));
        let new = path.with_extension("new");
        let mut file = File::create(&new)?;
        write!(file, "{HEADER}\n{lines}")?;
        file.sync_all()?;
        fs::rename(new, path)
    }
}

/// A line of the record.
#[derive(Debug)]
pub(super) struct Entry {
    /// Seconds since the Unix epoch.
    pub(super) time: u64,
    pub(super) part: String,
    pub(super) outcome: Outcome,
    pub(super) commit: String,
    /// See [`Checkout::unchanged_sources`].
    pub(super) sources: Option<String>,
    pub(super) first_seed: u32,
    pub(super) step: String,
}

impl Entry {
    pub(super) fn is_on(&self, checkout: &Checkout) -> bool {
        self.sources.is_some() && self.sources == checkout.sources
    }

    /// The outcome, if it says whether the commit is good.
    pub(super) fn verdict(&self) -> Option<Outcome> {
        let is_decided = matches!(self.outcome, Outcome::Passed | Outcome::Failed);
        (is_decided && self.sources.is_some()).then_some(self.outcome)
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        Some(Self {
            time: words.next()?.parse().ok()?,
            part: words.next()?.to_owned(),
            outcome: Outcome::parse(words.next()?)?,
            commit: words.next()?.to_owned(),
            sources: Some(words.next()?.to_owned()).filter(|sources| sources != NONE),
            first_seed: words.next()?.parse().ok()?,
            // With brackets, a line that lost the end of its step is recognized as damaged.
            step: Vec::from_iter(words).join(" ").strip_prefix('[')?.strip_suffix(']')?.to_owned(),
        })
    }

    fn line(&self) -> String {
        let Self { time, part, outcome, commit, sources, first_seed, step } = self;
        let sources = sources.as_deref().unwrap_or(NONE);
        format!("{time} {part} {outcome} {commit} {sources} {first_seed} [{step}]\n")
    }
}

/// How a part or step ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Passed,
    Failed,
    /// It is running, or was killed.
    Started,
    /// The host lacks a tool.
    Skipped,
    /// Nothing failed, but tests were allowed to skip themselves.
    Unconfirmed,
    /// The budget ended before the last step.
    Unfinished,
    /// Every step has passed, but on different commits.
    Mixed,
}

impl Outcome {
    fn parse(word: &str) -> Option<Self> {
        use Outcome::*;
        let all = [Passed, Failed, Started, Skipped, Unconfirmed, Unfinished, Mixed];
        all.into_iter().find(|outcome| outcome.to_string() == word)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// Seconds since the Unix epoch.
pub(super) fn now() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs())
}
