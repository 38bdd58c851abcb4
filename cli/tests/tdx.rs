//! End-to-end tests of `mosaik tdx`.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    process::Command,
    thread,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use mosaik_fixtures::tdx::{DAY, Machine, Maker, NOW, Published, samples};
use mosaik_proto::{
    NetworkId, PeerId,
    crypto::SecretKey,
    tickets::{Expiration, Ticket},
    time::UnixMillis,
};
use mosaik_tee::tdx::{Quote, TdxTicket};
use mosaik_testkit::TempDir;
use serde_json::Value;

use crate::common;

/// Creates a temporary directory with the test kit's collateral and root certificate.
fn with_collateral() -> TempDir {
    let dir = TempDir::new();
    dir.write("collateral.json", Maker::default().collateral(&Published::default()));
    dir.write("root.der", Maker::default().root());
    dir
}

/// Runs `mosaik tdx`. Returns the exit code, and both outputs.
fn run(dir: &TempDir, arguments: &str) -> (i32, String, String) {
    common::mosaik(dir, &format!("tdx {arguments}"), "")
}

/// Verifies a quote file with the test kit's collateral. Returns the exit code and the JSON output.
fn verify(dir: &TempDir, quote: &str, more: &str) -> (i32, Value) {
    let trust = format!("--collateral collateral.json --root root.der --at {NOW}");
    let (code, out, err) = run(dir, &format!("verify --quote {quote} {trust} --json {more}"));
    (code, serde_json::from_str(&out).unwrap_or_else(|_| panic!("{quote} {more}: {out}{err}")))
}

#[test]
fn a_quote_is_read_in_every_supported_encoding() {
    let dir = with_collateral();
    let quote = Maker::default().quote(&Machine::default());
    let digits: String = quote.iter().map(|byte| format!("{byte:02x}")).collect();
    let base64 = STANDARD.encode(&quote);
    let lines: Vec<&str> =
        base64.as_bytes().chunks(64).map(|line| str::from_utf8(line).expect("ASCII")).collect();
    dir.write("raw", &quote);
    dir.write("padded", [&quote[..], &[0; 999]].concat());
    dir.write("hex", &digits);
    dir.write("hex-line", format!("0x{}\r\n", digits.to_uppercase()));
    dir.write("hex-mark", format!("\u{feff}{digits}\n"));
    dir.write("base64", base64.trim_end_matches('='));
    dir.write("base64-lines", lines.join("\n") + "\n");
    dir.write("base64-url", base64.replace('+', "-").replace('/', "_"));
    for form in
        ["raw", "padded", "hex", "hex-line", "hex-mark", "base64", "base64-lines", "base64-url"]
    {
        let (code, answer) = verify(&dir, form, "");
        assert_eq!((code, &answer["valid"]), (0, &true.into()), "{form}: {answer}");
        assert_eq!(answer["measurements"]["mrtd"], "d0".repeat(48));
        assert_eq!((&answer["status"], &answer["root"]), (&"UpToDate".into(), &"given".into()));
        let (code, out, _) = run(&dir, &format!("inspect {form}"));
        assert_eq!(code, 0, "{form}");
        assert!(out.contains("Not verified") && out.contains("sept-ve-disable"));
    }
}

#[test]
fn a_rejected_quote_exits_with_one_and_a_reason() {
    let dir = with_collateral();
    let maker = Maker::default();
    let machine = Machine::default;
    dir.write("good", maker.quote(&machine()));
    dir.write("debug", maker.quote(&Machine { attributes: 1 << 28 | 1, ..machine() }));
    dir.write("forged", Maker::new(6).quote(&machine()));
    dir.write("old", maker.quote(&Machine { cpu_svn: 3, ..machine() }));
    dir.write("elsewhere", maker.quote(&Machine { fmspc: [9; 6], ..machine() }));
    dir.write("text", "this is no quote");
    dir.write("empty", "");
    let other = format!("--mrtd {}", "ab".repeat(48));
    for (quote, more, reason) in [
        ("debug", "", "exposed"),
        ("forged", "", "forged"),
        ("old", "", "platform"),
        ("elsewhere", "", "collateral"),
        ("text", "", "malformed"),
        ("empty", "", "malformed"),
        ("good", "--policy strict", "platform"),
        ("good", "--min-evaluation-number 21", "collateral"),
        ("good", &other, "measurement"),
    ] {
        let (code, answer) = verify(&dir, quote, more);
        assert_eq!((code, &answer["valid"]), (1, &false.into()), "{quote} {more}");
        assert_eq!(answer["reason"], reason, "{quote} {more}: {answer}");
    }
    assert_eq!(verify(&dir, "old", "--policy lenient").0, 0);
    let intel = "verify --quote good --collateral collateral.json";
    let (code, _, err) = run(&dir, &format!("{intel} --at {NOW}"));
    assert_eq!(code, 1, "the quote does not chain to Intel's root");
    assert!(err.starts_with("Refused: "), "{err}");
    let (code, _, _) = run(&dir, "verify --quote nowhere --collateral collateral.json");
    assert_eq!(code, 2);
}

