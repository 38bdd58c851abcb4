//! Compares values whose types need not implement `PartialEq` (JSON-21).

use std::{
    any::{Any, type_name},
    collections::BTreeMap,
    fmt::{self, Write as _},
};

use mosaik_proto::Digest;
use serde::{
    Deserializer as _, Serialize,
    de::{MapAccess, Visitor},
    ser,
};
use serde_json::{Error, Result, value::RawValue};

use crate::{convert::elements, document::Document, surrogates::LoneSurrogate, wire::short_hash};

/// The size above which the start of a list is replaced by its hash.
const LIST_BYTES: usize = 1_024;

/// Returns true if two values differ at most in the order of their maps and hash sets, or in the
/// spelling of JSON that they hold as text.
pub(crate) fn are_equal<T: Serialize + 'static>(stored: &T, expected: &T) -> bool {
    let values = [stored, expected];
    let forms = match values.map(|value| (value as &dyn Any).downcast_ref::<Document>()) {
        // MEM-31: a request is charged for the value that it expects, and not for the stored one.
        [Some(stored), Some(expected)] => {
            let room = expected.as_str().matches([':', '[']).count();
            [stored, expected].map(|document| Form::of_stored_json(document.as_str(), room))
        }
        _ => values.map(|value| value.serialize(Normalizer)),
    };
    matches!(forms, [Ok(a), Ok(b)] if a == b)
}

/// The normal form of a value. A tree would take fifty times the size of an array of digits.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Scalar(String),
    Text(String),
    /// The elements, each with its kind and its length.
    List(String),
    /// The hash of the sorted pairs.
    Map(String),
}

impl Form {
    /// The form of JSON that exceeds its room. No JSON is empty.
    const TOO_LARGE: Self = Self::Scalar(String::new());

    fn of_stored_json(json: &str, room: usize) -> Result<Self> {
        // A condition has a stored value in the form in which it was read.
        match LoneSurrogate::find(json) {
            Some(_) => Self::of_json(&LoneSurrogate::replace_all(json.into()), room),
            None => Self::of_json(json, room),
        }
    }

    /// The form is exact if the JSON has at most `room` arrays and fields. It keeps no more fields.
    fn of_json(json: &str, room: usize) -> Result<Self> {
        if let Some(items) = elements(json) {
            let Some(room) = room.checked_sub(1) else { return Ok(Self::TOO_LARGE) };
            return Self::list(items.map(|item| Self::of_json(item.get(), room)));
        }
        Ok(match json.bytes().next() {
            Some(b'{') => {
                serde_json::Deserializer::from_str(json).deserialize_map(JsonFields { room })?
            }
            Some(b'"') => Self::Text(serde_json::from_str(json)?),
            Some(b'-' | b'0'..=b'9') => Self::Scalar(number(json).unwrap_or_else(|| json.into())),
            _ => Self::Scalar(json.into()),
        })
    }

    fn list(forms: impl Iterator<Item = Result<Self>>) -> Result<Self> {
        let mut list = String::new();
        for form in forms {
            form?.append_to(&mut list);
        }
        Ok(Self::List(list))
    }

    fn map(mut pairs: Vec<[Hash; 2]>) -> Self {
        pairs.sort_unstable();
        Self::Map(Digest::from_parts(&[pairs.as_flattened().as_flattened()]).to_string())
    }

    fn append_to(&self, list: &mut String) {
        let [kind, text] = self.parts();
        _ = write!(list, "{kind}{}:{text}", text.len());
        if list.len() > LIST_BYTES {
            *list = format!("#{}", Digest::from_parts(&[&*list]));
        }
    }

    fn hash(&self) -> Hash {
        short_hash(&self.parts())
    }

    fn parts(&self) -> [&str; 2] {
        match self {
            Self::Scalar(text) => ["s", text],
            Self::Text(text) => ["t", text],
            Self::List(text) => ["l", text],
            Self::Map(text) => ["m", text],
        }
    }
}

type Hash = [u8; 16];

/// Reads the form of a JSON object. Of fields with the same name, the last counts.
struct JsonFields {
    room: usize,
}

impl<'de> Visitor<'de> for JsonFields {
    type Value = Form;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> std::result::Result<Form, A::Error> {
        let mut pairs = BTreeMap::new();
        while let Some((name, value)) = fields.next_entry::<String, &RawValue>()? {
            if pairs.len() > self.room {
                continue;
            }
            let name = Form::Text(name).hash();
            let count = pairs.len() + usize::from(!pairs.contains_key(&name));
            let room = self.room.checked_sub(count);
            let value = room.map_or(Ok(Form::TOO_LARGE), |room| Form::of_json(value.get(), room));
            pairs.insert(name, value.map_err(serde::de::Error::custom)?.hash());
        }
        Ok(Form::map(pairs.into_iter().map(Into::into).collect()))
    }
}

/// Writes a JSON number as its significant digits and an exponent, without rounding.
fn number(json: &str) -> Option<String> {
    let (mantissa, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
    let sign = if mantissa.starts_with('-') { "-" } else { "" };
    let mantissa = mantissa.trim_start_matches('-');
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return Some("0".into());
    }
    let shift = i128::try_from(significant.len()).ok()? - i128::try_from(whole.len()).ok()?;
    let exponent = i128::from(exponent.parse::<i64>().ok()?) - shift;
    Some(format!("{sign}{}e{exponent}", significant.trim_start_matches('0')))
}

/// A serializer whose output is the [`Form`].
struct Normalizer;

/// The parts of a compound value so far.
enum Parts {
    List(String),
    /// The pairs, and the key of the next one.
    Map(Vec<[Hash; 2]>, Option<Hash>),
    /// A `RawValue` serializes as a struct whose only field is its text.
    RawJson(Vec<Form>),
}

