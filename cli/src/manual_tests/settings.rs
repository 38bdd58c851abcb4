//! Generates `docs/reference/settings.md` from the options and from the builder's documentation.

use std::{collections::BTreeMap, fs, path::Path};

use clap::{Arg, ArgAction, Command};
use mosaik::{
    Network, NetworkBuilder,
    groups::ConsensusConfig,
    network::{CongestionControl, RelayMode},
};

use super::{check_generated, path, read, table};

const PAGE: &str = "docs/reference/settings.md";
/// The methods of the builder that a variable of `mosaik serve` stands for.
const VARIABLES: [(&str, &str); 29] = [
    ("require_ticket", "MOSAIK_REQUIRE_TICKET"),
    ("with_addresses", "MOSAIK_LISTEN"),
    ("with_announced_addresses", "MOSAIK_EXTERNAL_ADDR"),
    ("with_autopilot", "MOSAIK_AUTOPILOT"),
    ("with_bootstrap", "MOSAIK_BOOTSTRAP"),
    ("with_data_dir", "MOSAIK_DATA_DIR"),
    ("with_dht", "MOSAIK_DHT"),
    ("with_existing_network", "MOSAIK_EXISTING"),
    ("with_external_addr", "MOSAIK_EXTERNAL_ADDR"),
    ("with_external_tcp_addr", "MOSAIK_EXTERNAL_ADDR"),
    ("with_failure_domain", "MOSAIK_FAILURE_DOMAIN"),
    ("with_founders", "MOSAIK_SERVE_FOUNDERS"),
    ("with_inspection", "MOSAIK_INSPECTION"),
    ("with_mdns", "MOSAIK_MDNS"),
    ("with_memory_limit", "MOSAIK_MEMORY_LIMIT"),
    ("with_network_id", "MOSAIK_NETWORK"),
    ("with_open_access", "MOSAIK_OPEN_ACCESS"),
    ("with_port_mapping", "MOSAIK_PORT_MAPPING"),
    ("with_prometheus_addr", "MOSAIK_METRICS"),
    ("with_relay_mode", "MOSAIK_RELAY"),
    ("with_relay_rate", "MOSAIK_RELAY_RATE"),
    ("with_secret", "MOSAIK_SECRET"),
    ("with_secret_file", "MOSAIK_SECRET_FILE"),
    ("with_secret_key", "MOSAIK_KEY"),
    ("with_strict_access", "MOSAIK_STRICT"),
    ("with_tags", "MOSAIK_TAG"),
    ("with_tcp_address", "MOSAIK_LISTEN_TCP"),
    ("with_tcp_only", "MOSAIK_TCP_ONLY"),
    ("with_ticket", "MOSAIK_TICKET"),
];
/// The defaults that a method's documentation does not state in one sentence.
const DEFAULTS: [(&str, &str); 4] = [
    (
        "with_addresses",
        "a free port, on loopback without credentials; with `MOSAIK_BOOTSTRAP`, port 4400",
    ),
    (
        "with_founders",
        "`MOSAIK_FOUNDERS`, or 1; with `MOSAIK_BOOTSTRAP`, a majority of the seeds and at least 2",
    ),
    ("with_memory_limit", "the limit of the container, service or machine"),
    ("with_network_id", "the argument of `Network::builder`"),
];
/// The libraries that read variables.
const LIBRARIES: [&str; 5] = ["driver", "host", "json", "smol-pool", "storage"];

#[test]
fn the_manual_lists_every_setting() {
    let root = crate::definition();
    let [serve, node, http] =
        ["serve", "node", "http"].map(|name| root.find_subcommand(name).expect(name));
    let of_serve = options(serve);
    let of_node = options(node).into_iter().filter(|row| !of_serve.contains(row));
    let titles = ["flag", "variable", "default", "meaning"];
    let parts = [
        ("methods", table(["method", "flag", "variable", "default", "meaning"], methods(serve))),
        ("timing", table(["method", "default", "meaning"], timing())),
        ("node", table(titles, of_node)),
        ("serve", table(titles, of_serve)),
        ("http", table(titles, options(http))),
    ];
    check_generated(PAGE, &parts);
}

#[test]
fn the_manual_lists_every_variable_that_a_program_reads() {
    let page = read(PAGE);
    let (for_programs, _) = page.split_once("<!-- begin serve -->").expect("a table");
    let variables = library_variables();
    assert!(variables.len() > 15, "{variables:?}");
    for name in variables.keys() {
        assert!(for_programs.contains(&format!("| `{name}`")), "{name} needs a row in {PAGE}");
    }
}

