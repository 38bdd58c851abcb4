//! What a case is given, and what it returns to be measured.

use std::{cell::RefCell, net::SocketAddr, rc::Rc};

use anyhow::Result;
use futures::{FutureExt, future::LocalBoxFuture};
use mosaik::{collections::Store, driver::Network, json::Resource};
use mosaik_bench_support::connection::{Connection, TOKEN};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::task::JoinSet;

/// The elements of one write while a collection is filled.
pub(crate) const BATCH: usize = 1_000;

/// One row of the table.
#[derive(Clone, Copy)]
pub(crate) struct Case {
    /// What is timed, with `N` for the size.
    pub(crate) name: &'static str,
    pub(crate) size: usize,
    pub(crate) prepare: fn(&Scene) -> LocalBoxFuture<'_, Result<Subject>>,
}

/// Defines `CASES` from lines of the form `function, size: name;`.
macro_rules! cases {
    ($($prepare:ident, $size:literal: $name:literal;)*) => {
        pub(crate) const CASES: &[$crate::scene::Case] = &[$($crate::scene::Case {
            name: $name,
            size: $size,
            prepare: |scene| Box::pin($prepare(scene)),
        }),*];
    };
}
pub(crate) use cases;

/// An empty store, and the tasks that end with one measurement.
pub(crate) struct Scene {
    pub(crate) network: Network,
    /// The node of the JSON client.
    pub(crate) other: Network,
    pub(crate) store: Store,
    pub(crate) size: usize,
    /// The name under which the subject is served.
    pub(crate) name: String,
    pub(crate) http: SocketAddr,
    pub(crate) tasks: RefCell<JoinSet<()>>,
}

impl Scene {
    pub(crate) fn spawn(&self, task: impl Future + Send + 'static) {
        self.tasks.borrow_mut().spawn(task.map(drop));
    }

    /// Sends a request over HTTP, and keeps it open.
    pub(crate) fn keep_open(&self, operation: &str, arguments: &Value) {
        let http = self.http;
        let path = format!("/v1/{}/{operation}", self.name);
        let body = arguments.to_string();
        self.spawn(
            async move { Connection::open(http, Some(TOKEN)).await?.post(&path, &body).await },
        );
    }
}

/// One operation on each path. It gets a number that no other run of it has.
pub(crate) struct Subject {
    pub(crate) rust: Box<dyn Fn(usize) -> LocalBoxFuture<'static, Result<()>>>,
    pub(crate) resource: Option<Resource>,
    pub(crate) requests: Vec<(&'static str, Arguments)>,
    /// The command that takes the place of `mosaik request`, and its input.
    pub(crate) command: Option<(&'static str, String)>,
    /// As many of these stay open over HTTP as the size says.
    pub(crate) open: Option<(&'static str, OpenArguments)>,
    /// The number by which the time of one operation is divided.
    pub(crate) units: usize,
}

/// Returns the arguments of the open request with this number.
type OpenArguments = fn(usize) -> Value;

/// Returns the arguments of a request, given the response to the one before.
pub(crate) type Arguments = Box<dyn Fn(usize, &Value) -> Value>;

impl Subject {
    pub(crate) fn new<T>(rust: impl AsyncFn(usize) -> Result<T> + 'static) -> Self {
        let rust = Rc::new(rust);
        let rust = Box::new(move |number| {
            let rust = Rc::clone(&rust);
            async move { rust(number).await.map(drop) }.boxed_local()
        });
        Self { rust, resource: None, requests: Vec::new(), command: None, open: None, units: 1 }
    }

    /// Like [`new`](Self::new), for an operation on a handle that is also served.
    pub(crate) fn of<H: Into<Resource> + Clone + 'static, T>(
        handle: H,
        rust: impl AsyncFn(&H, usize) -> Result<T> + 'static,
    ) -> Self {
        let resource = Some(handle.clone().into());
        Self { resource, ..Self::new(async move |number| rust(&handle, number).await) }
    }

    /// Adds a request to the operation.
    pub(crate) fn request(
        mut self,
        operation: &'static str,
        arguments: impl Fn(usize, &Value) -> Value + 'static,
    ) -> Self {
        self.requests.push((operation, Box::new(arguments)));
        self
    }

    pub(crate) fn command(self, command: &'static str, input: String) -> Self {
        Self { command: Some((command, input)), ..self }
    }

    pub(crate) fn beside(self, operation: &'static str, arguments: fn(usize) -> Value) -> Self {
        Self { open: Some((operation, arguments)), ..self }
    }

    pub(crate) fn per(self, units: usize) -> Self {
        Self { units, ..self }
    }

    /// Returns the request of an operation that has many units, and its arguments.
    pub(crate) fn bulk_request(&self) -> Option<(&'static str, String)> {
        let (operation, arguments) = self.requests.first().filter(|_| self.units > 1)?;
        Some((*operation, arguments(0, &Value::Null).to_string()))
    }
}

/// A value with nested parts, escapes and letters beyond ASCII.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Order {
    customer: String,
    lines: Vec<(String, u32, f64)>,
    note: Option<String>,
}

pub(crate) fn order(number: usize) -> Order {
    let lines = (0..=number % 4).map(|at| (format!("größe-{at}"), 3, 19.0 + at as f64)).collect();
    let note = number.is_multiple_of(3).then(|| "ring \"twice\"\n配達".into());
    Order { customer: format!("Zoë {number}"), lines, note }
}

/// Returns a key with a long common prefix. Consecutive numbers give keys that are far apart.
pub(crate) fn key(number: usize) -> String {
    let scattered = (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    format!("tenant/0042/région/eu-west/orders/{scattered:020}")
}
