#![expect(dead_code, reason = "only the structure of most types is used")]

mod generated;

use std::collections::{BTreeMap, VecDeque};

use mosaik_proto::wire;
use serde::{Deserialize, Serialize};

use super::*;
use crate::Cbor;

/// Declares the types in a module of their own, and returns the layout of `T`.
macro_rules! of {
    ($($item:item)*) => {{
        $(#[derive(Serialize, Deserialize)] $item)*
        layout_of::<T>("item")
    }};
}

fn plain<T: Datum>() -> Arc<Layout> {
    layout_of::<T>("item")
}

/// Returns the layout without the paths that make it strict, as old logs have it.
fn unmarked(layout: &Layout) -> Layout {
    let (mut shapes, bytes): (BTreeMap<String, Shape>, usize) =
        wire::decode(&wire::encode(layout)).unwrap();
    shapes.retain(|path, _| !path.ends_with(Layout::STRICT) && !path.ends_with(Layout::NOTE));
    wire::decode(&wire::encode(&(shapes, bytes))).unwrap()
}

/// Checks the rule for a layout that is not strict.
#[track_caller]
fn assert_compatible(a: Arc<Layout>, b: Arc<Layout>) {
    let b = unmarked(&b);
    assert_eq!((a.misreading(&b), b.misreading(&a)), (None, None));
}

/// Checks both rules.
#[track_caller]
fn assert_refused(ours: Arc<Layout>, theirs: Arc<Layout>, expected: &str) {
    assert!(theirs.misreading(&ours).is_some() && ours.misreading(&theirs).is_some());
    let theirs = unmarked(&theirs);
    assert!(theirs.misreading(&ours).is_some());
    let message = ours.misreading(&theirs).expect("a misreading").explain("there");
    assert!(message.contains(expected), "{message}");
}

#[test]
#[rustfmt::skip]
fn wire_09_a_moved_name_is_refused() {
    let order = || of!(enum T { Buy(u64), Sell(u64) });
    assert_refused(
        of!(enum T { Buy(u64), Cancel(u64), Sell(u64) }),
        order(),
        "`item` is `enum { Buy, Cancel, Sell }` in this program but `enum { Buy, Sell }` there",
    );
    assert_refused(of!(enum T { Sell(u64) }), order(), "enum { Sell }");
    assert_refused(of!(enum T { Bid(u64), Ask(u64), #[serde(alias = "Buy")] X }), order(), "Buy|X");

    let point = || of!(struct T { x: u32, y: u32 });
    assert_refused(of!(struct T { y: u32, x: u32 }), point(), "`struct { y, x }`");
    assert_refused(of!(struct T { id: u32, x: u32, y: u32 }), point(), "`struct { id, x, y }`");
    assert_refused(of!(struct T { at: P } struct P { y: u32, x: u32 }), point(), "`item.at`");
    assert_refused(
        of!(struct T { id: u32, level: L } struct L { qty: u32, price: u32 }),
        of!(struct T { id: u32, price: u32, qty: u32 }),
        "`item.level`",
    );
    assert_refused(
        of!(#[serde(rename_all = "snake_case")] enum T { Buy(u64), Cancel(u64), Sell(u64) }),
        order(),
        "enum { buy, cancel, sell }",
    );
    assert_refused(
        of!(enum T { Renamed(Option<Vec<P>>) } struct P { y: u32, x: u32 }),
        of!(enum T { Former(Option<Vec<P>>) } struct P { x: u32, y: u32 }),
        "`item::Renamed?[]`",
    );
    assert_refused(
        of!(struct T { next: Option<Box<Self>>, note: Cbor<String>, y: u32, x: u32 }),
        of!(struct T { next: Option<Box<Self>>, note: Cbor<String>, x: u32, y: u32 }),
        "`struct { next, note, y, x }`",
    );
}

#[test]
#[rustfmt::skip]
fn wire_09_a_number_with_another_encoding_is_refused() {
    assert_refused(plain::<i64>(), plain::<u64>(), "`item` is `i64` in this program but `u64`");
    assert_refused(plain::<u8>(), plain::<u16>(), "`u8`");
    assert_refused(plain::<f32>(), plain::<f64>(), "`f32`");
    assert_refused(plain::<[i32; 32]>(), plain::<[u32; 32]>(), "`i32`");
    assert_refused(plain::<BTreeMap<u8, i32>>(), plain::<Vec<(u8, u32)>>(), "`item[value]`");
    type Time = chrono::DateTime<chrono::Utc>;
    assert_refused(plain::<(Time, i64)>(), plain::<(Time, u64)>(), "`item.1`");
    assert_refused(plain::<(Cbor<String>, Time, i64)>(), plain::<(Cbor<String>, Time, u64)>(), "`item.2`");
    assert_refused(plain::<BTreeMap<chrono::NaiveDate, i8>>(), plain::<BTreeMap<String, u8>>(), "`item[value]`");
    assert_refused(of!(struct T { a: String, b: i64 }), plain::<(String, u64)>(), "`item.b`");
}

#[test]
#[rustfmt::skip]
fn wire_11_what_is_read_correctly_is_compatible() {
    let order = || of!(enum T { Buy(u32), Sell(u32) });
    assert_compatible(order(), of!(enum T { Bid(u64), Ask { cents: C }, Cancel } struct C(u32);));
    assert_compatible(order(), of!(enum T { #[serde(alias = "Buy")] Bid(u32), Sell(u32) }));
    assert_compatible(
        of!(enum T { A, #[serde(other)] Unknown }),
        of!(enum T { A, B, #[serde(other)] Unknown }),
    );

    let user = || of!(struct T { id: u32, name: String, age: i16 });
    assert_compatible(user(), plain::<(u64, Vec<u8>, i64)>());
    assert_compatible(user(), of!(struct T { #[serde(alias = "id")] key: u32, name: String, age: i16 }));
    assert_compatible(user(), of!(struct T { p: P, age: i16 } struct P { id: u32, name: String }));
    assert_compatible(user(), of!(struct T { unit: (), id: u32, #[serde(skip)] cache: u8, name: String, age: i16 }));
    assert_compatible(
        of!(struct T { user: U, id: u32 } struct U { id: u32, name: String }),
        of!(struct T { user: U, number: u32 } struct U { id: u32, name: String }),
    );
    assert_compatible(
        of!(struct T { user: U, title: String } struct U { name: String }),
        of!(struct T { user: U, name: String } struct U { login: String }),
    );
    assert_compatible(
        of!(struct T { id: u32, user: U } struct U { id: u32, name: String }),
        of!(struct T { id: u32, user_id: u32, name: String }),
    );
    let tree = || of!(struct T { a: u8, b: i8, kids: Vec<Self> });
    assert_compatible(tree(), of!(struct T { g: G, kids: Vec<Self> } struct G { a: u8, b: i8 }));
    assert_compatible(tree(), of!(struct T { unit: (), a: u8, b: i8, kids: Vec<Self> }));
    assert_compatible(plain::<Vec<u32>>(), plain::<VecDeque<u64>>());
    assert_compatible(plain::<[u8; 32]>(), plain::<([u8; 16], [u8; 16])>());
    assert_compatible(
        of!(struct T(Cbor<P>); struct P { x: u32, y: u32 }),
        of!(struct T(Cbor<P>); struct P { y: i64, x: u32 }),
    );
}

#[test]
#[rustfmt::skip]
fn wire_11_other_mismatches_and_unknown_types_are_left_to_decoding() {
    assert_compatible(plain::<String>(), plain::<u64>());
    assert_compatible(of!(struct T { x: u32 }), of!(struct T { x: u32, y: u32 }));
    assert_compatible(plain::<Cbor<u64>>(), plain::<i64>());
    assert_compatible(Arc::default(), plain::<u64>());
    assert_compatible(of!(#[serde(untagged)] enum T { A(i64) }), plain::<u64>());
}

#[test]
#[rustfmt::skip]
fn a_layout_covers_an_earlier_one_unless_it_lacks_a_variant() {
    let (short, long) = (of!(enum T { A, B }), of!(enum T { #[serde(alias = "A")] Renamed, B, C }));
    assert!(long.covers(&short) && short.covers(&short) && short.covers(&Layout::default()));
    // A deployment with an unrelated type must not make a log forget its layout.
    assert!(!plain::<Cbor<u8>>().covers(&short) && !plain::<String>().covers(&plain::<u64>()));
    assert!(plain::<u64>().covers(&plain::<u32>()));
    let (list, longer) = (of!(enum T { A(Vec<Self>) }), of!(enum T { A(Vec<Self>), B }));
    assert!(longer.covers(&list));
    assert!(short.covers(&unmarked(&short)) && !unmarked(&short).covers(&short));
    assert!(!short.covers(&long) && !Layout::default().covers(&short));
}

#[test]
#[rustfmt::skip]
fn wire_09_a_change_passes_only_if_every_value_is_read_as_itself() {
    let order = || of!(enum T { Buy(u16, u32), Sell { cents: i16 } });
    for (ours, theirs) in [
        (order(), of!(enum T { Buy(u32, u64), Sell { cents: i128 }, Cancel })),
        (order(), of!(enum T { #[serde(alias = "Buy")] Bid(P, u32), Sell { #[serde(alias = "cents")] net: i16 } } struct P(u16);)),
        (of!(enum T { Mb }), of!(enum T { Mb, MB })),
        (of!(enum T { A, #[serde(other)] B }), of!(enum T { A, #[serde(other)] B })),
        (plain::<[u16; 3]>(), plain::<(u16, u32, u64)>()),
        (of!(struct T { a: u8, kids: Vec<Self> }), of!(struct T { a: u8, kids: VecDeque<Self> })),
        (plain::<Cbor<u8>>(), plain::<Cbor<String>>()),
    ] {
        assert_eq!((ours.misreading(&theirs), theirs.misreading(&ours)), (None, None));
    }
    for (ours, theirs, expected) in [
        (of!(enum T { Buy(u16, u32), Cancel { cents: i16 } }), order(), "`enum { Buy, Cancel }`"),
        (of!(enum T { Buy(u16, u32), Sell { net: i16 } }), order(), "`struct { net }`"),
        (of!(enum T { Buy(u16, u32), Sell { cents: i16, tax: i16 } }), order(), "{ cents, tax }"),
        (of!(enum T { Buy(u16, Option<u32>), Sell { cents: i16 } }), order(), "`item::Buy.1` is `option`"),
        (of!(enum T { Buy(u32, u16), Sell { cents: i16 } }), order(), "`(u32, u16)`"),
        (of!(struct T(P, Q); struct P(u64); struct Q(u64);), of!(struct T(Q, P); struct P(u64); struct Q(u64);), "`(P, Q)`"),
        (of!(enum T { A, B, #[serde(other)] C }), of!(enum T { A, #[serde(other)] C }), "{ A, B, C }"),
        (of!(enum T { A, B, C(u8) }), of!(enum T { A, #[serde(other)] B }), "{ A, B, C }"),
        (plain::<[u8; 3]>(), plain::<(u8, u8, i8)>(), "`u8`"),
        (plain::<String>(), plain::<u64>(), "`string`"),
        (plain::<Cbor<u64>>(), plain::<u64>(), "`Cbor`"),
    ] {
        assert!(theirs.misreading(&ours).is_some(), "{expected}");
        let message = ours.misreading(&theirs).expect(expected).explain("there");
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
#[rustfmt::skip]
fn wire_09_a_type_with_many_arrays_is_compared_to_its_end() {
    type Ids = ([u8; 16], [u8; 16], [i8; 16]);
    macro_rules! large {
        ($($last:tt)*) => { of!(
            struct T { a: U, b: U, c: U, d: U, e: U, f: U, g: Vec<Option<Vec<Option<L>>>> }
            struct U { a: Ids, b: Ids, c: Ids, d: Ids, e: Ids, f: Ids }
            struct L { $($last)* }
        ) };
    }
    let ours = large!(x: u8, y: u8);
    let swapped = large!(y: u8, x: u8);
    assert!(ours.misreading(&swapped).is_some());
    assert_eq!((ours.misreading(&ours), ours.misreading(&unmarked(&ours))), (None, None));
}
