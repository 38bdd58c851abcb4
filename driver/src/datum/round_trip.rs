//! Refuses a value that would be read as another one, and explains why (WIRE-10).
//!
//! serde writes the index of a variant among all variants, but reads it among those that are not
//! skipped. It can leave out other fields when it writes than when it reads. And CBOR writes
//! `Some(None)` like `None`. Only a round trip shows what a type makes of that. So the ordinary
//! encoding fails at a variant or struct that this thread has not written before, and at each such
//! `Some`, and [`encode`] takes over.
//!
//! A type that is read with `deserialize_any` may swallow an error, and then reads `None` or another
//! variant. That depends on the value, so such a type is never proven, and each value is compared.

use std::{any::type_name, cell::RefCell, collections::HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Canonical,
    CodecError::{self, NotSelfDescribing, TooDeep, Unencodable, UnknownLength},
    Datum, cbor, nesting,
    schema_probe::{CBOR, ReadNames, names},
    stack_buffer,
    trace::{Mark, Trace, Unproven, on_proven, trace},
};

thread_local! {
    /// The [`names`] of each type that has needed them.
    static NAMES: RefCell<HashMap<&'static str, ReadNames, FixedState>> = RefCell::default();
}

/// Why a value is not written, with the cause and the remedy in words.
pub(super) struct Refusal(pub(super) CodecError, pub(super) String);

/// Decodes a value, and encodes it again.
type Rewrite = fn(&[u8]) -> Result<(Bytes, Trace), CodecError>;

/// The steps of a round trip that need the type, which alone are compiled again for each.
struct Subject<'a> {
    name: &'static str,
    names: fn() -> ReadNames,
    write: &'a dyn Fn() -> Result<Bytes, CodecError>,
    rewrite: Rewrite,
    /// Returns true if these bytes decode to a value that serializes like the original.
    is_equal: &'a dyn Fn(&[u8]) -> bool,
}

/// Encodes a value for which the ordinary encoding has failed. Fails unless it is read as it is written.
#[cold]
pub(super) fn encode<T: Serialize + DeserializeOwned + Send + 'static>(
    value: &T,
) -> Result<Bytes, Refusal> {
    let subject = Subject {
        name: type_name::<T>(),
        names: names::<T>,
        write: &|| stack_buffer::to_bytes(value),
        rewrite: |bytes| {
            let value = T::decode(bytes)?;
            let (bytes, trace) = trace(None, &|| stack_buffer::to_bytes(&value));
            Ok((bytes?, trace))
        },
        is_equal: &|bytes| {
            T::decode(bytes).is_ok_and(|it| Canonical::of(&it) == Canonical::of(value))
        },
    };
    subject.encode()
}

