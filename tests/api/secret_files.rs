//! Tests how secrets are read as people save them, and which of them a node refuses.

use std::{env, process::Command};

use mosaik::{
    Digest, Network, NetworkBuilder, NetworkId,
    network::{Error, SecretError, Secrets},
};
use mosaik_testkit::{
    TempDir,
    alone::{full_name, in_own_process},
    eventually, soon,
};

use crate::common::{Pass, log, no_auto_bootstrap};

const OLD: &str = "5f1c9a07e3b84d62a0c7f49e18d35b6e92c04a7fd81b3e56c9f2047ab6e1d83c";
const NEW: &str = "c27e90b4d1a6f3588e0b7c42f9d6a13507be4c98a2f61d0e73b5c8049fe2a6d1";
const BASE64: &str = "q3Zt8Kx1mVb0Yw7RfLs2Hn9DcJp4Ue6GaTi5Ok+/XyE=";
const PHRASE: &str = "violet anchor mumbles under seven kettles";
const PRIVATE: &str = "MC4CAQAwBQYDK2VwBCIEIHq3Zt8Kx1mVb0Yw7RfLs2Hn9DcJp4Ue6GaTi5OkXyEr";
const PUBLIC: &str = "MCowBQYDK2VwAyEAq3Zt8Kx1mVb0Yw7RfLs2Hn9DcJp4Ue6GaTi5OkXyErs=";
const SSH: &str = "AAAAC3NzaC1lZDI1NTE5AAAAIHq3Zt8Kx1mVb0Yw7RfLs2Hn9DcJp4Ue6GaTi5OkXyEr";
const AGE: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

fn builder() -> NetworkBuilder {
    let builder = Network::builder("shop").with_discovery(no_auto_bootstrap());
    builder.with_addresses(([127, 0, 0, 1], 0))
}

fn armour(label: &str, body: &str) -> String {
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}

fn fingerprints(text: &str) -> Vec<String> {
    text.parse::<Secrets>().expect("valid").fingerprints(&"shop".into())
}

async fn held(node: &Network) -> Vec<String> {
    soon(node.inspect()).await.expect("the node runs").secrets.expect("reported")
}

/// Returns the ways in which editors and shells save `text`.
fn saved(text: &str) -> [Vec<u8>; 7] {
    let wide = |bytes: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    };
    [
        text.into(),
        format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")).into(),
        text.replace('\n', "\r").into(),
        text.trim_end().into(),
        format!("  {}", text.replace('\n', " \n\t")).into(),
        wide(u16::to_le_bytes),
        wide(u16::to_be_bytes),
    ]
}

fn shows_a_secret(text: &str) -> bool {
    [OLD, NEW, BASE64, PHRASE, &PRIVATE[24..]].iter().any(|it| text.contains(&it[..8]))
}

