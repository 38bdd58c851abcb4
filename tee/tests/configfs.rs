//! Tests the configfs-tsm provider against a mock kernel interface made of named pipes.
#![cfg(unix)]

mod kit;

use std::{
    fs,
    path::Path,
    process::{self, Command},
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
};

use kit::{Machine, Maker};
use mosaik_tee::tdx::{ConfigFs, ProviderError, QuoteProvider};
use mosaik_testkit::TempDir;

/// Held while a test has pipes. Between fork and exec, another test's `mkfifo` would hold them open
/// too, and a request written then would be lost.
static PIPES: Mutex<()> = Mutex::new(());

fn lock_pipes() -> MutexGuard<'static, ()> {
    PIPES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Creates a mock report directory whose `provider` file has the given contents.
fn mock_report(provider: &str) -> (MutexGuard<'static, ()>, TempDir) {
    let (lock, report) = (lock_pipes(), TempDir::new());
    report.write("provider", provider);
    report.write("generation", "7\n");
    for pipe in ["inblob", "outblob"] {
        let made = Command::new("mkfifo").arg(report.join(pipe)).status();
        assert!(made.expect("mkfifo").success());
    }
    (lock, report)
}

/// Answers one request as the kernel would, and adds `writes` to the generation counter.
fn serve(report: &Path, generation: u64, writes: u64, machine: &Machine) {
    let asked = fs::read(report.join("inblob")).expect("a request");
    let report_data = asked.try_into().expect("64 bytes");
    fs::write(report.join("generation"), format!("{}\n", generation + writes)).expect("a file");
    let quote = Maker::default().quote(&Machine { report_data, ..machine.clone() });
    fs::write(report.join("outblob"), quote).expect("an answer");
}

#[test]
fn a_quote_is_made_for_the_report_data() {
    let (_lock, report) = mock_report("tdx_guest\n");
    let provider = ConfigFs::report(report.path());
    thread::scope(|scope| {
        scope.spawn(|| serve(&report, 7, 1, &Machine::default()));
        let quote = provider.tdx_quote(&[3; 64]).expect("a quote");
        assert_eq!(quote.report_data(), [3; 64]);
        scope.spawn(|| serve(&report, 8, 1, &Machine::default()));
        let found = provider.measurements().expect("a quote");
        assert_eq!(found.mrtd().as_bytes(), &Machine::default().mrtd);
    });
}

#[test]
fn a_request_is_retried_after_interference() {
    let (_lock, report) = mock_report("tdx_guest\n");
    thread::scope(|scope| {
        scope.spawn(|| {
            serve(&report, 7, 2, &Machine::default());
            serve(&report, 9, 1, &Machine::default());
        });
        let quote = ConfigFs::report(report.path()).tdx_quote(&[4; 64]).expect("the second quote");
        assert_eq!(quote.report_data(), [4; 64]);
    });
}

#[test]
fn other_hardware_is_distinguished_from_no_hardware() {
    let (_lock, report) = mock_report("sev_guest\n");
    let refused = ConfigFs::report(report.path()).quote(&[0; 64]);
    assert!(matches!(refused, Err(ProviderError::Unavailable(_))), "{refused:?}");
    let refused = ConfigFs::at(report.join("nothing")).quote(&[0; 64]);
    assert!(matches!(refused, Err(ProviderError::Unavailable(_))), "{refused:?}");
}

#[test]
fn a_temporary_report_directory_is_always_removed() {
    let (_lock, folder) = (lock_pipes(), TempDir::new());
    // Without a real configfs, the new directory stays empty.
    let refused = ConfigFs::at(folder.path()).quote(&[0; 64]);
    assert!(matches!(refused, Err(ProviderError::Io { .. })), "{refused:?}");
    assert_eq!(fs::read_dir(folder.path()).expect("a folder").count(), 0);
}

#[test]
fn directories_left_by_a_killed_process_with_the_same_id_are_skipped() {
    let (_lock, folder) = (lock_pipes(), TempDir::new());
    for number in 0..16 {
        fs::create_dir(folder.join(format!("mosaik-{}-{number}", process::id()))).unwrap();
    }
    // The provider gets as far as reading from its new, empty directory.
    let error = ConfigFs::at(folder.path()).quote(&[0; 64]);
    assert!(matches!(error, Err(ProviderError::Io { step: "provider", .. })), "{error:?}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 16);
}

#[test]
fn an_empty_quote_points_to_the_quote_service() {
    let (_lock, report) = mock_report("tdx_guest\n");
    thread::scope(|scope| {
        scope.spawn(|| {
            fs::read(report.join("inblob")).unwrap();
            fs::write(report.join("generation"), "8\n").unwrap();
            fs::write(report.join("outblob"), "").unwrap();
        });
        let error = ConfigFs::report(report.path()).quote(&[0; 64]).unwrap_err();
        assert!(error.to_string().contains("quote generation service"), "{error}");
    });
}
