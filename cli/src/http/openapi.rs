//! Generates the OpenAPI description from the served names and the table of operations.

mod results;
#[cfg(test)]
mod tests;

use mosaik::json::{
    Description, Kind,
    internal::{Argument, ArgumentType, Class, Operation, Verb},
};
use serde_json::{Map, Value, json};

use super::{
    idempotency,
    response::{JSON, JSON_LINES, TEXT},
};
use crate::data::has_tuple_keys;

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
        "No node, no quorum, too many connections, a member's memory or disk is full, or the service refuses the server; nothing changed",
    ),
    (
        504,
        Scope::Writes,
        "The write may or may not have been applied. A retry is unsafe if it has no key, or its key was ignored",
    ),
    (507, Scope::Writes, "The collection has reached its own size limit; nothing changed"),
];
/// Arguments of which a request has exactly one, if its operation knows several.
const ALTERNATIVES: [&[&str]; 2] = [&["key", "key_text", "entries"], &["value", "values"]];
const JOB_STATES: [&str; 5] = ["ready", "delayed", "blocked", "running", "dead"];
const CREATED_KINDS: [&str; 6] = ["map", "queue", "log", "lock", "topic", "stream"];
const ERROR_KINDS: [&str; 11] = [
    "not_found",
    "conflict",
    "application",
    "full",
    "unconvertible",
    "invalid",
    "too_large",
    "not_permitted",
    "unknown_name",
    "unavailable",
    "unknown_outcome",
];
const KEY: &str = "Makes a write to a store take effect once; a repetition gets the first result. \
                   Each named token has its own keys. A key has 1 to 255 printable ASCII \
                   characters. Outside a store it gets 400, unless the write is safe to repeat";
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
    let errors = ERRORS.iter().map(|(code, _, text)| (code.to_string(), error(*code, text)));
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

fn error(status: u16, description: &str) -> Value {
    let mut response = content(JSON, description, "Error");
    let (name, header) = match status {
        401 | 403 => {
            ("WWW-Authenticate", header("The challenge of RFC 6750", ArgumentType::String))
        }
        503 => ("Retry-After", header("The seconds to wait", ArgumentType::Unsigned)),
        504 => (idempotency::EFFECT, key_effect()),
        _ => return response,
    };
    response["headers"][name] = header;
    response
}

fn header(description: &str, ty: ArgumentType) -> Value {
    json!({ "description": description, "schema": schema(ty) })
}

fn key_effect() -> Value {
    let text =
        format!("`{}` if the request's {} had no effect", idempotency::IGNORED, idempotency::KEY);
    header(&text, ArgumentType::String)
}

fn request_body(name: &Description, verb: Verb, operation: &Operation) -> Value {
    let arguments = operation.arguments.iter();
    let required = Vec::from_iter(arguments.clone().filter(|it| it.required).map(|it| it.name));
    let properties = Map::from_iter(arguments.map(|it| (it.name.to_owned(), argument(name, it))));
    let mut schema = json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    });
    let mut needs_body = !required.is_empty();
    // The arguments of a stream only narrow it.
    for names in ALTERNATIVES.iter().filter(|_| !verb.streams()) {
        let known = names.iter().filter(|name| properties.contains_key(**name));
        let choices = Vec::from_iter(known.map(|name| json!({ "required": [name] })));
        if choices.len() > 1 {
            // Generators take a `oneOf` beside the properties for a union, and make the body untyped.
            schema["allOf"] = json!([{ "oneOf": choices }]);
            needs_body = true;
        }
    }
    if verb == Verb::Put && properties.contains_key("value") && properties.contains_key("entries") {
        let entry = Vec::from_iter(
            ["priority", "value"].into_iter().filter(|it| properties.contains_key(*it)),
        );
        schema["dependentRequired"] = json!({ "key": entry, "key_text": entry });
    }
    json!({ "required": needs_body, "content": { JSON: { "schema": schema } } })
}

