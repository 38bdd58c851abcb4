//! What the driver expects of a file system. Each case runs on a real and on a simulated one.

use std::{
    io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _},
    path::Path,
};

use mosaik_os::internal::Fsync;
use mosaik_proto::host::fs::{self, File, TryLockError};
use mosaik_testkit::TempDir;

use super::idle_host;

macro_rules! contract {
    ($($case:ident),* $(,)?) => {
        mod real {
            $(#[test]
            fn $case() {
                super::$case(&super::TempDir::new()).unwrap();
            })*
        }
        mod simulated {
            $(#[test]
            fn $case() {
                super::simulate(super::$case);
            })*
        }
    };
}

contract!(
    reads_and_writes,
    open_options,
    directories,
    renames,
    links_and_identity,
    removed_files_stay_open,
    locks,
    paths,
);

/// Uses the path of a real directory, to check that it stays empty.
fn simulate(case: fn(&Path) -> io::Result<()>) {
    let real = TempDir::new();
    let dir = real.to_path_buf();
    let (mut world, host) = idle_host(1);
    let command = async move { fs::create_dir_all(&dir).and_then(|()| case(&dir)) };
    world.run_on(host, command).unwrap().unwrap();
    assert_eq!(std::fs::read_dir(&*real).unwrap().count(), 0);
}

#[track_caller]
fn fails<T>(result: io::Result<T>, kind: ErrorKind) {
    assert_eq!(result.err().map(|error| error.kind()), Some(kind));
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.push(entry?.file_name().into_string().unwrap());
    }
    names.sort();
    Ok(names)
}

fn reads_and_writes(dir: &Path) -> io::Result<()> {
    let path = dir.join("file");
    let mut file = File::create_new(&path)?;
    file.write_all(b"abc")?;
    assert_eq!(file.write_at(b"z", 5)?, 1);
    assert_eq!(file.write_at(b"", 9)?, 0);
    file.write_all(b"d")?;
    assert_eq!(fs::read(&path)?, b"abcd\0z", "only `write` moves the cursor");

    let mut buffer = [0; 4];
    assert_eq!(file.read_at(&mut buffer, 3)?, 3);
    assert_eq!(file.read_at(&mut buffer, 99)?, 0);
    assert_eq!(file.seek(SeekFrom::End(-5))?, 1);
    file.read_exact(&mut buffer[..2])?;
    assert_eq!(&buffer[..2], b"bc");
    fails(file.seek(SeekFrom::Current(-4)), ErrorKind::InvalidInput);

    file.set_len(1)?;
    file.set_len(3)?;
    file.sync_data()?;
    file.sync_all()?;
    assert_eq!(fs::read(&path)?, b"a\0\0");
    assert_eq!(file.metadata()?.len(), 3);
    Ok(())
}

fn open_options(dir: &Path) -> io::Result<()> {
    let path = dir.join("file");
    fails(File::open(&path), ErrorKind::NotFound);
    fails(File::create(dir.join("missing/file")), ErrorKind::NotFound);
    fails(File::options().read(true).create(true).open(&path), ErrorKind::InvalidInput);
    let mut file = File::options().write(true).create(true).mode(0o600).open(&path)?;
    file.write_all(b"abc")?;
    assert!(file.read_at(&mut [0], 0).is_err());
    assert_eq!(file.metadata()?.mode, Some(0o600));
    file.set_mode(0o400)?;
    assert_eq!(fs::metadata(&path)?.mode, Some(0o400));
    file.set_mode(0o600)?;

    fails(File::create_new(&path), ErrorKind::AlreadyExists);
    assert!(File::open(&path)?.write_at(b"x", 0).is_err());
    assert!(File::open(&path)?.set_len(0).is_err());
    File::options().write(true).create(true).open(&path)?;
    assert_eq!(fs::read(&path)?, b"abc");
    File::create(&path)?;
    assert_eq!(file.metadata()?.len(), 0, "the same file was truncated");
    Ok(())
}

