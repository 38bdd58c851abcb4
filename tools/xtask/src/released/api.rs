//! Checks that no released public item was removed or changed incompatibly.

use std::{collections::BTreeSet, path::Path};

use serde_json::Value;

use super::{
    Checked,
    current::{Current, feature},
    history::{folder, read},
    lists, proto_items,
    public_items::Docs,
    release::Release,
    render::{list, text},
};
use crate::finding::Finding;

/// Lines of the recorded `api.txt` files that have changed without harm to any program.
const WIDENED: &str = "tests/released/widened.txt";

/// The crates that the manual tells programs to depend on.
const ROOTS: [&str; 2] = ["mosaik", "mosaik_sim"];
/// The crates that define their items.
const CRATES: [&str; 13] = [
    "mosaik_host",
    "mosaik_proto",
    "mosaik_storage",
    "mosaik_driver",
    "mosaik_driver_tokio",
    "mosaik_driver_smol",
    "mosaik_collections",
    "mosaik_operator",
    "mosaik_json",
    "mosaik_tickets",
    "mosaik_tee",
    "mosaik_sim",
    "mosaik",
];

/// The released blanket traits at the root of `mosaik`.
const BLANKET_TRAITS: [&str; 2] = ["Datum", "Wait"];

/// Returns the guaranteed public API: the released items, with the approved compatible changes.
pub(super) fn promised(root: &Path) -> Result<BTreeSet<String>, Finding> {
    widen(lists::union(root, "api", Release::all())?, &read(&root.join(WIDENED))?)
}

/// Checks that today's public items include all promised ones, and that those of `proto` are listed.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let crates = CRATES.into_iter().map(|name| Ok((name.to_owned(), document(current, name)?)));
    let mut docs = Docs::new(crates.collect::<Result<Vec<_>, Finding>>()?);
    let proto = docs.public("mosaik_proto").short;
    let mut found = proto_items::check(root, proto.iter().filter_map(|line| item_name(line)));
    found.extend(new_blanket_traits(&docs));
    // A released item may have been hidden since, but an item that was always hidden is not promised.
    let mut all: BTreeSet<_> = ROOTS.iter().flat_map(|name| docs.public(name).all).collect();
    docs.hide();
    let mut documented = BTreeSet::new();
    for public in ROOTS.map(|name| docs.public(name)) {
        documented.extend(public.short);
        all.extend(public.all);
    }
    lists::record(root, "api", &documented)?;
    found.extend(missing(&promised(root)?, &all));
    Ok(found)
}

/// Reports further blanket traits at the root. `use mosaik::*` would add their methods to the types of
/// other crates, and make a program's calls of methods with the same names ambiguous.
fn new_blanket_traits(docs: &Docs) -> Vec<Finding> {
    let traits = docs.blanket_traits("mosaik").into_iter();
    let what =
        "a blanket trait at the root breaks programs with `use mosaik::*`; export it from a module";
    let new = traits.filter(|name| !BLANKET_TRAITS.contains(&name.as_str()));
    new.map(|name| Finding::new(format!("mosaik::{name}"), what)).collect()
}

/// Returns the path within `proto` of the item that a line declares.
fn item_name(line: &str) -> Option<&str> {
    Some(place(line).split_once("mosaik_proto::")?.1).filter(|_| !line.starts_with("impl"))
}

fn widen(mut promised: BTreeSet<String>, widened: &str) -> Result<BTreeSet<String>, Finding> {
    for (number, line) in widened.lines().enumerate() {
        if let Some(new) = line.strip_prefix("+ ") {
            promised.insert(new.to_owned());
        } else if let Some(old) = line.strip_prefix("- ")
            && !promised.remove(old)
        {
            return Err(Finding::at(WIDENED, number + 1, "no api.txt has this line"));
        }
    }
    Ok(promised)
}

fn missing(promised: &BTreeSet<String>, today: &BTreeSet<String>) -> Vec<Finding> {
    // A function that has become `const` still serves every caller.
    let lines = today.iter().flat_map(|line| {
        [line, &line.replacen("const fn ", "fn ", 1)].map(|it| without_lifetimes(it))
    });
    let known: BTreeSet<_> = lines.collect();
    let gone = promised.iter().filter(|line| !known.contains(&without_lifetimes(line)));
    let finding = |line: &String| {
        let now = today.iter().filter(|other| place(other) == place(line));
        let now: String = now.flat_map(|line| ["\n    today:    ", line]).collect();
        let now = if now.is_empty() { "\n    today:    nothing of this name" } else { &*now };
        Finding::new("a released name changed", format!("\n    released: {line}{now}"))
    };
    gone.map(finding).collect()
}

