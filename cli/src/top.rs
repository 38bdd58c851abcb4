//! `mosaik top`: shows the state of a network interactively, as plain tables, as JSON lines, or in a
//! browser.

mod screen;
mod section;
#[cfg(test)]
#[cfg(feature = "sim")]
mod tests;
mod view;
mod web;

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
use tokio::runtime::Runtime;

use self::{screen::Screen, view::View, web::Site};
#[cfg(feature = "sim")]
use crate::monitor::Demo;
use crate::{
    connect,
    input::DurationArg,
    monitor::{Clients, State},
    output,
    overview::Overview,
    process::{self, Fallible, NO_ANSWER, Outcome},
};

/// The minimum interval between screen refreshes.
const FRAME: Duration = Duration::from_millis(250);
/// The maximum interval between screen refreshes. Larger networks are refreshed less often.
const FRAME_MAX: Duration = Duration::from_secs(1);
/// The refresh interval for each row of data, before it is clamped to these bounds.
const FRAME_PER_ROW: Duration = Duration::from_millis(1);

#[derive(Args)]
pub(crate) struct Arguments {
    /// Print once and exit, with code 1 if there is a problem [default if the output is not a
    /// terminal]
    #[arg(long)]
    once: bool,
    /// Print a line of JSON for each interval
    #[arg(long)]
    json: bool,
    /// The interval between JSON lines
    #[arg(long, value_name = "DURATION", default_value = "1s")]
    interval: DurationArg,
    /// Serve a live map for a browser on this host, and print its address
    #[arg(long)]
    web: bool,
    /// The TCP port of --web, on loopback [default: a free port]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Show a simulated network with faults
    #[arg(long)]
    demo: bool,
    /// Number of nodes in the demo; those beyond 7 are copies of a simulated sensor
    #[arg(long, value_name = "COUNT", requires = "demo")]
    #[cfg_attr(feature = "sim", arg(value_parser = clap::value_parser!(u16).range(i64::from(Demo::NODES)..=16_384)))]
    nodes: Option<u16>,
    #[command(flatten)]
    options: connect::Options,
}

/// The source of the displayed data: real networks or the simulated demo.
enum Source {
    Clients(Box<Clients>),
    /// The demo, and the real time at which it was last advanced.
    #[cfg(feature = "sim")]
    Demo(Box<Demo>, Instant),
}

impl Source {
    #[cfg(feature = "sim")]
    fn demo(nodes: Option<u16>) -> Result<Self, Box<dyn Error>> {
        Ok(Self::Demo(Box::new(Demo::new(nodes.unwrap_or(Demo::NODES))), Instant::now()))
    }

    #[cfg(not(feature = "sim"))]
    fn demo(_: Option<u16>) -> Result<Self, Box<dyn Error>> {
        Err(crate::without_sim::missing("--demo"))
    }

    fn now(&mut self) -> Result<Overview, Box<dyn Error>> {
        Ok(Overview::of(&match self {
            Self::Clients(clients) => clients.surveys()?,
            #[cfg(feature = "sim")]
            Self::Demo(demo, last) => {
                demo.advance(std::mem::replace(last, Instant::now()).elapsed())?
            }
        }))
    }

    /// Waits until enough reports have arrived for a diagnosis, and returns the overview.
    fn settled(&mut self) -> Result<Overview, Box<dyn Error>> {
        match self {
            Self::Clients(clients) => Ok(Overview::of(&clients.settled()?)),
            #[cfg(feature = "sim")]
            Self::Demo(..) => self.now(),
        }
    }
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    if arguments.web && (arguments.once || arguments.json) {
        return Err(
            "--web serves a page until it is stopped, so it cannot be combined with --once \
                    or --json; run a second `mosaik top` for those"
                .into(),
        );
    }
    if arguments.port.is_some() && !arguments.web {
        return Err("--port needs --web".into());
    }
    let runtime = process::runtime(1)?;
    let mut source = if arguments.demo {
        Source::demo(arguments.nodes)?
    } else {
        Source::Clients(Box::new(Clients::join(runtime.handle(), &arguments.options)?))
    };
    if arguments.web {
        return browser(&runtime, &mut source, arguments);
    }
    if arguments.once || !arguments.json && !io::stdout().is_terminal() {
        return once(&source.settled()?, arguments);
    }
    let first = if arguments.json { source.settled()? } else { source.now()? };
    let signal = runtime.spawn(runtime.block_on(async { process::interruption() })?);
    let stopped = || signal.is_finished();
    if arguments.json {
        lines(first, &mut source, arguments, stopped)
    } else {
        live(first, &mut source, View::new(arguments.options.no_nodes_hint()), stopped)
    }
}

