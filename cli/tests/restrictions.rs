//! Tries each option that the help marks as a restriction with values that a template leaves empty.

use std::collections::BTreeMap;

use mosaik_testkit::CommandOutput;

use crate::host::Host;

const VOID: [&str; 6] = ["", " \r", "\u{feff}", " , ", "\"\"", "''"];
/// The restrictions whose empty variable gets only a warning.
const MAY_BE_EMPTY: [&str; 2] = ["--deny", "--strict"];

struct Restriction {
    command: String,
    flag: String,
    takes_json: bool,
    /// False if the command refuses the variable that is named after the option.
    reads_variable: bool,
}

/// Adds the restrictions of a command and of those below it, with one command for each variable.
fn find_restrictions(host: &Host, command: &str, found: &mut BTreeMap<String, Restriction>) {
    let help = CommandOutput::of(&mut host.command(&format!("{command} -h"))).success();
    for option in help.split("\n  ").filter(|line| !line.is_empty()).fold(Vec::new(), join_lines) {
        let word = |start| option.split([' ', ']']).find(|word| word.starts_with(start));
        if let Some(flag) = word("--")
            && option.contains("[restriction]")
        {
            let read = option.split_once("[env: ").and_then(|(_, rest)| rest.split(']').next());
            let unread = format!("MOSAIK{command} {}", &flag[2..]).replace([' ', '-'], "_");
            let restriction = Restriction {
                command: command.into(),
                flag: flag.into(),
                takes_json: option.contains("<JSON>"),
                reads_variable: read.is_some(),
            };
            found
                .entry(read.map_or_else(|| unread.to_uppercase(), Into::into))
                .or_insert(restriction);
        }
    }
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let listed = listed.take_while(|line| *line != "Options:").filter(|line| !line.ends_with(':'));
    for name in listed.filter_map(|line| line.split_whitespace().next()).filter(|it| *it != "help")
    {
        find_restrictions(host, &format!("{command} {name}"), found);
    }
}

/// Joins the lines of the help that describe one option.
fn join_lines(mut options: Vec<String>, line: &str) -> Vec<String> {
    match options.last_mut() {
        Some(option) if !line.trim_start().starts_with('-') => option.push_str(line),
        _ => options.push(line.into()),
    }
    options
}

/// Returns true if the command has stopped because of this option, and for no other reason.
fn is_refused(ran: &CommandOutput, flag: &str, variable: &str) -> bool {
    let error = ran.err.lines().find(|line| !line.starts_with("warning:")).unwrap_or_default();
    ran.code == 2 && (error.contains(flag) || error.contains(variable))
}

/// CLI-02, CLI-03, CLI-11
#[test]
fn an_empty_restriction_stops_its_command() {
    let host = Host::new();
    let mut restrictions = BTreeMap::new();
    find_restrictions(&host, "", &mut restrictions);
    let known = "SERVE_CLAIM REQUIRE_TICKET DENY STRICT TDX_VERIFY_MRTD MEMBERS NETWORK";
    for known in known.split(' ') {
        assert!(restrictions.contains_key(&format!("MOSAIK_{known}")), "{known}");
    }
    for (variable, Restriction { command, flag, takes_json, reads_variable }) in &restrictions {
        for value in VOID.into_iter().filter(|value| !(*takes_json && *value == "\"\"")) {
            let ran = CommandOutput::of(host.command(command).arg(format!("{flag}={value}")));
            assert!(is_refused(&ran, flag, variable), "{command} {flag}={value:?}: {ran:?}");
            let denies_nobody = flag == "--deny" && VOID[..3].contains(&value);
            if flag != "--strict" && !denies_nobody {
                let ran = CommandOutput::of(host.command(command).env(variable, value));
                assert!(is_refused(&ran, flag, variable), "{variable}={value:?}: {ran:?}");
            }
        }
        // The unknown option keeps a command from running after its warning.
        let ran =
            CommandOutput::of(host.command(&format!("{command} --unknown")).env(variable, ""));
        if ran.err.contains(&format!("warning: {variable} is empty")) {
            assert!(*reads_variable && MAY_BE_EMPTY.contains(&flag.as_str()), "{variable}");
        } else {
            let ran = CommandOutput::of(host.command(command).env(variable, ""));
            assert!(is_refused(&ran, flag, variable), "{variable}: {ran:?}");
        }
    }
    assert_eq!(std::fs::read_dir(host.0.path()).unwrap().count(), 0, "a command has run");
}

/// CLI-03, CLI-04
#[tokio::test]
async fn a_member_refuses_an_empty_claim_and_logs_its_rules() {
    let host = Host::new();
    host.run("ticket keygen issuer.pem").await;
    let serve = "serve data --require-ticket issuer.pem --issuer a\u{1b} MOSAIK_SERVE_CLAIM=";
    host.assert_refused(serve, "MOSAIK_SERVE_CLAIM is empty").await;
    assert!(!host.0.join("data").exists());

    // The option replaces the variable.
    let member = host.start(&format!("{serve} --claim env=production"));
    member.wait_for_line("This is");
    member.wait_for_log(r#"ticket_required=true issuer_keys="issuer.pem" issuers=["a\u{1b}"]"#);
    member.wait_for_log(r#"claims=["env=production"]"#);
    assert!(!member.log().contains("is empty"));
}

/// CLI-03
#[tokio::test]
async fn a_strict_member_starts_with_empty_variables_that_permit_nothing() {
    let host = Host::new();
    let secret = host.run("secret generate").await.success();
    let names =
        "SECRET_FILE FAILURE_DOMAIN SERVE_ADMINS INSPECTION TICKET KEY BOOTSTRAP NODE_CLAIM";
    let empty = String::from_iter(names.split(' ').map(|name| format!(" MOSAIK_{name}=")));
    let member = host.start(&format!("serve data --strict MOSAIK_SECRET={secret} {empty}"));
    member.wait_for_line("This is");
    member.wait_for_log("secret_required=true ticket_required=false");
    member.wait_for_log("admins=nobody");
    assert!(!member.log().contains("warning:"), "{}", member.log());
}

/// CLI-03
#[tokio::test]
async fn a_strict_member_starts_with_an_empty_deny_list_and_warns() {
    let host = Host::new();
    let secret = host.run("secret generate").await.success();
    let member = host.start(&format!("serve data --strict MOSAIK_SECRET={secret} MOSAIK_DENY="));
    member.wait_for_line("This is");
    member.wait_for_log("warning: MOSAIK_DENY is empty");
}

#[tokio::test]
async fn an_empty_file_or_secret_stops_a_member() {
    let host = Host::new();
    for content in VOID {
        host.0.write("void", content);
        for options in ["--secret-file", "--require-ticket", "--alg HS256 --require-ticket"] {
            host.assert_refused(&format!("serve data {options} void"), "void").await;
        }
        let ran = CommandOutput::of(host.command("serve data").env("MOSAIK_SECRET", content));
        ran.fails(2, &["MOSAIK_SECRET"]);
    }
}
