//! Terminal input and output.

use std::{
    io::{self, BufRead, IsTerminal, Write},
    thread,
};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{self, Receiver};

use crate::{Message, Person};

/// The color of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub(crate) enum Color {
    Red = 31,
    Green,
    Yellow,
    Blue,
    Magenta,
    Cyan,
}

/// Prints the chat, in color if stdout is a terminal.
pub(crate) struct Screen {
    colors: bool,
}

impl Screen {
    pub(crate) fn new() -> Self {
        Self { colors: io::stdout().is_terminal() }
    }

    pub(crate) fn message(&self, message: &Message) -> io::Result<()> {
        let Message { from: Person { name, color }, text, .. } = message;
        let (name, text) = (plain(name), plain(text));
        if self.colors {
            self.line(&format!("\x1b[{}m{name}:\x1b[0m {text}", *color as u8))
        } else {
            self.line(&format!("{name}: {text}"))
        }
    }

    pub(crate) fn note(&self, text: &str) -> io::Result<()> {
        self.line(&format!("* {}", plain(text)))
    }

    fn line(&self, line: &str) -> io::Result<()> {
        let mut out = io::stdout().lock();
        writeln!(out, "{line}")?;
        out.flush()
    }
}

/// Removes control characters from untrusted text.
fn plain(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).collect()
}

/// Returns the lines of standard input. A thread reads them, because reading a terminal blocks.
pub(crate) fn lines() -> Receiver<String> {
    let (send, lines) = mpsc::channel(16);
    thread::spawn(move || {
        let lines = io::stdin().lock().lines().map_while(Result::ok);
        lines.map_while(|line| send.blocking_send(line).ok()).for_each(drop);
    });
    lines
}
