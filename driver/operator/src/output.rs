//! Where a backup is written.

use std::{
    io::{self, Write},
    path::Path,
};

use mosaik_driver::{
    backup::{Error, Manifest},
    internal::backup::{Parser, Writer},
};

use super::{console::Console, format};

/// The name of a pipe in messages.
const PIPE: &str = "standard output";

/// A backup that arrives from another node, and is verified while it is written.
pub(super) struct Download<'a> {
    sink: Sink<'a>,
    parser: Parser<'a>,
}

enum Sink<'a> {
    File(&'a Path, Writer<'a>),
    Pipe(Pipe<'a>),
}

/// An output that cannot take back what it has got.
pub(super) struct Pipe<'a> {
    out: &'a mut (dyn Write + Send),
    is_used: bool,
}

impl<'a> Download<'a> {
    pub(super) fn to_file(file: &'a Path) -> Result<Self, Error> {
        Ok(Self::new(Sink::File(file, Writer::create(file)?)))
    }

    pub(super) fn to_pipe(out: &'a mut (dyn Write + Send)) -> Self {
        Self::new(Sink::Pipe(Pipe::new(out)))
    }

    fn new(sink: Sink<'a>) -> Self {
        Self { sink, parser: Parser::new(Path::new("the received backup")) }
    }

    /// Discards what has arrived so far.
    pub(super) fn restart(self) -> Result<Self, Error> {
        match self.sink {
            Sink::File(file, writer) => {
                drop(writer);
                Self::to_file(file)
            }
            Sink::Pipe(pipe) => pipe.begin().map(|()| Self::new(Sink::Pipe(pipe))),
        }
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.parser.check(bytes)?;
        match &mut self.sink {
            Sink::File(_, writer) => writer.write(bytes),
            Sink::Pipe(pipe) => pipe.write(bytes),
        }
    }

    /// Gives a file its name, if the backup is complete.
    pub(super) fn finish(self, console: &dyn Console, is_stale: bool) -> Result<Manifest, Error> {
        let manifest = self.parser.finish()?;
        let file = match self.sink {
            Sink::File(_, writer) => Some(writer.finish(is_stale)?),
            Sink::Pipe(mut pipe) => pipe.finish().map(|()| None)?,
        };
        announce(console, &manifest, file.as_deref());
        Ok(manifest)
    }
}

impl<'a> Pipe<'a> {
    pub(super) fn new(out: &'a mut (dyn Write + Send)) -> Self {
        Self { out, is_used: false }
    }

    /// Fails if an earlier attempt has written something.
    pub(super) fn begin(&self) -> Result<(), Error> {
        if self.is_used {
            let why = "it has an incomplete backup and cannot start over, so repeat the command";
            return Err(pipe_error(io::Error::other(why)));
        }
        Ok(())
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.is_used = true;
        self.out.write_all(bytes).map_err(pipe_error)
    }

    pub(super) fn finish(&mut self) -> Result<(), Error> {
        self.out.flush().map_err(pipe_error)
    }
}

/// Prints the last line of a backup to a file, or else to a pipe.
pub(super) fn announce(console: &dyn Console, manifest: &Manifest, file: Option<&Path>) {
    let place = file.map_or_else(|| PIPE.into(), |file| format!("{file:?}"));
    console.out(&format!("Saved {} to {place}.", format::bytes(manifest.bytes as f64)));
}

fn pipe_error(error: io::Error) -> Error {
    Error::Io { path: PIPE.into(), error }
}