fn directories(dir: &Path) -> io::Result<()> {
    let outer = dir.join("a");
    let inner = outer.join("b");
    let file = inner.join("file");
    fails(fs::create_dir(&inner), ErrorKind::NotFound);
    fs::create_private_dir_all(&inner)?;
    fs::create_dir_all(&inner)?;
    assert_eq!(fs::metadata(&inner)?.mode.map(|mode| mode & 0o777), Some(0o700));
    fails(fs::create_dir(&inner), ErrorKind::AlreadyExists);
    fs::write(&file, "")?;
    Fsync::directory(&inner)?;
    assert_eq!(names(&outer)?, ["b"]);
    assert!(fs::metadata(&inner)?.is_dir() && fs::metadata(&file)?.is_file());

    fails(fs::create_dir_all(&file), ErrorKind::AlreadyExists);
    fails(fs::read_dir(&file), ErrorKind::NotADirectory);
    fails(fs::remove_dir(&file), ErrorKind::NotADirectory);
    fails(fs::exists(file.join("below")), ErrorKind::NotADirectory);
    fails(fs::read(&inner), ErrorKind::IsADirectory);
    fails(File::create(&inner), ErrorKind::IsADirectory);
    fails(fs::remove_file(&inner), ErrorKind::IsADirectory);
    fails(fs::remove_dir(&inner), ErrorKind::DirectoryNotEmpty);
    fs::remove_dir_all(&outer)?;
    fails(fs::remove_dir_all(&outer), ErrorKind::NotFound);
    assert!(!fs::exists(&file)? && names(dir)?.is_empty());
    Ok(())
}

fn renames(dir: &Path) -> io::Result<()> {
    let [one, two, full, empty] = ["one", "two", "full", "empty"].map(|name| dir.join(name));
    fails(fs::rename(&one, &two), ErrorKind::NotFound);
    fs::write(&one, "1")?;
    fs::write(&two, "2")?;
    fs::rename(&one, &one)?;
    fs::rename(&one, &two)?;
    assert_eq!(names(dir)?, ["two"]);

    fs::create_dir(&full)?;
    fs::create_dir(&empty)?;
    fails(fs::rename(&two, &empty), ErrorKind::IsADirectory);
    fails(fs::rename(&empty, &two), ErrorKind::NotADirectory);
    fs::rename(&two, full.join("file"))?;
    fails(fs::rename(&empty, &full), ErrorKind::DirectoryNotEmpty);
    fails(fs::rename(&full, full.join("itself")), ErrorKind::InvalidInput);
    fs::rename(&full, &empty)?;
    assert_eq!(names(dir)?, ["empty"]);
    assert_eq!(fs::read(empty.join("file"))?, b"1");
    Ok(())
}

fn links_and_identity(dir: &Path) -> io::Result<()> {
    let [one, two, moved] = ["one", "two", "moved"].map(|name| dir.join(name));
    let file = File::create(&one)?;
    let id = file.metadata()?.id;
    fs::hard_link(&one, &two)?;
    fails(fs::hard_link(&one, &two), ErrorKind::AlreadyExists);
    fs::write(&two, "shared")?;
    fs::rename(&one, &moved)?;
    fs::remove_file(&two)?;
    assert_eq!(fs::read(&moved)?, b"shared");
    assert!(id.is_some() && fs::metadata(&moved)?.id == id);
    assert_eq!(fs::read_dir(dir)?.next().unwrap()?.inode, id.map(|(_, inode)| inode));
    assert_ne!(File::create(&one)?.metadata()?.id, id);
    Ok(())
}

fn removed_files_stay_open(dir: &Path) -> io::Result<()> {
    let path = dir.join("file");
    let mut file = File::create_new(&path)?;
    fs::remove_file(&path)?;
    fails(fs::remove_file(&path), ErrorKind::NotFound);
    Fsync::directory(dir)?;
    fs::write(&path, "new")?;
    file.write_all(b"old")?;
    file.sync_all()?;
    file.rewind()?;
    assert_eq!(io::read_to_string(file)?, "old");
    assert_eq!(fs::read_to_string(&path)?, "new");
    Ok(())
}

fn locks(dir: &Path) -> io::Result<()> {
    let is_refused = |result| matches!(result, Err(TryLockError::WouldBlock));
    let path = dir.join("lock");
    let first = File::create(&path)?;
    let second = File::open(&path)?;
    let third = File::open(&path)?;
    first.try_lock()?;
    first.try_lock()?;
    assert!(is_refused(second.try_lock()) && is_refused(second.try_lock_shared()));
    first.unlock()?;
    second.try_lock_shared()?;
    third.try_lock_shared()?;
    assert!(is_refused(first.try_lock()));
    second.unlock()?;
    third.try_lock()?;

    fs::remove_file(&path)?;
    File::create(&path)?.try_lock()?;
    assert!(is_refused(first.try_lock()), "a lock belongs to the file and not to its name");
    Ok(())
}

fn paths(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir.join("a/b"))?;
    fs::write(dir.join("a/b/../file"), "")?;
    let canonical = fs::canonicalize(dir.join("./a/b/..//file"))?;
    assert_eq!(canonical, fs::canonicalize(dir)?.join("a/file"));
    fails(fs::canonicalize(dir.join("missing/..")), ErrorKind::NotFound);
    fails(fs::metadata(""), ErrorKind::NotFound);
    assert!(fs::absolute("relative")?.is_absolute());
    Ok(())
}
