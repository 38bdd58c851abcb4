//! The simulated volume: its faults, and its separation from the real file system.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

// The contract expects the errors of Linux.
#[cfg(target_os = "linux")]
mod contract;
mod control;
mod locked;
mod nodes;

use std::{
    collections::BTreeSet,
    io::{ErrorKind, Write as _},
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use mosaik_os::internal::Fsync;
use mosaik_proto::{
    Digest,
    host::fs::{self, File},
};
use mosaik_sim::{DiskFault, Failure, Fault, HostId, disk::DiskError, level2::World};
use mosaik_testkit::TempDir;

use crate::support::{SECOND, secs};

const BLOCK: usize = 4_096;

/// Returns a world with one host, whose program only waits.
fn idle_host(seed: u64) -> (World, HostId) {
    let mut world = World::new(seed);
    let host = world.spawn_node("idle", |host| async move { host.stopping().await });
    (world, host)
}

/// Returns what 100 power losses leave of the work of `command`, as lines of paths and contents.
fn outcomes(command: fn()) -> Result<BTreeSet<String>, Failure> {
    let mut outcomes = BTreeSet::new();
    for seed in 0..100 {
        let (mut world, host) = idle_host(seed);
        let volume = world.volume(host);
        volume.write("/a/old", "1").unwrap();
        volume.write("/b/other", "").unwrap();
        world.run_on(host, async move { command() })?;
        world.inject(Fault::Crash(host));
        let mut files = Vec::new();
        for path in volume.files().into_iter().filter(|path| !path.ends_with("other")) {
            let text = String::from_utf8(volume.read(&path).unwrap()).unwrap();
            files.push(format!("{}={text}", path.display()).replace('\\', "/"));
        }
        outcomes.insert(files.join(" "));
    }
    Ok(outcomes)
}

fn assert_outcomes(command: fn(), expected: &[&str]) -> Result<(), Failure> {
    assert_eq!(outcomes(command)?, expected.iter().map(ToString::to_string).collect());
    Ok(())
}

fn write_synced(path: &str, text: &str) {
    let mut file = File::create(path).unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file.sync_all().unwrap();
}

#[test]
fn a_power_loss_keeps_any_prefix_of_unsynced_writes() -> Result<(), Failure> {
    let overwrite = || fs::write("/a/old", "xy").unwrap();
    assert_outcomes(overwrite, &["/a/old=1", "/a/old=", "/a/old=x", "/a/old=xy"])?;
    assert_outcomes(|| write_synced("/a/old", "xy"), &["/a/old=xy"])
}

#[test]
fn a_power_loss_can_undo_changes_of_an_unsynced_directory() -> Result<(), Failure> {
    fn replace() {
        write_synced("/a/new", "2");
        fs::rename("/a/new", "/a/old").unwrap();
    }
    assert_outcomes(replace, &["/a/old=1", "/a/new=2 /a/old=1", "/a/old=2"])?;
    assert_outcomes(|| fs::remove_file("/a/old").unwrap(), &["/a/old=1", ""])?;
    let replace_durably = || {
        replace();
        Fsync::directory(Path::new("/a")).unwrap();
    };
    assert_outcomes(replace_durably, &["/a/old=2"])
}

#[test]
fn a_new_directory_is_lost_unless_its_parent_is_synced() -> Result<(), Failure> {
    let create = || {
        fs::create_dir("/a/dir").unwrap();
        write_synced("/a/dir/file", "2");
        Fsync::directory(Path::new("/a/dir")).unwrap();
    };
    assert_outcomes(create, &["/a/old=1", "/a/dir/file=2 /a/old=1"])
}

#[test]
fn a_rename_between_directories_is_atomic() -> Result<(), Failure> {
    fn move_new_file() {
        write_synced("/a/new", "2");
        fs::rename("/a/new", "/b/new").unwrap();
    }
    assert_outcomes(move_new_file, &["/a/old=1", "/a/new=2 /a/old=1", "/a/old=1 /b/new=2"])?;
    let sync_target = || {
        move_new_file();
        Fsync::directory(Path::new("/b")).unwrap();
    };
    assert_outcomes(sync_target, &["/a/old=1 /b/new=2"])
}

#[test]
fn a_full_volume_refuses_only_what_needs_a_block() -> Result<(), Failure> {
    let (mut world, host) = idle_host(1);
    let volume = world.volume(host);
    volume.set_capacity(Some(2 * BLOCK as u64));
    world.run_on(host, async move {
        let file = File::create("/file").unwrap();
        assert_eq!(file.write_at(&[1; 3 * BLOCK], 0).unwrap(), 2 * BLOCK);
        assert_eq!(volume.used(), 2 * BLOCK as u64);
        let growing = file.write_at(&[1], 2 * BLOCK as u64).map(drop);
        for result in [growing, fs::create_dir("/dir"), fs::write("/small", "x")] {
            assert_eq!(result.unwrap_err().kind(), ErrorKind::StorageFull);
        }
        assert_eq!(file.write_at(&[2; BLOCK], 1).unwrap(), BLOCK);
        fs::write("/backup/large", [1; 3 * BLOCK]).unwrap();
        let moved = fs::rename("/file", "/backup/file");
        assert_eq!(moved.unwrap_err().kind(), ErrorKind::CrossesDevices);

        fs::remove_file("/file").unwrap();
        assert_eq!(volume.used(), 2 * BLOCK as u64, "the file is still open");
        drop(file);
        assert_eq!(volume.used(), 0);
    })
}

#[test]
fn a_disk_fault_fails_writes_to_the_data_device() -> Result<(), Failure> {
    let (mut world, host) = idle_host(1);
    let write = |path| async move { fs::write(path, "x").is_ok() };
    world.inject(Fault::Disk(host, DiskFault::Fail(DiskError::Io)));
    assert!(!world.run_on(host, write("/file"))?);
    assert!(world.run_on(host, write("/backup/file"))?);
    world.inject(Fault::Disk(host, DiskFault::Mend));
    assert!(world.run_on(host, write("/file"))?);
    Ok(())
}

#[test]
fn wiping_and_restoring_are_durable_and_spare_the_backups() -> Result<(), Failure> {
    let (mut world, host) = idle_host(1);
    let volume = world.volume(host);
    let identity = || async { fs::metadata("/data/file").unwrap().id };
    volume.write("/data/file", "1").unwrap();
    let original = world.run_on(host, identity())?;
    let snapshot = volume.snapshot();
    volume.write("/backup/file", "2").unwrap();
    volume.wipe();
    world.inject(Fault::Crash(host));
    assert_eq!(volume.files(), [PathBuf::from("/backup/file")]);

    volume.write("/data/later", "3").unwrap();
    volume.restore(&snapshot);
    world.inject(Fault::Crash(host));
    assert_eq!(volume.files(), ["/backup/file", "/data/file"].map(PathBuf::from));
    assert_eq!(volume.read("/data/file").unwrap(), b"1");
    assert_eq!(world.run_on(host, identity())?, original);
    Ok(())
}

#[test]
fn a_kill_releases_locks_and_keeps_unsynced_data_and_commands() -> Result<(), Failure> {
    for seed in 0..20 {
        let mut world = World::new(seed);
        let id = world.spawn_node("writer", |host| async move {
            let mut file = File::create("/file").unwrap();
            file.try_lock().unwrap();
            file.write_all(b"unsynced").unwrap();
            std::mem::forget(file);
            host.stopping().await;
        });
        let volume = world.volume(id);
        let can_lock = || async { File::open("/file").unwrap().try_lock().is_ok() };
        let write_later = |world: &mut World, path: &'static str| {
            let host = world.host(id);
            world.spawn_on(id, async move {
                host.sleep(SECOND).await;
                fs::write(path, "").unwrap();
            });
        };
        world.run_for(SECOND)?;
        assert!(!world.run_on(id, can_lock())?);

        write_later(&mut world, "/after-kill");
        world.kill(id);
        world.run_for(secs(2))?;
        assert!(!world.is_running(id) && world.run_on(id, can_lock())?);
        assert_eq!(volume.read("/file").unwrap(), b"unsynced");
        assert!(volume.read("/after-kill").is_ok());

        write_later(&mut world, "/after-power-loss");
        world.schedule(world.now() + SECOND / 2, Fault::Crash(id));
        assert!(matches!(
            world.run_on(id, std::future::pending::<()>()),
            Err(Failure::Liveness(_))
        ));
        world.run_for(secs(2))?;
        assert!(volume.read("/after-power-loss").is_err());
    }
    Ok(())
}

