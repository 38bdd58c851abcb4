//! Macros for the methods that all deserializers in this module implement in the same way.

/// Implements the `Deserializer` methods of a binary format that treats tuple structs as tuples.
macro_rules! deserializer_defaults {
    () => {
        fn is_human_readable(&self) -> bool {
            false
        }

        fn deserialize_tuple_struct<V: Visitor<'de>>(
            self,
            _: &'static str,
            len: usize,
            visitor: V,
        ) -> std::result::Result<V::Value, Self::Error> {
            self.deserialize_tuple(len, visitor)
        }
    };
}

/// Implements the `VariantAccess` methods that treat a variant's fields as a tuple or a struct.
macro_rules! variant_defaults {
    () => {
        fn tuple_variant<V: Visitor<'de>>(
            self,
            len: usize,
            visitor: V,
        ) -> std::result::Result<V::Value, Self::Error> {
            self.deserialize_tuple(len, visitor)
        }

        fn struct_variant<V: Visitor<'de>>(
            self,
            fields: &'static [&'static str],
            visitor: V,
        ) -> std::result::Result<V::Value, Self::Error> {
            self.deserialize_struct("", fields, visitor)
        }
    };
}

pub(super) use {deserializer_defaults, variant_defaults};
