//! A guard that releases a file lock.

use mosaik_os::internal::fs::File;

/// A locked file, which is unlocked on drop.
///
/// Closing the file is not enough. A child process that another thread is starting shares the
/// descriptor, and with it the lock, until it executes its program.
#[derive(Debug)]
pub struct FileLock(pub File);

impl Drop for FileLock {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let dir = mosaik_testkit::TempDir::new();
        let open = || File::create(dir.join("lock")).unwrap();
        let other = open();
        let held = FileLock(open());
        held.0.try_lock().unwrap();
        let File::Real(file) = &held.0 else { panic!("a real file") };
        let _copy = file.try_clone().unwrap();
        assert!(other.try_lock().is_err());
        drop(held);
        other.try_lock().unwrap();
    }
}