#[test]
fn destructors_of_an_ended_process_change_no_file() -> Result<(), Failure> {
    struct RemoveOnDrop(PathBuf);
    impl Drop for RemoveOnDrop {
        fn drop(&mut self) {
            let _ = fs::remove_file(&self.0);
        }
    }
    let dir = TempDir::new();
    let path = dir.join("file");
    std::fs::write(&path, "real").unwrap();
    let mut world = World::new(1);
    let doomed = path.clone();
    let id = world.spawn_node("node", move |host| {
        let guard = RemoveOnDrop(doomed.clone());
        async move {
            host.stopping().await;
            std::mem::forget(guard);
        }
    });
    let volume = world.volume(id);
    volume.write(&path, "simulated").unwrap();
    world.kill(id);
    world.inject(Fault::Start(id));
    world.run_for(SECOND)?;
    world.inject(Fault::Crash(id));
    assert_eq!(volume.read(&path).unwrap(), b"simulated");
    world.inject(Fault::Start(id));
    drop(world);
    assert_eq!(std::fs::read(&path).unwrap(), b"real");
    Ok(())
}

#[test]
fn a_host_without_a_volume_uses_real_files() -> Result<(), Failure> {
    let dir = TempDir::new();
    let path = dir.join("file");
    let mut world = World::new(1);
    let written = path.clone();
    world.spawn_node("node", move |_| {
        let path = written.clone();
        async move { fs::write(path, "real").unwrap() }
    });
    world.run_for(SECOND)?;
    assert_eq!(std::fs::read(&path).unwrap(), b"real");
    Ok(())
}

#[test]
fn the_clock_and_entropy_are_simulated_only_in_a_process() -> Result<(), Failure> {
    let observe = || {
        let (mut world, id) = idle_host(1);
        world.inject(Fault::Jump(id, -5_000));
        let (now, random) = world.run_on(id, async { (fs::now(), Digest::random()) })?;
        let wall = world.host(id).now().wall;
        assert_eq!(now.duration_since(UNIX_EPOCH).unwrap().as_millis(), u128::from(wall.0));
        assert_ne!(fs::now(), now);
        Ok::<_, Failure>((random, Digest::random()))
    };
    let (simulated, real) = observe()?;
    let (simulated_again, real_again) = observe()?;
    assert_eq!(simulated, simulated_again);
    assert_ne!(real, real_again);
    Ok(())
}
