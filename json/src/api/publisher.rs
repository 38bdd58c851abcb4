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
use mosaik_proto::tickets::Zone;

use crate::{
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
    pub(super) functions: Functions,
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
            name: name.into(),
            resource: Arc::new(resource),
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
            (Function::Read, server.resource.read.is_some()),
            (Function::Wait, server.resource.wait.is_some()),
        ];
        for (function, _) in streams.into_iter().filter(|(_, is_served)| *is_served) {
            let handler = self.restricted(server, function);
            let server = Arc::clone(server);
            let read = move |request, call: CallContext| {
                let mut frames =
                    Arc::clone(&server).read(function, request, call.into_caller()).boxed();
                stream::poll_fn(move |cx| WriteContext::EXEMPT.enter(|| frames.poll_next_unpin(cx)))
            };
            served.push(Box::new(handler.serve_stream(read)?));
        }
        if server.resource.write.is_some() {
            let handler = self.restricted(server, Function::Write);
            let server = Arc::clone(server);
            let write = move |upload, call: CallContext| {
                WriteContext::EXEMPT.run(Arc::clone(&server).write(upload, call.into_caller()))
            };
            served.push(Box::new(handler.serve_upload(write)?));
        }
        Ok(served)
    }

    fn restricted<Req: Datum, Res: Datum, E: Datum>(
        &self,
        server: &Server,
        function: Function,
    ) -> Builder<'_, Req, Res, E> {
        let handler = self.handler(function.of(&server.name));
        self.context.access.restrict(handler, &server.name, server.resource.kind, function)
    }

    /// Serves the first listing function that no other `Api` of this node has. With `takes_reports`,
    /// also serves the function for reports with the same number.
    pub(super) fn serve_listing(&self, takes_reports: bool) -> Result<Served, String> {
        for slot in 0..LISTINGS {
            let table = Arc::clone(&self.table);
            let is_complete = Arc::clone(&self.is_complete);
            let access = Arc::clone(&self.context.access);
            let list = move |(): (), call: CallContext| {
                if !is_complete.load(Ordering::Acquire) {
                    return ready(Err(()));
                }
                let names = lock(&table).iter().map(|server| describe(server)).collect();
                ready(serde_json::to_string(&access.narrow(call.caller(), names)).map_err(drop))
            };
            match self.handler(wire::listing_name(slot)).serve(list) {
                Ok(handler) => {
                    let reports = takes_reports.then(|| self.serve_reports(slot));
                    return Ok(Box::new((handler, reports)));
                }
                Err(BuilderError::AlreadyExists) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Err(format!("a node serves at most {LISTINGS} `Api`s"))
    }

    /// JSON-58. If the node cannot advertise this function, refusals are audited without their operation.
    fn serve_reports(&self, slot: usize) -> Option<Served> {
        let table = Arc::clone(&self.table);
        let access = Arc::clone(&self.context.access);
        let on_report = move |(name, request): (String, wire::Request), call: CallContext| {
            let kind = lock(&table).iter().find(|it| it.name == name).map(|it| it.resource.kind);
            let missing = kind.and_then(|it| access.on_report(call.caller(), &name, it, &request));
            ready(Ok::<_, ()>(missing))
        };
        Some(Box::new(self.handler(wire::report_name(slot)).serve(on_report).ok()?))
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
        Ok(server.resource.current()?.participant.clone())
    })
}

/// Describes a name with all operations that its handle has.
fn describe(server: &Server) -> Description {
    let resource = &server.resource;
    let is_served =
        |writes| if writes { resource.write.is_some() } else { resource.read.is_some() };
    let operations = resource.kind.operations().iter().filter(|it| is_served(it.verb.writes()));
    Description {
        name: server.name.clone(),
        kind: resource.kind,
        rust_type: resource.rust_type.name.clone(),
        operations: operations.map(|operation| operation.verb.name().into()).collect(),
        nodes: vec![server.context.clock.id()],
    }
}
