//! A parser for the subset of YAML that collateral files use: one mapping with scalar values.

use serde_json::{Map, Value};

use super::CollateralError;

/// Parses a top-level mapping. Values can be plain, quoted or block scalars, on one line or many.
pub(super) fn parse(text: &str) -> Result<Value, CollateralError> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut fields = Map::new();
    let mut lines = text.lines().zip(1..).peekable();
    while let Some((line, number)) = lines.next() {
        if matches!(line.trim(), "" | "---" | "...") || line.starts_with(['#', '%']) {
            continue;
        }
        let invalid = |what| CollateralError::Malformed(format!("YAML line {number}: {what}"));
        let pair = line.split_once(':').filter(|_| !line.starts_with(' '));
        let (key, first) = pair.ok_or_else(|| invalid("expected `key: value`"))?;
        let mut value = vec![first.trim()];
        let continues = |(line, _): &(&str, u32)| line.trim().is_empty() || line.starts_with(' ');
        while let Some((line, _)) = lines.next_if(continues) {
            value.push(line.trim());
        }
        let value = scalar(&value).ok_or_else(|| invalid("invalid quoted string"))?;
        fields.insert(key.trim().trim_matches(['"', '\'']).to_owned(), value);
    }
    Ok(fields.into())
}

/// Decodes one scalar from its trimmed lines.
fn scalar(lines: &[&str]) -> Option<Value> {
    let lines = &lines[lines.iter().take_while(|line| line.is_empty()).count()..];
    let text = match lines {
        [] => String::new(),
        ["|" | "|-" | "|+", block @ ..] => block.join("\n").trim_end().to_owned(),
        [">" | ">-" | ">+", block @ ..] => fold(block, false),
        [first, ..] if first.starts_with('"') => unescape(&fold(lines, true)[1..])?,
        [first, ..] if first.starts_with('\'') => {
            fold(lines, false)[1..].rsplit_once('\'')?.0.replace("''", "'")
        }
        ["null" | "~", ..] => return Some(Value::Null),
        _ => fold(lines, false).split(" #").next()?.trim_end().to_owned(),
    };
    Some(text.into())
}

/// Joins lines as YAML does: a line break becomes a space, and an empty line becomes a newline.
/// With `escapes`, a backslash at the end of a line removes the line break.
fn fold(lines: &[&str], escapes: bool) -> String {
    let (mut text, mut separator) = (String::new(), "");
    for line in lines {
        if line.is_empty() {
            text.push('\n');
            separator = "";
            continue;
        }
        let backslashes = line.len() - line.trim_end_matches('\\').len();
        let escaped = escapes && backslashes % 2 == 1;
        text.extend([separator, &line[..line.len() - usize::from(escaped)]]);
        separator = if escaped { "" } else { " " };
    }
    text.trim_end().to_owned()
}

/// Decodes a double-quoted string up to its closing quote. Returns `None` if there is none.
fn unescape(quoted: &str) -> Option<String> {
    let (mut chars, mut text) = (quoted.chars(), String::new());
    loop {
        text.push(match chars.next()? {
            '"' => return Some(text),
            '\\' => match chars.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                '0' => '\0',
                literal @ (' ' | '"' | '/' | '\\') => literal,
                kind @ ('x' | 'u') => {
                    let digits = chars.by_ref().take(if kind == 'x' { 2 } else { 4 });
                    char::from_u32(u32::from_str_radix(&String::from_iter(digits), 16).ok()?)?
                }
                _ => return None,
            },
            other => other,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn every_scalar_style_can_span_lines() {
        for (yaml, expected) in [
            ("k: a b\n  c # comment", "a b c"),
            ("k:\n  abc\n", "abc"),
            ("k: 'a\n  b''s\n\n  c\n\n  '\n\n", "a b's\nc\n"),
            ("\"k\": \"a\\n\\\n  b\\\n  \\ \\\"c\\\\\n  \\x41\\u0042\"", "a\nb \"c\\ AB"),
            ("---\rk: |\r  a\r  b\r...\r", "a\nb"),
            ("k: >-\r\n  a\r\n  b\r\n\r\n  c\r\n", "a b\nc"),
        ] {
            assert_eq!(parse(yaml).unwrap()["k"], expected, "{yaml:?}");
        }
        assert!(parse("k: null").unwrap()["k"].is_null());
        for yaml in ["k", "k: 'a", "k: '", "k: \"a", "k: \"\\", "k: \"\\q\"", " k: a"] {
            assert!(parse(yaml).is_err(), "{yaml:?}");
        }
    }
}
