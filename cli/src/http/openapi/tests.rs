//! Generates the operations of `docs/reference/http.md`, and checks the statuses in the manual.

use std::collections::{BTreeMap, BTreeSet};

use mosaik::json::Error;

use super::*;
use crate::{
    http::response,
    manual_tests::{check_generated, json_errors, read, table},
};

const PAGE: &str = "docs/reference/http.md";

#[test]
fn the_manual_lists_every_operation() {
    let schemas = results::schemas();
    let mut sections = String::new();
    for kind in Kind::ALL {
        let rows = kind.operations().iter().map(|operation| {
            let verb = operation.verb;
            let arguments = operation.arguments.iter().map(|it| match it.required {
                true => format!("**`{}`**", it.name),
                false => format!("`{}`", it.name),
            });
            let result = fields(&schemas, &schemas[results::name(*kind, verb)]);
            [
                format!("`{verb}`"),
                operation.summary.trim_end_matches('.').into(),
                Vec::from_iter(arguments).join(", "),
                format!("{}`{result}`", if verb.streams() { "lines of " } else { "" }),
                retry(*kind, verb).into(),
            ]
        });
        let titles = ["operation", "meaning", "arguments", "result", "retry"];
        sections += &format!("### `{kind}`\n\n{}\n", table(titles, rows));
    }
    let kinds = Vec::from_iter(Kind::ALL.iter().map(|kind| format!("[`{kind}`](#{kind})")));
    let operations = format!("{}\n\n{sections}", kinds.join(" · "));
    check_generated(PAGE, &[("operations", operations), ("arguments", argument_types())]);
}

#[test]
fn the_manual_lists_every_route_and_status() {
    let page = read(PAGE);
    for path in describe(&[])["paths"].as_object().unwrap().keys() {
        assert!(page.contains(&format!("| `GET {path}` |")), "{path} needs a row in {PAGE}");
    }
    let page = read("docs/reference/errors.md");
    for (status, ..) in ERRORS {
        assert!(page.contains(&format!(" {status}")), "errors.md lacks the status {status}");
    }
    for row in json_errors() {
        assert_eq!(
            response::error(&Error::new(row.kind, "")).status(),
            row.status,
            "{:?}",
            row.kind
        );
    }
}

#[test]
fn json_69_a_prefix_is_an_array_only_for_tuple_keys() {
    let types = [("Map<(String, u8), u8>", "array"), ("Map<String, Vec<(u8, u8)>>", "string")];
    for (rust_type, expected) in types {
        let operations = ["list", "watch", "del_prefix"];
        let name = json!({ "name": "m", "kind": "map", "type": rust_type, "operations": operations, "nodes": [] });
        let description = describe(&[serde_json::from_value(name).unwrap()]);
        let prefixes = operations.map(|operation| {
            let body = &description["paths"][format!("/v1/m/{operation}")]["post"]["requestBody"];
            &body["content"][JSON]["schema"]["properties"]["prefix"]["type"]
        });
        assert_eq!(prefixes.map(Value::as_str), [expected, expected, "string"].map(Some));
    }
}

/// Returns the names of an object's fields, with those of the objects inside.
fn fields(schemas: &Map<String, Value>, object: &Value) -> String {
    let field = |(name, schema): (&String, &Value)| {
        let inner = [schema, &schema["anyOf"][0], &schema["items"]];
        let reference = inner.iter().find_map(|it| it["$ref"].as_str()?.rsplit('/').next());
        match reference.map(|it| fields(schemas, &schemas[it])) {
            Some(fields) if schema["type"] == "array" => format!("{name}: [{fields}]"),
            Some(fields) => format!("{name}: {fields}"),
            None => name.clone(),
        }
    };
    let fields = BTreeSet::from_iter(object["properties"].as_object().unwrap().iter().map(field));
    format!("{{{}}}", Vec::from_iter(fields).join(", "))
}

/// Says what makes it safe to repeat a request whose outcome is unknown (JSON-05, JSON-40).
fn retry(kind: Kind, verb: Verb) -> &'static str {
    match verb.class() {
        _ if !verb.writes() || verb.renews() => "safe",
        Class::IdempotentWrite => "safe",
        Class::Call => "with `once`",
        // A store cannot hold an eventual collection.
        _ if verb.takes_key() && !kind.to_string().starts_with("eventual") => "with a key",
        _ => "unsafe",
    }
}

fn argument_types() -> String {
    let mut names = BTreeMap::<_, BTreeSet<_>>::new();
    let operations = Kind::ALL.iter().flat_map(|kind| kind.operations());
    for argument in operations.flat_map(|operation| operation.arguments) {
        let ty = match argument.ty {
            ArgumentType::Json => "the JSON form of the service's type",
            ArgumentType::Bool => "boolean",
            ArgumentType::Unsigned => "integer, not negative",
            ArgumentType::Signed => "integer, in `add`",
            ArgumentType::String => "string",
            ArgumentType::Entries => "array of the lines of `list`",
            ArgumentType::Values => "array of values",
            ArgumentType::Conditions => "array of conditions, in `txn`",
            ArgumentType::Steps => "array of steps",
            other => panic!("{other:?} needs a description"),
        };
        names.entry(ty).or_default().insert(format!("`{}`", argument.name));
    }
    let rows = names.into_iter().map(|(ty, names)| [Vec::from_iter(names).join(", "), ty.into()]);
    table(["arguments", "type"], rows)
}
