//! The terminal: taken over, drawn without flicker, and given back whatever happens.

use std::io::{self, Write};

use crossterm::{
    cursor, execute, queue,
    style::{self, Attribute, Print, SetAttribute, SetForegroundColor},
    terminal::{self, ClearType},
};
use ratatui_core::{buffer::Buffer, layout::Rect, style::Style};

use super::{section::Tone, view::Line};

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

    /// Shows the lines for the present size. Only cells that changed are written, and nothing is erased first.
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

/// Writes the cells in which a line differs from the one before it.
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
        // In another tone every cell differs.
        _ => cells("", Style::new().bold()),
    };
    match tone {
        Tone::Plain => {}
        Tone::Head => queue!(out, SetAttribute(Attribute::Bold))?,
        Tone::Bad => queue!(out, SetForegroundColor(style::Color::Red))?,
        Tone::Doubtful => queue!(out, SetForegroundColor(style::Color::DarkYellow))?,
        Tone::Faint => queue!(out, SetAttribute(Attribute::Dim))?,
        Tone::Marked => queue!(out, SetAttribute(Attribute::Reverse))?,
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

/// Gives the terminal back. If that fails it is gone, and nobody could be told.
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
