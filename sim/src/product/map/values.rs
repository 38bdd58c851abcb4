//! The types of a map's values, in each version of the program.

use mosaik_collections::Value;
use mosaik_driver::Cbor;

/// A value that holds a text.
pub(super) trait Text: Value {
    fn of(text: String) -> Self;
}

pub(super) mod v1 {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    pub(in crate::product) struct Item {
        pub(super) text: String,
    }
}

pub(super) mod v2 {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    pub(in crate::product) struct Item {
        #[serde(default)]
        pub(super) length: Option<usize>,
        pub(super) text: String,
    }
}

impl Text for String {
    fn of(text: String) -> Self {
        text
    }
}

impl Text for Cbor<v1::Item> {
    fn of(text: String) -> Self {
        Self(v1::Item { text })
    }
}

impl Text for Cbor<v2::Item> {
    fn of(text: String) -> Self {
        Self(v2::Item { length: Some(text.len()), text })
    }
}
