//! Keeps the manual on hosting a group true: runs its example, and compares its tables with the enums.

use std::collections::{BTreeMap, BTreeSet};

use super::harness::variants;

#[path = "../../examples/durable_group/main.rs"]
mod durable_group;

const CONTRACT: &str = include_str!("../../../docs/internals/hosting-groups.md");
const EVENTS: &str = include_str!("../../src/groups/events.rs");
const FEATURES: &str = concat!(
    include_str!("../../src/groups/events/admin.rs"),
    include_str!("../../src/groups/events/commands.rs"),
    include_str!("../../src/groups/events/deletion.rs"),
    include_str!("../../src/groups/events/limits.rs"),
    include_str!("../../src/groups/events/machine.rs"),
    include_str!("../../src/groups/events/node.rs"),
    include_str!("../../src/groups/events/storage.rs"),
);

#[test]
fn the_example_keeps_its_counter_through_snapshots_restarts_and_a_wipe() {
    durable_group::main();
}

/// Returns the variants that a section's table names for each enum, and checks each row's need.
/// A table without a column of enums is about `default`.
fn rows(heading: &str, default: &'static str) -> BTreeMap<&'static str, Vec<String>> {
    let (_, section) = CONTRACT.split_once(&format!("\n## {heading}\n")).unwrap();
    let lines = section.lines().take_while(|line| !line.starts_with("## "));
    let (mut names, mut current) = (BTreeMap::<_, Vec<_>>::new(), default);
    for row in lines.filter(|line| line.starts_with("| `") || line.starts_with("| | `")) {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let ["", ref of @ .., listed, need, duty, ""] = cells[..] else {
            panic!("too few cells: {row}")
        };
        match of {
            [] | [""] => {}
            [name] => current = name.trim_matches('`'),
            _ => panic!("too many cells: {row}"),
        }
        let is_marked = ["required", "advisory"].contains(&need) || need.starts_with("for ");
        assert!(is_marked && !duty.is_empty(), "no need or no duty: {row}");
        let listed = listed.split(", ").map(|name| name.trim_matches('`').to_owned());
        names.entry(current).or_default().extend(listed);
    }
    names
}

#[test]
fn the_contract_has_one_row_for_each_variant() {
    let mut tables = rows("Outputs", "Output");
    tables.extend(rows("Inputs", "Input"));
    tables.extend(rows("Outputs of features", ""));
    tables.extend(rows("Inputs of features", ""));
    let nested = FEATURES.lines().filter_map(|it| it.strip_prefix("pub enum ")?.strip_suffix(" {"));
    let enums = nested.map(|name| (FEATURES, name)).chain([(EVENTS, "Output"), (EVENTS, "Input")]);
    for (source, name) in enums {
        let (rows, variants) = (tables.remove(name).unwrap_or_default(), variants(source, name));
        let named = BTreeSet::from_iter(rows.iter().cloned());
        let differing = Vec::from_iter(named.symmetric_difference(&variants));
        assert!(differing.is_empty(), "only in `{name}` or only in its table: {differing:?}");
        assert_eq!(rows.len(), named.len(), "a variant of `{name}` has two rows");
    }
    assert!(tables.is_empty(), "only in the tables: {tables:?}");
}
