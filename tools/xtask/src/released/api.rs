//! Checks that no released public item was removed or changed incompatibly.

use std::{collections::BTreeSet, fs, path::Path};

use serde_json::Value;

use super::{
    history::{put, read},
    proto_items,
    public_items::Docs,
    release::RELEASES,
};
use crate::{command, compile::ALL, finding::Finding};

/// Lines of the recorded `api.txt` files that have changed without harm to any program.
const WIDENED: &str = "tests/released/widened.txt";
/// Today's list, to be kept at the next release.
const TODAY: &str = "target/released/api.txt";

const CRATES: [&str; 9] = [
    "mosaik-proto",
    "mosaik-driver",
    "mosaik-driver-tokio",
    "mosaik-driver-smol",
    "mosaik-collections",
    "mosaik-json",
    "mosaik-tickets",
    "mosaik-tee",
    "mosaik",
];

/// Returns the guaranteed public API: the released items, with the approved compatible changes.
pub(super) fn promised(root: &Path) -> Result<BTreeSet<String>, Finding> {
    let lists = RELEASES.iter().map(|release| read(&release.recorded(root, "api.txt")));
    widen(&lists.collect::<Result<String, _>>()?, &read(&root.join(WIDENED))?)
}

/// Checks that today's public items include all promised ones, and that those of `proto` are listed.
pub(super) fn api(root: &Path, promised: &BTreeSet<String>) -> Vec<Finding> {
    let mut docs = match today(root) {
        Ok(docs) => docs,
        Err(findings) => return findings,
    };
    let proto = docs.public("mosaik_proto").short;
    let mut found = proto_items::check(root, proto.iter().filter_map(|line| item_name(line)));
    // A released item may have been hidden since, but an item that was always hidden is not promised.
    let mut all = docs.public("mosaik").all;
    docs.hide();
    let documented = docs.public("mosaik");
    let list: String = documented.short.iter().flat_map(|line| [line, "\n"]).collect();
    found.extend(put(&root.join(TODAY), list.as_bytes()).err());
    all.extend(documented.all);
    found.extend(missing(promised, &all));
    found
}

/// Returns the path within `proto` of the item that a line declares.
fn item_name(line: &str) -> Option<&str> {
    Some(place(line).split_once("mosaik_proto::")?.1).filter(|_| !line.starts_with("impl"))
}

fn widen(released: &str, widened: &str) -> Result<BTreeSet<String>, Finding> {
    let mut promised: BTreeSet<String> = released.lines().map(str::to_owned).collect();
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

/// Reads today's public items with rustdoc.
fn today(root: &Path) -> Result<Docs, Vec<Finding>> {
    let args = format!("doc {ALL} --no-deps --lib");
    let rustdoc = root.join("tests/released/rustdoc").display().to_string();
    let flags = "-Z unstable-options --output-format json --document-hidden-items";
    let env = [("RUSTDOC", &*rustdoc), ("RUSTDOCFLAGS", flags)];
    let built = command::cargo_with(root, &args, &env);
    if !built.is_empty() {
        return Err(built);
    }
    let read = |name: &str| -> Result<(String, Value), String> {
        let name = name.replace('-', "_");
        let path = command::target(root).join(format!("doc/{name}.json"));
        let text = fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok((name, serde_json::from_slice(&text).map_err(|error| error.to_string())?))
    };
    let docs: Result<Vec<_>, _> = CRATES.into_iter().map(read).collect();
    let docs = docs.map_err(|error| vec![Finding::new("rustdoc's JSON", error)])?;
    Ok(Docs::new(docs))
}

#[cfg(test)]
mod tests {
    use super::*;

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
