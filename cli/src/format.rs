//! Fits text into the terminal, and re-exports the formats that all commands share.

pub(crate) use mosaik_operator::internal::format::{
    amount, bytes, clean, is_terminal_control, list, long_list, millis, printable, short,
};
use ratatui_core::text::Span;

/// An index that no log reaches by counting, but that the time in microseconds has passed.
pub(crate) const SKIPPED_INDEX: u64 = 1_000_000_000_000_000;

/// Describes the commands up to an index, which is their number unless indexes were skipped.
pub(crate) fn commands(index: u64) -> String {
    if index < SKIPPED_INDEX {
        count(index as usize, "command")
    } else {
        format!("commands up to index {index}")
    }
}

/// A count with its noun: `1 node`, `3 nodes`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Returns the display width of `text` in terminal columns.
pub(crate) fn width(text: &str) -> usize {
    if text.is_ascii() { text.len() } else { Span::raw(text).width() }
}

/// Truncates `text` to a display width of `columns`, ending with `…` if it was too long.
pub(crate) fn cut(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.into();
    }
    let mut used = 0;
    let fits = |c: &char| {
        used += width(c.encode_utf8(&mut [0; 4]));
        used < columns
    };
    text.chars().take_while(fits).chain(['…']).collect()
}

/// Like [`cut`], but keeps the end too, because that is where similar names differ.
pub(crate) fn cut_middle(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.into();
    }
    let mut starts = text.char_indices().map(|(at, _)| at);
    let end = starts.find(|at| width(&text[*at..]) <= columns / 2).map_or("", |at| &text[at..]);
    cut(text, columns - width(end)) + end
}

/// Wraps `text` at a display width of `columns`, with a hanging indent.
pub(crate) fn wrap(text: &str, columns: usize) -> Vec<String> {
    let indent = " ".repeat(text.len() - text.trim_start().len() + 2);
    let (mut lines, mut line, mut used) = (Vec::new(), String::new(), 0);
    for word in text.split_inclusive(' ') {
        if used + width(word.trim_end()) > columns && used > indent.len() {
            lines.push(line.trim_end().to_owned());
            (line, used) = (indent.clone(), indent.len());
        }
        line.push_str(word);
        used += width(word);
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_measured_in_columns() {
        assert_eq!([cut("東京都庁", 6), cut("東京都", 6)], ["東京…", "東京都"]);
        assert_eq!(cut_middle("orders-db-eu-west-1", 12), "order…west-1");
        assert_eq!(wrap(" one two three", 8), [" one two", "   three"]);
    }
}
