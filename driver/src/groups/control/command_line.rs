//! Writes commands so that an operator can paste them into a shell.

use std::path::Path;

use mosaik_proto::ids::GroupId;

/// Adds the directory and the group to each `mosaik recover` and `mosaik yield` in a message.
pub(crate) fn complete(message: &str, dir: &Path, group: GroupId) -> String {
    let arguments = format!("{} --group {:.12}", quote(&dir.to_string_lossy()), group.to_string());
    let mut message = message.to_owned();
    for command in ["recover", "yield"] {
        for placeholder in ["", " --group NAME"] {
            let general = format!("`mosaik {command}{placeholder}`");
            message = message.replace(&general, &format!("`mosaik {command} {arguments}`"));
        }
    }
    message
}

/// Quotes an argument, unless a shell takes it as it is.
pub fn quote(word: &str) -> String {
    if word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        return word.to_owned();
    }
    // cmd.exe has no single quotes. Within double quotes, PowerShell would expand these characters.
    if cfg!(windows) && !word.contains(['"', '$', '`']) {
        return format!("\"{word}\"");
    }
    format!("'{}'", word.replace('\'', if cfg!(windows) { "''" } else { r"'\''" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adm_11_a_warning_names_the_exact_command() {
        let message = "`mosaik yield` or `mosaik recover --group NAME`";
        let dir = if cfg!(windows) { r#""/it's""# } else { r"'/it'\''s'" };
        let arguments = format!("{dir} --group abababababab");
        assert_eq!(
            complete(message, Path::new("/it's"), GroupId::from_bytes([0xab; 32])),
            format!("`mosaik yield {arguments}` or `mosaik recover {arguments}`")
        );
    }
}
