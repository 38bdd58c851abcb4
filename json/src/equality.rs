//! Compares values whose types need not implement `PartialEq` (JSON-21).

use std::{
    any::type_name,
    fmt::{self, Write as _},
};

use mosaik_proto::Digest;
use serde::{
    Deserializer as _, Serialize,
    de::{MapAccess, Visitor},
    ser,
};
use serde_json::{Error, Result, value::RawValue};

use crate::{convert::elements, surrogates::LoneSurrogate, wire::short_hash};

/// The size above which the start of a list is replaced by its hash.
const LIST_BYTES: usize = 1_024;

/// Returns true if two values differ at most in the order of their maps and hash sets, or in the
/// spelling of JSON that they hold as text.
pub(crate) fn are_equal<T: Serialize>(first: &T, second: &T) -> bool {
    matches!([first, second].map(|value| value.serialize(Normalizer)), [Ok(a), Ok(b)] if a == b)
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
    fn of_json(json: &str) -> Result<Self> {
        if let Some(items) = elements(json) {
            return Self::list(items.map(|item| Self::of_json(item.get())));
        }
        Ok(match json.bytes().next() {
            Some(b'{') => serde_json::Deserializer::from_str(json).deserialize_map(JsonFields)?,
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
struct JsonFields;

impl<'de> Visitor<'de> for JsonFields {
    type Value = Form;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> std::result::Result<Form, A::Error> {
        let mut pairs = Vec::new();
        while let Some((name, value)) = fields.next_entry::<String, &RawValue>()? {
            let value = Form::of_json(value.get()).map_err(serde::de::Error::custom)?;
            pairs.push([Form::Text(name).hash(), value.hash()]);
        }
        pairs.reverse();
        pairs.sort_by_key(|[name, _]| *name);
        pairs.dedup_by_key(|[name, _]| *name);
        Ok(Form::map(pairs))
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
                // A condition has a stored value in the form in which it was read.
                [_, Form::Text(json)] if LoneSurrogate::find(json).is_some() => {
                    Form::of_json(&LoneSurrogate::replace_all(json.clone()))
                }
                [_, Form::Text(json)] => Form::of_json(json),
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
