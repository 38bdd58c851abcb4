//! `mosaik top`: the picture in a terminal, as a table, or as lines of JSON.

mod screen;
mod section;
#[cfg(test)]
mod tests;
mod view;

use std::{
    error::Error,
    io::{self, IsTerminal, Write},
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use crossterm::event::{self, Event};
use serde::Serialize;

use self::{screen::Screen, view::View};
use crate::{
    input::Span,
    output,
    picture::Picture,
    process::{self, NO_ANSWER, Outcome},
    watch::{self, Demo, Guests, State},
};

/// The shortest time between two pictures on the screen.
const FRAME: Duration = Duration::from_millis(250);
/// The longest one. Between the two, large networks are drawn less often.
const FRAME_MAX: Duration = Duration::from_secs(1);
/// The time between two pictures for each of their rows.
const FRAME_PER_ROW: Duration = Duration::from_millis(1);

#[derive(Args)]
pub(crate) struct Arguments {
    /// Print once and end; the exit code says whether there is a trouble [default if the output is no terminal]
    #[arg(long)]
    once: bool,
    /// Print a line of JSON for each interval
    #[arg(long)]
    json: bool,
    /// The time between two lines of JSON
    #[arg(long, value_name = "SPAN", default_value = "1s")]
    interval: Span,
    /// Show a simulated network with faults
    #[arg(long)]
    demo: bool,
    /// The nodes of the demo; those beyond 7 repeat the reports of a simulated sensor
    #[arg(long, value_name = "COUNT", requires = "demo")]
    #[arg(value_parser = clap::value_parser!(u16).range(i64::from(Demo::NODES)..=16_384))]
    nodes: Option<u16>,
    #[command(flatten)]
    options: watch::Options,
}

/// Where pictures come from.
enum Source {
    Guests(Box<Guests>),
    /// The demo, and the moment up to which it has run.
    Demo(Box<Demo>, Instant),
}

impl Source {
    fn now(&mut self) -> Result<Picture, Box<dyn Error>> {
        Ok(Picture::of(&match self {
            Self::Guests(guests) => guests.surveys()?,
            Self::Demo(demo, last) => {
                demo.advance(std::mem::replace(last, Instant::now()).elapsed())?
            }
        }))
    }

    /// The first picture that can be judged.
    fn settled(&mut self) -> Result<Picture, Box<dyn Error>> {
        match self {
            Self::Guests(guests) => Ok(Picture::of(&guests.settled()?)),
            Self::Demo(..) => self.now(),
        }
    }
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    let runtime = process::runtime(1)?;
    let mut source = if arguments.demo {
        Source::Demo(Box::new(Demo::new(arguments.nodes.unwrap_or(Demo::NODES))), Instant::now())
    } else {
        Source::Guests(Box::new(Guests::join(runtime.handle(), &arguments.options)?))
    };
    if arguments.once || !arguments.json && !io::stdout().is_terminal() {
        return once(&source.settled()?, arguments);
    }
    let first = if arguments.json { source.settled()? } else { source.now()? };
    let signal = runtime.spawn(runtime.block_on(async { process::stop_signal() })?);
    let stopped = || signal.is_finished();
    if arguments.json {
        lines(first, &mut source, arguments, stopped)
    } else {
        live(first, &mut source, View::new(arguments.options.nobody()), stopped)
    }
}

fn once(picture: &Picture, arguments: &Arguments) -> Outcome {
    if arguments.json {
        outln!("{}", json(picture)?);
    } else {
        output::out(format_args!("{}", section::plain(picture)));
    }
    if let Some(note) = section::note(picture, &arguments.options.nobody()) {
        errln!("{note}");
    }
    Ok(match (&picture.nodes[..], &picture.troubles[..]) {
        ([], _) => ExitCode::from(NO_ANSWER),
        (nodes, []) if nodes.iter().any(|node| node.state == State::Up) => ExitCode::SUCCESS,
        // Without a single report, a lost quorum would pass for health.
        (_, []) => ExitCode::from(NO_ANSWER),
        _ => ExitCode::FAILURE,
    })
}

fn lines(
    first: Picture,
    source: &mut Source,
    arguments: &Arguments,
    stopped: impl Fn() -> bool,
) -> Outcome {
    if let Some(note) = section::note(&first, &arguments.options.nobody()) {
        errln!("{note}");
    }
    let states =
        |picture: &Picture| Vec::from_iter(picture.nodes.iter().map(|it| (it.id, it.state)));
    writeln!(io::stdout(), "{}", json(&first)?)?;
    let (mut last, mut printed) = (first, Instant::now());
    while !stopped() {
        thread::sleep(frame(&last));
        let picture = source.now()?;
        // A node that comes or fails is told at once.
        if printed.elapsed() >= arguments.interval.0 || states(&picture) != states(&last) {
            writeln!(io::stdout(), "{}", json(&picture)?)?;
            (last, printed) = (picture, Instant::now());
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn live(
    mut picture: Picture,
    source: &mut Source,
    mut view: View,
    stopped: impl Fn() -> bool,
) -> Outcome {
    let mut screen = Screen::enter()?;
    let mut next = Instant::now() + FRAME;
    while !stopped() {
        screen.draw(|columns, rows| view.lines(&picture, columns, rows))?;
        if event::poll(next.saturating_duration_since(Instant::now()))?
            && let Event::Key(key) = event::read()?
            && view.press(key, &picture).is_break()
        {
            break;
        }
        if next <= Instant::now() {
            picture = source.now()?;
            next = Instant::now() + frame(&picture);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The time until the next picture.
fn frame(picture: &Picture) -> Duration {
    let rows: usize = section::Section::ALL.iter().map(|section| section.len(picture)).sum();
    (FRAME_PER_ROW * rows as u32).clamp(FRAME, FRAME_MAX)
}

fn json(picture: &Picture) -> serde_json::Result<String> {
    #[derive(Serialize)]
    struct Line<'a> {
        time_ms: u64,
        #[serde(flatten)]
        picture: &'a Picture,
    }
    serde_json::to_string(&Line { time_ms: mosaik_tickets::now().0, picture })
}
