//! Draws to the terminal without flicker, and restores the terminal on exit or panic.

use std::io::{self, Write};

use crossterm::{
    cursor, execute, queue,
    style::{self, Attribute, Print, SetAttribute, SetForegroundColor},
    terminal::{self, ClearType},
};
use ratatui_core::{buffer::Buffer, layout::Rect, style::Style};

use super::{section::LineStyle, view::Line};

/// The terminal in raw mode, and the lines that it shows.
pub(super) struct Screen {
    size: (u16, u16),
    shown: Vec<Line>,
}

impl Screen {
    pub(super) fn enter() -> io::Result<Self> {
        terminal::enable_raw_mode()?;
        // The message of a panic would vanish with the alternate screen.
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            leave();
            report(panic);
        }));
        let screen = Self { size: (0, 0), shown: Vec::new() };
        execute!(
            io::stdout(),
            terminal::EnterAlternateScreen,
            terminal::DisableLineWrap,
            cursor::Hide
        )?;
        Ok(screen)
    }

    /// Draws the lines for the current terminal size. Only changed cells are written.
    pub(super) fn draw(&mut self, lines: impl FnOnce(usize, usize) -> Vec<Line>) -> io::Result<()> {
        let size =
            terminal::size().ok().filter(|size| size.0 > 0 && size.1 > 0).unwrap_or((80, 24));
        let mut out = Vec::new();
        queue!(out, terminal::BeginSynchronizedUpdate)?;
        if std::mem::replace(&mut self.size, size) != size {
            self.shown.clear();
            queue!(out, terminal::Clear(ClearType::All))?;
        }
        let lines = lines(size.0.into(), size.1.into());
        if lines == self.shown {
            return Ok(());
        }
        for (line, row) in lines.iter().zip(0..size.1) {
            let before = self.shown.get(usize::from(row));
            if before != Some(line) {
                paint(&mut out, Rect::new(0, row, size.0, 1), before, line)?;
            }
        }
        queue!(out, terminal::EndSynchronizedUpdate)?;
        self.shown = lines;
        io::stdout().write_all(&out)?;
        io::stdout().flush()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        leave();
    }
}

/// Writes the cells in which a line differs from what is already on the screen.
fn paint(
    out: &mut Vec<u8>,
    area: Rect,
    before: Option<&Line>,
    (text, tone): &Line,
) -> io::Result<()> {
    let cells = |text: &str, style: Style| {
        let mut buffer = Buffer::empty(area);
        buffer.set_string(0, area.y, text, style);
        buffer.set_style(area, style);
        buffer
    };
    let before = match before {
        Some((text, same)) if same == tone => cells(text, Style::new()),
        // If the style changed, every cell must be redrawn.
        _ => cells("", Style::new().bold()),
    };
    match tone {
        LineStyle::Plain => {}
        LineStyle::Head => queue!(out, SetAttribute(Attribute::Bold))?,
        LineStyle::Bad => queue!(out, SetForegroundColor(style::Color::Red))?,
        LineStyle::Doubtful => queue!(out, SetForegroundColor(style::Color::DarkYellow))?,
        LineStyle::Faint => queue!(out, SetAttribute(Attribute::Dim))?,
        LineStyle::Marked => queue!(out, SetAttribute(Attribute::Reverse))?,
    }
    let mut next = None;
    for (column, row, cell) in before.diff(&cells(text, Style::new())) {
        if next.replace(column + 1) != Some(column) {
            queue!(out, cursor::MoveTo(column, row))?;
        }
        queue!(out, Print(cell.symbol()))?;
    }
    queue!(out, SetAttribute(Attribute::Reset))
}

/// Restores the terminal. Errors are ignored, because there is nowhere to report them.
fn leave() {
    if terminal::is_raw_mode_enabled().unwrap_or(true) {
        let _ = execute!(
            io::stdout(),
            cursor::Show,
            terminal::EnableLineWrap,
            terminal::LeaveAlternateScreen
        );
        let _ = terminal::disable_raw_mode();
    }
}
