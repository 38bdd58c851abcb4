//! Reads environment variables that disable or enable a feature for all nodes of a process.

/// Returns true if the environment variable is set to `off` or a synonym.
pub(crate) fn is_switched_off(variable: &str) -> bool {
    std::env::var(variable).is_ok_and(|value| is_off(&value))
}

/// Returns true if the environment variable is set to `on` or a synonym.
pub(crate) fn is_switched_on(variable: &str) -> bool {
    std::env::var(variable).is_ok_and(|value| is_one_of(&value, ["on", "1", "yes", "true"]))
}

fn is_off(value: &str) -> bool {
    is_one_of(value, ["off", "0", "no", "false"])
}

/// Compares a value with each word, ignoring case and surrounding whitespace.
fn is_one_of(value: &str, words: [&str; 4]) -> bool {
    let value = value.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    words.iter().any(|word| value.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn synonyms_of_off_are_accepted() {
        assert!(["off", "Off\n", " 0", "\u{feff}no", "FALSE\r\n"].into_iter().all(is_off));
        assert!(!["", "on", "1", "office"].into_iter().any(is_off));
    }
}