#[test]
fn the_manual_has_the_defaults_of_the_builder() {
    type Set = fn(NetworkBuilder) -> NetworkBuilder;
    let defaults: [(&str, &str, Set); 8] = [
        ("with_bulk_over_tcp", "`true`", |it| it.with_bulk_over_tcp(true)),
        ("with_congestion_control", "`CongestionControl::Adaptive`", |it| {
            it.with_congestion_control(CongestionControl::Adaptive)
        }),
        ("with_mdns", "enabled", |it| it.with_mdns(true)),
        ("with_memory_budget", "256 MiB", |it| it.with_memory_budget(256 << 20)),
        ("with_relay_mode", "`RelayMode::Auto`", |it| it.with_relay_mode(RelayMode::Auto)),
        ("with_relay_rate", "16 MiB", |it| it.with_relay_rate(16 << 20)),
        ("with_solo_bootstrap", "`false`", |it| it.with_solo_bootstrap(false)),
        ("with_tcp_only", "`false`", |it| it.with_tcp_only(false)),
    ];
    let page = read(PAGE);
    for (method, default, set) in defaults {
        let row = page.lines().find(|line| line.starts_with(&format!("| `{method}`")));
        assert!(row.expect(method).contains(&format!("| {default}")), "{method}");
        let builder = Network::builder("defaults");
        let unset = format!("{builder:?}");
        // A request for mDNS differs from the default only with seeds or without credentials.
        let set = format!("{:?}", set(builder)).replace("requested: true", "requested: false");
        assert_eq!(unset, set, "{method}");
    }
}

