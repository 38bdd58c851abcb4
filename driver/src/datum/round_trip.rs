//! Refuses a value that would be read as another one, and explains why (WIRE-10).
//!
//! serde writes the index of a variant among all variants, but reads it among those that are not
//! skipped. It can leave out other fields when it writes than when it reads. And CBOR writes
//! `Some(None)` like `None`. Only a round trip shows what a type makes of that. So the ordinary
//! encoding fails at a variant or struct that this thread has not written before, and at each such
//! `Some`, and [`encode`] takes over.

use std::{any::type_name, cell::RefCell, collections::HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Canonical,
    CodecError::{self, NotSelfDescribing, Unencodable, UnknownLength},
    Datum,
    schema_probe::{ReadNames, names},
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
        let (bytes, written) = trace(None, self.write);
        let bytes = bytes.map_err(|error| Self::unwritten(error, &written))?;
        let (again, read) =
            (self.rewrite)(&bytes).map_err(|error| self.misread(error, &written))?;
        (read.variants() == written.variants())
            .ok_or_else(|| self.misread(Unencodable, &written))?;
        if read.inner_nulls != written.inner_nulls {
            let why = "a `Cbor` reads `Some(None)` and `Some(Value::Null)` as `None`; use an enum";
            return Err(Refusal(Unencodable, why.into()));
        }
        // Other names prove no fault, because of aliases and renames. The value has to show it.
        let has_other_names = |it: &Unproven| !self.is_read(it, |names| *names == it.fields);
        if written.unproven.iter().any(has_other_names)
            && again != bytes
            && !(self.is_equal)(&bytes)
        {
            return Err(self.misread(Unencodable, &written));
        }
        let may_be_other = |it: &&Unproven| it.mark.index.is_some() && it.fields.is_empty();
        for variant in written.unproven.iter().filter(may_be_other).map(|it| it.mark) {
            // `serde(other)` stands for whatever index it was read from, so its own has no meaning.
            let unknown = trace(Some(variant), self.write).0.and_then(|it| (self.rewrite)(&it));
            if unknown.is_ok_and(|(_, read)| read.variants() == written.variants()) {
                let why = format!(
                    "`{}` is a `#[serde(other)]` variant, whose index a later version reads as a new \
                     one; write a variant that has a meaning",
                    variant.name
                );
                return Err(Refusal(Unencodable, why));
            }
        }
        // A field that the reader does not know is right in this value, but may not be in the next.
        let is_known = |it: &&Unproven| {
            self.is_read(it, |names| {
                it.fields.iter().all(|field| names.iter().any(|it| it == field))
            })
        };
        written.unproven.iter().filter(is_known).for_each(|it| on_proven(it.mark));
        Ok(bytes)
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
            (None, _) => "the type's `Serialize` has failed".into(),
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
        let why = if error == NotSelfDescribing {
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

const USE_CBOR: &str = "which the default encoding does not support; wrap the type in `Cbor<T>`";

#[cfg(test)]
mod tests {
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
            tags: std::collections::HashSet<u8>,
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

    #[test]
    fn wire_10_a_nested_cbor_of_any_size_decodes() {
        for len in [4_000, 4_093, 4_097, 100_000] {
            assert!(is_written(&Cbor((1, Cbor("x".repeat(len))))));
        }
    }
}
