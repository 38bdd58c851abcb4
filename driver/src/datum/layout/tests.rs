#![expect(dead_code, reason = "only the structure of most types is used")]

mod generated;

use std::collections::{BTreeMap, VecDeque};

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

#[track_caller]
fn assert_compatible(a: Arc<Layout>, b: Arc<Layout>) {
    assert_eq!((a.misreading(&b), b.misreading(&a)), (None, None));
}

#[track_caller]
fn assert_refused(ours: Arc<Layout>, theirs: Arc<Layout>, expected: &str) {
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
fn wire_09_what_is_read_correctly_is_compatible() {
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
fn other_mismatches_and_unknown_types_are_left_to_decoding() {
    assert_compatible(plain::<String>(), plain::<u64>());
    assert_compatible(of!(struct T { x: u32 }), of!(struct T { x: u32, y: u32 }));
    assert_compatible(plain::<Cbor<u64>>(), plain::<i64>());
    assert_compatible(Arc::default(), plain::<u64>());
    assert_compatible(of!(#[serde(untagged)] enum T { A(i64) }), plain::<u64>());
}

#[test]
#[rustfmt::skip]
fn a_layout_covers_an_earlier_one_unless_it_lacks_a_variant() {
    let (short, long) = (of!(enum T { A, B }), of!(enum T { Renamed, B, C }));
    assert!(long.covers(&short) && short.covers(&short) && short.covers(&Layout::default()));
    // A deployment with an unrelated type must not make a log forget its layout.
    assert!(!plain::<Cbor<u8>>().covers(&short) && !plain::<String>().covers(&plain::<u64>()));
    assert!(plain::<u64>().covers(&plain::<u32>()));
    let (list, longer) = (of!(enum T { A(Vec<Self>) }), of!(enum T { A(Vec<Self>), B }));
    assert!(longer.covers(&list));
    assert!(!short.covers(&long) && !Layout::default().covers(&short));
}
