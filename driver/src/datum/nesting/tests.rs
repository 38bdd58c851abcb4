use std::{collections::BTreeMap, mem, thread};

use serde::{Serialize, de::DeserializeOwned};

use super::*;
use crate::{Cbor, CodecError::TooDeep, Datum};

#[derive(Serialize, Deserialize)]
enum Filter {
    All,
    Not(Box<Self>),
    Both(u8, Box<Self>),
    Named { inner: Box<Self> },
    Any(Vec<Self>),
    By(BTreeMap<u8, Self>),
}

#[derive(Serialize, Deserialize)]
struct Chain(Option<Box<Self>>);

fn nest<T>(depth: usize, leaf: T, wrap: impl Fn(T) -> T) -> T {
    (0..depth).fold(leaf, |inner, _| wrap(inner))
}

/// Runs a test with the stack of a tokio worker.
fn on_small_stack(test: impl FnOnce() + Send + 'static) {
    thread::Builder::new().stack_size(2 << 20).spawn(test).unwrap().join().unwrap();
}

fn is_read<T: Serialize + DeserializeOwned + Send + 'static>(value: &T) -> bool {
    value.encode().inspect_err(|it| assert_eq!(*it, TooDeep)).is_ok_and(|bytes| {
        assert!(T::decode(&bytes).is_ok() && T::decode_or_none(&bytes).is_some());
        true
    })
}

/// The value is leaked, because its own drop glue would overflow the stack.
fn assert_refused<T: Serialize + DeserializeOwned + Send + 'static>(value: T) {
    assert_eq!(value.encode(), Err(TooDeep));
    assert!(value.encode_ordered().is_err() && value.encoding_advice().contains("nothing"));
    mem::forget(value);
}

#[test]
fn wire_12_each_kind_of_level_is_written_and_read_up_to_the_limit() {
    type Wrap = fn(Filter) -> Filter;
    let kinds: [(usize, Wrap); 5] = [
        (NESTING, |it| Filter::Not(it.into())),
        (NESTING, |it| Filter::Both(1, it.into())),
        (NESTING, |it| Filter::Named { inner: it.into() }),
        (NESTING / 2, |it| Filter::Any(vec![it])),
        (NESTING / 2, |it| Filter::By([(1, it)].into())),
    ];
    on_small_stack(move || {
        for (most, wrap) in kinds {
            let [deepest, deeper] = [most, most + 1].map(|it| nest(it, Filter::All, wrap));
            assert!(is_read(&deepest) && !is_read(&deeper));
            assert_eq!(Filter::decode(&postcard::to_vec(&deeper).unwrap()).err(), Some(TooDeep));
            assert!(is_read(&Cbor(nest(127, Filter::All, wrap))) && !is_read(&Cbor(deeper)));
            assert_refused(nest(50_000, Filter::All, wrap));
            assert_refused(Cbor(nest(50_000, Filter::All, wrap)));
        }
        assert_eq!(DEPTH.get(), 0);
    });
}

#[test]
fn wire_12_deep_input_is_an_error_in_each_encoding() {
    on_small_stack(|| {
        let ones = vec![1; 50_000];
        assert_eq!(Filter::decode(&ones).err(), Some(TooDeep));
        assert_eq!(Chain::decode_ordered(&ones).err(), Some(TooDeep));
        assert!(crate::datum::tuple_elements::<(Chain,)>(&ones).is_none());
        assert!(Chain::decode_or_none(&ones).is_none());
        assert_eq!(Chain::decode(&[2]).err(), Some(CodecError::Malformed), "no cause lingers");
        // In CBOR a `Some` takes no byte, so one number stands for a chain without end.
        for cbor in [&b"\x01"[..], b"\xdamosk\x01"] {
            assert_eq!(
                Cbor::<Chain>::decode(&postcard::to_vec(cbor).unwrap()).err(),
                Some(TooDeep)
            );
        }
        let arrays = postcard::to_vec(&vec![0x81_u8; 50_000]).unwrap();
        assert_eq!(Cbor::<serde_json::Value>::decode(&arrays), Err(TooDeep));
        let key = nest(NESTING, Chain(None), |it| Chain(Some(it.into())));
        assert!(Chain::decode_ordered(&key.encode_ordered().unwrap()).is_ok());
        assert_eq!(Chain(Some(key.into())).encode_ordered(), Err(TooDeep));
    });
}

#[test]
fn wire_12_buffered_and_nested_cbor_is_limited() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        All,
        Not { inner: Box<Self> },
    }
    #[derive(Serialize, Deserialize)]
    struct Onion(Option<Box<Cbor<Self>>>);

    on_small_stack(|| {
        let tagged = |depth| Cbor(nest(depth, Tagged::All, |it| Tagged::Not { inner: it.into() }));
        assert!(is_read(&tagged(NESTING - 1)));
        assert_refused(tagged(50_000));
        let onion = |depth| nest(depth, Onion(None), |it| Onion(Some(Cbor(it).into())));
        assert!(is_read(&onion(100)));
        assert_refused(onion(50_000));
        let wrap =
            |cbor: Vec<u8>| [&[0x59][..], &(cbor.len() as u16).to_be_bytes(), &cbor].concat();
        let bytes = postcard::to_vec(&Some(nest(5_000, vec![0xf6], wrap))).unwrap();
        assert_eq!(Onion::decode(&bytes).err(), Some(TooDeep));
    });
}

#[test]
fn wire_12_large_frames_are_refused_before_the_stack_ends() {
    #[derive(Serialize, Deserialize)]
    struct Large {
        next: Option<Box<Self>>,
        table: [[u64; 32]; 32],
    }

    on_small_stack(|| assert_eq!(Large::decode(&vec![1; 50_000]).err(), Some(TooDeep)));
}
