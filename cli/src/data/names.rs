//! `mosaik create` and `mosaik drop`.

use clap::{Args, ValueEnum};
use mosaik::json::Kind;
use serde_json::json;

use super::{print, session::Writer};
use crate::{connect::Stay, input, process::Fallible};

#[derive(Args)]
pub(crate) struct Create {
    /// What the name stands for
    kind: Creatable,
    /// The name: up to 128 ASCII letters, digits, `_`, `-`, `.` or `:`
    name: String,
    /// The size beyond which a log removes its oldest events; also changes that of an existing log
    /// [default: 256MiB]
    #[arg(long, value_name = "BYTES", value_parser = input::bytes)]
    max_bytes: Option<u64>,
    /// The age beyond which a log removes its events, such as 30d; also changes that of an existing log
    #[arg(long, value_name = "DURATION")]
    max_age: Option<input::DurationArg>,
    #[command(flatten)]
    writer: Writer,
}

#[derive(Args)]
pub(crate) struct DropName {
    /// A name that `mosaik create` has created
    name: String,
    #[command(flatten)]
    writer: Writer,
}

#[derive(Clone, Copy, ValueEnum)]
enum Creatable {
    /// JSON values by string keys, with TTLs and versions
    Map,
    /// Jobs, which are kept until a worker confirms them
    Queue,
    /// Events, which readers follow by offset
    Log,
    /// A lock with fencing tokens
    Lock,
    /// Messages for the subscribers of the moment, which are not stored
    #[value(alias = "stream")]
    Topic,
}

impl Create {
    pub(super) fn run(&self) -> Fallible<()> {
        let kind = match self.kind {
            Creatable::Map => Kind::Map,
            Creatable::Queue => Kind::Queue,
            Creatable::Log => Kind::Log,
            Creatable::Lock => Kind::Lock,
            Creatable::Topic => Kind::Stream,
        };
        let max_age = self.max_age.map(|age| age.0);
        if (self.max_bytes.is_some() || max_age.is_some()) && kind != Kind::Log {
            return Err("only a log has --max-bytes and --max-age".into());
        }
        let session = self.writer.connect(Stay::Brief)?;
        let (client, name) = (&session.client, &self.name);
        let created = match kind {
            Kind::Log => {
                session.runtime.block_on(client.create_log_with(name, self.max_bytes, max_age))
            }
            _ => session.runtime.block_on(client.create(kind, name)),
        };
        let created = created.map_err(|error| session.explain_first(&error))?;
        print::result(&json!({ "created": created }).to_string());
        Ok(())
    }
}

impl DropName {
    pub(super) fn run(&self) -> Fallible<()> {
        let session = self.writer.connect(Stay::Brief)?;
        let dropped = session.runtime.block_on(session.client.drop_name(&self.name));
        Ok(dropped.map_err(|error| session.explain_first(&error))?)
    }
}
