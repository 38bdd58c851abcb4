//! Lays out tables for any terminal width by hiding low-priority columns and truncating cells.

use crate::format;

/// The number of spaces between two columns.
const GAP: usize = 2;
/// The minimum width of a truncated text column.
const MIN_TEXT_WIDTH: usize = 18;

/// A column of a table.
#[derive(Clone, Copy)]
pub(crate) struct Column {
    pub(crate) title: &'static str,
    /// Columns with the highest rank are hidden first. Columns of rank 0 are never hidden.
    rank: u8,
    /// The width of a numeric column. It is fixed so that the layout is stable as values change.
    digits: Option<usize>,
}

impl Column {
    pub(crate) const fn text(title: &'static str, rank: u8) -> Self {
        Self { title, rank, digits: None }
    }

    pub(crate) const fn number(title: &'static str, rank: u8, digits: usize) -> Self {
        Self { title, rank, digits: Some(digits) }
    }
}

/// Formats `rows`, of which the first is the header, as lines at most `room` characters wide.
pub(crate) fn lines(columns: &[Column], rows: &[Vec<String>], room: usize) -> Vec<String> {
    let widths = widths(columns, rows, room);
    let line = |row: &Vec<String>| {
        let cells = widths.iter().map(|&(at, width)| {
            let is_name = at == 0 && columns.len() > 1;
            let cell = if is_name { format::cut_middle } else { format::cut }(&row[at], width);
            let blanks = " ".repeat(width.saturating_sub(format::width(&cell)));
            if columns[at].digits.is_some() { blanks + &cell } else { cell + &blanks }
        });
        format::cut(cells.collect::<Vec<_>>().join(&" ".repeat(GAP)).trim_end(), room)
    };
    rows.iter().map(line).collect()
}

/// Returns the index and width of each column that fits.
fn widths(columns: &[Column], rows: &[Vec<String>], room: usize) -> Vec<(usize, usize)> {
    let longest = |at: usize| rows.iter().map(|row| format::width(&row[at])).max().unwrap_or(0);
    // The state column reserves a fixed width, so that its text does not hide other columns.
    let least = |at: usize| match columns[at] {
        Column { digits: Some(digits), .. } => longest(at).max(digits),
        Column { rank: 0, .. } if at == columns.len() - 1 => MIN_TEXT_WIDTH,
        _ => longest(at).min(MIN_TEXT_WIDTH),
    };
    let mut shown: Vec<_> = (0..columns.len()).map(|at| (at, least(at))).collect();
    let used =
        |shown: &[(usize, usize)]| shown.iter().map(|(_, width)| width + GAP).sum::<usize>() - GAP;
    while used(&shown) > room {
        let spare = shown.iter().map(|(at, _)| (columns[*at].rank, *at)).max();
        let Some((1.., spare)) = spare else { break };
        shown.retain(|(at, _)| *at != spare);
    }
    // Room that the state does not use goes to cells that would be truncated.
    if let Some((at, width)) = shown.last_mut().filter(|(at, _)| columns[*at].digits.is_none()) {
        *width = longest(*at).min(*width);
    }
    let mut left = room.saturating_sub(used(&shown));
    for (at, width) in &mut shown {
        let more = longest(*at).saturating_sub(*width).min(left);
        (*width, left) = (*width + more, left - more);
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_truncated_while_there_is_room() {
        let columns = [Column::text("", 0), Column::text("STATE", 0)];
        let row = vec!["Map<String,String>#da9b01".to_owned(), "ok".to_owned()];
        assert_eq!(lines(&columns, &[row], 40), ["Map<String,String>#da9b01  ok"]);
    }
}
