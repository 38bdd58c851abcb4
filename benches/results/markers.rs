//! The generated parts of a Markdown page.

/// Replaces the text between the comments `begin NAME` and `end NAME`.
pub(crate) fn replace(page: &str, name: &str, text: &str) -> Result<String, String> {
    let begin = format!("<!-- begin {name} -->");
    let end = format!("<!-- end {name} -->");
    let invalid = || format!("expected `{begin}` and then `{end}`, once each");
    if page.matches(&begin).count() != 1 || page.matches(&end).count() != 1 {
        return Err(invalid());
    }
    let (before, rest) = page.split_once(&begin).ok_or_else(invalid)?;
    let (_, after) = rest.split_once(&end).ok_or_else(invalid)?;
    Ok(format!("{before}{begin}\n\n{}\n\n{end}{after}", text.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_between_the_named_markers_is_replaced() {
        let other = "<!-- begin b -->kept<!-- end b -->\n";
        let page = format!("intro\n<!-- begin a -->old<!-- end a -->\n{other}");
        let expected = format!("intro\n<!-- begin a -->\n\nnew\n\n<!-- end a -->\n{other}");
        assert_eq!(replace(&page, "a", "new\n").as_ref(), Ok(&expected));
        assert_eq!(replace(&expected, "a", "new\n").as_ref(), Ok(&expected));
    }

    #[test]
    fn missing_swapped_and_repeated_markers_are_errors() {
        for page in [
            "<!-- begin a -->",
            "<!-- end a -->",
            "<!-- end a --><!-- begin a -->",
            "<!-- begin a --><!-- begin a --><!-- end a -->",
        ] {
            assert!(replace(page, "a", "new").is_err(), "{page}");
        }
    }
}
