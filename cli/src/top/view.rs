//! The interactive state of `mosaik top`: the selected tab and row, the filter, and key handling.

use std::ops::ControlFlow;

use crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::section::{self, LineStyle, Row, Section};
use crate::{format, overview::Overview};

/// A line of the screen.
pub(super) type Line = (String, LineStyle);

/// The user's current tab, selection and filter.
#[derive(Default)]
pub(super) struct View {
    /// The hint to show when no node was found.
    no_nodes_hint: String,
    /// 0 for the overview, else the number of a section.
    tab: usize,
    /// The selected row of a section.
    cursor: usize,
    /// The key of the row whose details are shown, and how far they are scrolled.
    opened: Option<(String, usize)>,
    filter: String,
    /// True while the user is typing a filter.
    typing: bool,
    /// The number of rows on the page that was last drawn.
    page: usize,
}

impl View {
    pub(super) fn new(no_nodes_hint: String) -> Self {
        Self { no_nodes_hint, ..Self::default() }
    }

    /// Handles a key press. Returns `Break` if the user quits.
    pub(super) fn press(&mut self, key: KeyEvent, overview: &Overview) -> ControlFlow<()> {
        let tabs = Section::ALL.len() + 1;
        match key.code {
            _ if key.kind == KeyEventKind::Release => {}
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => {
                return ControlFlow::Break(());
            }
            KeyCode::Char(c) if self.typing => self.filter.extend(c.to_lowercase()),
            KeyCode::Backspace if self.typing => drop(self.filter.pop()),
            KeyCode::Enter if self.typing => self.typing = false,
            KeyCode::Char('q' | 'Q') => return ControlFlow::Break(()),
            KeyCode::Char('/') => (self.typing, self.opened) = (true, None),
            KeyCode::Esc | KeyCode::Enter if self.opened.is_some() => self.opened = None,
            KeyCode::Esc if self.typing || !self.filter.is_empty() => {
                (self.filter, self.typing) = Default::default()
            }
            KeyCode::Esc => self.select_tab(0),
            KeyCode::Char(digit @ '0'..='8') => self.select_tab(digit as usize - '0' as usize),
            KeyCode::Tab | KeyCode::Right => self.select_tab((self.tab + 1) % tabs),
            KeyCode::BackTab | KeyCode::Left => self.select_tab((self.tab + tabs - 1) % tabs),
            KeyCode::Enter | KeyCode::Down if self.tab == 0 => {
                self.select_tab(1 + usize::from(overview.findings().next().is_none()))
            }
            KeyCode::Enter => {
                let rows = self.rows(Section::ALL[self.tab - 1], overview);
                self.opened = rows.get(self.cursor).map(|row| (row.key(), 0));
            }
            KeyCode::Down | KeyCode::Char('j') => self.step(1),
            KeyCode::Up | KeyCode::Char('k') => self.step(-1),
            KeyCode::PageDown => self.step(self.page.cast_signed()),
            KeyCode::PageUp => self.step(-self.page.cast_signed()),
            KeyCode::End => self.step(isize::MAX),
            KeyCode::Home => self.step(isize::MIN),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    /// Renders the view for a terminal of the given size.
    pub(super) fn lines(&mut self, overview: &Overview, columns: usize, rows: usize) -> Vec<Line> {
        let note = section::note(overview, &self.no_nodes_hint).filter(|_| self.tab == 0);
        let note = note.map(|note| format::wrap(&note, columns)).unwrap_or_default();
        let room = rows.saturating_sub(2 + note.len());
        let mut lines = vec![(headline(overview), LineStyle::Marked)];
        lines.extend(match self.tab.checked_sub(1) {
            None => self.overview(overview, columns, room),
            Some(at) if self.opened.is_some() => {
                self.details(Section::ALL[at], overview, columns, room)
            }
            Some(at) => self.list(Section::ALL[at], overview, columns, room),
        });
        lines.truncate(1 + room);
        lines.extend(note.into_iter().map(|line| (line, LineStyle::Doubtful)));
        lines.resize(rows.saturating_sub(1), (String::new(), LineStyle::Plain));
        lines.push((self.keys(overview, columns), LineStyle::Faint));
        lines
    }

    fn select_tab(&mut self, tab: usize) {
        (self.tab, self.cursor, self.opened) = (tab, 0, None);
    }

    fn step(&mut self, by: isize) {
        let place = self.opened.as_mut().map_or(&mut self.cursor, |(_, scrolled)| scrolled);
        *place = place.saturating_add_signed(by);
    }

    fn rows<'a>(&self, section: Section, overview: &'a Overview) -> Vec<Row<'a>> {
        section.rows(overview).into_iter().filter(|row| row.matches(&self.filter)).collect()
    }

