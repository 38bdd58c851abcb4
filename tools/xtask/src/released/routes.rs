//! Checks that `mosaik http` keeps the latest release's methods, paths, parameters and statuses.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    Checked,
    current::Current,
    history::{folder, read},
    lists, program,
    release::KEPT,
};
use crate::finding::Finding;

/// Compares the OpenAPI description of a service that has every kind of resource.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let source = root.join(KEPT).join("openapi.rs");
    let service = current.program(&source, "openapi", &[])?;
    let place = folder(root, "run/openapi");
    program::run(&place, &service, &[&current.built("mosaik")])?;
    let description = serde_json::from_str(&read(&place.join("openapi.json"))?)
        .map_err(|error| Finding::new("openapi.json", error.to_string()))?;
    // The manual has a generated table of all operations.
    lists::check(root, "routes.txt", &lines(&description), |_| true)
}

/// Lists what clients rely on. An addition that breaks them changes a line, and any other adds one.
fn lines(description: &Value) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for (path, methods) in entries(&description["paths"]) {
        for (method, operation) in entries(methods) {
            let route = format!("{} {path}", method.to_uppercase());
            let statuses = entries(&operation["responses"]).map(|(status, _)| status.as_str());
            // A new status replaces another one for some situation, so all share a line.
            lines.insert(format!("{route} statuses {}", Vec::from_iter(statuses).join(" ")));
            for (media_type, _) in entries(&operation["responses"]["200"]["content"]) {
                lines.insert(format!("{route} returns {media_type}"));
            }
            let body = &operation["requestBody"]["content"]["application/json"];
            if let Some(schema) = body.get("schema") {
                add_object(&route, schema, &mut lines);
            }
        }
    }
    for (name, schema) in entries(&description["components"]["schemas"]) {
        add_object(&format!("schema {name}"), schema, &mut lines);
    }
    for (name, scheme) in entries(&description["components"]["securitySchemes"]) {
        lines.insert(format!("security {name} {} {}", scheme["type"], scheme["scheme"]));
    }
    lines
}

fn add_object(place: &str, schema: &Value, lines: &mut BTreeSet<String>) {
    // Alone in an `allOf`, a choice accepts the same requests.
    let nested = schema["allOf"].as_array().filter(|all| all.len() == 1).map(|all| &all[0]);
    let choice = schema.get("oneOf").or_else(|| nested?.get("oneOf"));
    let choice = choice.map(|choice| format!(" and one of {choice}"));
    lines.insert(format!("{place} requires {}{}", schema["required"], choice.unwrap_or_default()));
    for (name, field) in entries(&schema["properties"]) {
        let mut line = format!("{place} field {name}");
        for key in ["type", "format", "minimum", "maximum"] {
            line.extend(field.get(key).map(|value| format!(" {key}={value}")));
        }
        lines.insert(line);
        let inner = field.get("items").unwrap_or(field);
        if inner.get("properties").is_some() {
            add_object(&format!("{place}.{name}"), inner, lines);
        }
    }
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = r#"{"paths": {"/v1/map/get": {"post": {
        "summary": "Reads",
        "responses": {"200": {"content": {"text/plain": {}}}, "404": {}},
        "requestBody": {"content": {"application/json": {"schema": {
            "required": [], "properties": {"stale": {"type": "boolean"}}
        }}}}
    }}}}"#;

    fn breaks(from: &str, to: &str) -> bool {
        let parse = |text: &str| lines(&serde_json::from_str(text).expect("JSON"));
        !parse(RELEASED).is_subset(&parse(&RELEASED.replace(from, to)))
    }

    #[test]
    fn only_changes_that_break_clients_lose_a_line() {
        assert!(breaks("/get", "/read"));
        assert!(breaks("post", "put"));
        assert!(breaks("404", "410"));
        assert!(breaks("text/plain", "text/html"));
        assert!(breaks("stale", "local"));
        assert!(breaks("boolean", "string"));
        assert!(breaks("[]", r#"["stale"]"#));
        assert!(!breaks("Reads", "Gets"));
        assert!(!breaks(r#""stale""#, r#""limit": {}, "stale""#));
    }
}