/// TDX-05
#[test]
fn verify_can_require_every_field_that_inspect_prints() {
    let dir = with_collateral();
    let machine = Machine {
        xfam: 0x0602e7,
        mrconfigid: [1; 48],
        mrowner: [2; 48],
        mrownerconfig: [3; 48],
        ..Machine::default()
    };
    dir.write("quote", Maker::default().quote(&machine));
    let text = run(&dir, "inspect quote").1;
    let json: Value = serde_json::from_str(&run(&dir, "inspect quote --json").1).unwrap();
    let fields = json["measurements"].as_object().unwrap();
    assert_eq!((fields.len(), &fields["xfam"]), (13, &"e702060000000000".into()));
    let mut all = String::new();
    for (name, value) in fields {
        let value = value.as_str().unwrap();
        assert!(text.lines().any(|line| line.split_whitespace().eq([name, value])), "{text}");
        all += &format!(" --{name} {value}");
        let (code, answer) = verify(&dir, "quote", &format!("--{name} ff{}", &value[2..]));
        assert_eq!((code, &answer["reason"]), (1, &"measurement".into()), "{name}");
        let expected = format!("{} is {value},", name.to_uppercase());
        assert!(answer["text"].as_str().unwrap().starts_with(&expected), "{answer}");
    }
    assert_eq!(verify(&dir, "quote", &all).1["measurements"], json["measurements"]);
    assert_eq!(verify(&dir, "quote", "--xfam 0xE702060000000000").0, 0);
    let trust =
        format!("verify --quote quote --collateral collateral.json --root root.der --at {NOW}");
    assert!(run(&dir, &trust).1.contains("--mrconfigid"));
    assert_eq!(run(&dir, &format!("{trust} --mrconfigid 0101")).0, 2);
}

#[test]
fn a_ticket_is_bound_to_its_peer() {
    let dir = with_collateral();
    let peer = |n| SecretKey::from_bytes(&[n; 32]).public();
    let (owner, network): (PeerId, _) = (peer(1), NetworkId::from("a"));
    let (from, until) = (UnixMillis(NOW * 1_000), Expiration::at(UnixMillis((NOW + DAY) * 1_000)));
    let report_data = TdxTicket::report_data(&owner, &network, from, until);
    let quote = Maker::default().quote(&Machine { report_data, ..Machine::default() });
    dir.write("quote", &quote);
    let ticket = TdxTicket::new(Quote::parse(&quote).expect("a quote"), from, until);
    dir.write("ticket", &Ticket::from(&ticket).data);

    let (code, answer) = verify(&dir, "ticket", &format!("--peer {owner} --network a"));
    assert_eq!((code, &answer["bound"]), (0, &true.into()), "{answer}");
    for more in [format!("--peer {} --network a", peer(2)), format!("--peer {owner} --network b")] {
        let (code, answer) = verify(&dir, "ticket", &more);
        assert_eq!((code, &answer["reason"]), (1, &"other_peer".into()), "{answer}");
    }
    assert_eq!(verify(&dir, "ticket", "").1["bound"], false);
    let options = format!("--collateral collateral.json --peer {owner} --network a");
    let (code, _, err) =
        run(&dir, &format!("verify --quote quote --root root.der --at {NOW} {options}"));
    assert_eq!(code, 2, "a bare quote has no peer binding to check: {err}");
    let (_, out, _) = run(&dir, "inspect ticket --json");
    let shown: Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!(shown["good_from"], "2027-01-15 08:00:00 UTC");
}

