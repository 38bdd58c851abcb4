//! Replays concurrent editing traces on the list CRDT, and compares the result with their final text.
//!
//! ```sh
//! cargo run --release -p mosaik-proto --example replay_trace -- friendsforever.json.gz
//! ```
//!
//! The format is that of `concurrent_traces` in <https://github.com/josephg/editing-traces>. A file
//! may be compressed; reading it then needs `gzip`.

use std::{env, error::Error, fs, path::Path, process};

use mosaik_proto::{
    collections::Blob,
    eventual::{Delta, ReplicaId, State, Write},
    time::UnixMillis,
};
use serde::Deserialize;
use serde_json::Value;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Trace {
    num_agents: u16,
    end_content: String,
    txns: Vec<Transaction>,
}

#[derive(Deserialize)]
struct Transaction {
    agent: usize,
    parents: Vec<usize>,
    /// Each patch is an index, the number of removed characters, and the inserted text.
    patches: Vec<Vec<Value>>,
}

/// One author's replica.
#[derive(Clone)]
struct Agent {
    state: State,
    /// How many transactions of each agent the replica has.
    merged: Vec<usize>,
}

fn main() -> process::ExitCode {
    let paths: Vec<_> = env::args_os().skip(1).collect();
    if paths.is_empty() || paths.iter().any(|path| path == "--help" || path == "-h") {
        eprintln!("usage: replay_trace TRACE.json[.gz]...");
        return if paths.is_empty() { 2 } else { 0 }.into();
    }
    let mut code = process::ExitCode::SUCCESS;
    for path in paths.iter().map(Path::new) {
        match read(path).and_then(|trace| replay(&trace)) {
            Ok(summary) => println!("{}: {summary}", path.display()),
            Err(error) => {
                eprintln!("{}: {error}", path.display());
                code = process::ExitCode::FAILURE;
            }
        }
    }
    code
}

fn read(path: &Path) -> Result<Trace> {
    let mut bytes = fs::read(path)?;
    if bytes.starts_with(&[0x1f, 0x8b]) {
        let gzip = process::Command::new("gzip").arg("-dc").stdin(fs::File::open(path)?).output();
        let gzip =
            gzip.map_err(|error| format!("cannot run gzip ({error}); unpack the file first"))?;
        if !gzip.status.success() {
            return Err(String::from_utf8_lossy(&gzip.stderr).trim().into());
        }
        bytes = gzip.stdout;
    }
    let json = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    Ok(serde_json::from_slice(json).map_err(|error| format!("not a concurrent trace: {error}"))?)
}

fn replay(trace: &Trace) -> Result<String> {
    let count = usize::from(trace.num_agents);
    let mut agents = vec![Agent { state: State::default(), merged: vec![0; count] }; count];
    // The transactions of each agent with their deltas, and the version after each transaction.
    let mut logs: Vec<Vec<(usize, Vec<Delta>)>> = vec![Vec::new(); count];
    let mut versions: Vec<Vec<usize>> = Vec::new();
    for (number, txn) in trace.txns.iter().enumerate() {
        let invalid = || format!("transaction {number} has an unknown agent or parent");
        let agent = agents.get_mut(txn.agent).ok_or_else(invalid)?;
        let mut version = agent.merged.clone();
        for parent in &txn.parents {
            let parent = versions.get(*parent).ok_or_else(invalid)?;
            version.iter_mut().zip(parent).for_each(|(ours, theirs)| *ours = (*ours).max(*theirs));
        }
        agent.catch_up(&logs, &version)?;
        let deltas = agent.edit(txn).map_err(|error| format!("transaction {number}: {error}"))?;
        logs[txn.agent].push((number, deltas));
        agent.merged[txn.agent] += 1;
        versions.push(agent.merged.clone());
    }
    let last: Vec<_> = logs.iter().map(Vec::len).collect();
    let mut snapshot = 0;
    for (number, agent) in agents.iter_mut().enumerate() {
        agent.catch_up(&logs, &last)?;
        let text: Vec<u8> = agent.state.content().iter().flat_map(|(_, it)| it.to_vec()).collect();
        let expected = trace.end_content.as_bytes();
        if text != expected {
            let at = text.iter().zip(expected).take_while(|(ours, theirs)| ours == theirs).count();
            return Err(format!("agent {number} differs from the final text at byte {at}").into());
        }
        snapshot = agent.state.snapshot().map(|part| part.len()).sum();
    }
    let (txns, characters) = (trace.txns.len(), trace.end_content.chars().count());
    Ok(format!(
        "all {count} replicas show the final text ({txns} transactions, {characters} characters, \
         snapshot of {snapshot} bytes)"
    ))
}

impl Agent {
    /// Merges the missing transactions of `version`, in the order of the trace.
    fn catch_up(&mut self, logs: &[Vec<(usize, Vec<Delta>)>], version: &[usize]) -> Result<()> {
        let missing = (0..logs.len()).flat_map(|at| &logs[at][self.merged[at]..version[at]]);
        let mut missing: Vec<_> = missing.collect();
        missing.sort_by_key(|(number, _)| *number);
        for delta in missing.into_iter().flat_map(|(_, deltas)| deltas) {
            self.state.merge(delta)?;
        }
        self.merged = version.to_vec();
        Ok(())
    }

    fn edit(&mut self, txn: &Transaction) -> Result<Vec<Delta>> {
        let replica = ReplicaId::from_bytes((txn.agent as u128).to_be_bytes());
        let mut deltas = Vec::new();
        for patch in &txn.patches {
            let fields = Value::from(patch.get(..3).unwrap_or_default());
            let (index, removed, text): (u64, u64, String) = serde_json::from_value(fields)?;
            let characters = text.chars().map(|it| Blob::from(it.to_string().as_str()));
            let removal =
                (removed > 0).then(|| Write::RemoveAt(index..index.saturating_add(removed)));
            let insertion =
                (!text.is_empty()).then(|| Write::InsertAt(index, characters.collect()));
            for write in removal.into_iter().chain(insertion) {
                deltas.push(self.state.write(replica, UnixMillis(0), write)?.1);
            }
        }
        Ok(deltas)
    }
}
