//! Reads the YAML of collateral files: one mapping with scalar values.

use serde_json::{Map, Value};
use yaml_rust2::{Event, parser::Parser, scanner::TScalarStyle};

use super::CollateralError;

/// Returns the entries of the top-level mapping. A nested value or an alias becomes null.
///
/// This uses the parser's events. Its loader would read hex such as `1234e5` as a number, and expand
/// aliases without a limit.
pub(super) fn parse(text: &str) -> Result<Value, CollateralError> {
    let mut parser = Parser::new_from_str(text);
    let mut fields = Map::new();
    let mut key = None;
    let mut depth = 0;
    loop {
        let next = parser.next_token();
        let (event, _) =
            next.map_err(|error| CollateralError::Malformed(format!("YAML: {error}")))?;
        let node = match event {
            Event::StreamEnd => return Ok(fields.into()),
            Event::MappingStart(..) | Event::SequenceStart(..) => {
                depth += 1;
                continue;
            }
            Event::MappingEnd | Event::SequenceEnd => {
                depth -= 1;
                Value::Null
            }
            Event::Scalar(text, style, ..) => scalar(text, style),
            Event::Alias(_) => Value::Null,
            _ => continue,
        };
        if depth == 1 {
            match key.take() {
                Some(key) => _ = fields.insert(key, node),
                None => key = Some(node.as_str().unwrap_or_default().to_owned()),
            }
        }
    }
}

fn scalar(text: String, style: TScalarStyle) -> Value {
    match style {
        TScalarStyle::Plain if text == "null" || text == "~" => Value::Null,
        // The line break that ends a block is not part of the signed text.
        TScalarStyle::Literal | TScalarStyle::Folded => text.trim_end().into(),
        _ => text.into(),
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
        let nested = parse("a: &x {k: [1, 2]}\nb: *x\nk: 001234e5").unwrap();
        assert_eq!(nested, serde_json::json!({ "a": null, "b": null, "k": "001234e5" }));
        for yaml in ["k: 'a", "k: '", "k: \"a", "k: \"\\", "k: \"\\q\""] {
            assert!(parse(yaml).is_err(), "{yaml:?}");
        }
    }
}
