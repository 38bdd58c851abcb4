//! End-to-end tests of `mosaik ticket`.

use std::fs;

use mosaik_testkit::TempDir;
use serde_json::Value;

use crate::common;

const PEER: &str = "29c882c0ad72ea174a1bc69e3bbbdf9834976b3f7a81d6568e419fbe792edb19";

/// Runs `mosaik ticket` with this input. Returns the exit code, and both outputs.
fn run(dir: &TempDir, arguments: &str, input: &str) -> (i32, String, String) {
    common::mosaik(dir, &format!("ticket {arguments}"), input)
}

fn run_ok(dir: &TempDir, arguments: &str, input: &str) -> String {
    let (code, out, err) = run(dir, arguments, input);
    assert_eq!((code, err.as_str()), (0, ""), "{arguments}: {out}");
    out
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("one JSON object")
}

#[test]
fn keygen_issue_and_verify_work_together() {
    let dir = TempDir::new();
    for alg in ["EdDSA", "ES256", "ES384"] {
        let public = run_ok(&dir, &format!("keygen {alg}.pem --alg {alg}"), "");
        assert!(public.starts_with("-----BEGIN PUBLIC KEY-----"));
        dir.write("public.pem", public);
        let issue =
            format!("issue --peer {PEER} --key {alg}.pem --issuer me --claim level=3 --audience a");
        let ticket = run_ok(&dir, &issue, "");
        let verify = format!(
            "verify --key public.pem --peer {PEER} --issuer me --claim level=3 --audience a"
        );
        assert!(run_ok(&dir, &verify, &ticket).starts_with("The ticket is valid."), "{alg}");
        // An issuer can also verify with its private key.
        run_ok(&dir, &format!("verify --key {alg}.pem --audience a {}", ticket.trim()), "");
    }
}

#[test]
fn shared_secrets_are_read_as_they_were_saved() {
    let dir = TempDir::new();
    let (code, out, err) = run(&dir, "keygen secret --alg HS256", "");
    assert_eq!((code, out.as_str()), (0, ""), "{err}");
    let secret = fs::read_to_string(dir.join("secret")).unwrap();
    dir.write("upper", format!("\u{feff}{}\r\n", secret.trim().to_uppercase()));
    let issue = format!("issue --peer {PEER} --alg HS256 --key -");
    let as_text = run_ok(&dir, &format!("{issue} --secret-encoding text"), &secret);
    run_ok(&dir, "verify --alg HS256 --key secret", &as_text);
    assert_eq!(run(&dir, "verify --alg HS256 --key upper", &as_text).0, 1);
    let (code, ticket, err) = run(&dir, &issue, &secret);
    assert!(code == 0 && err.contains("--secret-encoding"), "{err}");
    dir.write("ticket", format!("\u{feff}{ticket}\n"));
    run_ok(&dir, "verify ticket --alg HS256 --key upper", "");
    for output in [run(&dir, "verify ticket --key secret", ""), run(&dir, "inspect ticket", "")] {
        assert!(!format!("{output:?}").contains(secret.trim()), "a secret is never shown");
    }
}

