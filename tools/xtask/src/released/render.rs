//! Types and signatures as text, from the JSON of rustdoc.
//!
//! Paths are shown by their last part, and arguments without names: callers depend on neither.

use serde_json::Value;

/// Renders a type.
pub(super) fn of_type(value: &Value) -> String {
    let Some((kind, inner)) = value.as_object().and_then(|object| object.iter().next()) else {
        return "_".to_owned();
    };
    match kind.as_str() {
        "resolved_path" => path(inner),
        "generic" | "primitive" => text(inner),
        "tuple" => format!("({})", joined(inner, ", ", of_type)),
        "slice" => format!("[{}]", of_type(inner)),
        "array" => format!("[{}; {}]", of_type(&inner["type"]), text(&inner["len"])),
        "impl_trait" => format!("impl {}", bounds(inner)),
        "dyn_trait" => {
            let mut all = vec![joined(&inner["traits"], " + ", |bound| path(&bound["trait"]))];
            all.extend(inner["lifetime"].as_str().map(str::to_owned));
            format!("dyn {}", all.join(" + "))
        }
        "borrowed_ref" => {
            let lifetime = inner["lifetime"].as_str().filter(|name| *name != "'_");
            let lifetime = lifetime.map_or_else(String::new, |name| format!("{name} "));
            let mutable = if inner["is_mutable"] == true { "mut " } else { "" };
            format!("&{lifetime}{mutable}{}", of_type(&inner["type"]))
        }
        "raw_pointer" => {
            let kind = if inner["is_mutable"] == true { "mut" } else { "const" };
            format!("*{kind} {}", of_type(&inner["type"]))
        }
        "function_pointer" => format!("fn{}", call(&inner["sig"])),
        "qualified_path" => format!("{}::{}", of_type(&inner["self_type"]), text(&inner["name"])),
        other => other.to_owned(),
    }
}

/// The signature behind a function's name: generics, arguments, result, conditions.
pub(super) fn signature(function: &Value) -> String {
    let generics = &function["generics"];
    let call = call(&function["sig"]);
    format!("{}{call}{}", parameters(generics), conditions(generics))
}

/// Keywords before `fn` that a caller depends on.
pub(super) fn words(function: &Value) -> String {
    let header = &function["header"];
    let word = |flag: &str, word: &'static str| if header[flag] == true { word } else { "" };
    let words =
        [word("is_const", "const "), word("is_async", "async "), word("is_unsafe", "unsafe ")];
    words.concat()
}

/// Generic parameters as in `<T: Bound, const N: usize>`, or nothing.
pub(super) fn parameters(generics: &Value) -> String {
    let shown: Vec<String> = list(&generics["params"]).filter_map(parameter).collect();
    if shown.is_empty() { String::new() } else { format!("<{}>", shown.join(", ")) }
}

/// Conditions as in ` where …`, or nothing.
pub(super) fn conditions(generics: &Value) -> String {
    let shown: Vec<String> = list(&generics["where_predicates"]).map(condition).collect();
    if shown.is_empty() { String::new() } else { format!(" where {}", shown.join(", ")) }
}

/// Bounds as in `Clone + Send + 'static`.
pub(super) fn bounds(value: &Value) -> String {
    joined(value, " + ", |bound| {
        let of_trait = &bound["trait_bound"];
        if of_trait.is_null() {
            return bound["outlives"].as_str().unwrap_or("use").to_owned();
        }
        let maybe = if of_trait["modifier"] == "maybe" { "?" } else { "" };
        format!("{maybe}{}", path(&of_trait["trait"]))
    })
}

/// The last part of a path, with its arguments.
pub(super) fn path(value: &Value) -> String {
    let whole = value["path"].as_str().unwrap_or_default();
    let name = whole.rsplit("::").next().unwrap_or_default();
    format!("{name}{}", arguments(&value["args"]))
}

fn arguments(args: &Value) -> String {
    let in_parentheses = &args["parenthesized"];
    if !in_parentheses.is_null() {
        let inputs = joined(&in_parentheses["inputs"], ", ", of_type);
        return format!("({inputs}){}", result(&in_parentheses["output"]));
    }
    let args = &args["angle_bracketed"];
    let mut shown: Vec<String> = list(&args["args"]).filter_map(argument).collect();
    shown.extend(list(&args["constraints"]).map(|constraint| {
        let binding = &constraint["binding"];
        let name = text(&constraint["name"]);
        match binding["equality"]["type"].is_null() {
            true => format!("{name}: {}", bounds(&binding["constraint"])),
            false => format!("{name} = {}", of_type(&binding["equality"]["type"])),
        }
    }));
    if shown.is_empty() { String::new() } else { format!("<{}>", shown.join(", ")) }
}

fn argument(value: &Value) -> Option<String> {
    if let Some(lifetime) = value["lifetime"].as_str() {
        return (lifetime != "'_").then(|| lifetime.to_owned());
    }
    let constant = &value["const"]["expr"];
    Some(if constant.is_null() { of_type(&value["type"]) } else { text(constant) })
}

fn parameter(value: &Value) -> Option<String> {
    let (name, kind) = (text(&value["name"]), &value["kind"]);
    if let Some(constant) = kind.get("const") {
        return Some(format!("const {name}: {}", of_type(&constant["type"])));
    }
    let Some(of_type_parameter) = kind.get("type") else { return Some(name) };
    // `impl Trait` is already shown among the arguments.
    let shown = of_type_parameter["is_synthetic"] != true;
    let bounds = bounds(&of_type_parameter["bounds"]);
    shown.then(|| if bounds.is_empty() { name } else { format!("{name}: {bounds}") })
}

fn condition(value: &Value) -> String {
    let bound = &value["bound_predicate"];
    if bound.is_null() {
        return "…".to_owned();
    }
    format!("{}: {}", of_type(&bound["type"]), bounds(&bound["bounds"]))
}

fn call(signature: &Value) -> String {
    let inputs = joined(&signature["inputs"], ", ", |input| of_type(&input[1]));
    format!("({inputs}){}", result(&signature["output"]))
}

fn result(output: &Value) -> String {
    if output.is_null() { String::new() } else { format!(" -> {}", of_type(output)) }
}

fn joined(values: &Value, between: &str, show: impl Fn(&Value) -> String) -> String {
    list(values).map(show).collect::<Vec<_>>().join(between)
}

pub(super) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
