//! `-` in place of a file.

use std::{fs, process::Command};

use mosaik_testkit::{CommandOutput, Process};

use crate::{host::Host, network::cluster::Cluster};

/// Runs a command that has to succeed, and returns its standard output.
pub(crate) fn bytes(command: &mut Command) -> Vec<u8> {
    let output = command.output().expect("the program runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

#[test]
fn a_backup_passes_through_pipes() {
    let mut cluster = Cluster::new();
    let server = cluster.spawn("a", "lan", 1);
    cluster.serve("a", Some(server));
    cluster.check(|_| false);
    let saved_up_to = cluster.sent();
    cluster.check(|_| false);
    let host = &cluster.host;
    let backup = bytes(&mut host.command("backup a -"));
    fs::create_dir(host.0.join("tmp")).unwrap();
    let restore = |words: &str, input: &[u8]| {
        CommandOutput::with_input(host.command(words).env("TMPDIR", host.0.join("tmp")), input)
    };
    assert!(restore("restore --check -", &backup).success().contains("intact"));
    for (input, text) in [
        (&backup[..backup.len() - 1], "standard input is truncated"),
        (&[][..], "standard input is truncated"),
        (&[&backup[..], b"x"].concat()[..], "standard input is corrupt"),
        (&b"Saved 1kB"[..], "standard input is not a mosaik backup"),
    ] {
        let ran = restore("restore - b --yes", input);
        assert!(ran.code == 2 && ran.err.contains(text), "{ran:?}");
    }
    assert_eq!(restore("restore - b", &backup).code, 2);
    restore("restore - b --yes", &backup).success();
    assert_eq!(host.run_with_closed_pipes("backup a -"), Some(2));
    assert_eq!(fs::read_dir(host.0.join("tmp")).unwrap().count(), 0);
    assert!(!host.0.join("-").exists());

    cluster.lose(&["a"]);
    let server = cluster.spawn("b", "lan", 1);
    cluster.serve("b", Some(server));
    cluster.check(|key| *key > saved_up_to);
}

#[test]
fn bad_input_of_a_restore_is_refused_before_it_ends() {
    let host = Host::new();
    let bad_checksum = format!("mosaik-B\x01\0\0\0\x01{}", "x".repeat(16));
    for (input, text) in [
        ("Saved 1kB", "standard input is not a mosaik backup"),
        (bad_checksum.as_str(), "standard input is corrupt at byte 8"),
    ] {
        let mut restore = Process::start("restore", &mut host.command("restore --check -"));
        restore.send(input);
        assert_eq!(restore.exited().code(), Some(2));
        restore.wait_for_log(text);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_signal_leaves_no_copy_of_the_input_of_a_restore() {
    let host = Host::new();
    let tmp = host.0.join("tmp");
    fs::create_dir(&tmp).unwrap();
    for signal in ["TERM", "KILL"] {
        let mut command = host.command("restore --check -");
        let mut restore = Process::start("restore", command.env("TMPDIR", &tmp));
        // The start of a frame of 256 KiB. A pipe holds less, so the copy has begun when this returns.
        restore.send(&format!("mosaik-B\0\0\x04\0{}", "x".repeat(200_000)));
        assert!(restore.status().is_none(), "{}", restore.log());
        restore.signal(signal);
        restore.exited();
        assert_eq!(fs::read_dir(&tmp).unwrap().count(), 0, "after SIG{signal}");
    }
}

#[tokio::test]
async fn no_command_creates_a_file_named_dash() {
    let host = Host::new();
    for words in [
        "key generate -",
        "key id -",
        "ticket keygen -",
        "sim --out -",
        "tdx quote --output -",
        "tdx collateral --output -",
        "restore file - --yes",
        "node -n shop --listen 127.0.0.1:0 --data-dir -",
        "node -n shop --listen 127.0.0.1:0 --key -",
        "ls -n shop --key -",
        "serve -",
    ] {
        host.assert_refused(words, "`-` does not mean standard input or output").await;
        assert!(!host.0.join("-").exists(), "{words}");
    }
}
