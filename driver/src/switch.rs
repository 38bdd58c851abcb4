//! Environment variables that switch something off for all nodes of a process.

/// True if this variable says `off`.
pub(crate) fn is_switched_off(variable: &str) -> bool {
    std::env::var(variable).is_ok_and(|value| is_off(&value))
}

/// True for what people write to switch something off.
fn is_off(value: &str) -> bool {
    let value = value.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    ["off", "0", "no", "false"].iter().any(|off| value.eq_ignore_ascii_case(off))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_write_off_in_several_ways() {
        assert!(["off", "Off\n", " 0", "\u{feff}no", "FALSE\r\n"].into_iter().all(is_off));
        assert!(!["", "on", "1", "office"].into_iter().any(is_off));
    }
}
