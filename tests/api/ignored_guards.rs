//! Tests that a requirement which is accepted but has no effect causes a warning.

use mosaik::{
    collections::{Store, eventual},
    declare::{function, stream},
    inspect::Inspection,
    json::{Api, Audience, Client},
    tickets::{Hs256, Jwt, Revocations, Zone},
    *,
};

use crate::common::{
    Pass, log,
    simulated_nodes::{Nodes, modelled},
};

// The values are not evaluated. Without the compiler's warning, `expect` fails the lints.
#[expect(deprecated)]
mod producing {
    super::stream!(pub(super) producer Unchecked = u64, producer require: |_| undefined);
}

#[expect(deprecated)]
mod consuming {
    super::stream!(pub(super) consumer Unchecked = u64, consumer require_ticket: undefined);
}

#[expect(deprecated)]
mod handling {
    super::function!(pub(super) handler Unchecked = u64 -> u64, handler require_ticket: undefined);
}

#[expect(deprecated)]
mod calling {
    super::function!(pub(super) caller Unchecked = u64 -> u64, caller require: undefined);
}

stream!(producer Checked = u32, consumer require: |_| true, require: |_| true);
function!(handler CheckedCalls = u32 -> u32, caller require: |_| true, require: |_| true);

#[track_caller]
fn assert_warns<T>(text: &str, action: impl FnOnce() -> T) {
    let before = log::lines(text);
    action();
    assert!(log::lines(text) > before, "no warning has: {text}");
}

fn zone(name: &str) -> Zone {
    Zone::new(name, Pass::new(name))
}

#[test]
fn a_declaration_for_one_side_warns_about_a_requirement_on_that_side() {
    let mut cluster = modelled(1);
    let [node] = &cluster.isolated();
    assert_warns("`producer require` has no", || producing::Unchecked::producer(node));
    assert_warns("`consumer require_ticket` has no", || consuming::Unchecked::consumer(node));
    assert_warns("`consumer require_ticket` has no", || consuming::Unchecked::worker(node, "a"));
    assert_warns("`handler require_ticket` has no", || handling::Unchecked::handler_builder(node));
    assert_warns("`caller require` has no", || calling::Unchecked::caller(node));

    drop(Checked::producer(node));
    drop(CheckedCalls::handler_builder(node));
    assert_eq!(log::lines("has no effect in `Checked"), 0);
}

#[test]
fn a_later_handle_of_an_eventual_collection_warns_about_further_requirements() {
    let mut cluster = modelled(2);
    let [node] = &cluster.isolated();
    let staff = || CollectionConfig::default().require_ticket(Pass::new("staff"));
    for (name, later, warnings) in [
        ("reopened-alike", staff(), 0),
        ("reopened-plain", CollectionConfig::default(), 0),
        ("reopened-ticket", staff().require_ticket(Pass::new("admin")), 1),
        ("reopened-predicate", staff().require(|_| false), 1),
    ] {
        let _handles = [staff(), later.clone(), later]
            .map(|config| eventual::Set::<u8>::new_with_config(node, name, config));
        assert_eq!(log::lines(name), warnings, "{name}");
    }
}

#[test]
fn a_later_handle_of_a_store_warns_about_another_predicate() {
    let mut cluster = modelled(5);
    let [node] = &cluster.isolated();
    let open = |config| <Store>::writer_with_config(node, "reopened-store", config);
    let usual = || CollectionConfig::default().require(|_| true);
    let _handles = [open(usual()), open(usual())];
    assert_eq!(log::lines("reopened-store"), 0);
    assert_warns("reopened-store", || open(CollectionConfig::default().require(|_| false)));
}

/// JSON-34: an `Api` guards its topics with these.
#[test]
fn a_later_handle_of_a_store_has_the_requirements_of_the_first() {
    let mut cluster = modelled(3);
    let [node] = &cluster.isolated();
    let config = CollectionConfig::default().require(|_| true).require_ticket(Pass::new("staff"));
    let _first = <Store>::writer_with_config(node, "data", config);
    let later = Store::new(node, "data");
    assert!(later.member_predicate().is_some());
    assert_eq!(later.member_validators().count(), 1);
}

