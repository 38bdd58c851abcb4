//! `mosaik top --web`: serves a read-only page with a live map of the network.
//!
//! `server` accepts connections, and `routes` answers requests with the files of `page/` and the
//! data. `events` and `history` remember what happened before a page was opened.

mod events;
mod history;
mod routes;
mod server;

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use mosaik::Digest;
use serde::Serialize;
use tokio::{net::TcpListener, runtime::Runtime};

use self::{
    events::{Event, Events},
    routes::{Published, Routes},
};
use crate::{
    overview::{Kind, Overview},
    process::Fallible,
};

/// A running server, and the data that it serves. It ends with its runtime.
pub(super) struct Site {
    url: String,
    started: Instant,
    events: Events,
    published: Arc<Mutex<Published>>,
}

impl Site {
    /// Listens on loopback. With port 0, the operating system chooses one.
    pub(super) fn start(runtime: &Runtime, port: u16) -> Fallible<Self> {
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port)));
        let listener = listener.map_err(|error| {
            format!("cannot listen on 127.0.0.1:{port}: {error}; pass another --port, or none")
        })?;
        let token = const_hex::encode(&Digest::random().as_bytes()[..16]);
        let url = format!("http://{}/{token}/", listener.local_addr()?);
        let published = Arc::default();
        runtime.spawn(server::accept(listener, Routes::new(token, Arc::clone(&published))));
        Ok(Self { url, started: Instant::now(), events: Events::default(), published })
    }

    /// Returns the address of the page, which includes the token.
    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Replaces the data that pages get. `note` is the hint about missing data, if there is one.
    pub(super) fn publish(&mut self, overview: &Overview, note: Option<String>) -> Fallible<()> {
        let time_ms = mosaik_tickets::now().0;
        let elapsed = self.started.elapsed();
        self.events.observe(overview, elapsed, time_ms);
        let topics = Kind::ALL.into_iter().flat_map(|kind| overview.topics(kind));
        let states = topics.map(|it| (format!("{} {}", history::key(it), it.network), &*it.state));
        let state = serde_json::to_vec(&State {
            time_ms,
            overview,
            note,
            states: states.collect(),
            events: self.events.newest_first().collect(),
        })?;
        let mut published = self.published.lock().unwrap_or_else(PoisonError::into_inner);
        published.state = state.into();
        published.history.record(overview, elapsed);
        drop(published);
        Ok(())
    }
}

/// A line of `top --json`, with the words that the terminal shows. `page/types.d.ts` describes it.
#[derive(Serialize)]
struct State<'a> {
    time_ms: u64,
    #[serde(flatten)]
    overview: &'a Overview,
    note: Option<String>,
    /// The STATE column of each topic, by its key and network.
    states: BTreeMap<String, &'a str>,
    events: Vec<&'a Event>,
}