/// The item that a line is about: its kind and path, without the rest.
fn place(line: &str) -> &str {
    let from = line.find("mosaik").unwrap_or_default();
    let rest = &line[from..];
    let end = rest.find(|c: char| !(c.is_alphanumeric() || "_:.".contains(c)));
    line[..end.map_or(line.len(), |end| from + end)].trim_end_matches(':')
}

/// A line without the lifetimes that its impl names: `impl<'a> B<'a>` is `impl B<'_>` to every program.
fn without_lifetimes(line: &str) -> String {
    let Some((item, mut of)) = line.split_once(" in impl<") else { return line.to_owned() };
    while of.starts_with('\'') {
        let end = of.find([',', '>']).unwrap_or(of.len());
        of = of[end..].trim_start_matches([',', ' ']);
    }
    if of == ">" { item.to_owned() } else { format!("{item} in impl<{of}") }
}

/// Returns rustdoc's JSON for one of the current crates.
fn document(current: &Current, name: &str) -> Result<Value, Finding> {
    let is_library = |target: &Value| target["name"] == name && target["kind"][0] == "lib";
    let artifact = current.artifacts.iter().find(|artifact| is_library(&artifact["target"]));
    let artifact = artifact.ok_or_else(|| Finding::new(name, "is not in the workspace"))?;
    let out = folder(&current.root, "doc");
    let mut args = vec![
        "-Zunstable-options".into(),
        "--output-format=json".into(),
        "--document-hidden-items".into(),
        format!("--crate-name={name}"),
        format!("--out-dir={}", out.display()),
    ];
    args.extend(list(&artifact["features"]).map(|name| feature(&text(name))));
    let manifest = text(&artifact["manifest_path"]);
    let env = [
        // Allows JSON output on a stable compiler.
        ("RUSTC_BOOTSTRAP", "1"),
        ("CARGO_MANIFEST_DIR", manifest.trim_end_matches("Cargo.toml")),
    ];
    current.compile("rustdoc", Path::new(&text(&artifact["target"]["src_path"])), &args, &env)?;
    let json = read(&out.join(format!("{name}.json")))?;
    serde_json::from_str(&json).map_err(|error| Finding::new(name, error.to_string()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::finding::texts;

    #[test]
    fn a_further_blanket_trait_at_the_root_is_refused() {
        let of_trait = |name: &str, implementation: u8| json!({ "name": name, "inner": { "trait": { "implementations": [implementation] } } });
        let of_impl = |of: Value| json!({ "inner": { "impl": { "for": of } } });
        let index = json!({
            "0": { "inner": { "module": { "items": [1, 2, 3, 4, 5] } } },
            "1": of_trait("Wait", 10),
            "2": of_trait("ForAll", 10),
            "3": of_trait("ForReferences", 11),
            "4": of_trait("ForOurType", 12),
            "5": { "inner": { "use": { "name": "StreamExt", "id": 20 } } },
            "10": of_impl(json!({ "generic": "T" })),
            "11": of_impl(json!({ "borrowed_ref": { "type": { "generic": "T" } } })),
            "12": of_impl(json!({ "resolved_path": { "path": "Group" } })),
        });
        let paths =
            json!({ "20": { "crate_id": 1, "kind": "trait", "path": ["futures", "StreamExt"] } });
        let root = json!({ "root": 0, "index": index, "paths": paths });
        let found = texts(&new_blanket_traits(&Docs::new([("mosaik".to_owned(), root)])));
        let names: Vec<_> = found.iter().filter_map(|it| it.split(": ").next()).collect();
        assert_eq!(names, ["mosaik::ForAll", "mosaik::ForReferences", "mosaik::StreamExt"]);
    }

    #[test]
    fn a_function_may_become_const_but_must_stay_so() {
        let [plain, constant] =
            ["fn mosaik::a()", "const fn mosaik::a()"].map(|it| [it.into()].into());
        assert!(missing(&plain, &constant).is_empty());
        assert_eq!(missing(&constant, &plain).len(), 1);
    }

    #[test]
    fn the_lifetimes_of_an_impl_are_no_difference() {
        let lines =
            ["fn a() in impl<D: B>", "fn a() in impl<'a, D: B>", "fn a() in impl<'a, 'b, D: B>"];
        assert!(lines.iter().all(|line| without_lifetimes(line) == lines[0]));
        assert_eq!(without_lifetimes("fn a() in impl<'g>"), "fn a()");
        assert_ne!(without_lifetimes("fn a<'a>() in impl<D: B>"), lines[0]);
    }
}
