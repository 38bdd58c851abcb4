//! Serves the functions of each name, and lists the names that are served now.

use std::{
    any::Any,
    future::ready,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use futures::{StreamExt as _, stream};
use mosaik_driver::{
    Datum,
    functions::{
        CallContext, Functions,
        handler::{Builder, BuilderError},
    },
    internal::WriteContext,
};
use mosaik_proto::{PeerId, tickets::Zone};

use crate::{
    audience::{Audience, AudienceExt},
    operations::Kind,
    resource::{Context, Directory, Resource, names::Names, not_open},
    server::Server,
    wait::lock,
    wire::{self, Description, Function, LISTINGS},
};

/// A function that is served until this is dropped.
pub(super) type Served = Box<dyn Any + Send + Sync>;

/// The names that are served now. A stream can have two entries, for its producer and its `tail`.
pub(super) type Table = Mutex<Vec<Arc<Server>>>;

pub(super) struct Publisher {
    pub(super) node: PeerId,
    pub(super) functions: Functions,
    pub(super) readers: Audience,
    pub(super) creators: Audience,
    pub(super) zone: Option<Zone>,
    pub(super) context: Context,
    /// The number of open streams of all names.
    pub(super) streams: Arc<AtomicUsize>,
    pub(super) table: Arc<Table>,
    /// False while the table may lack names that were created before this node started.
    pub(super) is_complete: Arc<AtomicBool>,
}

/// A resource that is served until this is dropped.
pub(super) struct Published {
    server: Arc<Server>,
    table: Arc<Table>,
    _functions: Vec<Served>,
}

impl Publisher {
    pub(super) fn publish(
        &self,
        name: &str,
        resource: Resource,
    ) -> Result<Published, BuilderError> {
        let server = Arc::new(Server {
            node: self.node,
            name: name.into(),
            resource,
            context: self.context.clone(),
            streams: Arc::clone(&self.streams),
        });
        let functions = self.serve_functions(&server)?;
        lock(&self.table).push(Arc::clone(&server));
        Ok(Published { server, table: Arc::clone(&self.table), _functions: functions })
    }

    /// GRP-156: a client neither gets nor takes the report of a write that the program has dropped.
    fn serve_functions(&self, server: &Arc<Server>) -> Result<Vec<Served>, BuilderError> {
        let mut served = Vec::<Served>::new();
        let streams = [
            (Function::Read, &self.readers, server.resource.read.is_some()),
            (Function::Wait, &self.context.writers, server.resource.wait.is_some()),
        ];
        for (function, audience, _) in streams.into_iter().filter(|(.., is_served)| *is_served) {
            let handler = audience.restrict(self.handler(function.of(&server.name)));
            let server = Arc::clone(server);
            let read = move |request, call: CallContext| {
                let mut frames =
                    Arc::clone(&server).read(function, request, call.into_caller()).boxed();
                stream::poll_fn(move |cx| WriteContext::EXEMPT.enter(|| frames.poll_next_unpin(cx)))
            };
            served.push(Box::new(handler.serve_stream(read)?));
        }
        if server.resource.write.is_some() {
            let is_names = server.resource.kind == Kind::Names;
            let audience = if is_names { &self.creators } else { &self.context.writers };
            let handler = audience.restrict(self.handler(Function::Write.of(&server.name)));
            let server = Arc::clone(server);
            let write = move |upload, call: CallContext| {
                WriteContext::EXEMPT.run(Arc::clone(&server).write(upload, call.into_caller()))
            };
            served.push(Box::new(handler.serve_upload(write)?));
        }
        Ok(served)
    }

    /// Serves the first listing function that no other `Api` of this node has.
    pub(super) fn serve_listing(&self) -> Result<Served, String> {
        for slot in 0..LISTINGS {
            let table = Arc::clone(&self.table);
            let is_complete = Arc::clone(&self.is_complete);
            let audiences =
                [&self.readers, &self.context.writers, &self.creators].map(Audience::clone);
            let list = move |(): (), call: CallContext| {
                if !is_complete.load(Ordering::Acquire) {
                    return ready(Err(()));
                }
                let [reads, writes, creates] =
                    audiences.each_ref().map(|audience| audience.includes(call.caller()));
                let servers = lock(&table).clone();
                let names = servers.iter().filter_map(|server| {
                    let is_names = server.resource.kind == Kind::Names;
                    describe(server, reads, if is_names { creates } else { writes })
                });
                ready(serde_json::to_string(&Vec::from_iter(names)).map_err(drop))
            };
            match self.handler(wire::listing_name(slot)).serve(list) {
                Ok(handler) => return Ok(Box::new(handler)),
                Err(BuilderError::AlreadyExists) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Err(format!("a node serves at most {LISTINGS} `Api`s"))
    }

    pub(super) fn handler<Req: Datum, Res: Datum, E: Datum>(
        &self,
        name: String,
    ) -> Builder<'_, Req, Res, E> {
        let handler = self.functions.handler().with_function_id(name);
        self.zone.iter().fold(handler, Builder::in_zone)
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        lock(&self.table).retain(|server| !Arc::ptr_eq(server, &self.server));
    }
}

/// Returns the lookup by which a transaction finds the names that are served at that time.
pub(super) fn directory(table: &Arc<Table>, names: Option<Arc<Names>>) -> Directory {
    // Each server in the table has the result.
    let table = Arc::downgrade(table);
    Arc::new(move |name| {
        let find =
            |table: Arc<Table>| lock(&table).iter().find(|server| server.name == name).cloned();
        let Some(server) = table.upgrade().and_then(find) else {
            if let Some(names) = &names
                && names.is_listed(name)?
            {
                return Err(not_open(name));
            }
            return Ok(None);
        };
        let successor = server.resource.successor()?;
        Ok(successor.as_deref().unwrap_or(&server.resource).participant.clone())
    })
}

/// Describes a name for a caller that is in these audiences, unless it may do nothing (JSON-01).
fn describe(server: &Server, reads: bool, writes: bool) -> Option<Description> {
    let resource = &server.resource;
    let reads = reads && resource.read.is_some();
    let writes = writes && resource.write.is_some();
    let permitted =
        resource.kind.operations().iter().filter(|it| if it.writes { writes } else { reads });
    (reads || writes).then(|| Description {
        name: server.name.clone(),
        kind: resource.kind,
        rust_type: resource.rust_type.name.clone(),
        operations: permitted.map(|operation| operation.name.into()).collect(),
        nodes: vec![server.node],
    })
}
