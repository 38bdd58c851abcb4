//! A member process and the request-response connection to it.

use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicU64, Ordering},
        mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use mosaik_proto::internal::sorted::SortedMap;

use super::{
    lock,
    protocol::{Answer, Ask},
};

/// The capacity of the queue of lines to a process's stdin.
const LINES: usize = 4_096;

/// A running process, which is killed when this value is dropped.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    line: Arc<Line>,
}

/// The connection to a process, which may have ended.
#[derive(Debug)]
pub(super) struct Line {
    input: SyncSender<String>,
    heard: Mutex<Heard>,
    changed: Condvar,
    next: AtomicU64,
}

#[derive(Debug, Default)]
struct Heard {
    address: Option<String>,
    online: bool,
    ended: bool,
    waiting: SortedMap<u64, SyncSender<Answer>>,
    /// The last output line that could not be parsed.
    nonsense: Option<String>,
}

/// The outcome of a request to a member.
#[derive(Debug)]
pub(super) enum Reply {
    Answer(Answer),
    /// The request never reached the process.
    NotAsked,
    /// The process ended, or was too slow.
    Silence,
}

impl Process {
    pub(super) fn start(command: &mut Command) -> Result<Self, String> {
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = piped.spawn().map_err(|error| format!("{command:?}: {error}"))?;
        let (Some(stdin), Some(stdout)) = (child.stdin.take(), child.stdout.take()) else {
            return Err("failed to open the process's stdin and stdout".to_owned());
        };
        let (input, lines) = sync_channel(LINES);
        let line = Arc::new(Line {
            input,
            heard: Mutex::default(),
            changed: Condvar::new(),
            next: AtomicU64::new(0),
        });
        let heard = Arc::clone(&line);
        thread::spawn(move || speak(stdin, &lines));
        thread::spawn(move || heard.listen(stdout));
        Ok(Self { child, line })
    }

    pub(super) fn line(&self) -> Arc<Line> {
        Arc::clone(&self.line)
    }

    /// The exit status if the process ended by itself; `None` while it runs.
    pub(super) fn ended(&mut self) -> Option<String> {
        let status = self.child.try_wait().ok()??;
        Some(status.to_string())
    }

    /// Kills the process with SIGKILL.
    pub(super) fn kill(mut self) {
        self.end();
    }

    fn end(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        // A child of the process may still hold the pipe, so the end is not awaited there.
        self.line.end();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

fn speak(mut stdin: ChildStdin, lines: &Receiver<String>) {
    while let Ok(line) = lines.recv() {
        // Lines that wait are written together.
        let mut text = line + "\n";
        while text.len() < 32 * 1024
            && let Ok(line) = lines.try_recv()
        {
            text += &line;
            text.push('\n');
        }
        if stdin.write_all(text.as_bytes()).and_then(|()| stdin.flush()).is_err() {
            return;
        }
    }
}

impl Line {
    fn listen(&self, stdout: ChildStdout) {
        for line in BufReader::new(stdout).lines().map_while(Result::ok) {
            let mut heard = lock(&self.heard);
            match line.parse() {
                Ok(Answer::Address(address)) => heard.address = Some(address),
                Ok(Answer::Online) => heard.online = true,
                Ok(answer) => {
                    if let Some(waiting) = id(&answer).and_then(|id| heard.waiting.remove(&id)) {
                        // The requester may have timed out.
                        let _ = waiting.try_send(answer);
                    }
                }
                Err(_) => heard.nonsense = Some(line),
            }
            drop(heard);
            self.changed.notify_all();
        }
        self.end();
    }

    fn end(&self) {
        let mut heard = lock(&self.heard);
        heard.ended = true;
        heard.waiting.clear();
        drop(heard);
        self.changed.notify_all();
    }

    /// Sends a line that has no answer.
    pub(super) fn say(&self, ask: &Ask) {
        let _ = self.input.try_send(ask.to_string());
    }

    /// Sends a request and waits up to `timeout` for the response.
    pub(super) fn ask(&self, ask: impl FnOnce(u64) -> Ask, timeout: Duration) -> Reply {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = sync_channel(1);
        let mut heard = lock(&self.heard);
        if heard.ended {
            return Reply::NotAsked;
        }
        heard.waiting.insert(id, answer);
        drop(heard);
        match self.input.try_send(ask(id).to_string()) {
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {
                lock(&self.heard).waiting.remove(&id);
                return Reply::NotAsked;
            }
        }
        let reply = answered.recv_timeout(timeout);
        lock(&self.heard).waiting.remove(&id);
        reply.map_or(Reply::Silence, Reply::Answer)
    }

    /// Waits up to `timeout` for the member to report its address.
    pub(super) fn address(&self, timeout: Duration) -> Option<String> {
        self.wait(timeout, |heard| heard.address.clone())
    }

    pub(super) fn online(&self, timeout: Duration) -> bool {
        self.wait(timeout, |heard| heard.online.then_some(())).is_some()
    }

    fn wait<T>(&self, timeout: Duration, find: impl Fn(&Heard) -> Option<T>) -> Option<T> {
        let until = Instant::now() + timeout;
        let mut heard = lock(&self.heard);
        loop {
            let found = find(&heard);
            let left = until.saturating_duration_since(Instant::now());
            if found.is_some() || heard.ended || left.is_zero() {
                return found;
            }
            heard = match self.changed.wait_timeout(heard, left) {
                Ok((heard, _)) => heard,
                Err(poisoned) => poisoned.into_inner().0,
            };
        }
    }

    /// Returns the last output line that could not be parsed.
    pub(super) fn nonsense(&self) -> Option<String> {
        lock(&self.heard).nonsense.clone()
    }
}

const fn id(answer: &Answer) -> Option<u64> {
    match answer {
        Answer::Address(_) | Answer::Online => None,
        Answer::Done(id, _)
        | Answer::Value(id, _)
        | Answer::Dump(id, _)
        | Answer::Refused(id, _)
        | Answer::Unknown(id, _)
        | Answer::Status(id, _) => Some(*id),
    }
}
