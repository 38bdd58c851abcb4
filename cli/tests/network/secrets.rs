//! Tests of the commands `secret` and `key`, and of joining a private network.

use std::fs;

use mosaik::Network;

use crate::support::Host;

const NODE: &str = "node -n shop -l 127.0.0.1:0 --json --inspection anybody";

#[tokio::test]
async fn secrets_and_keys_are_private_and_never_overwritten() {
    let host = Host::new();
    let [first, second] = [host.run("secret generate").await, host.run("secret generate").await];
    assert!(first.out.trim().len() == 64 && first.out != second.out);
    assert_eq!(host.run("secret generate secret").await.out, "");
    let id = host.run("key generate data/key").await.out;
    for (command, file) in [("secret", "secret"), ("key", "data/key")] {
        let before = fs::read(host.0.join(file)).unwrap();
        host.assert_refused(&format!("{command} generate {file}"), "already exists").await;
        assert_eq!(fs::read(host.0.join(file)).unwrap(), before);
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt as _;
            assert_eq!(
                fs::metadata(host.0.join(file)).unwrap().permissions().mode() & 0o777,
                0o600
            );
        }
    }
    assert_eq!(host.run("key id data").await.out, id);
    let mut node = host.start(&format!("{NODE} --data-dir data --secret-file secret"));
    assert_eq!(node.until(|_| true)["id"], id.trim());
    for path in ["data", "data/key", "data/key.pub"] {
        assert_eq!(host.run(&format!("key id {path}")).await.out, id, "{path}");
    }
    host.assert_refused("key id missing", "missing").await;
    assert!(!host.0.join("missing").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn commands_take_the_secret_from_a_file_or_the_environment() {
    let host = Host::new();
    let [secret, other] = [(); 2].map(|()| mosaik::Digest::random().to_string());
    host.0.write("secret", format!("\u{feff}{secret}\r\n"));
    let mut seed = host.start(&format!("{NODE} MOSAIK_SECRET={secret}"));
    let started = seed.until(|_| true);
    let addr = started["bootstrap"][0].as_str().unwrap();
    let builder = host.builder("till").with_secret(&secret).with_bootstrap(addr);
    let _till: Network = builder.build().await.unwrap();
    seed.until(|line| line["event"] == "joined");

    let why = format!("why till -n shop -b {addr}");
    host.expect_output(&format!("{why} --secret-file secret MOSAIK_SECRET={other}"), 0, &[]).await;
    host.expect_output(&why, 3, &["secret mismatch", "requires a network secret"]).await;
    let top = format!("top --once --json -n shop -b {addr} MOSAIK_SECRET={other}");
    let ran = host.expect_output(&top, 3, &[r#""cause":"secret""#, "different network"]).await;
    assert!(!ran.out.contains("till") && !ran.out.contains(&other));
}

#[tokio::test]
async fn an_unusable_secret_is_refused_and_never_shown() {
    let host = Host::new();
    for command in [NODE, "top -n shop --once", "why x -n shop", "bench"] {
        for (setting, text) in [
            ("MOSAIK_SECRET=hunter2", "too short"),
            ("MOSAIK_SECRET=", "is empty"),
            ("MOSAIK_SECRET_FILE=", "is empty"),
            ("--secret-file missing", "missing"),
            ("--secret=hunter2", "--secret-file"),
        ] {
            let ran = host.run(&format!("{command} {setting}")).await;
            let is_refused = ran.code == 2 && ran.err.contains(text);
            assert!(is_refused && !ran.err.contains("hunter2"), "{command} {setting}: {ran:?}");
        }
        let help = host.run(&format!("{command} --help MOSAIK_SECRET=hunter2")).await.out;
        assert!(help.contains("MOSAIK_SECRET") && !help.contains("hunter2"));
    }
}
