//! Compares values whose types need not implement `PartialEq` (JSON-21).

use std::{any::type_name, collections::BTreeMap};

use serde::{Serialize, ser};
use serde_json::{Error, Result, value::RawValue};

/// Returns true if two values differ at most in the order of their maps and hash sets, or in the
/// spelling of JSON that they hold as text.
pub(crate) fn are_equal<T: Serialize>(first: &T, second: &T) -> bool {
    matches!([first, second].map(|value| value.serialize(Normalizer)), [Ok(a), Ok(b)] if a == b)
}

/// The normal form of a value.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Scalar(String),
    Text(String),
    List(Vec<Self>),
    /// Sorted pairs.
    Map(Vec<(Self, Self)>),
}

impl Form {
    fn of_json(json: &str) -> Result<Self> {
        let of_raw = |raw: &RawValue| Self::of_json(raw.get());
        Ok(match json.bytes().next() {
            Some(b'[') => {
                let items: Vec<&RawValue> = serde_json::from_str(json)?;
                Self::List(items.into_iter().map(of_raw).collect::<Result<_>>()?)
            }
            Some(b'{') => {
                let fields: BTreeMap<String, &RawValue> = serde_json::from_str(json)?;
                let pair = |(name, raw)| Ok((Self::Text(name), of_raw(raw)?));
                Self::Map(fields.into_iter().map(pair).collect::<Result<_>>()?)
            }
            Some(b'"') => Self::Text(serde_json::from_str(json)?),
            Some(b'-' | b'0'..=b'9') => Self::Scalar(number(json).unwrap_or_else(|| json.into())),
            _ => Self::Scalar(json.into()),
        })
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
struct Parts {
    forms: Vec<Form>,
    finish: fn(Vec<Form>) -> Result<Form>,
}

impl Parts {
    fn list(variant: Option<Name>) -> Self {
        let forms = Vec::from_iter(variant.map(|name| Form::Text(name.into())));
        Self { forms, finish: |forms| Ok(Form::List(forms)) }
    }

    fn map() -> Self {
        let finish = |forms: Vec<Form>| {
            let mut forms = forms.into_iter();
            let mut pairs = Vec::from_iter(std::iter::from_fn(|| forms.next().zip(forms.next())));
            pairs.sort_unstable();
            Ok(Form::Map(pairs))
        };
        Self { forms: Vec::new(), finish }
    }

    /// A `RawValue` serializes as a struct whose only field is its text.
    fn raw_json() -> Self {
        let finish = |forms: Vec<Form>| match &forms[..] {
            [_, Form::Text(json)] => Form::of_json(json),
            _ => Ok(Form::List(forms)),
        };
        Self { forms: Vec::new(), finish }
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
        Ok(if name.ends_with("::RawValue") { Parts::raw_json() } else { Parts::map() })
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
        Ok(Form::Map(vec![(Form::Text(variant.into()), value.serialize(self)?)]))
    }

    /// Only the name of its type tells a set from a list.
    fn collect_seq<I: IntoIterator>(self, items: I) -> Result<Form>
    where
        I::Item: Serialize,
    {
        let forms = items.into_iter().map(|item| item.serialize(Self));
        let mut forms = forms.collect::<Result<Vec<_>>>()?;
        if type_name::<I>().split('<').next().is_some_and(|name| name.ends_with("HashSet")) {
            forms.sort_unstable();
        }
        Ok(Form::List(forms))
    }
}

macro_rules! compound {
    ($($name:ident: $($method:ident($($field:ident)?))+;)*) => {$(
        impl ser::$name for Parts {
            type Ok = Form;
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($field: Name,)? value: &T) -> Result<()> {
                $(self.forms.push(Form::Text($field.into()));)?
                self.forms.push(value.serialize(Normalizer)?);
                Ok(())
            })+

            fn end(self) -> Result<Form> {
                (self.finish)(self.forms)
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