impl Subject<'_> {
    fn encode(&self) -> Result<Bytes, Refusal> {
        // Forgets a refusal that some type has swallowed.
        nesting::cause(Unencodable);
        let (binary, written) = trace(None, self.write);
        let binary = binary.map_err(|error| Self::unwritten(error, &written))?;
        let Err(refusal) = self.check(self.write, &binary, &binary, &written) else {
            self.prove(&written);
            return Ok(binary);
        };
        let write = || cbor::with_text_forms(self.write);
        let text = written.unproven.iter().any(is_cbor).then(|| trace(None, &write).0);
        let is_read = |text: &Bytes| self.check(&write, text, &binary, &written).is_ok();
        text.and_then(Result::ok).filter(is_read).ok_or(refusal)
    }

    /// Fails unless `bytes`, which `write` returns, decode to the value whose binary form is `binary`.
    fn check(
        &self,
        write: &dyn Fn() -> Result<Bytes, CodecError>,
        bytes: &[u8],
        binary: &[u8],
        written: &Trace,
    ) -> Result<(), Refusal> {
        let (again, read) = (self.rewrite)(bytes).map_err(|error| self.misread(error, written))?;
        (read.variants() == written.variants())
            .ok_or_else(|| self.misread(Unencodable, written))?;
        if read.inner_nulls != written.inner_nulls {
            let why = "a `Cbor` reads `Some(None)` and `Some(Value::Null)` as `None`; use an enum";
            return Err(Refusal(Unencodable, why.into()));
        }
        if written.unproven.iter().any(|it| self.depends_on_value(it))
            && (read.calls != written.calls || !is_permutation(&again, binary))
        {
            let why = "it would be read as another value, as when an earlier `untagged` variant accepts it, \
                       or a `flatten` or `untagged` part holds a 128-bit integer; use an ordinary enum or field";
            return Err(Refusal(Unencodable, why.into()));
        }
        // Other names prove no fault, because of aliases and renames. The value has to show it.
        let has_other_names = |it: &Unproven| !self.is_read(it, |names| *names == it.fields);
        if written.unproven.iter().any(has_other_names)
            && again != binary
            && !(self.is_equal)(bytes)
        {
            return Err(self.misread(Unencodable, written));
        }
        let may_be_other = |it: &&Unproven| it.mark.index.is_some() && it.fields.is_empty();
        for variant in written.unproven.iter().filter(may_be_other).map(|it| it.mark) {
            // `serde(other)` stands for whatever index it was read from, so its own has no meaning.
            let unknown = trace(Some(variant), write).0.and_then(|it| (self.rewrite)(&it));
            if unknown.is_ok_and(|(_, read)| read.variants() == written.variants()) {
                let why = format!(
                    "`{}` is a `#[serde(other)]` variant, whose index a later version reads as a new \
                     one; write a variant that has a meaning",
                    variant.name
                );
                return Err(Refusal(Unencodable, why));
            }
        }
        Ok(())
    }

    /// Returns true if no value proves the mark for the next one.
    fn depends_on_value(&self, written: &Unproven) -> bool {
        self.with_names(|it| if is_cbor(written) { !it.is_regular } else { it.has_plain_any })
    }

    /// Spares the later values of this thread the round trip, as far as this one speaks for them.
    fn prove(&self, written: &Trace) {
        // A field that the reader does not know is right in this value, but may not be in the next.
        let is_known = |it: &&Unproven| {
            self.is_read(it, |names| {
                it.fields.iter().all(|field| names.iter().any(|it| it == field))
            })
        };
        let marks = written.unproven.iter().filter(|it| !self.depends_on_value(it));
        marks.filter(is_known).for_each(|it| on_proven(it.mark));
    }

    /// Returns true if a mark has no named fields, or the type reads a struct whose names match.
    fn is_read(&self, written: &Unproven, matches: impl Fn(&Vec<String>) -> bool) -> bool {
        written.fields.is_empty() || self.with_names(|names| names.structs.iter().any(matches))
    }

    fn with_names(&self, test: impl FnOnce(&ReadNames) -> bool) -> bool {
        // The probe runs the application's code, which may encode, so the table is not borrowed then.
        let names = NAMES.try_with(|all| all.borrow_mut().remove(self.name)).ok().flatten();
        let names = names.unwrap_or_else(self.names);
        let result = test(&names);
        _ = NAMES.try_with(|all| all.borrow_mut().insert(self.name, names));
        result
    }

    fn unwritten(error: CodecError, written: &Trace) -> Refusal {
        let why = match (written.skipped, &error) {
            (Some(field), _) => {
                format!("`skip_serializing_if` leaves out the field `{field}`, {USE_CBOR}")
            }
            (None, UnknownLength) => {
                format!("the type has `flatten`, or a sequence of unknown length, {USE_CBOR}")
            }
            (None, TooDeep) => FLATTEN.into(),
            (None, _) => "the type's `Serialize`, or a `Display` in it, has failed".into(),
        };
        Refusal(error, why)
    }

    /// Finds the reason why a value does not decode, or decodes to another one.
    fn misread(&self, error: CodecError, written: &Trace) -> Refusal {
        let is_shifted = |Mark { name, index, .. }: &Mark| {
            let is_there = |all: &Vec<String>| {
                index.and_then(|it| all.get(it as usize)).is_some_and(|it| it == name)
            };
            !self.with_names(|names| names.enums.iter().any(is_there))
        };
        let has_other_names = |it: &&Unproven| !self.is_read(it, |names| *names == it.fields);
        let why = if error == TooDeep {
            FLATTEN.into()
        } else if error == NotSelfDescribing {
            format!(
                "the type is read with `deserialize_any`, as `untagged`, `tag`, `serde_json::Value` and \
                 `rust_decimal` are, {USE_CBOR}"
            )
        } else if let Some(variant) = written.variants().iter().map(|it| it.0).find(is_shifted) {
            format!(
                "the variant `{}` is read at another index than it is written, because it or an \
                 earlier one is skipped; put skipped variants last, or wrap the type in `Cbor<T>`",
                variant.name
            )
        } else if let Some(Unproven { mark, fields, .. }) =
            written.unproven.iter().find(has_other_names)
        {
            format!(
                "`{}` writes the fields {fields:?}, but reads others; use `#[serde(skip)]` in place of \
                 `skip_serializing` and `skip_deserializing`, or wrap the type in `Cbor<T>`",
                mark.name
            )
        } else {
            "the type's `Deserialize` does not read what its `Serialize` writes".into()
        };
        Refusal(error, why)
    }
}

fn is_cbor(written: &Unproven) -> bool {
    written.mark.name == CBOR
}

/// Returns true if two encodings differ at most in their order, as those of a hash container do.
fn is_permutation(a: &[u8], b: &[u8]) -> bool {
    let counts = |bytes: &[u8]| {
        let mut counts = [0_usize; 256];
        bytes.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
        counts
    };
    a == b || counts(a) == counts(b)
}

