//! Recognizes the types that unrelated programs share, whose names therefore identify nothing.

use std::any::type_name;

use crate::datum::Cbor;

const CRATES: [&str; 4] = ["core", "alloc", "std", "bytes"];

/// Returns true if the type with this name has only primitives and types of `std` or `bytes` in it.
pub(crate) fn is_common(name: &str) -> bool {
    // `Cbor` selects an encoding, and says nothing about the purpose.
    let cbor = type_name::<Cbor<()>>().trim_end_matches("<()>");
    let mut paths = name.split(|c: char| c.is_ascii() && !c.is_alphanumeric() && !"_:".contains(c));
    paths.all(|path| {
        path == cbor || path.split_once("::").is_none_or(|(first, _)| CRATES.contains(&first))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    struct Order;

    #[test]
    fn a_type_is_common_unless_a_part_of_it_is_from_another_crate() {
        for name in [
            type_name::<()>(),
            type_name::<(u8, [i64; 4], Box<str>)>(),
            type_name::<HashMap<String, Option<bytes::Bytes>>>(),
            type_name::<Cbor<Vec<std::time::Duration>>>(),
        ] {
            assert!(is_common(name), "{name}");
        }
        for name in [
            type_name::<Order>(),
            type_name::<(u8, Vec<[Order; 2]>)>(),
            type_name::<Cbor<Order>>(),
            "std_shop::Order",
            "shop::core::Order",
        ] {
            assert!(!is_common(name), "{name}");
        }
    }
}
