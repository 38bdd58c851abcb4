//! Keeps a program from opening a log whose commands it would misread (GRP-86).

use std::{
    io,
    path::Path,
    sync::{Arc, Mutex},
};

use mosaik_proto::{groups::StorageInput, internal::LayoutHistory};
use mosaik_storage::internal::{Owner, Request, kept_files};

use crate::{
    data_dir::schema::{self, Record, has_commands},
    groups::member::outbox::Outbox,
    sync::watch::lock,
};

/// The layout of a state machine's commands, and what its store has recorded.
#[derive(Debug)]
pub(crate) struct CommandLayouts {
    pub(crate) own: LayoutHistory,
    /// True if `own` replaces the recorded layouts that it misreads.
    replaces: bool,
    /// The store's layouts, from when it is locked until the core gets them.
    stored: Mutex<Option<LayoutHistory>>,
}

impl CommandLayouts {
    pub(crate) fn new(own: LayoutHistory, replaces: bool) -> Arc<Self> {
        Arc::new(Self { own, replaces, stored: Mutex::default() })
    }

    /// Returns an owner that also checks and records the layouts.
    pub(crate) fn guard(self: &Arc<Self>, owner: Box<dyn Owner>) -> Box<dyn Owner> {
        Box::new(Guarded { owner, layouts: Arc::clone(self) })
    }

    /// Returns the request that records the layouts of other members, before any later write.
    pub(crate) fn record(layouts: &LayoutHistory) -> Request {
        let bytes = Record::of_commands(layouts).encode();
        Request::Call(Box::new(move |store| {
            if let Err(error) = store.replace_file(schema::FILE, &bytes) {
                tracing::warn!(path = ?store.directory(), %error, "{NOT_RECORDED}");
            }
        }))
    }

    /// Passes on the outcome of the check. Runs before the core learns that of opening the store.
    pub(crate) fn on_loaded(&self, out: &Outbox) {
        let stored = lock(&self.stored).take();
        if let Some(layouts) = stored {
            out.report(StorageInput::Layouts(layouts));
        }
    }

    fn claim(&self, path: &Path) -> io::Result<()> {
        let stored = Record::read_any(path).and_then(|record| record.layouts());
        let misreading = stored.as_ref().and_then(|stored| self.own.misreading(stored));
        let mut layouts = self.own.clone();
        match (&misreading, &stored) {
            (None, Some(stored)) => _ = layouts.extend(stored),
            (Some(misreading), _) if has_commands(path) => {
                let difference = misreading.explain(format!("in {}", path.display()));
                if !self.replaces {
                    return Err(schema::incompatible(format!("{difference}. {ADVICE}")));
                }
                tracing::warn!("replacing the layout of a log's commands, as asked: {difference}");
            }
            _ => {}
        }
        if stored.as_ref() != Some(&layouts) {
            let bytes = Record::of_commands(&layouts).encode();
            match kept_files::replace(&path.join(schema::FILE), &bytes) {
                // A store on a full disk has to open, because only compacting it can free space.
                Err(error) if is_full(&error) && misreading.is_none() => {
                    tracing::warn!(?path, %error, "{NOT_RECORDED}");
                }
                written => written?,
            }
        }
        *lock(&self.stored) = Some(layouts);
        Ok(())
    }
}

const ADVICE: &str = "The data is unchanged; deploy the previous `Command` type, or one that only \
                      appends variants to it. If this one does read every stored command as it was \
                      meant, start once with `GroupBuilder::replacing_command_layout`";
const NOT_RECORDED: &str = "cannot record the layout of the group's commands";

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[derive(Debug)]
struct Guarded {
    owner: Box<dyn Owner>,
    layouts: Arc<CommandLayouts>,
}

impl Owner for Guarded {
    fn settle(&self) -> io::Result<()> {
        self.owner.settle()
    }

    fn claim(&self, path: &Path) -> io::Result<()> {
        self.owner.claim(path)?;
        self.layouts.claim(path)
    }

    fn note_begun(&self, path: &Path) {
        self.owner.note_begun(path);
    }

    fn was_begun(&self, path: &Path) -> bool {
        self.owner.was_begun(path)
    }
}
