//! Generates the OpenAPI description from the served names and the table of operations.

mod results;

use mosaik::json::{
    ArgumentType, Description, Operation,
    internal::{Class, Verb},
};
use serde_json::{Map, Value, json};

use super::response::{JSON, JSON_LINES, TEXT};

pub(super) const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
/// The error statuses, with the operations that can have them.
const ERRORS: [(u16, Scope, &str); 12] = [
    (400, Scope::All, "Invalid JSON or arguments; nothing changed"),
    (401, Scope::All, "The bearer token is missing or wrong"),
    (403, Scope::All, "The token or the service does not permit this operation"),
    (404, Scope::All, "No such key, value or job, or no node serves the name"),
    (408, Scope::All, "The request did not arrive in time; nothing changed"),
    (
        409,
        Scope::Writes,
        "A condition does not hold, or the job or lock is taken or lost; nothing changed",
    ),
    (413, Scope::All, "The request is too large; nothing changed"),
    (422, Scope::Calls, "The function returned the error in `value`"),
    (500, Scope::All, "A stored value or a result has no JSON form"),
    (
        503,
        Scope::All,
        "No node, no quorum, too many connections, or a member's memory or disk is full; nothing changed",
    ),
    (504, Scope::Writes, "The write may or may not have been applied"),
    (507, Scope::Writes, "The collection has reached its own size limit; nothing changed"),
];
/// Arguments of which a request has exactly one, if its operation knows several.
const ALTERNATIVES: [&[&str]; 2] = [&["key", "key_text", "entries"], &["value", "values"]];
const LINES: &str = "One JSON object per line, and empty lines while idle. After a line with \
                     `error`, the body does not end with the last chunk. With `Accept: text/plain`, \
                     the same lines have that type.";

#[derive(Clone, Copy)]
enum Scope {
    All,
    Writes,
    Calls,
}

/// Describes each operation that the server may use as a path of its own.
pub(super) fn describe(names: &[Description]) -> Value {
    let mut paths = Map::new();
    let list = json!({
        "operationId": "names",
        "summary": "Lists the names, with their kinds, Rust types and permitted operations",
        "responses": responses(content(JSON, "The names", "Names"), None),
    });
    paths.insert("/v1".into(), json!({ "get": list }));
    let health = json!({
        "operationId": "health",
        "summary": "Succeeds if a serving node is connected; a member must also be ready. Needs no token",
        "security": [],
        "responses": {
            "200": content(JSON, "The server can serve requests", "Health"),
            "503": { "$ref": "#/components/responses/503" },
        },
    });
    paths.insert("/health".into(), json!({ "get": health }));
    for name in names {
        // A node of a later version may list operations that this one does not know.
        for verb in name.operations.iter().filter_map(|op| op.parse::<Verb>().ok()) {
            let Some(operation) = verb.of(name.kind) else { continue };
            let path = format!("/v1/{}/{verb}", name.name);
            paths.insert(path, json!({ "post": post(name, verb, operation) }));
        }
    }
    let errors =
        ERRORS.iter().map(|(code, _, text)| (code.to_string(), content(JSON, text, "Error")));
    let tag = |it: &Description| json!({ "name": it.name, "description": format!("{}: `{}`", it.kind, it.rust_type) });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "mosaik", "version": "1" },
        "security": [{ "token": [] }],
        "tags": Vec::from_iter(names.iter().map(tag)),
        "paths": paths,
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "responses": Map::from_iter(errors),
            "schemas": schemas(),
        },
    })
}

fn post(name: &Description, verb: Verb, operation: &Operation) -> Value {
    let arguments = operation.arguments.iter();
    let required = Vec::from_iter(arguments.clone().filter(|it| it.required).map(|it| it.name));
    let properties = Map::from_iter(arguments.map(|it| (it.name.to_owned(), schema(it.ty))));
    let mut schema = json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    });
    let mut needs_body = !required.is_empty();
    // The arguments of a stream only narrow it.
    for names in ALTERNATIVES.iter().filter(|_| !operation.streams) {
        let known = names.iter().filter(|name| properties.contains_key(**name));
        let choices = Vec::from_iter(known.map(|name| json!({ "required": [name] })));
        if choices.len() > 1 {
            // Generators take a `oneOf` beside the properties for a union, and make the body untyped.
            schema["allOf"] = json!([{ "oneOf": choices }]);
            needs_body = true;
        }
    }
    let result = results::name(name.kind, verb);
    let result = match operation.streams {
        true => {
            let mut lines = content(JSON_LINES, LINES, result);
            // Generators of clients skip a response unless they know one of its types.
            lines["content"][TEXT] = json!({ "schema": { "type": "string" } });
            lines
        }
        false => content(JSON, "The result", result),
    };
    let mut post = json!({
        "operationId": format!("{}/{}", name.name, operation.name),
        "tags": [name.name],
        "summary": operation.summary,
        "requestBody": { "required": needs_body, "content": { JSON: { "schema": schema } } },
        "responses": responses(result, Some(verb)),
    });
    if verb.writes() && !matches!(verb.class(), Class::Call | Class::Publish) {
        post["parameters"] = json!([{
            "name": IDEMPOTENCY_KEY,
            "in": "header",
            "description": "Makes a write to a store take effect once; a repetition gets the first result",
            "schema": { "type": "string" },
        }]);
    }
    post
}

