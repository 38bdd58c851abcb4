//! Tests the configfs-tsm provider against a mock kernel interface made of named pipes.
#![cfg(unix)]

use std::{
    fs,
    path::Path,
    process::{self, Command},
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
};

use mosaik_fixtures::tdx::{Machine, Maker};
use mosaik_proto::tickets::TicketValidator as _;
use mosaik_tee::tdx::{ConfigFs, ProviderError, QuoteProvider, Tdx};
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
fn each_own_register_can_be_required() {
    const VARIABLE: &str = "DCAP_TDX_QUOTE_CONFIGFS_PATH";
    const CHILD: &str = "MOSAIK_TEST_MOCK_REPORT";
    // The provider is chosen by the environment, which only a new process can set safely.
    let Some(report) = std::env::var_os(CHILD) else {
        let (_lock, report) = mock_report("tdx_guest\n");
        let mut child = Command::new(std::env::current_exe().expect("a path"));
        child.args(["--exact", "each_own_register_can_be_required"]);
        let status = child.env(VARIABLE, report.path()).env(CHILD, report.path()).status();
        return assert!(status.expect("the test runs").success());
    };
    let rtmr = [2, 3, 4, 5].map(|byte| [byte; 48]);
    let machine = Machine { mrtd: [1; 48], rtmr, ..Machine::default() };
    thread::spawn(move || (7..12).for_each(|at| serve(Path::new(&report), at, 1, &machine)));
    for (own, expected) in [
        (Tdx::new().require_own_mrtd(), Tdx::new().require_mrtd([1; 48])),
        (Tdx::new().require_own_rtmr0(), Tdx::new().require_rtmr0([2; 48])),
        (Tdx::new().require_own_rtmr1(), Tdx::new().require_rtmr1([3; 48])),
        (Tdx::new().require_own_rtmr2(), Tdx::new().require_rtmr2([4; 48])),
        (Tdx::new().require_own_rtmr3(), Tdx::new().require_rtmr3([5; 48])),
    ] {
        let own = own.expect("a quote").signature();
        assert!(own == expected.signature() && own != Tdx::new().signature());
    }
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
