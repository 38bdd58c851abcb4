//! Guards the gap in the lint by which the driver has an arm for every report.

/// Returns the variants of an enum that are hidden from the documentation.
fn hidden_variants(source: &str, name: &str) -> Vec<String> {
    let (_, body) = source.split_once(&format!("pub enum {name} {{\n")).unwrap();
    let (body, _) = body.split_once("\n}").unwrap();
    let variant = |rest: &str| {
        let line = rest.lines().map(str::trim).find(|line| line.starts_with(char::is_uppercase));
        line.unwrap().chars().take_while(char::is_ascii_alphanumeric).collect()
    };
    body.split("\n    #[doc(hidden)]\n").skip(1).map(variant).collect()
}

#[test]
fn no_report_is_hidden_from_the_drivers_lint() {
    let enums = [
        (include_str!("../../src/eventual/events.rs"), "Report"),
        (include_str!("../../src/functions/events.rs"), "Report"),
        (include_str!("../../src/node/events.rs"), "Output"),
        (include_str!("../../src/reach/events.rs"), "Counter"),
        (include_str!("../../src/reach/events.rs"), "Report"),
        (include_str!("../../src/streams/reports.rs"), "Report"),
    ];
    let hidden: Vec<_> =
        enums.iter().flat_map(|(text, name)| hidden_variants(text, name)).collect();
    assert_eq!(
        hidden,
        ["Difference", "ProbeUdp", "DialTcp"],
        "`wildcard_enum_match_arm` ignores hidden variants: give a new one its arm in the driver, and list it here"
    );
}
