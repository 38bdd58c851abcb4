//! Tables that fit any width: columns of less importance give way, and long cells are cut.

use crate::words;

/// Blanks between two columns.
const GAP: usize = 2;
/// The width that a cut column of text keeps at least.
const TEXT_LEAST: usize = 18;

/// A column of a table.
#[derive(Clone, Copy)]
pub(crate) struct Column {
    pub(crate) title: &'static str,
    /// Columns of the highest rank give way first, those of rank 0 never.
    rank: u8,
    /// The width of a column of numbers. It is fixed, so that nothing jumps when they change.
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

/// Lays out rows, of which the first is the head, as lines of at most `room` columns.
pub(crate) fn lines(columns: &[Column], rows: &[Vec<String>], room: usize) -> Vec<String> {
    let widths = widths(columns, rows, room);
    let line = |row: &Vec<String>| {
        let cells = widths.iter().map(|&(at, width)| {
            let cell = words::cut(&row[at], width);
            let blanks = " ".repeat(width.saturating_sub(words::width(&cell)));
            if columns[at].digits.is_some() { blanks + &cell } else { cell + &blanks }
        });
        words::cut(cells.collect::<Vec<_>>().join(&" ".repeat(GAP)).trim_end(), room)
    };
    rows.iter().map(line).collect()
}

/// The columns that are shown, each with its width.
fn widths(columns: &[Column], rows: &[Vec<String>], room: usize) -> Vec<(usize, usize)> {
    let longest = |at: usize| rows.iter().map(|row| words::width(&row[at])).max().unwrap_or(0);
    // A state has its room whatever it says, so that other columns do not come and go with it.
    let least = |at: usize| match columns[at] {
        Column { digits: Some(digits), .. } => longest(at).max(digits),
        Column { rank: 0, .. } if at == columns.len() - 1 => TEXT_LEAST,
        _ => longest(at).min(TEXT_LEAST),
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
