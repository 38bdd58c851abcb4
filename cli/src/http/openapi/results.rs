//! The schemas of results, and of the lines of streams, as `docs/spec/json.md` states them.

use mosaik::json::Kind;
use serde_json::{Map, Value, json};

/// The result of an operation of a later version of mosaik.
const UNKNOWN: &str = "Result";

/// Each schema with its fields, as `name:type`, or `name?:type` if it is optional. A type is one of
/// JSON Schema, `any`, another schema, `TYPE[]` or `TYPE|null`.
const SCHEMAS: &[(&str, &str)] = &[
    ("Done", ""),
    ("Value", "value:any"),
    ("MapValue", "value:any version?:integer"),
    ("Membership", "value:boolean"),
    ("RankedValue", "priority:any value:any"),
    ("CounterValue", "value:integer"),
    ("LockValue", "value:LockState"),
    ("LockState", "holder:string|null waiters:integer token?:integer"),
    ("Lease", "token:integer remaining_ms:integer"),
    ("Ttl", "remaining_ms:integer|null ttl_ms?:integer ephemeral?:boolean"),
    ("Written", "version?:integer count?:integer"),
    ("EventualWritten", "count?:integer"),
    ("Removed", "version?:integer count:integer"),
    ("Version", "version:integer"),
    ("Added", "version?:integer value?:integer"),
    ("Popped", "version:integer value:any key?:any priority?:any"),
    ("Entry", "key?:any priority?:any value?:any ttl_ms?:integer ephemeral?:boolean"),
    (
        "WatchLine",
        "version?:integer changes?:Change[] reset?:string key?:any priority?:any value?:any",
    ),
    ("Change", "type:string key?:any priority?:any value?:any"),
    (
        "QueueStats",
        "ready:integer delayed:integer blocked:integer running:integer dead:integer bytes:integer \
         workers:integer oldest_ms:integer|null paused?:boolean",
    ),
    ("DeadLetter", "id:integer deliveries:integer cause:string value:any"),
    (
        "JobInfo",
        "id:integer state:string deliveries:integer crashes:integer due_ms:integer node?:string \
         cause?:string value?:any undecodable?:string",
    ),
    ("Pushed", "id?:integer ids?:integer[]"),
    ("JobId", "id:integer"),
    ("Taken", "job:Job|null"),
    ("Job", "id:integer receipt:string token:integer deliveries:integer value:any"),
    ("Count", "count:integer"),
    ("LogLine", "offset?:integer value?:any trimmed?:integer reset?:boolean"),
    ("Lag", "entries:integer"),
    ("Appended", "offset?:integer"),
    ("StreamLine", "value?:any missed?:integer|null"),
    ("Created", "created:boolean"),
    ("Health", "healthy:boolean"),
];

/// Returns the name of the schema of a result. With `dry_run` it is `{}`, so such operations have no
/// required field.
pub(super) fn name(kind: Kind, operation: &str) -> &'static str {
    let is_eventual = matches!(
        kind,
        Kind::EventualMap
            | Kind::EventualSet
            | Kind::EventualVec
            | Kind::EventualCell
            | Kind::EventualCounter
    );
    match (kind, operation) {
        (Kind::Map, "get") => "MapValue",
        (Kind::Set | Kind::EventualSet, "get") => "Membership",
        (Kind::PriorityQueue, "get") => "RankedValue",
        (Kind::Counter | Kind::EventualCounter, "get") => "CounterValue",
        (Kind::Lock, "get") => "LockValue",
        (_, "get" | "call") => "Value",
        (_, "list") => "Entry",
        (_, "watch") => "WatchLine",
        (_, "del_prefix") => "Removed",
        (_, "ttl") => "Ttl",
        (_, "put" | "del" | "push" | "add" | "clear") if is_eventual => "EventualWritten",
        (Kind::Queue, "push" | "replace") => "Pushed",
        (_, "put" | "del" | "push" | "txn") => "Written",
        (_, "touch" | "clear" | "renew" | "unlock" | "pause" | "resume")
        | (_, "confirm" | "release" | "reject" | "extend" | "postpone") => "Version",
        (_, "add") => "Added",
        (_, "pop") => "Popped",
        (_, "lock") => "Lease",
        (_, "stats") => "QueueStats",
        (_, "dead_letters") => "DeadLetter",
        (_, "jobs") => "JobInfo",
        (_, "take") => "Taken",
        (_, "revive") => "JobId",
        (_, "purge") => "Count",
        (_, "read") => "LogLine",
        (_, "lag") => "Lag",
        (_, "append") => "Appended",
        (_, "tail") => "StreamLine",
        (_, "create") => "Created",
        (_, "remove" | "pub" | "drop") => "Done",
        _ => UNKNOWN,
    }
}

pub(super) fn schemas() -> Map<String, Value> {
    let known = SCHEMAS.iter().map(|(name, fields)| ((*name).into(), object(fields)));
    known.chain([(UNKNOWN.into(), json!({ "type": "object" }))]).collect()
}

fn object(fields: &str) -> Value {
    let mut required = Vec::new();
    let mut properties = Map::new();
    for (name, ty) in fields.split_whitespace().filter_map(|field| field.split_once(':')) {
        if !name.ends_with('?') {
            required.push(name);
        }
        properties.insert(name.trim_end_matches('?').into(), schema(ty));
    }
    json!({ "type": "object", "required": required, "properties": properties })
}

fn schema(ty: &str) -> Value {
    if let Some(item) = ty.strip_suffix("[]") {
        return json!({ "type": "array", "items": schema(item) });
    }
    if let Some(ty) = ty.strip_suffix("|null") {
        return json!({ "anyOf": [schema(ty), { "type": "null" }] });
    }
    match ty {
        "any" => json!({ "description": "The JSON form of the service's Rust type" }),
        "integer" => json!({ "type": ty, "format": "int64" }),
        "string" | "boolean" => json!({ "type": ty }),
        _ => json!({ "$ref": format!("#/components/schemas/{ty}") }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_has_a_schema_of_its_own() {
        let schemas = schemas();
        for kind in Kind::ALL {
            for operation in kind.operations() {
                let name = name(*kind, operation.name);
                assert!(name != UNKNOWN && schemas.contains_key(name), "{kind} {}", operation.name);
                let has_dry_run = operation.arguments.iter().any(|known| known.name == "dry_run");
                assert!(!has_dry_run || schemas[name]["required"] == json!([]), "{name}");
            }
        }
    }
}
