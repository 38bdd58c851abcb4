//! Collects what a child process writes to a pipe.

use std::{
    io::{BufRead, BufReader, Read},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// A pipe that a thread reads to its end, so that the writer never blocks.
#[derive(Debug, Default)]
pub(crate) struct Capture {
    content: Mutex<Content>,
    changed: Condvar,
}

impl Capture {
    pub(crate) fn start(pipe: impl Read + Send + 'static) -> Arc<Self> {
        let capture = Arc::new(Self::default());
        let shared = Arc::clone(&capture);
        thread::spawn(move || shared.read(BufReader::new(pipe)));
        capture
    }

    pub(crate) fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `find` after each change until it returns something. The error says why it never did.
    pub(crate) fn wait<T>(
        &self,
        limit: Duration,
        mut find: impl FnMut(&mut Content) -> Option<T>,
    ) -> Result<T, String> {
        let start = Instant::now();
        let mut content = self.content();
        loop {
            if let Some(found) = find(&mut content) {
                return Ok(found);
            }
            if content.is_closed {
                return Err("its output ended".into());
            }
            let Some(left) = limit.checked_sub(start.elapsed()) else {
                return Err(format!("timed out after {limit:?}"));
            };
            let woken = self.changed.wait_timeout(content, left);
            content = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn read(&self, mut pipe: impl BufRead) {
        let mut line = Vec::new();
        while pipe.read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
            let mut content = self.content();
            content.lines.extend(String::from_utf8_lossy(&line).lines().map(String::from));
            content.bytes.append(&mut line);
            self.changed.notify_all();
        }
        self.content().is_closed = true;
        self.changed.notify_all();
    }
}

/// What has arrived so far.
#[derive(Debug, Default)]
pub(crate) struct Content {
    pub(crate) lines: Vec<String>,
    /// The same output with its exact line endings.
    bytes: Vec<u8>,
    next_line: usize,
    is_closed: bool,
}

impl Content {
    /// Returns the first line that no earlier call has returned.
    pub(crate) fn next_line(&mut self) -> Option<String> {
        let line = self.lines.get(self.next_line)?;
        self.next_line += 1;
        Some(line.clone())
    }

    /// Returns the whole output once the pipe is closed.
    pub(crate) fn complete_text(&self) -> Option<String> {
        self.is_closed.then(|| String::from_utf8(self.bytes.clone()).expect("the output is UTF-8"))
    }
}
