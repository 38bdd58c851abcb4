//! The socket between `mosaik lock` and its supervisor, which carries one JSON value per line.

use std::{
    cell::RefCell,
    io::{self, BufRead as _, BufReader, Write as _},
    mem,
    os::unix::net::UnixStream,
};

use serde::{Serialize, de::DeserializeOwned};
use tokio::io::Interest;

pub(super) struct Channel {
    /// A second handle of the socket, only to wait for input.
    readiness: tokio::net::UnixStream,
    input: RefCell<Input>,
}

struct Input {
    reader: BufReader<UnixStream>,
    line: Vec<u8>,
}

impl Channel {
    /// Must be called inside a runtime.
    pub(super) fn new(socket: UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let input = Input { reader: BufReader::new(socket.try_clone()?), line: Vec::new() };
        let readiness = tokio::net::UnixStream::from_std(socket)?;
        Ok(Self { readiness, input: RefCell::new(input) })
    }

    /// Never blocks. The message is lost if the other process has ended, or has been paused for so long
    /// that the socket's buffer is full.
    pub(super) fn send(&self, message: &impl Serialize) {
        let line = serde_json::to_string(message).expect("a message has a JSON form") + "\n";
        _ = self.input.borrow().reader.get_ref().write_all(line.as_bytes());
    }

    /// Returns the next message, or `None` if the other process has ended. Cancel safe.
    ///
    /// The first poll reads the socket, because the runtime's readiness is out of date after a pause.
    pub(super) async fn receive<T: DeserializeOwned>(&self) -> Option<T> {
        loop {
            let read = self.input.borrow_mut().next_line();
            match read {
                Ok(line) => return serde_json::from_slice(&line).ok(),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return None,
            }
            self.readiness.readable().await.ok()?;
            // Clears the readiness. The read that follows finds whatever has arrived meanwhile.
            let not_ready = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
            _ = self.readiness.try_io(Interest::READABLE, not_ready);
        }
    }
}

impl Input {
    fn next_line(&mut self) -> io::Result<Vec<u8>> {
        self.reader.read_until(b'\n', &mut self.line)?;
        Ok(mem::take(&mut self.line))
    }
}
