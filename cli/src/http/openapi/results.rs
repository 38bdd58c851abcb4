//! The schemas of results, and of the lines of streams, as `docs/spec/json.md` states them.

use mosaik::json::{Kind, internal::Verb};
use serde_json::{Map, Value, json};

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
        "DeadLetterLine",
        "version?:integer changes?:DeadLetterChange[] reset?:string id?:integer deliveries?:integer \
         cause?:string value?:any undecodable?:string",
    ),
    (
        "DeadLetterChange",
        "type:string id:integer deliveries:integer cause:string value?:any undecodable?:string",
    ),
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
pub(super) fn name(kind: Kind, verb: Verb) -> &'static str {
    let is_eventual = matches!(
        kind,
        Kind::EventualMap
            | Kind::EventualSet
            | Kind::EventualVec
            | Kind::EventualCell
            | Kind::EventualCounter
    );
    match verb {
        Verb::Get => value_name(kind),
        Verb::Call => "Value",
        Verb::List => "Entry",
        Verb::Watch if kind == Kind::Queue => "DeadLetterLine",
        Verb::Watch => "WatchLine",
        Verb::DelPrefix => "Removed",
        Verb::Ttl => "Ttl",
        Verb::Put | Verb::Del | Verb::Push | Verb::Add | Verb::Clear if is_eventual => {
            "EventualWritten"
        }
        Verb::Push if kind == Kind::Queue => "Pushed",
        Verb::Replace => "Pushed",
        Verb::Put | Verb::Del | Verb::Push | Verb::Txn => "Written",
        Verb::Touch
        | Verb::Clear
        | Verb::Renew
        | Verb::Unlock
        | Verb::Pause
        | Verb::Resume
        | Verb::Confirm
        | Verb::Release
        | Verb::Reject
        | Verb::Extend
        | Verb::Postpone => "Version",
        Verb::Add => "Added",
        Verb::Pop => "Popped",
        Verb::Lock => "Lease",
        Verb::Stats => "QueueStats",
        Verb::DeadLetters => "DeadLetter",
        Verb::Jobs => "JobInfo",
        Verb::Take => "Taken",
        Verb::Revive => "JobId",
        Verb::Purge => "Count",
        Verb::Read => "LogLine",
        Verb::Lag => "Lag",
        Verb::Append => "Appended",
        Verb::Tail => "StreamLine",
        Verb::Create => "Created",
        Verb::Remove | Verb::Pub | Verb::Drop => "Done",
    }
}

/// Returns the name of the schema of a `get`.
const fn value_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Map => "MapValue",
        Kind::Set | Kind::EventualSet => "Membership",
        Kind::PriorityQueue => "RankedValue",
        Kind::Counter | Kind::EventualCounter => "CounterValue",
        Kind::Lock => "LockValue",
        _ => "Value",
    }
}

pub(super) fn schemas() -> Map<String, Value> {
    let known = SCHEMAS.iter().map(|(name, fields)| ((*name).into(), object(fields)));
    // No route has this schema, but clients that were generated from a release have its type.
    known.chain([("Result".into(), json!({ "type": "object" }))]).collect()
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
                let name = name(*kind, operation.verb);
                assert!(schemas.contains_key(name), "{kind} {}", operation.verb);
                let has_dry_run = operation.arguments.iter().any(|known| known.name == "dry_run");
                assert!(!has_dry_run || schemas[name]["required"] == json!([]), "{name}");
            }
        }
    }
}
