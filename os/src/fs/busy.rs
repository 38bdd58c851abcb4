//! Repeats an operation that Windows refuses while another handle is open.
//!
//! Windows cannot rename a directory that is being listed or has an open file. Other threads, a
//! backup and virus scanners all hold such handles briefly.

use std::{io, thread, time::Duration};

/// The number of further attempts, and the pause before each.
const RETRIES_MAX: usize = 200;
const PAUSE: Duration = Duration::from_millis(10);
/// `ERROR_ACCESS_DENIED` and `ERROR_SHARING_VIOLATION`.
const BUSY: [Option<i32>; 2] = [Some(5), Some(32)];

/// Runs an operation, and on Windows repeats it while an open handle makes it fail. Blocks.
pub(super) fn retry(mut operation: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    for _ in 0..RETRIES_MAX {
        match operation() {
            Err(error) if cfg!(windows) && BUSY.contains(&error.raw_os_error()) => {
                thread::sleep(PAUSE);
            }
            result => return result,
        }
    }
    operation()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::retry;

    #[test]
    fn a_directory_is_renamed_once_its_listing_ends() {
        let dir = mosaik_testkit::TempDir::new();
        let [from, to] = ["from", "to"].map(|name| dir.join(name));
        fs::create_dir(&from).unwrap();
        fs::write(from.join("file"), "").unwrap();
        let mut listing = Some(fs::read_dir(&from).unwrap());
        retry(|| fs::rename(&from, &to).inspect_err(|_| drop(listing.take()))).unwrap();
        assert!(to.join("file").exists());
    }
}