#[test]
fn genuine_quotes_are_verified() {
    let dir = with_collateral();
    let valid = samples::VALID.map(|(name, at, _)| (name, at, None));
    let invalid = [
        ("sgx_quote", 1_751_624_924, Some("unsupported")),
        ("tdx_quote_outdated", 1_772_707_802, Some("platform")),
    ];
    for (name, at, reason) in valid.into_iter().chain(invalid) {
        let (quote, collateral) = samples::read(name);
        dir.write("quote", quote);
        dir.write("real.json", collateral);
        let (code, out, err) =
            run(&dir, &format!("verify --quote quote --collateral real.json --at {at} --json"));
        let answer: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}{err}"));
        assert_eq!(code, i32::from(reason.is_some()), "{name}: {answer}");
        assert_eq!(answer["reason"].as_str(), reason, "{name}");
    }
    for hex in ["quote-from-tappd.hex", "tdx-quote.hex"] {
        dir.write("quote", fs::read(samples::dir().join(hex)).unwrap());
        assert_eq!(run(&dir, "inspect quote").0, 0, "{hex}");
    }
}

#[test]
fn unreadable_collateral_is_a_usage_error_and_not_a_verdict() {
    let dir = with_collateral();
    dir.write("quote", Maker::default().quote(&Machine::default()));
    assert_eq!(verify(&dir, "quote", "--policy Lenient").0, 0);
    dir.write("collateral.json", "<html>");
    let (code, answer) = verify(&dir, "quote", "");
    assert_eq!((code, &answer["valid"]), (2, &false.into()));
    assert!(answer["text"].as_str().unwrap().starts_with("collateral.json: "), "{answer}");
}

/// Starts a mock PCCS that serves this collateral, and returns its URL. It answers its first
/// `failures` requests with status 503.
fn pccs(collateral: &str, failures: usize) -> String {
    let parts: Value = serde_json::from_str(collateral).expect("an object");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    thread::spawn(move || {
        let text = |name: &str| parts[name].as_str().expect("a text");
        let chain = |header, name| {
            format!(
                "{header}-Issuer-Chain: {}\r\n",
                text(name).replace('\n', "%0A").replace(' ', "%20")
            )
        };
        let signed = |key, name: &str| {
            let signature = text(&format!("{name}_signature"));
            format!(r#"{{"signature":"{signature}", "{key}":{}}}"#, text(name)).into_bytes()
        };
        for (number, mut stream) in listener.incoming().flatten().enumerate() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let (status, header, body) = match request[0].split(' ').nth(1).expect("a path") {
                _ if number < failures => (503, String::new(), Vec::new()),
                "/tdx/certification/v4/tcb?fmspc=F00102030405&update=standard" => {
                    (200, chain("TCB-Info", "tcb_info_issuer_chain"), signed("tcbInfo", "tcb_info"))
                }
                "/tdx/certification/v4/qe/identity?update=standard" => {
                    let chain = chain("SGX-Enclave-Identity", "qe_identity_issuer_chain");
                    (200, chain, signed("enclaveIdentity", "qe_identity"))
                }
                "/sgx/certification/v4/pckcrl?ca=platform&encoding=der" => {
                    let list = const_hex::decode(text("pck_crl")).expect("hex");
                    (200, chain("SGX-PCK-CRL", "pck_crl_issuer_chain"), list)
                }
                "/sgx/certification/v4/rootcacrl" => {
                    (200, String::new(), text("root_ca_crl").into())
                }
                _ => (404, String::new(), Vec::new()),
            };
            let length = body.len();
            let head = format!(
                "HTTP/1.1 {status} -\r\n{header}Content-Length: {length}\r\nConnection: close\r\n\r\n"
            );
            _ = stream.write_all(&[head.into_bytes(), body].concat());
        }
    });
    url
}

