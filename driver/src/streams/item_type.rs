//! [`ItemType`], with which producers and consumers are opened by code without type parameters.

use std::{
    any::{TypeId, type_name},
    sync::Arc,
};

use mosaik_proto::{
    ids::{StreamId, TypeMark},
    internal::{Layout, Layouts, StreamType},
};

use crate::{
    datum::{Datum, layout_of},
    telemetry::id_names,
};

/// The type of a stream's items. Its methods may run the type's `Deserialize`, so hold no lock.
#[derive(Clone, Copy)]
pub(super) struct ItemType {
    pub(super) id: TypeId,
    pub(super) path: fn() -> &'static str,
    pub(super) derived_stream_id: fn() -> StreamId,
    fields: fn() -> u64,
    layout: fn(&'static str) -> Arc<Layout>,
}

impl ItemType {
    pub(super) const fn of<D: Datum>() -> Self {
        Self {
            id: TypeId::of::<D>(),
            path: type_name::<D>,
            derived_stream_id: D::derived_stream_id,
            fields: D::fields,
            layout: layout_of::<D>,
        }
    }

    /// Returns the type's path and field hash if `stream` is its default stream id. Returns `None` for
    /// another id, or if the path is the same in all programs.
    pub(super) fn of_stream(self, stream: &StreamId) -> Option<StreamType> {
        let path = (self.path)();
        if *stream != StreamId::from(path) {
            return None;
        }
        let mark = TypeMark::new(path, (self.fields)())?;
        Some(StreamType { path, mark })
    }

    /// STR-63: describes a stream by its id outside any zone. `name` is for an id that is not the hash
    /// of a name.
    pub(super) fn layouts(self, stream: &StreamId, name: Option<String>) -> Arc<Layouts> {
        let name = name.or_else(|| id_names::escaped(stream));
        let name = name.unwrap_or_else(|| (self.path)().into());
        Arc::new(Layouts::new(name, &[&(self.layout)("item")]))
    }
}
