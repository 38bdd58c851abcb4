//! Open files, real or simulated.

use std::{
    fs::TryLockError,
    io::{self, Read, Seek, SeekFrom, Write},
    path::Path,
};

use crate::{
    file_types::{Metadata, OpenOptions},
    fsync::Fsync,
    simulation::{OpenFile, current},
};

/// An open file. It stays on the system on which it was opened, whichever thread uses it.
#[derive(Debug)]
pub enum File {
    /// A file of the operating system.
    Real(std::fs::File),
    /// A file of a simulated host.
    Simulated(Box<dyn OpenFile>),
}

impl File {
    /// Opens a file for reading.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().read(true).open(path)
    }

    /// Creates or truncates a file, and opens it for writing.
    pub fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().write(true).create(true).truncate(true).open(path)
    }

    /// Creates a file that does not exist yet, and opens it for reading and writing.
    pub fn create_new(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().read(true).write(true).create_new(true).open(path)
    }

    /// Returns options with which nothing is allowed yet.
    #[must_use]
    pub fn options() -> OpenOptions {
        OpenOptions::new()
    }

    /// Reads at an offset. On Windows this moves the cursor.
    pub fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        match self {
            #[cfg(unix)]
            Self::Real(file) => std::os::unix::fs::FileExt::read_at(file, into, at),
            #[cfg(windows)]
            Self::Real(file) => std::os::windows::fs::FileExt::seek_read(file, into, at),
            #[cfg(not(any(unix, windows)))]
            Self::Real(_) => Err(io::ErrorKind::Unsupported.into()),
            Self::Simulated(file) => file.read_at(into, at),
        }
    }

    /// Writes at an offset. On Windows this moves the cursor.
    pub fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        match self {
            #[cfg(unix)]
            Self::Real(file) => std::os::unix::fs::FileExt::write_at(file, bytes, at),
            #[cfg(windows)]
            Self::Real(file) => std::os::windows::fs::FileExt::seek_write(file, bytes, at),
            #[cfg(not(any(unix, windows)))]
            Self::Real(_) => Err(io::ErrorKind::Unsupported.into()),
            Self::Simulated(file) => file.write_at(bytes, at),
        }
    }

    /// Sets the permission bits, where the system has them.
    pub fn set_mode(&self, mode: u32) -> io::Result<()> {
        match self {
            #[cfg(unix)]
            Self::Real(file) => {
                file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(mode))
            }
            #[cfg(not(unix))]
            Self::Real(_) => Ok(()),
            Self::Simulated(file) => file.set_mode(mode),
        }
    }

    /// Truncates the file, or extends it with zeros.
    pub fn set_len(&self, length: u64) -> io::Result<()> {
        match self {
            Self::Real(file) => file.set_len(length),
            Self::Simulated(file) => file.set_len(length),
        }
    }

    /// Returns the file's attributes.
    pub fn metadata(&self) -> io::Result<Metadata> {
        match self {
            Self::Real(file) => file.metadata().map(Metadata::from),
            Self::Simulated(file) => file.metadata(),
        }
    }

    /// Makes the file durable, as [`Fsync::file`] does.
    pub fn sync_all(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => Fsync::file(file),
            Self::Simulated(file) => file.sync_all(),
        }
    }

    /// Makes the contents durable, as [`Fsync::data`] does.
    pub fn sync_data(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => Fsync::data(file),
            Self::Simulated(file) => file.sync_all(),
        }
    }

    /// Takes an exclusive lock, if no other handle has a lock.
    pub fn try_lock(&self) -> Result<(), TryLockError> {
        match self {
            Self::Real(file) => file.try_lock(),
            Self::Simulated(file) => file.try_lock(),
        }
    }

    /// Takes a shared lock, if no other handle has an exclusive one.
    pub fn try_lock_shared(&self) -> Result<(), TryLockError> {
        match self {
            Self::Real(file) => file.try_lock_shared(),
            Self::Simulated(file) => file.try_lock_shared(),
        }
    }

    /// Releases this handle's lock.
    pub fn unlock(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => file.unlock(),
            Self::Simulated(file) => file.unlock(),
        }
    }
}

impl Read for &File {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            File::Real(file) => (&*file).read(into),
            File::Simulated(file) => at_cursor(&**file, |at| file.read_at(into, at)),
        }
    }
}

impl Write for &File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            File::Real(file) => (&*file).write(bytes),
            File::Simulated(file) => at_cursor(&**file, |at| file.write_at(bytes, at)),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for &File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        match self {
            File::Real(file) => (&*file).seek(to),
            File::Simulated(file) => file.seek(to),
        }
    }
}

impl Read for File {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (&*self).read(into)
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (&*self).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        (&*self).seek(to)
    }
}

/// Transfers bytes at the cursor of a file, and advances it.
fn at_cursor(
    file: &dyn OpenFile,
    transfer: impl FnOnce(u64) -> io::Result<usize>,
) -> io::Result<usize> {
    let at = file.seek(SeekFrom::Current(0))?;
    let count = transfer(at)?;
    file.seek(SeekFrom::Start(at + count as u64))?;
    Ok(count)
}

impl OpenOptions {
    /// Opens a file with these options.
    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        // STORE-93: any file may hold data, so privacy is not left to each caller.
        let mode = self.mode.unwrap_or(0o600);
        if let Some(system) = current() {
            let options = Self { mode: Some(mode), ..*self };
            return system.files().open(path.as_ref(), &options).map(File::Simulated);
        }
        let mut real = std::fs::OpenOptions::new();
        real.read(self.read).write(self.write).truncate(self.truncate);
        real.create(self.create).create_new(self.create_new);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut real, mode);
        real.open(path).map(File::Real)
    }
}
