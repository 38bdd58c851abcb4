//! The ids of collections, streams and functions hash `type_name`, which neither `std` nor `bytes`
//! promises to keep.

use std::{
    any::type_name,
    borrow::Cow,
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6},
    num::{NonZeroU64, Wrapping},
    ops::{Bound, Range, RangeInclusive},
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use mosaik::{
    Bytes, BytesMut, Datum as _, FunctionId, StreamId, collections::Map, functions::FunctionDef,
};

use crate::common::{no_auto_bootstrap, node};

const REMEDY: &str = "this compiler or version of `bytes` names a type differently. Programs built \
    with it would not find their stored collections, nor the streams and functions of older builds. \
    Do not update this test: translate the new name to the pinned one wherever a name is hashed \
    (collections/src/types.rs, `Datum::derived_stream_id`, the ids of functions and `TypeMark`), and \
    compare the translated name here";

#[test]
fn common_types_keep_their_names() {
    macro_rules! pinned {
        ($($type:ty => $name:literal,)*) => {
            [$((type_name::<$type>(), $name)),*]
        };
    }
    let names = pinned! {
        () => "()",
        bool => "bool",
        char => "char",
        u8 => "u8",
        u64 => "u64",
        i128 => "i128",
        usize => "usize",
        f64 => "f64",
        (u8,) => "(u8,)",
        (u64, String) => "(u64, alloc::string::String)",
        [u8; 32] => "[u8; 32]",
        String => "alloc::string::String",
        Box<str> => "alloc::boxed::Box<str>",
        Box<[u8]> => "alloc::boxed::Box<[u8]>",
        Arc<u8> => "alloc::sync::Arc<u8>",
        Cow<'static, str> => "alloc::borrow::Cow<'_, str>",
        Vec<u8> => "alloc::vec::Vec<u8>",
        VecDeque<u8> => "alloc::collections::vec_deque::VecDeque<u8>",
        LinkedList<u8> => "alloc::collections::linked_list::LinkedList<u8>",
        BinaryHeap<u8> => "alloc::collections::binary_heap::BinaryHeap<u8>",
        BTreeMap<u8, u16> => "alloc::collections::btree::map::BTreeMap<u8, u16>",
        BTreeSet<u8> => "alloc::collections::btree::set::BTreeSet<u8>",
        HashMap<u8, u16> => "std::collections::hash::map::HashMap<u8, u16>",
        HashSet<u8> => "std::collections::hash::set::HashSet<u8>",
        Option<u8> => "core::option::Option<u8>",
        Result<u8, u16> => "core::result::Result<u8, u16>",
        Reverse<u8> => "core::cmp::Reverse<u8>",
        NonZeroU64 => "core::num::nonzero::NonZero<u64>",
        Wrapping<u8> => "core::num::wrapping::Wrapping<u8>",
        Range<u8> => "core::ops::range::Range<u8>",
        RangeInclusive<u8> => "core::ops::range::RangeInclusive<u8>",
        Bound<u8> => "core::ops::range::Bound<u8>",
        Duration => "core::time::Duration",
        SystemTime => "std::time::SystemTime",
        PathBuf => "std::path::PathBuf",
        IpAddr => "core::net::ip_addr::IpAddr",
        Ipv4Addr => "core::net::ip_addr::Ipv4Addr",
        Ipv6Addr => "core::net::ip_addr::Ipv6Addr",
        SocketAddr => "core::net::socket_addr::SocketAddr",
        SocketAddrV4 => "core::net::socket_addr::SocketAddrV4",
        SocketAddrV6 => "core::net::socket_addr::SocketAddrV6",
        Bytes => "bytes::bytes::Bytes",
        BytesMut => "bytes::bytes_mut::BytesMut",
    };
    let changed: Vec<_> = names.iter().filter(|(now, pinned)| now != pinned).collect();
    assert!(changed.is_empty(), "(now, pinned) = {changed:#?}: {REMEDY}");
}

#[test]
fn streams_and_functions_keep_their_default_ids() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Order;

    assert_eq!(
        <(String, Vec<u8>)>::derived_stream_id(),
        StreamId::from("(alloc::string::String, alloc::vec::Vec<u8>)"),
        "{REMEDY}"
    );
    let types = format!("{}core::option::Option<alloc::string::String>", type_name::<Order>());
    assert_eq!(
        FunctionDef::<Order, Option<String>, String>::new().id(),
        FunctionId::from(types),
        "{REMEDY}"
    );
}

#[tokio::test]
async fn the_map_of_the_readme_keeps_its_group_id() {
    let network = node("shop".into(), no_auto_bootstrap()).await;
    assert_eq!(
        Map::<String, u64>::new(&network, "stock").group_id().to_string(),
        "0f3f4a99556704b93e2d66760ef48677e355b067f1c5a7538eb607ed170c450c",
        "unless the derivation of ids has changed, {REMEDY}"
    );
    network.shutdown().await;
}