fn post(name: &Description, verb: Verb, operation: &Operation) -> Value {
    let result = results::name(name.kind, verb);
    let mut result = match verb.streams() {
        true => {
            let mut lines = content(JSON_LINES, LINES, result);
            // The other schemas of lines have an optional `error`.
            if matches!(verb, Verb::Jobs | Verb::DeadLetters) {
                let line = json!({ "anyOf": [reference(result), reference("Error")] });
                lines["content"][JSON_LINES]["schema"] = line;
            }
            // Generators of clients skip a response unless they know one of its types.
            lines["content"][TEXT] = json!({ "schema": { "type": "string" } });
            lines
        }
        false => content(JSON, "The result", result),
    };
    if verb == Verb::Watch {
        let text = "The version after which the watch starts, unless it starts with a reset";
        result["headers"]["Mosaik-Since"] = header(text, ArgumentType::Unsigned);
    }
    if verb.writes() {
        result["headers"][idempotency::EFFECT] = key_effect();
    }
    let mut post = json!({
        "operationId": format!("{}/{}", name.name, verb.name()),
        "tags": [name.name],
        "summary": operation.summary,
        "requestBody": request_body(name, verb, operation),
        "responses": responses(result, Some(verb)),
    });
    if verb.takes_key() {
        post["parameters"] = json!([{
            "name": idempotency::KEY,
            "in": "header",
            "description": KEY,
            "schema": { "type": "string" },
        }]);
    }
    post
}

/// Returns the schema of an argument, without the values that its operation always refuses.
fn argument(name: &Description, argument: &Argument) -> Value {
    let mut schema = schema(argument.ty);
    match argument.name {
        // Only `del_prefix` requires it, and takes no tuple.
        "prefix" if has_tuple_keys(name) && !argument.required => {
            schema = json!({ "type": "array", "items": {}, "description": "The first elements of a key" });
        }
        "ttl_ms" if name.kind == Kind::Lock => exclude_below(&mut schema, 1_000),
        "ttl_ms" | "timeout_ms" | "max_bytes" | "max_age_ms" => exclude_below(&mut schema, 1),
        "once" => schema["minLength"] = 1.into(),
        "kind" => schema["enum"] = json!(CREATED_KINDS),
        "state" => schema["enum"] = json!([&JOB_STATES[..], &["all"]].concat()),
        _ => {}
    }
    schema
}

/// Leaves `minimum` unchanged, for the generators that choose a field's type by it.
fn exclude_below(schema: &mut Value, least: u64) {
    schema["exclusiveMinimum"] = (least - 1).into();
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
    let kind = json!({ "type": "string", "enum": ERROR_KINDS });
    let error = json!({ "kind": kind, "message": text, "field": text, "key": {}, "value": {} });
    let error = object(&["kind", "message"], error);
    let kinds = Kind::ALL.iter().filter(|kind| **kind != Kind::Other).chain([&Kind::Other]);
    let kind = json!({ "type": "string", "enum": Vec::from_iter(kinds) });
    let name =
        json!({ "name": text, "kind": kind, "type": text, "operations": texts, "nodes": texts });
    let name = object(&["name", "kind", "type", "operations"], name);
    let names = json!({ "names": { "type": "array", "items": name } });
    let unsigned = schema(ArgumentType::Unsigned);
    let mut ttl = unsigned.clone();
    exclude_below(&mut ttl, 1);
    let condition = json!({
        "name": text, "key": {}, "key_text": text, "value": {}, "version": unsigned,
        "exists": { "type": "boolean" }, "token": unsigned,
    });
    let steps = Vec::from_iter(Verb::STEPS.iter().map(|verb| verb.name()));
    let step = json!({
        "name": text,
        "op": { "type": "string", "enum": steps },
        "key": {}, "key_text": text, "value": {}, "ttl_ms": ttl, "delay_ms": unsigned,
        "order_key": text, "once": text, "receipt": text, "reason": text,
    });
    let entry = json!({
        "key": {}, "key_text": text, "priority": {}, "value": {}, "ttl_ms": ttl,
        "ephemeral": { "type": "boolean" },
    });
    let mut schemas = results::schemas();
    schemas["JobInfo"]["properties"]["state"]["enum"] = json!(JOB_STATES);
    for line in ["Entry", "WatchLine", "DeadLetterLine", "LogLine", "StreamLine"] {
        schemas[line]["properties"]["error"] = error.clone();
    }
    schemas.extend([
        ("Error".into(), object(&["error"], json!({ "error": error }))),
        ("Names".into(), object(&["names"], names)),
        ("Condition".into(), object(&[], condition)),
        ("InputEntry".into(), object(&[], entry)),
        ("Step".into(), object(&["op"], step)),
    ]);
    schemas
}