fn once(overview: &Overview, arguments: &Arguments) -> Outcome {
    if arguments.json {
        outln!("{}", json(overview)?);
    } else {
        output::out(format_args!("{}", section::plain(overview)));
    }
    if let Some(note) = section::note(overview, &arguments.options.no_nodes_hint()) {
        errln!("{note}");
    }
    Ok(match (&overview.nodes[..], &overview.troubles[..]) {
        ([], _) => ExitCode::from(NO_ANSWER),
        (nodes, []) if nodes.iter().any(|node| node.state == State::Up) => ExitCode::SUCCESS,
        // Without any report, a lost quorum would look healthy.
        (_, []) => ExitCode::from(NO_ANSWER),
        _ => ExitCode::FAILURE,
    })
}

fn lines(
    first: Overview,
    source: &mut Source,
    arguments: &Arguments,
    stopped: impl Fn() -> bool,
) -> Outcome {
    if let Some(note) = section::note(&first, &arguments.options.no_nodes_hint()) {
        errln!("{note}");
    }
    let states =
        |overview: &Overview| Vec::from_iter(overview.nodes.iter().map(|it| (it.id, it.state)));
    writeln!(io::stdout(), "{}", json(&first)?)?;
    let (mut last, mut printed) = (first, Instant::now());
    while !stopped() {
        thread::sleep(frame(&last));
        let overview = source.now()?;
        // A change in a node's state is printed immediately.
        if printed.elapsed() >= arguments.interval.0 || states(&overview) != states(&last) {
            writeln!(io::stdout(), "{}", json(&overview)?)?;
            (last, printed) = (overview, Instant::now());
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn live(
    mut overview: Overview,
    source: &mut Source,
    mut view: View,
    stopped: impl Fn() -> bool,
) -> Outcome {
    let mut screen = Screen::enter()?;
    let mut next = Instant::now() + FRAME;
    while !stopped() {
        screen.draw(|columns, rows| view.lines(&overview, columns, rows))?;
        if event::poll(next.saturating_duration_since(Instant::now()))?
            && let Event::Key(key) = event::read()?
            && view.press(key, &overview).is_break()
        {
            break;
        }
        if next <= Instant::now() {
            overview = source.now()?;
            next = Instant::now() + frame(&overview);
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn browser(runtime: &Runtime, source: &mut Source, arguments: &Arguments) -> Outcome {
    let signal = runtime.spawn(runtime.block_on(async { process::stop_signal() })?);
    let mut site = Site::start(runtime, arguments.port.unwrap_or(0))?;
    let no_nodes_hint = arguments.options.no_nodes_hint();
    let mut refresh = |site: &mut Site| -> Fallible<Duration> {
        let overview = source.now()?;
        site.publish(&overview, section::note(&overview, &no_nodes_hint))?;
        Ok(frame(&overview))
    };
    let mut pause = refresh(&mut site)?;
    outln!("{}", site.url());
    errln!(
        "Open this address in a browser. Anyone on this host who has it can see the map. Ctrl-C stops."
    );
    while !signal.is_finished() {
        thread::sleep(pause);
        pause = refresh(&mut site)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the time until the next refresh, which grows with the number of rows.
fn frame(overview: &Overview) -> Duration {
    let rows: usize = section::Section::ALL.iter().map(|section| section.len(overview)).sum();
    (FRAME_PER_ROW * rows as u32).clamp(FRAME, FRAME_MAX)
}

fn json(overview: &Overview) -> serde_json::Result<String> {
    #[derive(Serialize)]
    struct Line<'a> {
        time_ms: u64,
        #[serde(flatten)]
        overview: &'a Overview,
    }
    serde_json::to_string(&Line { time_ms: mosaik_tickets::now().0, overview })
}