const FLATTEN: &str = "nothing changed; keep the parts in a list, and refer to them by index";
const USE_CBOR: &str = "which the default encoding does not support; wrap the type in `Cbor<T>`";

#[cfg(test)]
mod tests {
    use std::{
        collections::{BTreeSet, HashMap, HashSet},
        fmt,
        net::{IpAddr, Ipv4Addr},
    };

    use bytes::BytesMut;
    use serde::{Deserialize, Deserializer, Serialize};

    use crate::{Cbor, Datum};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Order {
        #[serde(rename(serialize = "buy"))]
        Buy(u8),
        #[serde(skip_deserializing)]
        Draft(u8),
        Sell {
            cents: u8,
        },
        Cancel(u8, u8),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum State {
        Open,
        #[serde(other)]
        Unknown,
    }

    /// Encodes twice, because the first value of a variant takes another path than later ones.
    fn is_written<T: Datum + PartialEq>(value: &T) -> bool {
        let mut batch = BytesMut::from(&b"before"[..]);
        let is_ok = value.encode_into(&mut batch).is_ok();
        assert_eq!(value.encode().ok().as_deref(), is_ok.then(|| &batch[6..]));
        assert!(!is_ok || T::decode(&batch[6..]).is_ok_and(|read| read == *value));
        is_ok
    }

    #[test]
    fn wire_10_a_variant_that_is_read_as_another_is_refused() {
        assert!(is_written(&("x".repeat(100), vec![Order::Buy(1)], State::Open)));
        for shifted in [Order::Draft(1), Order::Sell { cents: 1 }, Order::Cancel(1, 1)] {
            assert!(!is_written(&vec![Order::Buy(1), shifted]));
        }
        assert!(!is_written(&Ok::<_, ()>(Box::new(State::Unknown))));
        assert!(is_written(&Cbor((Order::Sell { cents: 1 }, State::Unknown))));
    }

    #[test]
    fn wire_10_an_inner_none_is_refused_unless_it_is_restored() {
        #[derive(PartialEq, Serialize, Deserialize)]
        struct Patch {
            #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "some")]
            name: Option<Option<u8>>,
        }

        fn some<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
            Option::deserialize(from).map(Some)
        }

        assert!(is_written(&Cbor([None, Some(Some(1))])) && is_written(&Some(None::<u8>)));
        assert!(!is_written(&Cbor(Some(None::<u8>))) && !is_written(&Cbor((1, Cbor(Some(()))))));
        assert!(!is_written(&Cbor(Some(serde_json::Value::Null))));
        assert!(is_written(&Cbor(Patch { name: Some(None) })));
        assert!(postcard::to_vec(&Cbor(Some(()))).is_ok(), "other encodings are not checked");
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Crossed {
        #[serde(default, skip_serializing)]
        password: u8,
        id: u8,
        #[serde(skip_deserializing)]
        total: u8,
    }

    #[test]
    fn wire_10_fields_that_are_read_as_others_are_refused() {
        #[derive(PartialEq, Serialize, Deserialize)]
        enum Event {
            Paid {
                #[serde(skip_serializing)]
                card: String,
                #[serde(skip_deserializing)]
                receipt: String,
            },
        }

        assert!(is_written(&Crossed::default()), "it proves nothing about other values");
        assert!(!is_written(&Crossed { id: 5, ..Crossed::default() }));
        assert!(!is_written(&(1, vec![Some(Crossed { total: 5, ..Crossed::default() })])));
        assert!(!is_written(&Event::Paid { card: String::new(), receipt: "r".into() }));
        assert!(is_written(&Cbor(Crossed { id: 5, ..Crossed::default() })));
    }

    #[test]
    fn wire_10_renamed_and_skipped_fields_are_written() {
        #[derive(PartialEq, Serialize, Deserialize)]
        struct Renamed {
            #[serde(rename(serialize = "out"))]
            id: u8,
            #[serde(alias = "former")]
            tags: HashSet<u8>,
            #[serde(skip)]
            cache: u8,
        }

        for id in 0..3 {
            assert!(is_written(&Renamed { id, tags: (0..20).collect(), cache: 0 }));
        }
    }

    #[test]
    fn wire_10_the_advice_names_only_the_actual_cause() {
        #[derive(Serialize, Deserialize)]
        struct Sparse {
            #[serde(skip_serializing_if = "Option::is_none")]
            note: Option<u8>,
        }
        #[derive(Serialize, Deserialize)]
        struct Flat {
            #[serde(flatten)]
            rest: Sparse,
        }

        let causes = [
            ("leaves out the field `note`", Sparse { note: None }.encoding_advice()),
            ("`flatten`", Flat { rest: Sparse { note: Some(1) } }.encoding_advice()),
            ("`untagged`", serde_json::json!(1).encoding_advice()),
            ("variant `Sell` is read at another", Order::Sell { cents: 1 }.encoding_advice()),
            ("`Unknown` is a `#[serde(other)]`", State::Unknown.encoding_advice()),
            ("`Some(None)`", Cbor(Some(None::<u8>)).encoding_advice()),
            ("`Crossed` writes", Crossed { id: 5, ..Crossed::default() }.encoding_advice()),
        ];
        for (own, advice) in &causes {
            let named = causes.iter().map(|(cause, _)| cause).filter(|it| advice.contains(**it));
            assert!(named.eq([own]), "{advice}");
        }
        assert_eq!(Sparse { note: Some(1) }.encoding_advice(), "");
    }

    #[derive(PartialEq, Serialize, Deserialize)]
    struct Origin<A> {
        from: A,
    }

    #[derive(PartialEq, Serialize, Deserialize)]
    struct Login<A> {
        #[serde(flatten)]
        origin: Option<Origin<A>>,
    }

    #[derive(PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Either<A, B> {
        First(A),
        Second(B),
    }