/// Returns a row for each method of `NetworkBuilder` that programs can see.
fn methods(serve: &Command) -> Vec<[String; 5]> {
    let sources = ["", "/access", "/discovery", "/groups", "/resources", "/transport"]
        .map(|subject| read(&format!("driver/src/network/builder{subject}.rs")));
    let items = sources.iter().flat_map(|source| {
        let (_, body) = source.split_once("> NetworkBuilder<L> {\n").expect("the methods");
        documented_items(body)
    });
    let mut methods = BTreeMap::<&str, Item<'_>>::new();
    for item in items {
        let name = item.line.split_once("fn ").and_then(|(_, rest)| rest.split(['(', '<']).next());
        let is_hidden = ["hidden", "conformance"].iter().any(|it| item.attributes.contains(it));
        methods
            .extend(name.filter(|it| !is_hidden && !["new", "build"].contains(it)).zip(Some(item)));
    }
    for (name, _) in VARIABLES.iter().chain(&DEFAULTS) {
        assert!(methods.contains_key(name), "the builder has no method {name}");
    }
    let of_library = library_variables();
    let row = |(name, item): (&str, Item<'_>)| {
        let find = |pairs: &[(&str, &'static str)]| Some(pairs.iter().find(|it| it.0 == name)?.1);
        let variable = find(&VARIABLES).unwrap_or_default();
        let option =
            serve.get_arguments().find(|it| it.get_env().is_some_and(|env| env == variable));
        let variable = match of_library.get(variable) {
            Some(Read::Always) => format!("`{variable}`"),
            Some(Read::WithEnv) => format!("`{variable}` †"),
            None => {
                assert!(variable.is_empty() || option.is_some(), "nothing reads {variable}");
                String::new()
            }
        };
        let stated = |start| Some(first_sentence(item.docs.split_once(start)?.1));
        let default =
            find(&DEFAULTS).or_else(|| stated("Default: ")).or_else(|| stated("By default "));
        let mut meaning = first_sentence(&item.docs).to_owned();
        if let Some(feature) = item.attributes.split("feature = \"").nth(1) {
            meaning +=
                &format!(". Needs the feature `{}`", feature.split('"').next().unwrap_or(feature));
        }
        let flag = option.map(flag).unwrap_or_default();
        [format!("`{name}`"), flag, variable, default.unwrap_or_default().into(), meaning]
    };
    methods.into_iter().map(row).collect()
}

/// Returns a row for each field of `ConsensusConfig` that has an effect.
fn timing() -> Vec<[String; 3]> {
    let source = read("proto/src/groups/config.rs");
    let (_, body) = source.split_once("pub struct ConsensusConfig {\n").expect("the fields");
    let defaults = format!("{:#?}", ConsensusConfig::default());
    let row = |item: Item<'_>| {
        let (name, _) = item.line.split_once(':').expect("a field");
        let (_, rest) = defaults.split_once(&format!(" {name}: ")).expect(name);
        let (default, _) = rest.split_once(',').expect("a value");
        [format!("`with_{name}`"), default.into(), first_sentence(&item.docs).into()]
    };
    documented_items(body)
        .into_iter()
        .filter(|it| !it.docs.starts_with("Unused"))
        .map(row)
        .collect()
}

/// Returns a row for each option of a command, in the order of their flags.
fn options(command: &Command) -> Vec<[String; 4]> {
    let row = |option: &Arg| {
        let help =
            option.get_help().expect("a help text").to_string().replace(" [restriction]", "");
        let (meaning, stated) = help.split_once(" [default: ").unwrap_or((&help, ""));
        let default = match option.get_default_values() {
            [value] => format!("`{}`", value.display()),
            _ => stated.trim_end_matches(']').into(),
        };
        let variable = option.get_env().expect("a variable").display();
        [flag(option), format!("`{variable}`"), default, meaning.into()]
    };
    let mut rows = Vec::from_iter(command.get_arguments().filter(|it| !it.is_hide_set()).map(row));
    rows.sort();
    rows
}

fn flag(option: &Arg) -> String {
    let value = option.get_value_names().and_then(<[_]>::first);
    let value = value.filter(|_| !matches!(option.get_action(), ArgAction::SetTrue));
    let long = option.get_long().map(|long| format!("--{long}"));
    format!(
        "`{}`",
        Vec::from_iter(long.into_iter().chain(value.map(ToString::to_string))).join(" ")
    )
}

/// When a program reads a variable.
#[derive(Debug)]
enum Read {
    Always,
    WithEnv,
}

fn library_variables() -> BTreeMap<String, Read> {
    let mut variables = BTreeMap::new();
    for library in LIBRARIES {
        add_variables(&path(library).join("src"), &mut variables);
    }
    variables
}

fn add_variables(path: &Path, variables: &mut BTreeMap<String, Read>) {
    // `restrictions.rs` names the variables that a program refuses.
    if ["tests.rs", "restrictions.rs"].iter().any(|file| path.ends_with(file)) {
        return;
    }
    if let Ok(entries) = fs::read_dir(path) {
        return entries.for_each(|it| add_variables(&it.expect("an entry").path(), variables));
    }
    let source = fs::read_to_string(path).unwrap_or_default();
    // A name at the start of a line is in a list or a pattern, and is not read there.
    for line in source.lines().filter(|line| !line.trim_start().starts_with(['/', '"'])) {
        let is_name = |text: &&str| {
            let rest = text.strip_prefix("MOSAIK_").unwrap_or_default();
            !rest.is_empty() && rest.chars().all(|c| c.is_ascii_uppercase() || c == '_')
        };
        let read = || if path.ends_with("environment.rs") { Read::WithEnv } else { Read::Always };
        variables.extend(line.split('"').filter(is_name).map(|name| (name.to_owned(), read())));
    }
}

/// A public method or field.
struct Item<'a> {
    /// The first line, after `pub`.
    line: &'a str,
    /// The documentation as one line, without links.
    docs: String,
    attributes: String,
}

/// Reads the items of an `impl` or a `struct`, up to its end.
fn documented_items(body: &str) -> Vec<Item<'_>> {
    let mut items = Vec::new();
    let mut docs = String::new();
    let mut attributes = String::new();
    for line in body.lines().take_while(|line| *line != "}").map(str::trim_start) {
        if let Some(text) = line.strip_prefix("///") {
            docs += text;
        } else if line.starts_with("#[") {
            attributes += line;
        } else if let Some(line) = line.strip_prefix("pub ") {
            let attributes = std::mem::take(&mut attributes);
            items.push(Item { line, docs: without_links(docs.trim()), attributes });
            docs.clear();
        }
    }
    items
}

fn without_links(text: &str) -> String {
    let mut parts = text.split("](");
    let first = parts.next();
    let rest = parts.map(|part| part.split_once(')').map_or(part, |(_target, rest)| rest));
    String::from_iter(first.into_iter().chain(rest)).replace(['[', ']'], "")
}

fn first_sentence(text: &str) -> &str {
    text.split(". ").next().unwrap_or(text).trim_end_matches('.')
}
