//! Variables that are misspelled, meant for another command, or come from a file with stray characters.

use std::{fs, path::Path};

use mosaik_testkit::{CommandOutput, Process};

use super::serving::stop;
use crate::host::Host;

/// Returns the warnings of a command, which ends at an unknown option.
fn warnings(command: &str, variables: &[(&str, &str)]) -> Vec<String> {
    let host = Host::new();
    let mut command = host.cli(&format!("{command} --unknown"));
    let ran = CommandOutput::of(command.envs(variables.iter().copied()));
    ran.err.lines().filter(|line| line.starts_with("warning:")).map(str::to_owned).collect()
}

#[test]
fn an_unused_variable_gets_a_warning_with_the_nearest_name() {
    for (command, unused, nearest) in [
        ("serve", "MOSAIK_WRITERS", "MOSAIK_SERVE_WRITERS"),
        ("serve", "mosaik_serve_readers", "MOSAIK_SERVE_READERS"),
        ("serve", "MOSAIK_CLAIM", "MOSAIK_SERVE_CLAIM"),
        ("serve", "MOSAIK_NODE_CLAIM", "MOSAIK_SERVE_CLAIM"),
        ("serve", "MOSAIK_HTTP_LISTEN", "MOSAIK_SERVE_HTTP"),
        ("node", "MOSAIK_SECERT", "MOSAIK_SECRET"),
        ("http", "MOSAIK_TOKEN_FILE", "MOSAIK_HTTP_TOKEN_FILE"),
        ("put", "MOSAIK_NETWROK", "MOSAIK_NETWORK"),
        ("get", "MOSAIK_STRCT", "MOSAIK_STRICT"),
    ] {
        let warnings = warnings(command, &[(unused, "confidential")]);
        let [warning] = &warnings[..] else { panic!("{unused}: {warnings:?}") };
        assert!(warning.contains(unused) && warning.ends_with(nearest), "{warning}");
        assert!(!warning.contains("confidential"), "{warning}");
    }
}

#[test]
fn cli_11_a_variable_with_the_prefix_of_a_command_stops_it() {
    let host = Host::new();
    for (command, variable, advice) in [
        ("restore file data --yes", "MOSAIK_RESTORE_CHECK", "pass --check"),
        ("restore file", "MOSAIK_RESTORE_CHECK", "pass --check"),
        ("delete data --group a --yes", "MOSAIK_DELETE_COLLECTION", "pass --collection"),
        ("delete data --group a", "MOSAIK_DELETE_YES", "pass --yes"),
        ("del m", "MOSAIK_DEL_PREFIX", "pass --prefix"),
        ("ls", "MOSAIK_LS_NETWORK", "pass --network or set MOSAIK_NETWORK"),
        ("ticket keygen issuer.pem", "MOSAIK_TICKET_KEYGEN_ALG", "pass --alg"),
        ("key generate key", "MOSAIK_KEY_GENERATE_FILE", "see --help"),
        ("serve data", "MOSAIK_SERVE_MEMBERS", "set MOSAIK_MEMBERS"),
        ("serve data", "MOSAIK_SERVE_ADMINISTRATORS", "the nearest is MOSAIK_SERVE_ADMINS"),
    ] {
        let ran = CommandOutput::of(host.cli(command).env(variable, "confidential"));
        assert!(!ran.err.contains("confidential") && !ran.err.contains("warning"), "{ran:?}");
        ran.fails(2, &[&format!("{variable} is set, but"), advice]);
        CommandOutput::of(host.cli(&format!("{command} --help")).env(variable, "1")).success();
    }
    let mut delete = host.cli("delete data --group a --yes");
    CommandOutput::of(delete.env("MOSAIK_DELETE_COLLECTION", "")).fails(2, &["pass --collection"]);
    assert_eq!(fs::read_dir(host.0.path()).unwrap().count(), 0, "a command has run");

    let others = ["MOSAIK_KEY", "MOSAIK_SECRET_FILE", "MOSAIK_TICKET", "MOSAIK_DELETE_YES"];
    for command in ["key generate key", "secret generate secret", "ticket keygen issuer.pem"] {
        let mut command = host.cli(command);
        command.envs(others.map(|name| (name, "1"))).env("MOSAIK_TICKET_KEYGEN_ALG", "");
        CommandOutput::of(&mut command).success();
    }
}

#[test]
fn the_variables_of_the_library_of_a_lock_and_of_kubernetes_get_no_warning() {
    let variables = [
        ("MOSAIK_SECRET", "text\r"),
        ("MOSAIK_MALLOC_TRIM", "off"),
        ("MOSAIK_LOCK_NAME", "nightly"),
        ("MOSAIK_LOCK_TOKEN", "7"),
        ("MOSAIK_SERVE_FOUNDERS", "2"),
        ("MOSAIK_GUEST_KEY", "app.key"),
        ("MOSAIK_SERVICE_HOST", "192.0.2.7"),
        ("MOSAIK_SERVICE_PORT_QUIC", "4400"),
        ("MOSAIK_PORT", "udp://192.0.2.7:4400"),
        ("MOSAIK_HTTP_PORT_4480_TCP_PROTO", "tcp"),
    ];
    for command in ["serve", "node", "http", "get"] {
        assert_eq!(warnings(command, &variables), [""; 0], "{command}");
    }
}

