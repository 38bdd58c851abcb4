//! Generates a program that destructures and constructs every exhaustive public enum and struct.

use std::collections::BTreeSet;

use super::{
    Checked, api,
    current::Current,
    history::{folder, put},
};

const BEGIN: &str = "#![allow(clippy::all, dead_code, unused)]
use std::fmt::Debug;

use mosaik::{Datum, groups::StateMachine};
use mosaik_sim::linearize::Model;

fn main() {}
";

/// Compiles the program against the current crates.
pub(super) fn check(current: &Current) -> Checked {
    let source = folder(&current.root, "exhaustive_types.rs");
    put(&source, program(&api::promised(&current.root)?).as_bytes())?;
    current.program(&source, "exhaustive_types", &[], &[])?;
    Ok(Vec::new())
}

/// Makes the program from the lines of `api.txt`.
fn program(promised: &BTreeSet<String>) -> String {
    let types = promised.iter().filter_map(|line| function(line, promised));
    let functions = types.enumerate().map(|(number, text)| format!("\nfn f{number}{text}"));
    BEGIN.to_owned() + &functions.collect::<String>()
}

fn function(line: &str, promised: &BTreeSet<String>) -> Option<String> {
    let (kind, rest) = line.split_once(' ')?;
    let (head, parts) = rest.split_once(" {")?;
    let parts = parts.strip_suffix('}')?.trim();
    let (path, generics) = match head.split_once('<') {
        Some((path, generics)) => (path, format!("<{generics}")),
        None => (head, String::new()),
    };
    let arms = match kind {
        _ if parts == ".." => return None,
        "struct" => vec![arm(path, parts.split(", "))],
        "enum" => parts.split(", ").filter_map(|name| variant(path, name, promised)).collect(),
        _ => return None,
    };
    let arms = arms.join("\n        ");
    let whole = format!("{path}{}", names(&generics));
    Some(format!(
        "{generics}(whole: {whole}) -> {whole} {{\n    match whole {{\n        {arms}\n    }}\n}}\n"
    ))
}

fn variant(path: &str, name: &str, promised: &BTreeSet<String>) -> Option<String> {
    let head = format!("variant {path}::{name}");
    let line = promised.iter().find(|line| {
        line.strip_prefix(&*head).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    })?;
    // The arrow in a function type would count as a closing bracket.
    let fields = line[head.len()..].replace("->", "");
    let fields = fields.trim().trim_start_matches('{').trim_end_matches('}');
    Some(arm(&format!("{path}::{name}"), fields_of(fields).into_iter()))
}

/// A match arm that takes a value apart and builds it again, by field names or numbers.
fn arm<'a>(path: &str, fields: impl Iterator<Item = &'a str>) -> String {
    let fields: Vec<String> = fields
        .filter(|name| !name.is_empty())
        .enumerate()
        .map(|(number, name)| format!("{name}: part{number}"))
        .collect();
    let fields = fields.join(", ");
    format!("{path} {{ {fields} }} => {path} {{ {fields} }},")
}

/// The names in `a: Type, b: Other<C, D>`.
fn fields_of(text: &str) -> Vec<&str> {
    let mut depth = 0_i32;
    let parts = text.split(|c: char| {
        depth += i32::from("<([".contains(c)) - i32::from(">)]".contains(c));
        c == ',' && depth == 0
    });
    parts.filter_map(|part| Some(part.split_once(": ")?.0.trim())).collect()
}

/// Strips the bounds from generic parameters: `<'a, T: Bound>` becomes `<'a, T>`.
fn names(generics: &str) -> String {
    let inner = generics.trim_start_matches('<').trim_end_matches('>');
    let names = inner.split(", ").map(|one| {
        let one = one.strip_prefix("const ").unwrap_or(one);
        one.split(':').next().unwrap_or(one)
    });
    if inner.is_empty() {
        String::new()
    } else {
        format!("<{}>", names.collect::<Vec<_>>().join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_taken_apart_in_full() {
        let lines = [
            "enum a::Open { .. }",
            "enum a::E<D: Datum> { None, Some }",
            "variant a::E::None",
            "variant a::E::Some { at: fn(u8) -> D, 1: Map<u8, D> }",
            "struct a::Unit",
        ];
        let program = program(&lines.into_iter().map(str::to_owned).collect());
        assert!(!program.contains("Open"));
        assert!(program.contains("<D: Datum>(whole: a::E<D>) -> a::E<D>"));
        assert!(program.contains("a::E::None {  } => a::E::None {  },"));
        assert!(program.contains("a::E::Some { at: part0, 1: part1 } =>"));
    }
}
