//! Tests of the commands `secret` and `key`, and of joining a private network.

use std::fs;

use mosaik::{Network, network::Secrets};
use mosaik_testkit::{eventually, reserved_addr, soon};

use crate::host::{Host, next_json};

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
    let node = host.start(&format!("{NODE} --data-dir data --secret-file secret"));
    assert_eq!(next_json(&node, |_| true)["id"], id.trim());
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
    let seed = host.start(&format!("{NODE} MOSAIK_SECRET={secret}"));
    let started = next_json(&seed, |_| true);
    let addr = started["bootstrap"][0].as_str().unwrap();
    let builder = host.builder("till").with_secret(&secret).with_bootstrap(addr);
    let _till: Network = builder.build().await.unwrap();
    next_json(&seed, |line| line["event"] == "joined");

    let why = format!("why till -n shop -b {addr}");
    host.expect_output(&format!("{why} --secret-file secret MOSAIK_SECRET={other}"), 0, &[]).await;
    host.expect_output(&why, 3, &["secret mismatch", "--secret-file"]).await;
    let open = format!("{why} --open-access");
    host.expect_output(&open, 3, &["secret mismatch", "requires a network secret"]).await;
    let top = format!("top --once --json -n shop -b {addr} MOSAIK_SECRET={other}");
    let ran = host.expect_output(&top, 3, &[r#""cause":"secret""#, "different network"]).await;
    assert!(!ran.out.contains("till") && !ran.out.contains(&other));
}

/// CLI-13
#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_a_wrong_secret_is_one_warning() {
    let host = Host::new();
    let [secret, other] = [(); 2].map(|()| mosaik::Digest::random().to_string());
    let till: Network = host.builder("till").with_secret(&secret).build().await.unwrap();
    let stock = host.builder("stock").with_secret(&secret).with_bootstrap(till.local().addr());
    let stock: Network = stock.build().await.unwrap();
    let seeds = format!("-n shop -b {},{}", till.local().addr(), stock.local().addr());
    let refused = format!("top --once {seeds} --key other.key MOSAIK_SECRET={other}");
    host.expect_output(&refused, 3, &["secret mismatch"]).await;

    let [top, why] =
        ["top --once --json", "why till"].map(|it| format!("{it} {seeds} MOSAIK_SECRET={secret}"));
    let (top, why) = tokio::join!(host.run(&top), host.run(&why));
    assert!(why.code == 0 && why.out.contains("is refused by stock, till"), "{why:?}");
    let (overview, none) = (top.json(), serde_json::json!([]));
    assert_eq!((top.code, &overview["troubles"]), (0, &none), "{top:?}");
    let warnings = overview["warnings"].as_array().unwrap();
    assert!(matches!(&warnings[..], [only] if only["cause"] == "secret"), "{warnings:?}");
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

/// LINK-28, LINK-30
#[tokio::test]
async fn every_command_refuses_key_files_and_takes_the_strict_option() {
    let (host, secret) = (Host::new(), mosaik::Digest::random().to_string());
    host.run("ticket keygen key.pem").await;
    host.0.write("named", format!("\nMOSAIK_SECRET={secret}\n"));
    for command in [NODE, "top -n shop --once", "why x -n shop", "bench"] {
        for (setting, text) in [
            ("--secret-file key.pem", "line 1 is key armour"),
            ("--strict", "needs credentials"),
            ("MOSAIK_STRICT=on", "needs credentials"),
            ("--secret-file named", "line 2 starts with a name"),
            (&format!("MOSAIK_SECRET=\"{secret}\""), "line 1 has quotes"),
            // The file takes precedence over the variable.
            (&format!("MOSAIK_SECRET_FILE=key.pem MOSAIK_SECRET={secret}"), "key armour"),
        ] {
            let ran = soon(host.run(&format!("{command} {setting}"))).await;
            let is_refused = ran.code == 2 && ran.err.contains(text);
            assert!(is_refused && !ran.err.contains(&secret), "{command} {setting}: {ran:?}");
        }
    }
    let ran = host.run("why x -n shop --timeout 1ms --secret-file named MOSAIK_STRICT=off").await;
    assert!(ran.code == 2 && ran.err.contains("line 2 starts with a name"), "{ran:?}");
    // A client of a network that requires tickets has no secret.
    host.0.write("jwt", host.run("ticket issue --key key.pem --subject a").await.out);
    assert_eq!(host.run("why x -n shop --timeout 1ms --strict --ticket jwt").await.code, 3);
}

/// LINK-31
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn top_shows_which_secrets_each_node_holds() {
    let host = Host::new();
    let [old, new] = [(); 2].map(|()| mosaik::Digest::random().to_string());
    let both = format!("{old},{new}");
    let [of_old, of_both] =
        [&old, &both].map(|it| it.parse::<Secrets>().unwrap().fingerprints(&"shop".into()));
    let till: Network = host.builder("till").with_secret(&old).build().await.unwrap();
    let stock = host.builder("stock").with_secret(&both).with_bootstrap(till.local().addr());
    let _stock: Network = stock.build().await.unwrap();
    // A list of seeds may end with a comma.
    let top = format!("top --once -n shop -b {}, MOSAIK_SECRET={old}", till.local().addr());
    let texts = ["SECRETS", &format!(" {} ", of_old[0]), &of_both.join(",")];
    let ran = host.expect_output(&top, 0, &texts).await;
    assert!(!ran.out.contains(&old[..8]) && !ran.out.contains(&new[..8]));
    let json = format!(r#""secrets":{}"#, serde_json::json!(of_both));
    host.expect_output(&format!("{top} --json"), 0, &[&json]).await;
}

#[cfg(target_os = "linux")]
#[test]
fn an_appended_secret_gets_its_own_line() {
    let (host, old) = (Host::new(), mosaik::Digest::random().to_string());
    let append = |before: &[u8]| {
        host.0.write("secret", before);
        let file = fs::OpenOptions::new().append(true).open(host.0.join("secret")).unwrap();
        let status = host.command("secret generate").stdout(file).status();
        assert!(status.unwrap().success());
        fs::read(host.0.join("secret")).unwrap()
    };
    let wide = format!("\u{feff}{old}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [old.clone(), format!("{old}\n# NEW:"), "q3Zt8Kx1mVb0Yw7RfLs2Hn9DcJp=".into()];
    for before in texts.map(String::into_bytes).into_iter().chain([wide]) {
        append(&before);
        let secrets = Secrets::load(host.0.join("secret")).unwrap();
        assert_eq!((secrets.count(), secrets.warnings()), (2, &[][..]), "{before:?}");
    }
    for before in ["", "a line\n", "MOSAIK_SECRET="] {
        assert_eq!(append(before.as_bytes()).len(), before.len() + 65, "{before}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_metrics_count_each_kind_of_mismatch() {
    use std::{
        io::{Write as _, read_to_string},
        net::TcpStream,
    };
    let [secret, other] = [(); 2].map(|()| mosaik::Digest::random().to_string());
    let private = format!("MOSAIK_SECRET={secret}");
    for (setting, dialler, reason) in [
        (private.as_str(), Some(&other), "secret_mismatch"),
        (private.as_str(), None, "secret_required"),
        ("--open-access", Some(&other), "secret_unexpected"),
        ("", Some(&other), "secret_mismatch"),
    ] {
        let host = Host::new();
        let addr = reserved_addr();
        let seed = host.start(&format!("{NODE} --metrics {addr} {setting}"));
        let started = next_json(&seed, |_| true);
        let builder = host
            .builder("till")
            .with_open_access()
            .with_bootstrap(started["bootstrap"][0].as_str().unwrap());
        let builder = dialler.into_iter().fold(builder, mosaik::NetworkBuilder::with_secret);
        let _till: Network = builder.build().await.unwrap();
        let is_counted = || {
            let mut stream = TcpStream::connect(addr).unwrap();
            write!(stream, "GET /metrics HTTP/1.0\r\n\r\n").unwrap();
            read_to_string(stream).unwrap().lines().any(|it| {
                it.starts_with("mosaik_links_refused_total")
                    && it.contains(reason)
                    && !it.ends_with(" 0")
            })
        };
        eventually(is_counted).await;
    }
}