#[test]
fn link_28_files_with_public_lines_are_refused() {
    use SecretError::{Document, KeyFile};
    let labels =
        ["PRIVATE KEY", "OPENSSH PRIVATE KEY", "PGP PRIVATE KEY BLOCK", "X", "Static key V1"];
    let files = labels.map(|label| (armour(label, PRIVATE), KeyFile(1))).into_iter().chain([
        (format!("# note\n\n{OLD}\n{}", armour("CERTIFICATE", BASE64)), KeyFile(4)),
        (format!("Bag Attributes\n{}", armour("PRIVATE KEY", PRIVATE)), KeyFile(2)),
        (format!("{PRIVATE}\n-----END PRIVATE KEY-----"), KeyFile(2)),
        (format!("KEY=\"{}\"", armour("PRIVATE KEY", PRIVATE)), KeyFile(1)),
        (armour("PRIVATE KEY", PRIVATE).replace("-----", "——-"), KeyFile(1)),
        (armour("PRIVATE KEY", PRIVATE).replace('\n', ","), KeyFile(1)),
        (armour("PUBLIC KEY", BASE64).replace('\n', "\\n"), KeyFile(1)),
        (format!("---- BEGIN SSH2 PUBLIC KEY ----\n{BASE64}"), KeyFile(1)),
        (format!("PuTTY-User-Key-File-3: ssh-ed25519\n{BASE64}"), KeyFile(1)),
        (format!("untrusted comment: minisign secret key\n{BASE64}"), KeyFile(1)),
        (format!("$ANSIBLE_VAULT;1.1;AES256\n{OLD}"), KeyFile(1)),
        (format!("LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1DNENBUUF3\n{BASE64}"), KeyFile(1)),
        (format!("ssh-ed25519 {SSH} alice@laptop"), KeyFile(1)),
        (PUBLIC.into(), KeyFile(1)),
        (format!("MIIBLDCB36ADAgECAhQ{BASE64}"), KeyFile(1)),
        (format!("MIIDDzCCAfegAwIBAgIJ{BASE64}"), KeyFile(1)),
        (format!("Public key: {AGE}\n{OLD}"), KeyFile(1)),
        (format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{BASE64}"}}"#), KeyFile(1)),
        (format!("{{\"kty\":\"OKP\",\"crv\":\"Ed25519\",\n\"d\":\"{BASE64}\"}}"), KeyFile(1)),
        (format!(r#"{{"environment":"production","secret":"{OLD}"}}"#), Document(1)),
        (format!("secret: {OLD}\nenvironment: production-eu"), Document(2)),
    ]);
    let dir = TempDir::new();
    for (text, error) in files {
        assert_eq!(text.parse::<Secrets>(), Err(error), "{text}");
        for bytes in saved(&text) {
            dir.write("secret", bytes);
            let message = Secrets::load(dir.join("secret")).expect_err(&text).to_string();
            assert!(
                message.ends_with(&error.to_string()) && !shows_a_secret(&message),
                "{message}"
            );
        }
    }
    dir.write("key.pub", OLD);
    dir.write("json", format!("\n{{\n  \"secret\": \"{OLD}\"\n}}"));
    for (file, text) in [("key.pub", "public key"), ("json", "line 2: ")] {
        assert!(Secrets::load(dir.join(file)).expect_err(file).to_string().contains(text));
    }
    let content_as_path = Secrets::load(armour("PRIVATE KEY", PRIVATE)).expect_err("no file");
    assert!(!shows_a_secret(&content_as_path.to_string()));
}

#[test]
fn link_29_likely_mistakes_keep_their_meaning_and_name_the_line_and_cause() {
    let dir = TempDir::new();
    for (line, cause) in [
        (format!("\"{OLD}\""), "quotes"),
        (format!("'{PHRASE}'"), "quotes"),
        (format!("“{BASE64}”"), "quotes"),
        (format!("[\"{OLD}\"]"), "quotes"),
        (format!("{OLD} # added in December"), "trailing comment"),
        (format!("{OLD}#old"), "trailing comment"),
        (format!("{BASE64} // old"), "trailing comment"),
        (format!("{PHRASE} # old"), "trailing comment"),
        (format!("MOSAIK_SECRET={OLD}"), "`NAME=`"),
        (format!("export MOSAIK_NETWORK_SECRET=\"{OLD}\""), "`NAME=`"),
        (format!("MOSAIK_SECRET_OF_PRODUCTION={OLD}"), "`NAME=`"),
        (format!("secret = {PHRASE}"), "`NAME=`"),
        (format!("secret: {BASE64}"), "`NAME=`"),
        (format!("{OLD}{NEW}"), "joined"),
        (format!("{OLD} {NEW}"), "joined"),
        (format!("{OLD};{NEW}"), "joined"),
        (format!("{OLD}\\n{NEW}"), "joined"),
        (format!("{BASE64}{BASE64}"), "joined"),
        (format!("{BASE64}{NEW}"), "joined"),
        (format!("{OLD}{BASE64}"), "joined"),
        (format!("{PHRASE}{NEW}"), "joined"),
        (format!("{OLD} (old)"), "other text"),
        (format!("{OLD},old"), "other text"),
        (format!("- {OLD}"), "other text"),
        (format!("{OLD}\\n"), "other text"),
        ("${MOSAIK_NETWORK_SECRET}".into(), "placeholder"),
        ("{{ vault_mosaik_secret }}".into(), "placeholder"),
        ("/run/secrets/network.secret".into(), "placeholder"),
        ("op://production/mosaik/secret".into(), "placeholder"),
        (armour("PRIVATE KEY", PRIVATE).replace('\n', "\\n"), "private key"),
        (format!(r#"{{"kty":"oct","k":"{BASE64}"}}"#), "private key"),
        (format!("AGE-SECRET-KEY-1{}", OLD.to_uppercase()), "private key"),
    ] {
        for bytes in saved(&format!("# production\n\n{line}\n")) {
            dir.write("secret", bytes);
            let secrets = Secrets::load(dir.join("secret")).expect(&line);
            let [warning] = secrets.warnings() else { panic!("{line}: {:?}", secrets.warnings()) };
            let text = warning.to_string();
            assert!(text.starts_with("line 3 ") && text.contains(cause), "{line}: {text}");
            assert!(!shows_a_secret(&text));
            // The whole line is still the secret.
            let key = blake3::derive_key("mosaik network secret 1 discovery", line.as_bytes());
            let (mut policy, id) =
                (mosaik::proto::links::Policy::everybody(), NetworkId::from("shop"));
            policy.require_secret(secrets);
            let expected = Digest::from_bytes(blake3::keyed_hash(&key, id.as_bytes()).into());
            assert_eq!(policy.discovery_ids(&id), [expected].into(), "{line}");
        }
    }
    for note in [
        "old secret, remove in January",
        PHRASE,
        "//remove.this.in.january",
        "remove-the-old-one-in-january",
        "MOSAIK_NETWORK_SECRET_OLD=",
    ] {
        let secrets: Secrets = format!("{OLD}\n{note}").parse().expect("valid");
        let lines: Vec<_> = secrets.warnings().iter().map(|it| it.line()).collect();
        assert_eq!((secrets.count(), lines), (2, vec![2]), "{note}");
    }
    let [.., wide, _] = saved(&format!("{OLD}\n"));
    dir.write("secret", [&wide[..], NEW.as_bytes(), b"\r\n"].concat());
    let mixed = Secrets::load(dir.join("secret")).expect("valid");
    assert!(mixed.warnings()[0].to_string().contains("UTF-16"));
}

#[test]
fn link_29_ordinary_secrets_get_no_warning() {
    let mut texts = vec![
        PHRASE.to_owned(),
        "the END is where we BEGIN --- said nobody: ever".into(),
        "violet-anchor-mumbles-under-seven-kettles".into(),
        "k#9V=q!2;Lx@7(Rz&4:Tm*8|Wc%1".into(),
        "3f2b8c1e-9d4a-47e6-b05c-7a1f6e2d9c38".into(),
        format!("# -----BEGIN PRIVATE KEY-----\n{OLD}, {NEW},\n{BASE64}"),
    ];
    let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    for seed in 0..1_000_u32 {
        let hash = blake3::hash(&seed.to_le_bytes());
        let base64: String =
            hash.as_bytes().iter().map(|it| char::from(alphabet[usize::from(it % 64)])).collect();
        texts.push(format!("{hash}\n{}\n{base64}=\n{}==", &hash.to_hex()[..32], &base64[..22]));
    }
    for text in texts {
        assert_eq!(text.parse::<Secrets>().expect(&text).warnings(), [], "{text}");
    }
}

/// LINK-31
#[test]
fn a_fingerprint_cannot_confirm_a_guess() {
    let secrets: Secrets = OLD.parse().expect("valid");
    assert_eq!(fingerprints(OLD).concat().len(), 4);
    assert_ne!(fingerprints(OLD), secrets.fingerprints(&"test".into()));
    assert_ne!(fingerprints(OLD), fingerprints(NEW));
    assert_eq!(fingerprints(&format!("{OLD},{NEW}")), fingerprints(&format!("{NEW},{OLD}")));
    // Nodes of different versions must agree, and the input is the announced name alone.
    let mut policy = mosaik::proto::links::Policy::everybody();
    policy.require_secret(secrets);
    let announced = policy.discovery_ids(&"shop".into()).pop_first().expect("one name");
    let hash = blake3::derive_key("mosaik network secret 1 fingerprint", announced.as_bytes());
    assert_eq!(fingerprints(OLD), [format!("{:02x}{:02x}", hash[0], hash[1])]);
}

#[tokio::test]
async fn link_30_a_strict_node_is_never_open() {
    let strict = || builder().with_strict_access();
    assert!(matches!(strict().build().await, Err(Error::OpenNetwork)));
    assert!(matches!(strict().with_admission(|_| true).build().await, Err(Error::OpenNetwork)));
    assert!(matches!(strict().with_open_access().build().await, Err(Error::OpenNetwork)));

    let node = strict().require_ticket(Pass::new("pass")).build().await.expect("tickets suffice");
    assert!(node.admission().is_strict());
    node.admission().forget_tickets();
    let stranger = builder().with_open_access().build().await.expect("an open node");
    assert!(soon(stranger.discovery().sync_with(node.local().addr())).await.is_err());
}

#[tokio::test]
async fn link_30_the_variable_makes_any_program_strict() {
    if let Some(value) = env::var_os("MOSAIK_STRICT") {
        let is_refused = matches!(builder().build().await, Err(Error::OpenNetwork));
        assert_eq!(is_refused, value != "off" && !value.is_empty());
    } else {
        let test = full_name(module_path!(), "link_30_the_variable_makes_any_program_strict");
        for value in ["on", "\"on\"", "off", ""] {
            let mut child = Command::new(env::current_exe().expect("the test binary has a path"));
            let output = child.args(["--exact", &test]).env("MOSAIK_STRICT", value).output();
            let output = String::from_utf8(output.expect("it runs").stdout).expect("text");
            assert!(output.contains("1 passed"), "{value}: {output}");
        }
    }
}

#[tokio::test]
async fn link_29_a_node_refuses_likely_mistakes() {
    let (dir, quoted) = (TempDir::new(), format!("\"{NEW}\""));
    let error = builder().with_secret(OLD).with_secret(&quoted).build().await.expect_err("quotes");
    assert!(matches!(error, Error::Secret(SecretError::Suspicious(_))), "{error}");
    dir.write("secret", format!("{OLD}\n{quoted}"));
    let error = builder().with_secret_file(dir.join("secret")).build().await.expect_err("quotes");
    assert!(error.to_string().contains("line 2 has quotes"), "{error}");
    assert!(std::error::Error::source(&error).is_none(), "the message is not repeated");

    dir.write("secret", OLD);
    let node = builder().with_secret_file(dir.join("secret")).build().await.expect("a node");
    let path = dir.join("secret").display().to_string();
    let is_refused = |cause: &str| {
        let is_line =
            |it: &str| [path.as_str(), cause, "keeping"].iter().all(|text| it.contains(text));
        log::warnings().lines().any(is_line)
    };
    for (text, cause) in [
        (format!("{OLD}\n{quoted}"), "line 2 has quotes"),
        (NEW.into(), "keeps no previous"),
        (armour("PRIVATE KEY", PRIVATE), "key armour"),
    ] {
        dir.write("secret", &text);
        eventually(|| is_refused(cause)).await;
        let error = node.admission().set_secrets([&text]).expect_err(cause);
        assert!(error.to_string().contains(cause), "{error}");
        assert_eq!(held(&node).await, fingerprints(OLD));
    }
    node.admission().set_secrets([OLD, PHRASE]).expect("the first step of a rotation");
    node.admission().set_secrets([PHRASE]).expect("the second step");
    assert_eq!(held(&node).await, fingerprints(PHRASE));
}

/// LINK-29, LINK-31
#[tokio::test]
async fn the_log_names_mistakes_and_the_secrets_in_use() {
    if !in_own_process(module_path!(), "the_log_names_mistakes_and_the_secrets_in_use") {
        return;
    }
    log::record_info();
    let (dir, both) = (TempDir::new(), format!("{OLD}\n{NEW}\n"));
    let replace = |text: &str| {
        dir.write("new", text);
        std::fs::rename(dir.join("new"), dir.join("secret")).expect("renamed");
    };
    let logged = |text: &str| {
        let (count, all) = (fingerprints(text).len(), fingerprints(text).join(","));
        log::lines(&format!("count={count} fingerprints={all}")) == 1
    };
    replace(OLD);
    let node = builder().with_secret_file(dir.join("secret")).build().await.expect("a node");
    assert!(logged(OLD));
    replace(&both);
    eventually(|| logged(&both)).await;
    assert_eq!(log::lines("failed to reload"), 0);

    std::fs::remove_file(dir.join("secret")).expect("removed");
    eventually(|| log::lines("failed to reload") == 1).await;
    assert_eq!(held(&node).await, fingerprints(&both));

    replace(&format!("{OLD}{NEW}"));
    eventually(|| log::lines("line 1 looks like two") == 1).await;
    assert_eq!(held(&node).await, fingerprints(&both));

    let named = format!("SECRET={NEW}");
    let changed = node.admission().set_secrets([&named]).expect_err("a name").to_string();
    let started = builder().with_secret(&named).build().await.expect_err("a name").to_string();
    for error in [changed, started] {
        assert!(error.contains("line 1 starts with a name") && !shows_a_secret(&error), "{error}");
    }
    assert!(!shows_a_secret(&log::warnings()));
}