fn schema(ty: ArgumentType) -> Value {
    match ty {
        ArgumentType::Bool => json!({ "type": "boolean" }),
        // Without a format, generated clients use 32 bits. A maximum above it does not compile in Java.
        ArgumentType::Unsigned => json!({ "type": "integer", "format": "int64", "minimum": 0 }),
        ArgumentType::Signed => json!({ "type": "integer", "format": "int64" }),
        ArgumentType::String => json!({ "type": "string" }),
        ArgumentType::Entries => json!({ "type": "array", "items": reference("InputEntry") }),
        ArgumentType::Values => json!({ "type": "array", "items": {} }),
        ArgumentType::Conditions => json!({ "type": "array", "items": reference("Condition") }),
        ArgumentType::Steps => json!({ "type": "array", "items": reference("Step") }),
        _ => json!({ "description": "The JSON form of the service's Rust type" }),
    }
}

fn responses(success: Value, verb: Option<Verb>) -> Map<String, Value> {
    let mut responses = Map::from_iter([("200".to_owned(), success)]);
    for (code, scope, _) in ERRORS {
        let applies = match (scope, verb) {
            (_, None) => matches!(code, 401 | 503),
            (Scope::All, Some(_)) => true,
            (Scope::Writes, Some(verb)) => verb.writes(),
            (Scope::Calls, Some(verb)) => verb.class() == Class::Call,
        };
        if applies {
            let reference = format!("#/components/responses/{code}");
            responses.insert(code.to_string(), json!({ "$ref": reference }));
        }
    }
    responses
}

/// Describes a response whose body has one of the [`schemas`].
fn content(content_type: &str, description: &str, schema: &str) -> Value {
    json!({ "description": description, "content": { content_type: { "schema": reference(schema) } } })
}

fn reference(schema: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{schema}") })
}

fn schemas() -> Map<String, Value> {
    let object = |required: &[&str], properties: Value| json!({ "type": "object", "required": required, "properties": properties });
    let text = json!({ "type": "string" });
    let texts = json!({ "type": "array", "items": text });
    let error = json!({ "kind": text, "message": text, "field": text, "key": {}, "value": {} });
    let name =
        json!({ "name": text, "kind": text, "type": text, "operations": texts, "nodes": texts });
    let name = object(&["name", "kind", "type", "operations"], name);
    let names = json!({ "names": { "type": "array", "items": name } });
    let unsigned = schema(ArgumentType::Unsigned);
    let condition = json!({
        "name": text, "key": {}, "key_text": text, "value": {}, "version": unsigned,
        "exists": { "type": "boolean" }, "token": unsigned,
    });
    let steps = Vec::from_iter(Verb::STEPS.iter().map(|verb| verb.name()));
    let step = json!({
        "name": text,
        "op": { "type": "string", "enum": steps },
        "key": {}, "key_text": text, "value": {}, "ttl_ms": unsigned, "delay_ms": unsigned,
        "order_key": text, "once": text, "receipt": text,
    });
    let entry = json!({
        "key": {}, "key_text": text, "priority": {}, "value": {}, "ttl_ms": unsigned,
        "ephemeral": { "type": "boolean" },
    });
    let mut schemas = results::schemas();
    schemas.extend([
        (
            "Error".into(),
            object(&["error"], json!({ "error": object(&["kind", "message"], error) })),
        ),
        ("Names".into(), object(&["names"], names)),
        ("Condition".into(), object(&[], condition)),
        ("InputEntry".into(), object(&[], entry)),
        ("Step".into(), object(&["op"], step)),
    ]);
    schemas
}
