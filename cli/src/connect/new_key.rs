//! Notices a `--key` that may have been meant as the key of an entry (CLI-05).

use std::path::Path;

use crate::input;

/// Returns true if the command line names a missing file that does not look like a key file.
pub(super) fn is_unlikely(file: &Path) -> bool {
    let has_key_name = file.file_name().is_some_and(|name| name == "key")
        || file.extension().is_some_and(|it| it == "key" || it == "pem" || it == "der");
    // The parent of a name without a directory is empty, and so is not a directory.
    let is_path = file.parent().is_some_and(Path::is_dir);
    let is_variable =
        input::variable("MOSAIK_GUEST_KEY").is_some_and(|value| value == file.as_os_str());
    !(has_key_name || is_path || is_variable || file == Path::new("-"))
        && matches!(file.try_exists(), Ok(false))
}
