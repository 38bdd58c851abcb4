//! The kernel's interface, played by named pipes: whoever opens one waits for the other end, as with the kernel.
#![cfg(unix)]

mod kit;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{self, Command},
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
};

use kit::{Machine, Maker};
use mosaik_tee::tdx::{ConfigFs, ProviderError, QuoteProvider};

/// Held while a test has pipes. Between fork and exec, another test's `mkfifo` would hold them open
/// too, and a request written then would be lost.
static PIPES: Mutex<()> = Mutex::new(());

/// A directory that is removed in the end.
struct Folder(PathBuf, #[expect(dead_code, reason = "a lock")] MutexGuard<'static, ()>);

impl Folder {
    fn new(name: &str) -> Self {
        let path = env::temp_dir().join(format!("mosaik-tee-{}-{name}", process::id()));
        fs::create_dir_all(&path).expect("a folder");
        Self(path, PIPES.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The files of a report.
    fn report(name: &str, provider: &str) -> Self {
        let folder = Self::new(name);
        fs::write(folder.0.join("provider"), provider).expect("a file");
        fs::write(folder.0.join("generation"), "7\n").expect("a file");
        for pipe in ["inblob", "outblob"] {
            let made = Command::new("mkfifo").arg(folder.0.join(pipe)).status();
            assert!(made.expect("mkfifo").success());
        }
        folder
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Answers one request as the kernel does, and counts `writes`.
fn serve(report: &Path, generation: u64, writes: u64, machine: &Machine) {
    let asked = fs::read(report.join("inblob")).expect("a request");
    let report_data = asked.try_into().expect("64 bytes");
    fs::write(report.join("generation"), format!("{}\n", generation + writes)).expect("a file");
    let quote = Maker::default().quote(&Machine { report_data, ..machine.clone() });
    fs::write(report.join("outblob"), quote).expect("an answer");
}

#[test]
fn a_quote_is_made_for_the_report_data() {
    let folder = Folder::report("good", "tdx_guest\n");
    let provider = ConfigFs::report(&folder.0);
    let report = &folder.0;
    thread::scope(|scope| {
        scope.spawn(|| serve(report, 7, 1, &Machine::default()));
        let quote = provider.tdx_quote(&[3; 64]).expect("a quote");
        assert_eq!(quote.report_data(), [3; 64]);
        scope.spawn(|| serve(report, 8, 1, &Machine::default()));
        let found = provider.measurements().expect("a quote");
        assert_eq!(found.mrtd().as_bytes(), &Machine::default().mrtd);
    });
}

#[test]
fn a_report_that_others_write_to_is_asked_again() {
    let folder = Folder::report("interference", "tdx_guest\n");
    let report = &folder.0;
    thread::scope(|scope| {
        scope.spawn(|| {
            serve(report, 7, 2, &Machine::default());
            serve(report, 9, 1, &Machine::default());
        });
        let quote = ConfigFs::report(&folder.0).tdx_quote(&[4; 64]).expect("the second quote");
        assert_eq!(quote.report_data(), [4; 64]);
    });
}

#[test]
fn other_hardware_and_none_are_told_apart() {
    let folder = Folder::report("other", "sev_guest\n");
    let refused = ConfigFs::report(&folder.0).quote(&[0; 64]);
    assert!(matches!(refused, Err(ProviderError::Unavailable(_))), "{refused:?}");
    let refused = ConfigFs::at(folder.0.join("nothing")).quote(&[0; 64]);
    assert!(matches!(refused, Err(ProviderError::Unavailable(_))), "{refused:?}");
}

#[test]
fn a_directory_that_was_made_is_removed_whatever_happens() {
    let folder = Folder::new("made");
    // This is no kernel: the new directory stays empty.
    let refused = ConfigFs::at(&folder.0).quote(&[0; 64]);
    assert!(matches!(refused, Err(ProviderError::Io { .. })), "{refused:?}");
    assert_eq!(fs::read_dir(&folder.0).expect("a folder").count(), 0);
}
