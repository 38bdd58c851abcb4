//! `-` in place of a file.

use std::{fs, process::Command};

use mosaik_testkit::CommandOutput;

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