    /// Renders all non-empty tables. Problems come last, so that a new one does not shift the
    /// tables.
    fn overview(&self, overview: &Overview, columns: usize, room: usize) -> Vec<Line> {
        let troubles = self.rows(Section::Problems, overview);
        let mut below = Vec::new();
        for row in troubles.iter().take(room) {
            let Row::Problem(trouble) = row else { continue };
            let lines = format::wrap(&format!("! {}", trouble.headline()), columns);
            below.extend(lines.into_iter().map(|line| (line, row.style())));
        }
        let tables =
            Section::ALL[1..].iter().map(|section| (*section, self.rows(*section, overview)));
        let mut tables: Vec<_> = tables.filter(|(_, rows)| !rows.is_empty()).collect();
        let wanted: usize = tables.iter().map(|(_, rows)| rows.len() + 1).sum();
        let most = room.saturating_sub(wanted).max(room.div_ceil(3));
        if below.len() > most {
            let lines = section::table(
                String::new(),
                &troubles[..most.min(troubles.len())],
                false,
                columns.saturating_sub(2),
            );
            let lines = lines[1..].iter().zip(&troubles);
            below = lines.map(|(line, row)| (format!("! {line}"), row.style())).collect();
        }
        let room = room.saturating_sub(below.len());
        tables.truncate(room / 2);
        let gap = usize::from(room >= (wanted + tables.len()).min(6 * tables.len()));
        let lengths: Vec<_> = tables.iter().map(|(_, rows)| rows.len()).collect();
        let shares = share(&lengths, room - tables.len() * (1 + gap));
        let mut lines = Vec::new();
        for ((section, rows), shown) in tables.iter().zip(shares) {
            let mut title = section.title().to_uppercase();
            if shown < rows.len() {
                title = format!("{title} {shown}/{}", rows.len());
            }
            lines.extend(table(title, &rows[..shown], overview, columns));
            lines.extend(vec![(String::new(), LineStyle::Plain); gap]);
        }
        lines.extend(below);
        lines
    }

    /// Renders the page of a table that contains the selected row.
    fn list(
        &mut self,
        section: Section,
        overview: &Overview,
        columns: usize,
        room: usize,
    ) -> Vec<Line> {
        let rows = self.rows(section, overview);
        if rows.is_empty() {
            return vec![(format!("No {}.", section.title().to_lowercase()), LineStyle::Plain)];
        }
        self.page = room.saturating_sub(1).max(1);
        self.cursor = self.cursor.min(rows.len() - 1);
        let first = self.cursor / self.page * self.page;
        let title =
            format!("{} {}/{}", section.title().to_uppercase(), self.cursor + 1, rows.len());
        let mut lines =
            table(title, &rows[first..rows.len().min(first + self.page)], overview, columns);
        lines[1 + self.cursor - first].1 = LineStyle::Marked;
        lines
    }

    fn details(
        &mut self,
        section: Section,
        overview: &Overview,
        columns: usize,
        room: usize,
    ) -> Vec<Line> {
        let Some((key, scrolled)) = &mut self.opened else { return Vec::new() };
        let Some(row) = section.rows(overview).into_iter().find(|row| row.key() == *key) else {
            return vec![("This entry no longer exists.".into(), LineStyle::Plain)];
        };
        let mut lines = Vec::new();
        for text in row.details(overview) {
            let style = if text.starts_with(' ') { LineStyle::Plain } else { LineStyle::Head };
            lines.extend(format::wrap(&text, columns).into_iter().map(|line| (line, style)));
        }
        *scrolled = lines.len().saturating_sub(room).min(*scrolled);
        lines.split_off(*scrolled)
    }

    /// Renders the bottom line, which lists the available keys.
    fn keys(&self, overview: &Overview, columns: usize) -> String {
        if self.typing || !self.filter.is_empty() && self.opened.is_none() {
            return format!(
                "/{}{}  Esc show all",
                self.filter,
                if self.typing { "_  Enter keep" } else { "" }
            );
        }
        match (self.tab, &self.opened) {
            (0, _) => {
                let tabs = Section::ALL
                    .iter()
                    .zip(1..)
                    .filter(|(it, _)| **it == Section::Problems || it.len(overview) > 0)
                    .map(|(it, key)| format!("[{key}] {} ", it.title()));
                let keys = tabs.collect::<String>() + "[q] Quit";
                let all = format!("{keys} [/] Find");
                let fits = [all, keys.clone()].into_iter().find(|it| it.len() <= columns);
                fits.unwrap_or_else(|| keys.replace(['[', ']'], ""))
            }
            (_, None) => {
                "↑↓ select  Enter details  Tab next list  Esc overview  / find  q quit".into()
            }
            (_, Some(_)) => "↑↓ scroll  Esc back  q quit".into(),
        }
    }
}

fn headline(overview: &Overview) -> String {
    if overview.networks.is_empty() {
        return "mosaik top   looking for nodes".into();
    }
    let there = overview.nodes.iter().filter(|node| node.state.is_present()).count();
    let troubles = match overview.troubles.len() {
        0 if !overview.warnings.is_empty() => format::count(overview.warnings.len(), "warning"),
        0 => "no problems".into(),
        count => format::count(count, "problem").to_uppercase(),
    };
    format!(
        "mosaik top   {}   {troubles}   {}",
        format::count(there, "node"),
        format::list(&overview.networks)
    )
}

fn table(title: String, rows: &[Row<'_>], overview: &Overview, columns: usize) -> Vec<Line> {
    let tones = [LineStyle::Head].into_iter().chain(rows.iter().map(|row| row.style()));
    section::table(title, rows, overview.networks.len() > 1, columns)
        .into_iter()
        .zip(tones)
        .collect()
}

/// Distributes `room` lines round-robin among tables with the given row counts.
fn share(lengths: &[usize], room: usize) -> Vec<usize> {
    let mut shares = vec![0; lengths.len()];
    for _ in 0..room {
        let wanting = shares.iter_mut().zip(lengths).filter(|(share, length)| **share < **length);
        let Some((share, _)) = wanting.min_by_key(|(share, _)| **share) else { break };
        *share += 1;
    }
    shares
}