#[cfg(unix)]
#[test]
fn a_new_key_file_is_private_and_overwrites_nothing() {
    use std::os::unix::fs::PermissionsExt as _;
    let dir = TempDir::new();
    run_ok(&dir, "keygen key", "");
    let mode = fs::metadata(dir.join("key")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let before = fs::read(dir.join("key")).unwrap();
    let (code, _, err) = run(&dir, "keygen key", "");
    assert_eq!(code, 2);
    assert!(err.starts_with("mosaik: key: "), "{err}");
    assert_eq!(fs::read(dir.join("key")).unwrap(), before);
}

#[test]
fn a_rejected_ticket_exits_with_one_and_a_reason() {
    let dir = TempDir::new();
    dir.write("public", run_ok(&dir, "keygen key", ""));
    dir.write("other", run_ok(&dir, "keygen other-key", ""));
    let ticket =
        run_ok(&dir, &format!("issue --peer {PEER} --key key --expires-at 4100000000"), "");
    let other = "00".repeat(32);
    for (rules, reason) in [
        ("--key other", "forged"),
        ("--key public --at 4100000000", "expired"),
        ("--key public --at 2099-12-03T16:53:20Z", "expired"),
        ("--key public --issuer me", "issuer"),
        ("--key public --audience me", "audience"),
        ("--key public --claim a=1", "claim"),
        ("--key public --max-lifetime 1s --at 4000000000", "too_long"),
        (&format!("--key public --peer {other}"), "other_peer"),
    ] {
        let (code, out, _) = run(&dir, &format!("verify --json {rules}"), &ticket);
        let said = json(&out);
        assert_eq!((code, said["valid"].as_bool()), (1, Some(false)), "{rules}");
        assert_eq!(said["reason"], reason, "{rules}");
        let (code, out, err) = run(&dir, &format!("verify {rules}"), &ticket);
        assert_eq!((code, out.as_str()), (1, ""), "{rules}");
        assert!(err.starts_with("Refused: "), "{rules}: {err}");
    }
    let both = run(&dir, "verify --key other --key public --at 4099999999", &ticket);
    assert_eq!(both.0, 0, "any of several keys may verify the ticket");
}

#[test]
fn inspecting_needs_no_key() {
    let dir = TempDir::new();
    run_ok(&dir, "keygen key", "");
    let issued = json(&run_ok(&dir, &format!("issue --json --peer {PEER} --key key --id 7"), ""));
    let ticket = issued["ticket"].as_str().unwrap();
    let said = json(&run_ok(&dir, &format!("inspect --json {ticket}"), ""));
    assert_eq!((&said["id"], &said["claims"]), (&issued["id"], &issued["claims"]));
    assert_eq!((said["alg"].as_str(), said["claims"]["sub"].as_str()), (Some("EdDSA"), Some(PEER)));
    let text = run_ok(&dir, "inspect", ticket);
    assert!(text.contains(PEER) && text.contains("Not verified"), "{text}");
    for broken in ["a.b", "", "e30.e30.e30"] {
        let (code, out, err) = run(&dir, "inspect", broken);
        assert_eq!((code, out.as_str()), (1, ""), "{broken}");
        assert!(err.starts_with("the ticket is malformed: "), "{err}");
    }
}

#[test]
fn usage_errors_exit_with_two_and_a_message() {
    let dir = TempDir::new();
    dir.write("public", run_ok(&dir, "keygen key", ""));
    dir.write("digits", "00".repeat(32));
    dir.write("large", vec![b'a'; (1 << 20) + 1]);
    for (arguments, words) in [
        (format!("issue --peer {PEER} --key nowhere"), "nowhere: No such file"),
        (format!("issue --peer {PEER} --key public"), "public: this is a public key"),
        (
            format!("issue --peer {PEER} --key digits"),
            "digits: the key does not say which algorithm",
        ),
        (format!("issue --peer {PEER} --key large"), "large: file is larger"),
        (format!("issue --peer {PEER} --key key --expires-in 1"), "expected a duration"),
        (format!("issue --peer {PEER} --key key --expires-at soon"), "expected 2030-01-31"),
        (format!("issue --peer {PEER} --key key --expires-at 2030"), "ambiguous"),
        (format!("issue --peer {PEER} --key key --expires-in 999999w"), "9999"),
        (format!("issue --peer {PEER} --key key --claim sub=x"), "set by --peer"),
        (format!("issue --peer {PEER} --key key --claim exp=1"), "set by --expires"),
        (format!("issue --peer {PEER} --key key --id 1 --claim jti=a"), "set by --id"),
        (format!("issue --peer {PEER} --key key.pub --alg EdDSA"), "public key"),
        ("verify --key public --claim a=1 --claim a=2".into(), "more than once"),
        ("verify my.reader.jwt --key public".into(), "my.reader.jwt: No such file"),
        ("inspect eyes.a.jwt".into(), "eyes.a.jwt: No such file"),
        (format!("issue --peer {PEER} --key key --claim a"), "expected NAME=VALUE"),
        ("issue --peer 12 --key key".into(), "--peer"),
        ("verify nowhere --key public".into(), "nowhere: No such file"),
    ] {
        let (code, out, err) = run(&dir, &arguments, "");
        assert_eq!((code, out.as_str()), (2, ""), "{arguments}: {err}");
        assert!(err.contains(words), "{arguments}: {err}");
    }
}

#[test]
fn values_are_accepted_in_their_usual_spellings() {
    let dir = TempDir::new();
    run_ok(&dir, "keygen key --alg es256", "");
    let issue = |more| format!("issue --subject all --key key --alg es256 {more}");
    let ticket = run_ok(&dir, &issue("--not-before 2099-01-30 --expires-at 2099-01-31"), "");
    run_ok(&dir, "verify --key key --alg Es256 --at 2099-01-30T12:00 --max-lifetime 1w", &ticket);
    let (code, _, err) = run(&dir, &issue("--expires-at 2001-01-31"), "");
    assert!(code == 0 && err.contains("never be accepted"), "{err}");
}

#[test]
fn claims_cannot_control_the_terminal() {
    let dir = TempDir::new();
    run_ok(&dir, "keygen key", "");
    let claims = "--claim iss=\"a\\u001b[2J\\nb\" --claim \x1bname=\u{9b}\u{202e}";
    let ticket = run_ok(&dir, &format!("issue --peer {PEER} --key key {claims}"), "");
    for command in ["inspect", "verify --key key"] {
        let out = run_ok(&dir, command, &ticket);
        assert!(out.contains("a\u{fffd}[2J\u{fffd}b"), "{out:?}");
        assert!(!out.contains(['\x1b', '\u{9b}', '\u{202e}']), "{out:?}");
    }
}

#[test]
fn tokens_of_an_identity_provider_are_verified_and_refusals_explained() {
    let dir = TempDir::new();
    let pyjwt = json(include_str!("../../tickets/tests/tickets/pyjwt.json"));
    dir.write("jwks", pyjwt["jwks"].to_string());
    dir.write("rsa.pem", pyjwt["rsa_private"].as_str().unwrap());
    run_ok(&dir, "verify --key jwks --at 1800000060", pyjwt["tokens"]["RS256"].as_str().unwrap());
    let claims =
        format!(r#"--audience {PEER} --claim realm={{"roles":["a","b"]}} --expires-at 4100000000"#);
    let ticket = run_ok(
        &dir,
        &format!("issue --key rsa.pem --alg ps256 --kid rsa --subject pod {claims}"),
        "",
    );
    let verify = "verify --key jwks --peer-claim aud --claim sub=pod --at 4100000010";
    run_ok(&dir, &format!("{verify} --leeway 11s --claim realm.roles=b"), &ticket);
    run_ok(&dir, &format!("{verify} --leeway 11s --peer {PEER}"), &ticket);
    for (more, words) in [
        ("--claim realm.roles=c", r#"`realm.roles`: expected "c", found ["a","b"]"#),
        ("--alg RS256", r#"`alg`: expected "RS256", found "PS256""#),
        ("--leeway 10s", "`exp`: expected a time after"),
        (&format!("--peer {}", "00".repeat(32)), "`aud`: expected the peer's id"),
    ] {
        let (code, _, err) = run(&dir, &format!("{verify} {more}"), &ticket);
        assert!(code == 1 && err.contains(words), "{more}: {err}");
    }
}

#[test]
fn a_required_claim_matches_json_or_its_text() {
    let (dir, id) = (TempDir::new(), "112010400000000710080");
    run_ok(&dir, "keygen key", "");
    let claims = format!(r#"--claim ver="2.0" --claim on="true" --claim n=3 --claim long={id}"#);
    let ticket = run_ok(&dir, &format!("issue --key key --subject {id} {claims}"), "");
    let verify = |claim: &str| run(&dir, &format!("verify --key key --claim {claim}"), &ticket).0;
    for claim in [&format!("sub={id}"), &format!("long={id}"), "ver=2.0", "on=true", "n=3"] {
        assert_eq!(verify(claim), 0, "{claim}");
    }
    for claim in ["long=112010400000000710081", "ver=2", r#"n="3""#] {
        assert_eq!(verify(claim), 1, "{claim}");
    }
}

/// TKT-07
#[test]
fn a_chosen_peer_claim_needs_a_claim_that_identifies_the_holder() {
    let (dir, google) = (TempDir::new(), "https://accounts.google.com");
    run_ok(&dir, "keygen key", "");
    for (issuer, options) in [("own", ""), (google, ""), (google, &format!("--issuer {google}"))] {
        let issue = format!("issue --key key --subject 7 --issuer {issuer} --audience {PEER}");
        let ticket = format!("Bearer {}", run_ok(&dir, &issue, ""));
        let verify = format!("verify --key key --peer-claim aud {options}");
        let (code, _, err) = run(&dir, &verify, &ticket);
        assert!(code == 2 && err.contains("identifies the holder"), "{verify}: {err}");
        run_ok(&dir, &format!("{verify} --claim sub=7"), &ticket);
    }
}

#[test]
fn a_saved_id_is_not_taken_for_a_private_key() {
    let dir = TempDir::new();
    let key = |arguments: &str| common::mosaik(&dir, &format!("key {arguments}"), "");
    let (_, id, _) = key("generate private");
    assert_eq!(key("id private"), (0, id.clone(), String::new()));
    dir.write("id.txt", &id);
    let (_, _, err) = key("id id.txt");
    assert!(err.contains("may hold a node's id"), "{err}");
    dir.write("id.pub", &id);
    assert_eq!(key("id id.pub").1, id);
    dir.write("pem.pub", run_ok(&dir, "keygen pem", ""));
    assert_eq!(key("id pem.pub"), key("id pem"));
}