#[test]
fn a_replaced_zone_or_audience_warns() {
    let mut cluster = modelled(4);
    let [node] = &cluster.isolated();
    let [a, b] = &["a", "b"].map(zone);
    assert_warns("`CollectionConfig::in_zone`", || {
        CollectionConfig::default().in_zone(a).in_zone(b)
    });
    assert_warns("`Api::in_zone`", || Api::new(node).in_zone(a).in_zone(b));
    assert_warns("`Client::in_zone`", || Client::new(node).in_zone(a).in_zone(b));

    let staff = || Audience::with_ticket(Pass::new("staff"));
    let all = Audience::anybody;
    assert_warns("`Api::readers`", || Api::new(node).readers(staff()).readers(all()));
    assert_warns("`Api::writers`", || Api::new(node).writers(staff()).writers(all()));
    assert_warns("`Api::creators`", || Api::new(node).creators(staff()).creators(all()));
    assert_warns("without `with_store`", || Api::new(node).creators(staff()).serve());
    assert_warns("`Client::with_members`", || {
        Client::new(node).with_members(staff()).with_members(all())
    });
}

#[test]
fn a_replaced_setting_of_a_node_warns() {
    let node = || Network::builder("guards");
    assert_warns("::with_admission`", || node().with_admission(|_| false).with_admission(|_| true));
    assert_warns("::with_secret_file`", || node().with_secret_file("a").with_secret_file("b"));
    let guarded = node().with_inspection(Inspection::with_ticket(Pass::new("staff")));
    assert_warns("::with_inspection`", || guarded.with_inspection(Inspection::anybody()));
}

#[test]
fn a_replaced_rule_of_a_validator_warns() {
    let jwt = || Jwt::with_key(Hs256::new([7; 32]));
    assert_warns("`Jwt::require_claim`", || jwt().require_claim("a", 1).require_claim("a", 2));
    assert_warns("`Jwt::require_subject`", || jwt().require_subject("a").require_subject("b"));
    assert_warns("`Jwt::peer_claim`", || jwt().peer_claim("a").peer_claim("b"));
    let revocable = jwt().revocations(&Revocations::new());
    assert_warns("`Jwt::revocations`", || revocable.revocations(&Revocations::new()));

    #[cfg(feature = "tdx")]
    assert_warns("a required measurement replaces", || {
        let [a, b] = ["a", "b"].map(|digit| digit.repeat(96));
        tdx::MeasurementsCriteria::new().require_mrtd(a.as_str()).require_mrtd(b.as_str())
    });
}

#[test]
fn a_replaced_zone_of_a_builder_warns() {
    let mut cluster = modelled(6);
    let [node] = &cluster.isolated();
    let [a, b] = &["a", "b"].map(zone);
    let text = "a second `in_zone`";
    assert_warns(text, || node.streams().producer::<u8>().in_zone(a).in_zone(b));
    assert_warns(text, || node.streams().consumer::<u8>().in_zone(a).in_zone(b));
    assert_warns(text, || node.functions().handler::<u8, u8, ()>().in_zone(a).in_zone(b));
    assert_warns(text, || node.functions().caller::<u8, u8, ()>().in_zone(a).in_zone(b));
    assert_warns(text, || node.groups().with_key(GroupKey::from_secret("a")).in_zone(a).in_zone(b));
}

#[test]
fn a_declaration_warns_if_its_stream_is_produced_without_its_requirements() {
    stream!(producer Guarded = u32, "opened-twice", consumer require: |_| false);
    let mut cluster = modelled(7);
    let [careful, careless] = &cluster.isolated();
    let handles = [Guarded::producer(careful), Guarded::producer(careful)];
    let id = handles[0].stream_id().to_string();
    assert_eq!(log::lines(&id), 0);
    let _open = careless.streams().producer::<u32>().with_stream_id("opened-twice").build();
    assert_warns(&id, || Guarded::producer(careless));
}