    const IP: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn login<A>(from: A) -> Login<A> {
        Login { origin: Some(Origin { from }) }
    }

    #[test]
    fn wire_10_a_flattened_option_is_kept_or_refused() {
        assert!(
            is_written(&Cbor(Login::<u128> { origin: None })),
            "it proves nothing about others"
        );
        assert!(!is_written(&Cbor(login(5_u128))));
        assert!(is_written(&Cbor(login(IP))) && is_written(&(State::Open, [Cbor(login(IP))])));
        assert!(is_written(&Cbor(Ok::<_, ()>(HashMap::from([(1, login(IP)), (2, login(IP))])))));
        assert!(is_written(&Cbor(Cbor(login(IP)))) && !is_written(&Cbor(Cbor(login(5_i128)))));
        assert!(is_written(&Cbor(login((0..50).collect::<HashSet<u8>>()))));
    }

    #[test]
    fn wire_10_an_untagged_variant_is_kept_or_refused() {
        use Either::{First, Second};
        assert!(is_written(&Cbor(First::<_, serde_json::Value>(IP))));
        assert!(is_written(&Cbor(First::<_, Login<u8>>(Origin { from: IP }))));
        assert!(!is_written(&Cbor(First::<_, f64>(5_u128))));
        assert!(!is_written(&Cbor(Second::<String, _>(IP))));
        assert!(is_written(&Cbor(Second::<u8, _>(500_u64))));
        assert!(!is_written(&Cbor(Second::<u8, _>(5_u64))));
        assert!(!is_written(&Cbor(Second::<BTreeSet<u8>, _>(vec![2_u8, 1]))));
        assert!(is_written(&Cbor(serde_json::json!({ "a": [1, -1, 0.5, null, "b", {}] }))));
    }

    #[test]
    fn wire_10_an_error_that_is_swallowed_outside_cbor_is_refused() {
        #[derive(PartialEq, Serialize, Deserialize)]
        struct Lenient {
            #[serde(deserialize_with = "or_none")]
            extra: Option<serde_json::Value>,
        }

        fn or_none<'de, D: Deserializer<'de>>(
            from: D,
        ) -> Result<Option<serde_json::Value>, D::Error> {
            Ok(Option::deserialize(from).unwrap_or_default())
        }

        assert!(is_written(&Lenient { extra: None }));
        assert!(!is_written(&Lenient { extra: Some(serde_json::Value::Null) }));
        assert!(!is_written(&Lenient { extra: Some(1.into()) }));
    }

    #[test]
    fn wire_10_a_regular_cbor_is_read_back_only_once() {
        let regular = Cbor((State::Open, HashMap::from([(IP, Some(bytes::Bytes::new()))])));
        let buffered = Cbor(login(1));
        assert!(is_written(&regular) && is_written(&buffered));
        assert!(super::stack_buffer::to_bytes(&regular).is_ok());
        assert!(super::stack_buffer::to_bytes(&buffered).is_err());
    }

    #[test]
    fn wire_10_a_display_that_fails_is_an_error() {
        #[derive(PartialEq, Deserialize)]
        struct Broken(String);

        impl Serialize for Broken {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(&fmt::from_fn(|f| f.write_str(&self.0).and(Err(fmt::Error))))
            }
        }

        let broken = || Broken("order 7 at ".into());
        assert!(!is_written(&broken()) && !is_written(&Cbor(Some(broken()))));
        assert!(broken().encode_ordered().is_err() && broken().canonical().is_none());
    }

    #[test]
    fn wire_10_a_nested_cbor_of_any_size_decodes() {
        for len in [508, 510, 4_093, 4_097, 100_000] {
            assert!(is_written(&Cbor((1, Cbor("x".repeat(len))))));
        }
    }
}