#[test]
fn the_variables_of_the_deployment_files_get_no_warning() {
    let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy")).unwrap();
    let texts = files.filter_map(|file| fs::read_to_string(file.unwrap().path()).ok());
    let text = Vec::from_iter(texts).join("\n");
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    // A comment names the variable that Kubernetes sets.
    let names = words.filter(|word| word.starts_with("MOSAIK_") && *word != "MOSAIK_PORT");
    let variables = Vec::from_iter(names.map(|name| (name, "1")));
    assert!(variables.contains(&("MOSAIK_BOOTSTRAP", "1")));
    assert_eq!(warnings("serve", &variables), [""; 0]);
}

#[test]
fn a_strict_member_starts_with_an_unused_variable_and_logs_its_audiences() {
    let host = Host::new();
    host.ok("secret generate secret");
    let id = host.ok("key generate data/key");
    let member = host.start(&format!(
        "serve data --strict --secret-file secret --members {id} --creators nobody MOSAIK_WRITERS={id}"
    ));
    member.wait_for_log("MOSAIK_WRITERS is not a variable");
    member.wait_for_log(&format!("members={id} readers=anybody writers=anybody creators=nobody"));
    member.wait_for_line("This is");
    stop(member);
}

#[test]
fn stray_characters_in_variables_are_ignored() {
    let host = Host::new();
    host.ok("secret generate secret");
    let mut serve = host.cli("serve");
    serve.envs([
        ("MOSAIK_DATA_DIR", "data\r"),
        ("MOSAIK_SERVE_HTTP", "0\r"),
        ("MOSAIK_SERVE_TOKEN_FILE", "\u{feff}http.token \r"),
        ("MOSAIK_SERVE_MAX_CONNECTIONS", " 10\r"),
        ("MOSAIK_SECRET_FILE", "secret\r"),
        ("MOSAIK_AUTOPILOT", "on\r"),
        ("MOSAIK_KEY", "\r"),
        ("MOSAIK_TAG", "a , b\r"),
    ]);
    let member = Process::start("member", &mut serve);
    member.wait_for_line("Listening on");
    assert!(host.0.join("http.token").is_file() && host.0.join("data/key").is_file());

    let mut create = host.cli("create map m");
    let runtime = format!("{}\r", host.0.join("book").display());
    create.envs([("MOSAIK_SECRET_FILE", "secret\r"), ("MOSAIK_RUNTIME_DIR", &runtime)]);
    CommandOutput::of(&mut create).success();
    // The command line replaces such a variable too.
    let mut list = host.cli("get m --secret-file secret");
    CommandOutput::of(list.env("MOSAIK_SECRET_FILE", "missing\r")).success();
    stop(member);
}

#[test]
fn a_name_with_a_byte_order_mark_does_not_move_a_member_to_another_network() {
    let host = Host::new();
    let mut serve = host.cli("serve data");
    let member = Process::start("member", serve.env("\u{feff}MOSAIK_NETWORK", "other"));
    member.wait_for_log("byte-order mark or white space; write MOSAIK_NETWORK");
    member.wait_for_line("in the network mosaik.");
    stop(member);
}

#[test]
fn a_directory_whose_name_has_stray_characters_stays_in_use() {
    let host = Host::new();
    let id = host.ok("key generate 'data\r/key'");
    let member = Process::start("member", host.cli("serve").env("MOSAIK_DATA_DIR", "data\r"));
    member.wait_for_log("MOSAIK_DATA_DIR has stray characters");
    member.wait_for_line(&format!("This is {id}"));
    stop(member);
}

#[test]
fn a_client_that_ignores_the_credentials_of_a_node_names_its_own_variables() {
    let of_node = [("MOSAIK_KEY", "app.key"), ("MOSAIK_TICKET", "app.jwt")];
    for command in ["get", "top", "http", "groups --remote"] {
        let found = warnings(command, &of_node).join("\n");
        assert!(found.contains("MOSAIK_GUEST_KEY") && found.contains("GUEST_TICKET"), "{command}");
    }
    for command in ["serve", "node", "groups data", "ticket issue", "ls --key a --ticket b"] {
        assert_eq!(warnings(command, &of_node), [""; 0], "{command}");
    }
    assert_eq!(warnings("ls", &[of_node[0], ("MOSAIK_GUEST_KEY", "guest.key")]), [""; 0]);
}