#[test]
fn collateral_is_fetched_and_verified_before_it_replaces_a_file() {
    let (dir, maker) = (with_collateral(), Maker::default());
    dir.write("quote", maker.quote(&Machine::default()));
    let edition = |evaluation| Published { evaluation, ..Published::default() };
    let fetch = |url: &str, more: &str| {
        let options = format!("--url {url} --root root.der --at {NOW} --output collateral.json");
        let (code, _, err) = run(&dir, &format!("collateral {options} {more}"));
        (code, err)
    };
    let url = pccs(&maker.collateral(&edition(21)), 1);
    for platform in ["--quote quote", "--fmspc f00102030405"] {
        let (code, err) = fetch(&url, platform);
        assert!(code == 0 && err.starts_with("valid until 2027-02-13"), "{err}");
        assert_eq!(verify(&dir, "quote", "").1["evaluation_number"], 21);
    }
    let good = fs::read(dir.join("collateral.json")).unwrap();
    let expired = Published { issued: NOW - 30 * DAY, next_lists: NOW, ..edition(22) };
    for (served, cause) in [
        (maker.collateral(&edition(20)), "holds newer collateral"),
        (maker.collateral(&edition(20)).replace("Number\\\":20", "Number\\\":99"), "was edited"),
        (Maker::new(6).collateral(&edition(22)), "trusted root"),
        (maker.collateral(&expired), "expired at"),
    ] {
        let (code, err) = fetch(&pccs(&served, 0), "--quote quote");
        assert!(code == 1 && err.contains(cause), "{err}");
    }
    let (code, err) = fetch(&url, "--fmspc 000000000000");
    assert!(code == 2 && err.contains("404"), "{err}");
    assert_eq!(fs::read(dir.join("collateral.json")).unwrap(), good);
}

#[cfg(unix)]
#[test]
fn renewed_collateral_keeps_its_owner_group_mode_and_link() {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
    let dir = with_collateral();
    let file = dir.join("collateral.json");
    symlink("collateral.json", dir.join("link")).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    // Only root can do this. For other users, the test covers the mode and the link.
    _ = chown(&file, Some(4400), Some(4401));
    let old = fs::metadata(&file).unwrap();
    let url = pccs(&Maker::default().collateral(&Published::default()), 0);
    let options = format!("--url {url} --root root.der --at {NOW} --fmspc f00102030405");
    let (code, _, err) = run(&dir, &format!("collateral {options} --output link"));
    assert!(code == 0 && !err.contains("warning"), "{err}");
    let new = fs::metadata(&file).unwrap();
    assert_ne!(new.ino(), old.ino());
    assert_eq!((new.uid(), new.gid(), new.mode()), (old.uid(), old.gid(), old.mode()));

    symlink("missing.json", dir.join("dangling")).unwrap();
    let (code, _, err) = run(&dir, &format!("collateral {options} --output dangling"));
    assert!(code == 0 && !err.contains("warning"), "{err}");
    assert_eq!(fs::read(dir.join("dangling")).unwrap(), fs::read(&file).unwrap());
}

#[test]
fn the_environment_names_the_report_directory() {
    let dir = TempDir::new();
    dir.write("provider", "mock_guest\n");
    for (path, cause) in [(dir.join("."), "mock_guest"), (dir.join("typo"), "not a directory")] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mosaik"));
        let output =
            command.args(["tdx", "quote"]).env("DCAP_TDX_QUOTE_CONFIGFS_PATH", path).output();
        let err = String::from_utf8(output.unwrap().stderr).unwrap();
        assert!(err.contains(cause), "{err}");
    }
}

/// Starts an HTTP proxy that forwards `requests` requests to `server`, and then stops.
fn proxy(server: &str, requests: usize) -> (String, thread::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let server = server.trim_start_matches("http://").to_owned();
    let forward = move |mut client: TcpStream| {
        let lines = BufReader::new(&client).lines().map_while(Result::ok);
        let request: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let head = request.join("\r\n");
        let rest = head.strip_prefix(&format!("GET http://{server}")).expect(&head);
        let mut upstream = TcpStream::connect(&server).expect("the server");
        upstream.write_all(format!("GET {rest}\r\n\r\n").as_bytes()).expect("a request");
        _ = io::copy(&mut upstream, &mut client);
    };
    (url, thread::spawn(move || listener.incoming().flatten().take(requests).for_each(forward)))
}

#[test]
fn collateral_is_fetched_through_a_proxy_unless_the_host_is_exempt() {
    let dir = with_collateral();
    let url = pccs(&Maker::default().collateral(&Published::default()), 0);
    let (proxy, serving) = proxy(&url, 4);
    let fetch = |no_proxy: &str| {
        let options = format!("--url {url} --root root.der --at {NOW} --fmspc f00102030405");
        run(&dir, &format!("collateral {options} --proxy {proxy} --no-proxy {no_proxy}"))
    };
    let (code, _, err) = fetch("example");
    assert_eq!(code, 0, "{err}");
    serving.join().unwrap();
    assert_eq!(fetch("127.0.0.0/8").0, 0, "the proxy has stopped, and is not used");
}