impl Parts {
    fn list(variant: Option<Name>) -> Self {
        let mut list = Self::List(String::new());
        if let Some(name) = variant {
            list.push(Form::Text(name.into()));
        }
        list
    }

    const fn map() -> Self {
        Self::Map(Vec::new(), None)
    }

    fn push(&mut self, form: Form) {
        match self {
            Self::List(list) => form.append_to(list),
            Self::Map(pairs, next) => match next.take() {
                Some(key) => pairs.push([key, form.hash()]),
                None => *next = Some(form.hash()),
            },
            Self::RawJson(forms) => forms.push(form),
        }
    }

    fn finish(self) -> Result<Form> {
        match self {
            Self::List(list) => Ok(Form::List(list)),
            Self::Map(pairs, _) => Ok(Form::map(pairs)),
            Self::RawJson(forms) => match &forms[..] {
                [_, Form::Text(json)] => Form::of_stored_json(json, usize::MAX),
                _ => Form::list(forms.into_iter().map(Ok)),
            },
        }
    }
}

type Name = &'static str;

macro_rules! scalars {
    ($($method:ident($ty:ty))*) => {$(
        fn $method(self, value: $ty) -> Result<Form> {
            Ok(Form::Scalar(format!("{value:?}")))
        }
    )*};
}

/// Defines methods by the expression that they return.
macro_rules! methods {
    ($($method:ident($($name:tt: $ty:ty),*) -> $output:ty = $value:expr;)*) => {$(
        fn $method(self, $($name: $ty),*) -> Result<$output> {
            Ok($value)
        }
    )*};
}

impl ser::Serializer for Normalizer {
    type Ok = Form;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    scalars! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char) serialize_bytes(&[u8])
    }

    methods! {
        serialize_str(text: &str) -> Form = Form::Text(text.into());
        serialize_none() -> Form = Form::Scalar("null".into());
        serialize_unit() -> Form = Form::Scalar("null".into());
        serialize_unit_struct(_: Name) -> Form = Form::Scalar("null".into());
        serialize_unit_variant(_: Name, _: u32, variant: Name) -> Form = Form::Text(variant.into());
        serialize_seq(_: Option<usize>) -> Parts = Parts::list(None);
        serialize_tuple(_: usize) -> Parts = Parts::list(None);
        serialize_tuple_struct(_: Name, _: usize) -> Parts = Parts::list(None);
        serialize_tuple_variant(_: Name, _: u32, variant: Name, _: usize) -> Parts = Parts::list(Some(variant));
        serialize_struct_variant(_: Name, _: u32, variant: Name, _: usize) -> Parts = Parts::list(Some(variant));
        serialize_map(_: Option<usize>) -> Parts = Parts::map();
    }

    fn serialize_struct(self, name: Name, _: usize) -> Result<Parts> {
        Ok(if name.ends_with("::RawValue") { Parts::RawJson(Vec::new()) } else { Parts::map() })
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Form> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<Form> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<Form> {
        Ok(Form::map(vec![[Form::Text(variant.into()).hash(), value.serialize(self)?.hash()]]))
    }

    /// Only the name of its type tells a set from a list.
    fn collect_seq<I: IntoIterator>(self, items: I) -> Result<Form>
    where
        I::Item: Serialize,
    {
        let forms = items.into_iter().map(|item| item.serialize(Self));
        if type_name::<I>().split('<').next().is_some_and(|name| name.ends_with("HashSet")) {
            let mut forms = forms.collect::<Result<Vec<_>>>()?;
            forms.sort_unstable();
            return Form::list(forms.into_iter().map(Ok));
        }
        Form::list(forms)
    }
}

macro_rules! compound {
    ($($name:ident: $($method:ident($($field:ident)?))+;)*) => {$(
        impl ser::$name for Parts {
            type Ok = Form;
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($field: Name,)? value: &T) -> Result<()> {
                $(self.push(Form::Text($field.into()));)?
                self.push(value.serialize(Normalizer)?);
                Ok(())
            })+

            fn end(self) -> Result<Form> {
                self.finish()
            }
        }
    )*};
}

compound! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(field);
    SerializeStructVariant: serialize_field(field);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mem_31_a_form_ignores_what_exceeds_its_room() {
        let form = |json, room| Form::of_json(json, room).unwrap();
        for pair in [[r#"{"a":1,"b":2,"c":3}"#, r#"{"a":1,"b":4}"#], ["[[1]]", "[[2,3]]"]] {
            assert!(form(pair[0], 1) == form(pair[1], 1), "{pair:?}");
            assert!(form(pair[0], 2) != form(pair[1], 2), "{pair:?}");
        }
    }

    #[test]
    fn json_21_a_document_with_more_parts_is_equal_only_if_later_fields_replace_them() {
        for (first, second, is_equal) in [
            (r#"{"a":{"b":[[1]],"c":2},"a":1}"#, r#"{"a":1}"#, true),
            (r#"{"a":0,"b":[],"a":[{"c":1.0}]}"#, r#"{"b":[],"a":[{"c":1}]}"#, true),
            (r#"{"a":1,"b":2}"#, r#"{"a":1}"#, false),
            (r#"{"a":1,"a":[1]}"#, r#"{"a":1}"#, false),
            (r#"{"a":1}"#, "{}", false),
            ("[[]]", "[]", false),
            ("[]", r#""""#, false),
        ] {
            let [a, b] = [first, second].map(|json| json.parse::<Document>().unwrap());
            assert_eq!([are_equal(&a, &b), are_equal(&b, &a)], [is_equal; 2], "{first}, {second}");
        }
    }
}
